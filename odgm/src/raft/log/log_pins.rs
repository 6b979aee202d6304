//! Logs that must not be purged, because a replica is receiving a snapshot of the group.
//!
//! When the snapshot is installed, the replica needs the entries after it. If they were purged
//! meanwhile, it would need another snapshot, and so on for as long as writes continue. Checkpoints
//! ignore the pin of a large log.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_types::id::GroupId;
use parking_lot::Mutex;

/// How long a log remains pinned after a transfer, so that the replica can catch up.
const CATCH_UP: Duration = Duration::from_secs(20);

/// The pinned logs of a host. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LogPins(Arc<Mutex<HashMap<GroupId, PinCount>>>);

#[derive(Default)]
struct PinCount {
    /// Transfers in progress.
    transfers: usize,
    /// When the log may be purged after the last transfer.
    until: Option<Instant>,
}

/// Pins the log of a group until it is dropped, and for [`CATCH_UP`] after that.
pub(crate) struct LogPin {
    pins: LogPins,
    group: GroupId,
}

impl LogPins {
    pub(crate) fn pin(&self, group: GroupId) -> LogPin {
        self.0.lock().entry(group).or_default().transfers += 1;
        LogPin {
            pins: self.clone(),
            group,
        }
    }

    /// Whether the group's log is pinned.
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        let mut pins = self.0.lock();
        pins.retain(|_, pin| {
            pin.transfers > 0 || pin.until.is_some_and(|until| Instant::now() < until)
        });
        pins.contains_key(&group)
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        if let Some(pin) = self.pins.0.lock().get_mut(&self.group) {
            pin.transfers -= 1;
            pin.until = Some(Instant::now() + CATCH_UP);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {

    use super::*;

    #[test]
    fn log_is_pinned_during_all_transfers_and_for_a_while_after() {
        let pins = LogPins::default();
        assert!(!pins.contains(GroupId(1)));
        let first = pins.pin(GroupId(1));
        let second = pins.pin(GroupId(1));
        drop(first);
        assert!(pins.contains(GroupId(1)) && !pins.contains(GroupId(2)));
        drop(second);
        assert!(pins.contains(GroupId(1)));
        pins.0
            .lock()
            .values_mut()
            .for_each(|pin| pin.until = Some(Instant::now()));
        assert!(!pins.contains(GroupId(1)));
    }
}
