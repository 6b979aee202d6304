//! The timeouts of one request.

use std::time::Duration;

use oprc_types::limits::{HTTP_BETWEEN_BYTES_MS_MAX, HTTP_CONNECT_MS_MAX, HTTP_FIRST_BYTE_MS_MAX};
use tokio::time::Instant;
use wasmtime_wasi_http::RequestOptions;

/// How long each phase of a request may take. No phase outlasts the turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Timeouts {
    /// DNS, TCP and TLS together.
    pub(super) connect: Duration,
    /// From the request to the head of the response.
    pub(super) first_byte: Duration,
    /// Between two frames of the response's body.
    pub(super) between_bytes: Duration,
    /// When the turn ends.
    pub(super) turn_end: Instant,
}

impl Timeouts {
    /// Returns the timeouts that the guest set, each reduced to its limit.
    pub(crate) fn from_options(options: Option<RequestOptions>, turn_end: Instant) -> Self {
        let options = options.unwrap_or_default();
        let limited = |requested: Option<Duration>, ms_max| {
            let limit = Duration::from_millis(ms_max);
            requested.map_or(limit, |requested| requested.min(limit))
        };
        Self {
            connect: limited(options.connect_timeout, HTTP_CONNECT_MS_MAX),
            first_byte: limited(options.first_byte_timeout, HTTP_FIRST_BYTE_MS_MAX),
            between_bytes: limited(options.between_bytes_timeout, HTTP_BETWEEN_BYTES_MS_MAX),
            turn_end,
        }
    }

    /// Returns the deadline of a phase that begins now and may take up to `timeout`.
    pub(super) fn deadline(&self, timeout: Duration) -> Instant {
        self.turn_end.min(Instant::now() + timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guest_can_shorten_timeouts_but_not_extend_them() {
        let turn_end = Instant::now() + Duration::from_hours(1);
        let limits = Timeouts::from_options(None, turn_end);
        assert_eq!(limits.connect, Duration::from_millis(HTTP_CONNECT_MS_MAX));
        let options = |timeout| RequestOptions {
            connect_timeout: Some(timeout),
            first_byte_timeout: Some(timeout),
            between_bytes_timeout: Some(timeout),
        };
        assert_eq!(
            Timeouts::from_options(Some(options(Duration::from_hours(1))), turn_end),
            limits
        );
        let short = Timeouts::from_options(Some(options(Duration::from_millis(1))), turn_end);
        assert_eq!(
            (short.connect, short.first_byte),
            (Duration::from_millis(1), Duration::from_millis(1))
        );
        assert_eq!(short.between_bytes, Duration::from_millis(1));
        let ended = Timeouts {
            turn_end: Instant::now(),
            ..limits
        };
        assert_eq!(
            ended.deadline(limits.connect),
            ended.turn_end,
            "no phase outlasts its turn"
        );
    }
}
