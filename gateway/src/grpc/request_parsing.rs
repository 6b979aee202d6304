//! Converts gRPC messages and metadata to the types of the handlers.

use std::time::Duration;

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use oprc_types::limits::{
    DEADLINE_MS_MAX, FIELD_KEY_BYTES_MAX, OBJECT_ID_BYTES_MAX, PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX,
};
use oprc_types::wire::{Consistency, PayloadForm};
use tokio::time::Instant;
use tonic::Request;

use super::pb;
use crate::auth::Caller;
use crate::http::api_error::ApiError;
use crate::http::request::body::detached;
use crate::http::request::deadline::Deadline;
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::http::request::query_params::Page;

const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// An admitted request with its message.
pub(super) struct GrpcRequest<T> {
    pub(super) message: T,
    pub(super) headers: HeaderMap,
    pub(super) deadline: Deadline,
    pub(super) caller: Caller,
}

impl<T> GrpcRequest<T> {
    /// Takes deadline and caller from the extensions, where the dispatcher stores them.
    pub(super) fn new(request: Request<T>) -> Self {
        let (metadata, extensions, message) = request.into_parts();
        let deadline = extensions.get::<Deadline>().copied();
        Self {
            message,
            headers: metadata.into_headers(),
            deadline: deadline.unwrap_or_else(|| Deadline::default_from(Instant::now())),
            // the default caller has no permission
            caller: extensions.get::<Caller>().cloned().unwrap_or_default(),
        }
    }
}

/// The deadline from the header `grpc-timeout`. A timeout past the maximum is shortened, not rejected,
/// because gRPC clients often send the remainder of a longer deadline.
///
/// # Errors
/// `invalid` for a malformed timeout.
pub(super) fn deadline(headers: &HeaderMap) -> Result<Deadline, ApiError> {
    let now = Instant::now();
    let Some(value) = headers.get(TIMEOUT) else {
        return Ok(Deadline::default_from(now));
    };
    let timeout = value.to_str().ok().and_then(parse_timeout).ok_or_else(|| {
        ApiError::invalid("invalid grpc-timeout")
            .hint("send up to 8 digits and one of the units H, M, S, m, u, n")
    })?;
    Ok(Deadline {
        at: now + timeout.min(Duration::from_millis(DEADLINE_MS_MAX)),
        is_explicit: true,
    })
}

/// Parses a timeout: one to eight digits and a unit (gRPC over HTTP/2, "Requests").
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let is_number =
        (1..=8).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number: u64 = is_number.then(|| digits.parse().ok()).flatten()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3_600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// The consistency of a read; `None` for the gateway's default.
///
/// # Errors
/// `invalid` for an unknown value.
pub(super) fn consistency(number: i32) -> Result<Option<Consistency>, ApiError> {
    match pb::Consistency::try_from(number) {
        Ok(pb::Consistency::Unspecified) => Ok(None),
        Ok(pb::Consistency::Lease) => Ok(Some(Consistency::Lease)),
        Ok(pb::Consistency::Linearizable) => Ok(Some(Consistency::Linearizable)),
        Ok(pb::Consistency::Stale) => Ok(Some(Consistency::Stale)),
        Err(_) => Err(ApiError::invalid(format!("unknown consistency {number}"))),
    }
}

/// The form that a result should have.
///
/// # Errors
/// `invalid` for an unknown value.
pub(super) fn result_form(number: i32) -> Result<PayloadForm, ApiError> {
    match pb::ResultForm::try_from(number) {
        Ok(pb::ResultForm::Unspecified | pb::ResultForm::Json) => Ok(PayloadForm::Json),
        Ok(pb::ResultForm::Raw) => Ok(PayloadForm::Raw),
        Err(_) => Err(ApiError::invalid(format!("unknown result form {number}"))),
    }
}

/// The arguments of a call and their form.
pub(super) fn payload(payload: Option<pb::call::Payload>) -> (Bytes, PayloadForm) {
    match payload {
        None => (Bytes::new(), PayloadForm::Json),
        Some(pb::call::Payload::Json(text)) => (text.into(), PayloadForm::Json),
        Some(pb::call::Payload::Raw(bytes)) => (detached(bytes), PayloadForm::Raw),
    }
}

/// The caller's idempotency key from the message's `field` or from the metadata, or a generated id.
///
/// # Errors
/// `invalid` for a malformed key, and if message and metadata contain different keys.
pub(super) fn idempotency_key(
    field: &str,
    headers: &HeaderMap,
    caller: &Caller,
) -> Result<IdempotencyKey, ApiError> {
    let in_metadata = IdempotencyKey::from_headers(headers, caller.name())?;
    if field.is_empty() {
        return Ok(in_metadata);
    }
    let in_message = IdempotencyKey::parse(field, caller.name())?;
    if in_metadata.from_client && in_metadata.invocation != in_message.invocation {
        return Err(ApiError::invalid(
            "message and metadata contain different idempotency keys",
        ));
    }
    Ok(in_message)
}

