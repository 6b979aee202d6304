//! Watches one connection while it is served, and says when to close it: because of a timeout, or because a
//! new connection needs its place.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::config::GatewayConfig;
use crate::http::connection_places::PlaceClaim;
use crate::http::counted_io::ByteCounts;
use crate::response_buffer::{BufferMemory, ConnectionBuffer};
use crate::server::connection_timeouts::{
    ConnectionAction, ConnectionState, TimeoutCheck, Timeouts,
};
use crate::shared_state::GatewayState;

/// Checks of a connection within the shortest of its timeouts, as far as the following bounds allow.
const CHECKS_PER_TIMEOUT: u64 = 5;
const CHECK_INTERVAL_MS_MIN: u64 = 50;
const CHECK_INTERVAL_MS_MAX: u64 = 1_000;

/// Counters of what a connection does. They are cheaper than a timer for each request.
pub(super) struct ConnectionActivity {
    /// Requests since the connection was opened.
    requests: AtomicU64,
    active_requests: AtomicUsize,
    /// Bytes that had been received when the last request ended.
    read_bytes_at_last_end: AtomicU64,
    byte_counts: Arc<ByteCounts>,
    buffer: Arc<ConnectionBuffer>,
}

/// A request in progress, or a stream that the client still reads.
pub(super) struct RequestGuard(Arc<ConnectionActivity>);

impl ConnectionActivity {
    pub(super) fn new(byte_counts: Arc<ByteCounts>, memory: &Arc<BufferMemory>) -> Self {
        Self {
            requests: AtomicU64::new(0),
            active_requests: AtomicUsize::new(0),
            read_bytes_at_last_end: AtomicU64::new(0),
            byte_counts,
            buffer: ConnectionBuffer::new(memory),
        }
    }

    /// Returns whether a request is in progress or a response not read yet.
    fn is_active(&self) -> bool {
        self.active_requests.load(Ordering::Relaxed) > 0 || !self.buffer.is_empty()
    }

    pub(super) fn begin_request(self: Arc<Self>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.active_requests.fetch_add(1, Ordering::Relaxed);
        RequestGuard(self)
    }

    fn state(&self) -> ConnectionState {
        ConnectionState {
            requests: self.requests.load(Ordering::Relaxed),
            is_active: self.is_active(),
            read_bytes_at_last_end: self.read_bytes_at_last_end.load(Ordering::Relaxed),
            read_bytes: self.byte_counts.read(),
            written_bytes: self.byte_counts.written(),
            was_write_blocked: self.byte_counts.was_write_blocked(),
            is_http2: self.byte_counts.is_http2(),
        }
    }
}

impl RequestGuard {
    pub(super) fn activity(&self) -> &Arc<ConnectionActivity> {
        &self.0
    }

    pub(super) fn buffer(&self) -> &Arc<ConnectionBuffer> {
        &self.0.buffer
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0
            .read_bytes_at_last_end
            .store(self.0.byte_counts.read(), Ordering::Relaxed);
        self.0.active_requests.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Checks one connection at regular intervals.
pub(super) struct ConnectionMonitor<'a> {
    /// Notified once for each idle connection that has to make room for a new one.
    evictions: &'a Notify,
    claim: &'a PlaceClaim,
    activity: Arc<ConnectionActivity>,
    start: Instant,
    checks: Interval,
    timeouts: TimeoutCheck,
    bytes_per_s_min: u64,
    /// Place of an idle connection in the queue for eviction; the one that has been idle longest is first. An
    /// active connection has none, because all connections share the lock of the queue.
    eviction: Option<Pin<Box<Notified<'a>>>>,
    /// Requests at the last check.
    requests: u64,
}

impl<'a> ConnectionMonitor<'a> {
    pub(super) fn new(
        state: &'a GatewayState,
        claim: &'a PlaceClaim,
        activity: Arc<ConnectionActivity>,
    ) -> Self {
        let GatewayConfig {
            idle_ms,
            header_ms,
            bytes_per_s_min,
            ..
        } = state.config;
        let interval_ms = idle_ms.min(header_ms) / CHECKS_PER_TIMEOUT;
        let interval =
            Duration::from_millis(interval_ms.clamp(CHECK_INTERVAL_MS_MIN, CHECK_INTERVAL_MS_MAX));
        let start = Instant::now();
        let mut checks = interval_at(start + interval, interval);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            evictions: &state.evictions,
            claim,
            activity,
            start,
            checks,
            timeouts: TimeoutCheck::new(Timeouts {
                idle_ms,
                header_ms,
                bytes_per_s_min,
            }),
            bytes_per_s_min,
            eviction: None,
            requests: 0,
        }
    }

    /// Waits for the next check or event, and returns what to do with the connection. Cancel safe.
    pub(super) async fn next_action(&mut self) -> ConnectionAction {
        tokio::select! {
            _ = self.checks.tick() => self.check(),
            () = evicted(&mut self.eviction) => {
                self.eviction = None;
                if !self.activity.is_active() {
                    return ConnectionAction::Abort("idle for longest, and a new connection needs its place");
                }
                self.claim.set_idle(false);
                self.evictions.notify_one(); // it has become active: evict another one
                ConnectionAction::Keep
            }
            () = self.activity.buffer.must_close() => {
                ConnectionAction::Abort("its aborted response stays in memory")
            }
        }
    }

    fn check(&mut self) -> ConnectionAction {
        self.activity
            .buffer
            .abort_stuck(self.activity.byte_counts.written(), self.bytes_per_s_min);
        let state = self.activity.state();
        let was_active = state.is_active || state.requests != self.requests;
        self.requests = state.requests;
        if was_active {
            if self.eviction.take().is_some() {
                self.claim.set_idle(false);
            }
        } else if self.eviction.is_none() {
            self.claim.set_idle(true);
            self.eviction = Some(Box::pin(self.evictions.notified()));
        }
        self.timeouts
            .check(state, self.start.elapsed().as_millis() as u64)
    }
}

/// Waits until the connection has to make room; forever if it is not in the queue.
async fn evicted(eviction: &mut Option<Pin<Box<Notified<'_>>>>) {
    match eviction {
        Some(eviction) => eviction.await,
        None => std::future::pending().await,
    }
}
