//! Limits the `HEADERS` and `SETTINGS` frames of a connection that start no request, and the final `DATA` frames that end none.
//!
//! h2 handles them without a report. 25 bytes can decode to 64 KiB of headers, and each new window size visits all streams.
//! h2 also ignores any number of final `DATA` frames on a stream that it has reset.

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
        let counts = &self.byte_counts;
        // not the sum: a refused stream has one frame of each kind
        let frames = counts
            .headers_and_settings()
            .max(counts.final_data_frames());
        frames > frames_max(self.requests, self.opened_at.elapsed())
    }
}

fn frames_max(requests: u64, age: Duration) -> u64 {
    INITIAL_FRAMES + FRAMES_PER_REQUEST * requests + FRAMES_PER_SECOND * age.as_secs()
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;
    use crate::http::counted_io::CountedIo;

    /// Returns whether a new connection with one request exceeds its allowance by empty `DATA` frames.
    async fn is_exceeded_by_data(flags: u8, frames: usize) -> bool {
        let mut sent = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        sent.extend([0, 0, 0, 0, flags, 0, 0, 0, 1].repeat(frames));
        let mut stream = CountedIo::new(&sent[..], Arc::default());
        assert!(stream.detect_http2().await.unwrap());
        stream.counts().start_batch(usize::MAX);
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        let mut allowance = FrameAllowance::new(stream.counts().clone());
        allowance.opened_at += Duration::from_hours(1); // no time passes, also on a slow machine
        allowance.add_request();
        allowance.is_exceeded()
    }

    #[tokio::test]
    async fn only_final_data_frames_use_the_allowance() {
        let end_stream = 1;
        assert!(!is_exceeded_by_data(end_stream, 514).await);
        assert!(is_exceeded_by_data(end_stream, 515).await);
        assert!(!is_exceeded_by_data(0, 515).await);
    }

    #[test]
    fn allowance_grows_with_requests_and_age() {
        assert_eq!(frames_max(0, Duration::from_millis(999)), 512);
        assert_eq!(frames_max(1_000, Duration::ZERO), 2_512);
        assert_eq!(frames_max(0, Duration::from_secs(7)), 582);
    }
}
