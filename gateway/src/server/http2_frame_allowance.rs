//! Limits the `HEADERS` and `SETTINGS` frames of a connection that start no request.
//!
//! h2 handles them without a report. 25 bytes can decode to 64 KiB of headers, and each new window size visits all streams.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::http::counted_io::ByteCounts;

/// For the first settings, and for streams that are refused because the client does not know the limit yet.
const INITIAL_FRAMES: u64 = 512;
/// The head and the trailers.
const FRAMES_PER_REQUEST: u64 = 2;
/// gRPC clients send settings whenever their estimate of the bandwidth changes, also during one long stream.
const FRAMES_PER_SECOND: u64 = 10;

/// The allowance of one connection.
pub(super) struct FrameAllowance {
    byte_counts: Arc<ByteCounts>,
    opened_at: Instant,
    requests: u64,
}

impl FrameAllowance {
    pub(super) fn new(byte_counts: Arc<ByteCounts>) -> Self {
        Self {
            byte_counts,
            opened_at: Instant::now(),
            requests: 0,
        }
    }

    pub(super) fn add_request(&mut self) {
        self.requests += 1;
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.byte_counts.headers_and_settings()
            > frames_max(self.requests, self.opened_at.elapsed())
    }
}

fn frames_max(requests: u64, age: Duration) -> u64 {
    INITIAL_FRAMES + FRAMES_PER_REQUEST * requests + FRAMES_PER_SECOND * age.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowance_grows_with_requests_and_age() {
        assert_eq!(frames_max(0, Duration::from_millis(999)), 512);
        assert_eq!(frames_max(1_000, Duration::ZERO), 2_512);
        assert_eq!(frames_max(0, Duration::from_secs(7)), 582);
    }
}
