//! Estimates how many closed streams h2 keeps in memory for one connection.
//!
//! A reset stream no longer counts as concurrent, but h2 0.4 does not remove it from its queues. It keeps about 330 bytes:
//!
//! - until the connection ends, if the stream waited for the window of the connection. A later window does not free it.
//! - until the socket has taken all earlier frames, if the stream waited for the socket.
//!
//! h2 reports neither case, so the estimate is an upper bound.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Buf;
use tokio::sync::OwnedSemaphorePermit;

use crate::http::counted_io::ByteCounts;
use crate::response_buffer::CountedBytes;

/// The estimate for one connection.
pub(super) struct RetainedStreams {
    byte_counts: Arc<ByteCounts>,
    /// Responses that were dropped with unsent data. Each of them may have waited for the window.
    dropped_responses: Arc<AtomicUsize>,
    /// Resets that the client had sent when h2 last had nothing to write.
    flushed_resets: usize,
}

impl RetainedStreams {
    pub(super) fn new(byte_counts: Arc<ByteCounts>) -> Self {
        Self {
            byte_counts,
            dropped_responses: Arc::default(),
            flushed_resets: 0,
        }
    }

    /// Returns the estimate. Call this after each poll of the connection, which ends with a flush unless the socket is blocked.
    pub(super) fn estimate(&mut self) -> usize {
        let resets = self.byte_counts.resets();
        if self.byte_counts.is_flushed() {
            self.flushed_resets = resets;
        }
        self.dropped_responses.load(Ordering::Relaxed) + (resets - self.flushed_resets)
    }

    /// Returns the tracker for the data of a new response.
    pub(super) fn track_response(&self) -> Arc<ResponseTracker> {
        Arc::new(ResponseTracker {
            dropped_responses: self.dropped_responses.clone(),
            is_counted: AtomicBool::new(false),
        })
    }
}

/// Counts a response once, however many of its pieces remain unsent.
pub(super) struct ResponseTracker {
    dropped_responses: Arc<AtomicUsize>,
    is_counted: AtomicBool,
}

/// A piece of a response. It can outlive the task of its stream in h2, so only its drop shows whether it was sent.
pub(super) struct TrackedBytes {
    bytes: CountedBytes,
    tracker: Arc<ResponseTracker>,
    place: Option<OwnedSemaphorePermit>,
}

impl TrackedBytes {
    pub(super) fn new(bytes: CountedBytes, tracker: &Arc<ResponseTracker>) -> Self {
        Self {
            bytes,
            tracker: tracker.clone(),
            place: None,
        }
    }

    /// Keeps `place` until h2 has sent or dropped the piece.
    pub(super) fn occupy(&mut self, place: OwnedSemaphorePermit) {
        self.place = Some(place);
    }
}

impl Buf for TrackedBytes {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

impl Drop for TrackedBytes {
    fn drop(&mut self) {
        let tracker = &self.tracker;
        if self.has_remaining() && !tracker.is_counted.swap(true, Ordering::Relaxed) {
            tracker.dropped_responses.fetch_add(1, Ordering::Relaxed);
        }
    }
}
