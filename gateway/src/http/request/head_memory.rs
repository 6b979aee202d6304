//! Counts a large request head in the memory for bodies. An HTTP/2 connection can have hundreds of waiting requests.

use hyper::http::request::Parts;
use oprc_types::limits::KIB;

use crate::admission::{Admission, CallerShare};
use crate::http::api_error::ApiError;

/// Names and values of headers up to this size need no share.
const UNCOUNTED_BYTES: usize = 8 * KIB;
/// Headers keep the buffers that they were decoded in, which are up to this many times as large.
const BUFFER_FACTOR: usize = 3;

/// Reserves memory for the head of a request of `caller`, until the share is dropped. Returns `None` for a small head.
///
/// # Errors
/// Those of [`Admission::reserve_body_memory`].
pub(crate) fn reserve(
    admission: &Admission,
    caller: &str,
    head: &Parts,
) -> Result<Option<CallerShare>, ApiError> {
    let headers = head.headers.iter();
    let bytes: usize = headers
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();
    let authority = head.uri.authority().map_or(0, |text| text.as_str().len());
    let bytes = bytes + authority;
    let reserve = || admission.reserve_body_memory(caller, BUFFER_FACTOR * bytes);
    (bytes > UNCOUNTED_BYTES).then(reserve).transpose()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::admission::AdmissionLimits;

    #[test]
    fn head_past_the_limit_uses_the_share_of_its_caller() {
        let admission = Admission::new(AdmissionLimits {
            calls_min: 1,
            calls_max: 1,
            queue_delay_us: 1,
            body_bytes_max: 1_000 * KIB,
            response_bytes_max: 1,
        });
        let reserve = |caller, bytes: usize| {
            let request = hyper::Request::get("/").header("x", "y".repeat(bytes - 1));
            reserve(
                &admission,
                caller,
                &request.body(()).unwrap().into_parts().0,
            )
        };
        let large = |_| reserve("key:a", UNCOUNTED_BYTES + 1).ok();
        let waiting: Vec<_> = (0..100).map_while(large).collect();
        assert_eq!(waiting.len(), 30);
        assert!(reserve("key:a", UNCOUNTED_BYTES).is_ok());
        assert!(reserve("key:b", UNCOUNTED_BYTES + 1).is_ok());
    }
}
