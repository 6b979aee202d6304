//! The responses of one connection that its client has not read completely, and when they are aborted.

use std::sync::Arc;

use futures::future::AbortHandle;
use oprc_telemetry::metrics::Counter;
use parking_lot::Mutex;
use slab::Slab;
use tokio::sync::Notify;

use super::progress::ResponseProgress;
use super::read_speed::ReadSpeed;

/// An aborted response should be gone once nothing has been written for this long. Otherwise its task has
/// ended already, or the socket accepts nothing.
const QUIET_MS: u64 = 2_000;
/// An aborted response must be gone after this time, whatever the connection writes.
const GONE_MS: u64 = 10_000;

/// The pending responses of one connection.
pub(super) struct PendingResponses {
    pub(super) responses: Mutex<Slab<PendingResponse>>,
    /// Notified if an aborted response stays in memory, so that only closing the connection frees it.
    pub(super) close_connection: Notify,
}

/// One pending response.
pub(super) struct PendingResponse {
    pub(super) memory_bytes: usize,
    /// The caller for which the memory counts; `None` on a gateway without authentication.
    pub(super) caller: Option<Arc<str>>,
    /// Pieces of its body that are still referenced.
    pieces: usize,
    speed: ReadSpeed,
    progress: Arc<ResponseProgress>,
    /// Aborts its HTTP/2 stream; `None` if the connection has to be closed.
    stream: Option<AbortHandle>,
    aborted: Option<AbortedResponse>,
}

/// What happened since a response was aborted.
struct AbortedResponse {
    at_ms: u64,
    quiet_since_ms: u64,
    /// Bytes that the connection had written at `quiet_since_ms`.
    written_bytes: Option<u64>,
}

/// Responses aborted since start, by reason.
#[derive(Default)]
pub(crate) struct AbortCounters {
    /// The client read more slowly than the configured minimum data rate.
    pub(crate) stuck: Counter,
    /// Memory was short, and the client read slowly.
    pub(crate) slow: Counter,
    /// There was no memory for the response.
    pub(crate) no_memory: Counter,
}

impl PendingResponses {
    pub(super) fn new() -> Self {
        Self {
            responses: Mutex::default(),
            close_connection: Notify::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.responses.lock().is_empty()
    }

    /// Adds a piece of `bytes` that occupies `memory_bytes`. If `previous` is still pending, the piece
    /// extends that response: a piece that waits behind another one is not to blame for the delay. Otherwise
    /// it starts a new response of `caller`, which `stream` aborts.
    pub(super) fn add_piece(
        &self,
        bytes: usize,
        memory_bytes: usize,
        caller: Option<&Arc<str>>,
        previous: Option<&Arc<ResponseProgress>>,
        stream: impl FnOnce() -> Option<AbortHandle>,
        now_ms: u64,
    ) -> Arc<ResponseProgress> {
        let mut responses = self.responses.lock();
        if let Some(progress) = previous
            && let Some(response) = responses
                .get_mut(progress.key)
                .filter(|response| Arc::ptr_eq(&response.progress, progress))
        {
            response.pieces += 1;
            response.memory_bytes += memory_bytes;
            progress.extend(bytes);
            return progress.clone();
        }
        let entry = responses.vacant_entry();
        let progress = Arc::new(ResponseProgress::new(entry.key(), bytes));
        entry.insert(PendingResponse {
            memory_bytes,
            caller: caller.cloned(),
            pieces: 1,
            speed: ReadSpeed::new(now_ms),
            progress: progress.clone(),
            stream: stream(),
            aborted: None,
        });
        progress
    }

    /// Counts one more piece: an existing one was split in two.
    pub(super) fn split_piece(&self, progress: &ResponseProgress) {
        if let Some(response) = self.responses.lock().get_mut(progress.key) {
            response.pieces += 1;
        }
    }

    /// Removes a piece. Its response is complete if this was the last one.
    pub(super) fn remove_piece(&self, progress: &ResponseProgress, memory_bytes: usize) {
        let mut responses = self.responses.lock();
        if let Some(response) = responses.get_mut(progress.key) {
            response.memory_bytes -= memory_bytes;
            response.pieces -= 1;
            if response.pieces == 0 {
                responses.remove(progress.key);
            }
        }
    }

    /// Aborts responses that are read more slowly than `bytes_per_s_min`. `written_bytes` is what the
    /// connection has written so far. Call this about once per second.
    pub(super) fn abort_stuck(
        &self,
        written_bytes: u64,
        bytes_per_s_min: u64,
        now_ms: u64,
        counters: &AbortCounters,
    ) {
        for (_, response) in self.responses.lock().iter_mut() {
            if let Some(aborted) = &mut response.aborted {
                if aborted.remains(written_bytes, now_ms) {
                    self.close_connection.notify_one();
                }
            } else if response.speed.is_below_min_rate(
                response.progress.sent_bytes(),
                now_ms,
                bytes_per_s_min,
            ) {
                self.abort(response, &counters.stuck, "stuck", now_ms);
            }
        }
    }

    /// Aborts the response if it is still there and slow.
    pub(super) fn abort_slow(&self, key: usize, now_ms: u64, counters: &AbortCounters) {
        if let Some(response) = self.responses.lock().get_mut(key)
            && response.slow_ms(now_ms).is_some()
        {
            self.abort(response, &counters.slow, "slow", now_ms);
        }
    }

    fn abort(&self, response: &mut PendingResponse, counter: &Counter, reason: &str, now_ms: u64) {
        if response.aborted.is_some() {
            return;
        }
        response.aborted = Some(AbortedResponse {
            at_ms: now_ms,
            quiet_since_ms: now_ms,
            written_bytes: None,
        });
        counter.increment();
        let unsent_bytes = response.progress.unsent_bytes();
        tracing::debug!(
            reason,
            memory_bytes = response.memory_bytes,
            unsent_bytes,
            "response aborted"
        );
        match &response.stream {
            Some(stream) => stream.abort(),
            None => self.close_connection.notify_one(),
        }
    }

    /// Calls `visit` with each response whose abort would free memory, and with its key. The memory of a response that
    /// is aborted already will be free soon.
    pub(super) fn for_each_abortable(&self, mut visit: impl FnMut(usize, &PendingResponse)) {
        for (key, response) in self.responses.lock().iter() {
            if response.aborted.is_none() && response.memory_bytes > 0 {
                visit(key, response);
            }
        }
    }
}

impl PendingResponse {
    /// See [`ReadSpeed::slow_ms`].
    pub(super) fn slow_ms(&self, now_ms: u64) -> Option<u64> {
        self.speed.slow_ms(
            self.progress.sent_bytes(),
            self.progress.unsent_bytes(),
            now_ms,
        )
    }
}

impl AbortedResponse {
    /// Returns whether the response will not go away by itself. While its connection writes, the reset of its
    /// stream may wait behind other frames.
    fn remains(&mut self, written_bytes: u64, now_ms: u64) -> bool {
        if self.written_bytes != Some(written_bytes) {
            self.written_bytes = Some(written_bytes);
            self.quiet_since_ms = now_ms;
        }
        now_ms >= (self.quiet_since_ms + QUIET_MS).min(self.at_ms + GONE_MS)
    }
}
