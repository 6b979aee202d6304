//! Limits the log entries in flight to each host, over all groups.
//!
//! They bound the memory of a host that catches up on many groups at once, and the queue on a slow
//! link. As in TCP, the window grows with each quick reply, and shrinks after a late one.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The sizes of a window. While it is full, each group sends the host one request at a time.
const WINDOW_BYTES_MAX: usize = 16 * 1024 * 1024;
const WINDOW_BYTES_MIN: usize = 64 * 1024;
/// A request that takes this long has waited in a queue: it is several times the longest supported
/// round trip.
const LATE: Duration = Duration::from_secs(1);

/// The windows of all hosts.
#[derive(Default)]
pub(crate) struct AppendFlowControl(Mutex<HashMap<u64, HostWindow>>);

/// Bytes in flight to one host. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct HostWindow(Arc<WindowState>);

#[derive(Default)]
struct WindowState {
    in_flight: AtomicUsize,
    /// The bytes of all requests since the last late one. This is the size of the window, within
    /// its limits.
    delivered: AtomicUsize,
}

/// Counts the bytes of one request as in flight until it is dropped.
pub(crate) struct InFlightBytes {
    window: HostWindow,
    bytes: usize,
    sent: Instant,
}

impl AppendFlowControl {
    /// The window of a host.
    pub(crate) fn window(&self, host: u64) -> HostWindow {
        self.0.lock().entry(host).or_default().clone()
    }
}

impl HostWindow {
    pub(crate) fn is_full(&self) -> bool {
        let delivered = self.0.delivered.load(Ordering::Relaxed);
        self.in_flight() >= delivered.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.0.in_flight.load(Ordering::Relaxed)
    }

    /// Adds the bytes of a request, even if the window is full.
    pub(crate) fn add(&self, bytes: usize) -> InFlightBytes {
        self.0.in_flight.fetch_add(bytes, Ordering::Relaxed);
        InFlightBytes {
            window: self.clone(),
            bytes,
            sent: Instant::now(),
        }
    }
}

impl InFlightBytes {
    /// Adjusts the window when the request has got its reply, or has timed out.
    pub(crate) fn finish(self) {
        let delivered = &self.window.0.delivered;
        if self.sent.elapsed() < LATE {
            delivered.fetch_add(self.bytes, Ordering::Relaxed);
        } else {
            delivered.store(0, Ordering::Relaxed);
        }
    }
}

impl Drop for InFlightBytes {
    fn drop(&mut self) {
        self.window
            .0
            .in_flight
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn window_grows_with_quick_replies_and_shrinks_after_a_late_one() {
        let window = HostWindow::default();
        let _waiting = window.add(WINDOW_BYTES_MIN);
        window.add(2 * WINDOW_BYTES_MIN).finish();
        assert!(!window.is_full());
        let late = window.add(1);
        tokio::time::advance(LATE).await;
        late.finish();
        assert!(window.is_full());
    }

    #[test]
    fn all_groups_share_the_window_of_a_host() {
        let flow_control = AppendFlowControl::default();
        let most = flow_control.window(1).add(WINDOW_BYTES_MIN - 1);
        assert!(!flow_control.window(1).is_full());
        let last = flow_control.window(1).add(1);
        assert!(flow_control.window(1).is_full() && !flow_control.window(2).is_full());
        drop(last);
        assert!(!flow_control.window(1).is_full());
        drop(most);
    }
}
