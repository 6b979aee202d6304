//! The deadline of a request: by default, or from the header `X-Request-Timeout-Ms`.

use std::time::Duration;

use axum::http::HeaderMap;
use oprc_types::limits::{DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX};
use tokio::time::Instant;

use crate::error::{ApiError, Result};

/// The header with the client's timeout in milliseconds.
pub(crate) const TIMEOUT_HEADER: &str = "x-request-timeout-ms";

/// When a request has to be complete.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    /// The client set it; otherwise it is the default.
    pub(crate) is_explicit: bool,
}

impl Deadline {
    /// The default deadline of a request that arrived at `now`.
    pub(crate) fn default_from(now: Instant) -> Self {
        Self {
            at: now + Duration::from_millis(DEADLINE_MS_DEFAULT),
            is_explicit: false,
        }
    }

    /// The deadline of a client that waits for `ms` from now; `None` unless that is 1 to
    /// [`DEADLINE_MS_MAX`].
    pub(crate) fn in_ms(ms: u64) -> Option<Self> {
        let deadline = || Self {
            at: Instant::now() + Duration::from_millis(ms),
            is_explicit: true,
        };
        (1..=DEADLINE_MS_MAX).contains(&ms).then(deadline)
    }

    /// Reads the client's timeout, which starts now, or uses the default.
    ///
    /// # Errors
    /// `invalid` unless the header is a number from 1 to [`DEADLINE_MS_MAX`].
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self> {
        let Some(value) = headers.get(TIMEOUT_HEADER) else {
            return Ok(Self::default_from(Instant::now()));
        };
        let text = value.to_str().unwrap_or_default();
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        let ms = is_number.then(|| text.parse::<u64>().ok()).flatten();
        match ms.and_then(Self::in_ms) {
            Some(deadline) => Ok(deadline),
            None => Err(ApiError::invalid(
                "X-Request-Timeout-Ms is not a valid number of milliseconds",
            )
            .hint(format!(
                "send a whole number from 1 to {DEADLINE_MS_MAX}, or omit the header"
            ))),
        }
    }

    /// The deadline of an operation that needs up to `ms` from now. A deadline that the client set
    /// stays as it is; the default is extended.
    pub(crate) fn with_default_ms(self, ms: u64) -> Instant {
        if self.is_explicit {
            self.at
        } else {
            self.at.max(Instant::now() + Duration::from_millis(ms))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;
    use oprc_types::error::Code;

    #[test]
    fn timeout_outside_its_limits_is_rejected() {
        let deadline = |value: &str| Deadline::from_headers(&headers(&[(TIMEOUT_HEADER, value)]));
        assert!(deadline("1").unwrap().is_explicit && deadline("120000").is_ok());
        for invalid in [
            "0",
            "120001",
            "",
            "-1",
            "+5",
            "5s",
            "1.5",
            "99999999999999999999999",
        ] {
            assert_eq!(
                deadline(invalid).unwrap_err().problem().kind(),
                Code::Invalid,
                "{invalid}"
            );
        }
        assert!(
            !Deadline::from_headers(&HeaderMap::new())
                .unwrap()
                .is_explicit
        );
    }
}