/// The precondition as HTTP headers, so that the same code parses both.
///
/// # Errors
/// `invalid` for a text that cannot be a header value.
pub(super) fn precondition_headers(
    precondition: Option<&pb::Precondition>,
) -> Result<HeaderMap, ApiError> {
    let mut headers = HeaderMap::new();
    let Some(pb::Precondition {
        if_match,
        if_none_match,
    }) = precondition
    else {
        return Ok(headers);
    };
    for (name, text) in [(IF_MATCH, if_match), (IF_NONE_MATCH, if_none_match)] {
        if !text.is_empty() {
            let value = HeaderValue::try_from(text).map_err(|_| {
                ApiError::invalid(format!("{name} of the precondition is not a list of etags"))
            })?;
            headers.insert(name, value);
        }
    }
    Ok(headers)
}

/// The first page of a listing. `size` is the number of items per page; 0 stands for the default.
///
/// # Errors
/// `invalid` for a size or a name past the maximum, and for an unknown consistency.
pub(super) fn first_page(
    prefix: String,
    after: String,
    size: u32,
    consistency: i32,
) -> Result<Page, ApiError> {
    // a stream keeps both until its client reads the first page, and only then checks them further
    let bytes_max = FIELD_KEY_BYTES_MAX.max(OBJECT_ID_BYTES_MAX);
    if prefix.len().max(after.len()) > bytes_max {
        return Err(ApiError::invalid(format!(
            "prefix and after may have up to {bytes_max} bytes"
        )));
    }
    let limit = if size == 0 {
        PAGE_ITEMS_DEFAULT
    } else {
        size as usize
    };
    if limit > PAGE_ITEMS_MAX {
        return Err(ApiError::invalid(format!(
            "page_size = {size} is not allowed; it may be 1 to {PAGE_ITEMS_MAX}"
        )));
    }
    Ok(Page {
        prefix,
        limit,
        after,
        consistency: self::consistency(consistency)?,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    #[test]
    fn timeout_is_up_to_eight_digits_and_a_unit() {
        for (text, ms) in [
            ("1H", 3_600_000),
            ("2M", 120_000),
            ("3S", 3_000),
            ("99999999m", 99_999_999),
        ] {
            assert_eq!(
                parse_timeout(text),
                Some(Duration::from_millis(ms)),
                "{text}"
            );
        }
        assert_eq!(parse_timeout("5u"), Some(Duration::from_micros(5)));
        assert_eq!(parse_timeout("0n"), Some(Duration::ZERO));
        for invalid in [
            "",
            "S",
            "5",
            "5s",
            "-1S",
            "+1S",
            "1.5S",
            "100000000S",
            "5 S",
            "5ä",
        ] {
            assert_eq!(parse_timeout(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn timeout_past_the_maximum_is_shortened() {
        let parse = |text: &str| {
            let deadline = deadline(&headers(&[("grpc-timeout", text)])).unwrap();
            (
                deadline.at.saturating_duration_since(Instant::now()),
                deadline.is_explicit,
            )
        };
        let maximum = Duration::from_millis(DEADLINE_MS_MAX);
        assert!(parse("99999999H").0 <= maximum && parse("99999999H").1);
        assert!(parse("99999999H").0 + Duration::from_secs(5) > maximum);
        assert!(!deadline(&HeaderMap::new()).unwrap().is_explicit);
        assert!(deadline(&headers(&[("grpc-timeout", "soon")])).is_err());
    }

    #[test]
    fn different_idempotency_keys_are_rejected() {
        let none = HeaderMap::new();
        let given = headers(&[("idempotency-key", "k")]);
        let idempotency_key = |field: &str, headers: &HeaderMap| {
            super::idempotency_key(field, headers, &Caller::default())
        };
        assert!(!idempotency_key("", &none).unwrap().from_client);
        assert_eq!(idempotency_key("f", &none).unwrap().invocation, "f");
        assert_eq!(idempotency_key("", &given).unwrap().invocation, "k");
        assert_eq!(idempotency_key("k", &given).unwrap().invocation, "k");
        assert!(idempotency_key("f", &given).is_err());
        assert!(idempotency_key("a b", &none).is_err());
    }

    #[test]
    fn unknown_enum_values_are_rejected_and_zero_is_the_default() {
        assert_eq!(consistency(0).unwrap(), None);
        assert_eq!(consistency(3).unwrap(), Some(Consistency::Stale));
        assert!(consistency(9).is_err() && result_form(9).is_err());
        assert_eq!(
            first_page(String::new(), String::new(), 0, 0)
                .unwrap()
                .limit,
            PAGE_ITEMS_DEFAULT
        );
        assert!(first_page(String::new(), String::new(), PAGE_ITEMS_MAX as u32 + 1, 0).is_err());
    }

    #[test]
    fn listing_keeps_no_oversized_name() {
        let name = |excess| "a".repeat(FIELD_KEY_BYTES_MAX + excess);
        assert!(first_page(name(0), name(0), 0, 0).is_ok());
        assert!(first_page(name(1), name(0), 0, 0).is_err());
        assert!(first_page(name(0), name(1), 0, 0).is_err());
    }

    #[test]
    fn raw_arguments_do_not_keep_their_message() {
        let message = Bytes::from(vec![7; 100]);
        let (arguments, _) = payload(Some(pb::call::Payload::Raw(message.slice(..1))));
        assert!(arguments == [7][..] && message.is_unique());
    }
}
