//! Limits the log entries in flight to each host, over all groups.
//!
//! They bound the memory of a host that catches up on many groups at once.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// While this much is in flight to a host, each group sends it one request at a time.
const WINDOW_BYTES: usize = 16 * 1024 * 1024;

/// The windows of all hosts.
#[derive(Default)]
pub(super) struct AppendFlowControl(Mutex<HashMap<u64, HostWindow>>);

/// Bytes in flight to one host. Clones share the count.
#[derive(Clone, Default)]
pub(super) struct HostWindow(Arc<AtomicUsize>);

/// Counts the bytes of one request as in flight until it is dropped.
pub(super) struct InFlightBytes {
    window: HostWindow,
    bytes: usize,
}

impl AppendFlowControl {
    /// The window of a host.
    pub(super) fn window(&self, host: u64) -> HostWindow {
        self.0.lock().entry(host).or_default().clone()
    }
}

impl HostWindow {
    pub(crate) fn is_full(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= WINDOW_BYTES
    }

    /// Adds the bytes of a request, even if the window is full.
    pub(crate) fn add(&self, bytes: usize) -> InFlightBytes {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        InFlightBytes {
            window: self.clone(),
            bytes,
        }
    }
}

impl Drop for InFlightBytes {
    fn drop(&mut self) {
        self.window.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_groups_share_the_window_of_a_host() {
        let flow_control = AppendFlowControl::default();
        let most = flow_control.window(1).add(WINDOW_BYTES - 1);
        assert!(!flow_control.window(1).is_full());
        let last = flow_control.window(1).add(1);
        assert!(flow_control.window(1).is_full() && !flow_control.window(2).is_full());
        drop(last);
        assert!(!flow_control.window(1).is_full());
        drop(most);
    }
}
