//! Keeps the entries that `oprc backup archive` has not read yet from being purged.
//!
//! Every host has the pin, because each replica can be the leader when the archiver reads next. The
//! pin is only in memory, and it is bounded by time and size. Checkpoints ignore it while disk
//! space is low. The archiver notices if entries are purged nevertheless.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use oprc_types::id::GroupId;
use oprc_types::wire::LogPosition;
use parking_lot::Mutex;

/// The pin ends after this time, unless the archiver sets it again.
const PINNED_MAX: Duration = Duration::from_mins(10);
/// The pin has no effect while the logs of the host are larger together, so that a slow archiver
/// cannot fill the disk.
const PINNED_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;

/// What the archiver has reported last.
#[derive(Default)]
pub(crate) struct ArchivePin(Mutex<Option<Report>>);

struct Report {
    /// The index of the first entry that is not archived, by log.
    next: HashMap<GroupId, u64>,
    until: Instant,
}

impl ArchivePin {
    /// Pins the entries after these, and all entries of other logs.
    pub(crate) fn set(&self, archived: &[LogPosition]) {
        let next = |last: &LogPosition| (last.group, last.index.saturating_add(1));
        *self.0.lock() = Some(Report {
            next: archived.iter().map(next).collect(),
            until: Instant::now() + PINNED_MAX,
        });
    }

    /// The index of the first entry of a log that must not be purged; `None` if nothing is pinned.
    /// `host_bytes` is the size of all logs of the host.
    pub(crate) fn first_pinned(
        &self,
        group: GroupId,
        host_bytes: u64,
        now: Instant,
    ) -> Option<u64> {
        let report = self.0.lock();
        let report = report.as_ref()?;
        let is_valid = now <= report.until && host_bytes <= PINNED_BYTES_MAX;
        is_valid.then(|| report.next.get(&group).copied().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn pin_is_bounded_by_size_and_time() {
        let pin = ArchivePin::default();
        assert_eq!(pin.first_pinned(GroupId(1), 0, Instant::now()), None);
        pin.set(&[LogPosition {
            group: GroupId(1),
            index: 7,
        }]);
        let until = pin.0.lock().as_ref().unwrap().until;
        assert_eq!(
            pin.first_pinned(GroupId(1), PINNED_BYTES_MAX, until),
            Some(8)
        );
        assert_eq!(pin.first_pinned(GroupId(2), 0, until), Some(0));
        assert_eq!(
            pin.first_pinned(GroupId(1), PINNED_BYTES_MAX + 1, until),
            None
        );
        assert_eq!(
            pin.first_pinned(GroupId(1), 0, until + Duration::from_millis(1)),
            None
        );
    }
}
