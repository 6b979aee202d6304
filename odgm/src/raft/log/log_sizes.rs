//! The sizes of the entries in one group's log, so that the logs of a host can be bounded by bytes.

use std::collections::VecDeque;

/// The sizes of consecutive entries, up to the end of the log.
#[derive(Default)]
pub(crate) struct LogSizes {
    /// The index of the first entry, if there is one.
    first: u64,
    bytes: VecDeque<u32>,
    total: u64,
}

impl LogSizes {
    /// The entries that a log had when it was opened. Only their total is known, so each counts the
    /// same.
    pub(super) fn of_stored(first: u64, entries: u64, total: u64) -> Self {
        let mut sizes = Self {
            first,
            ..Self::default()
        };
        let each = total.checked_div(entries).unwrap_or_default() as usize;
        (0..entries).for_each(|offset| sizes.push(first + offset, each));
        sizes
    }

    /// Adds the next entry.
    pub(crate) fn push(&mut self, index: u64, bytes: usize) {
        // after a snapshot has replaced the whole log, entries continue at another index
        if self.first + self.bytes.len() as u64 != index {
            *self = Self {
                first: index,
                ..Self::default()
            };
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.bytes.push_back(bytes);
        self.total += u64::from(bytes);
    }

    /// Drops the entries from `first` on.
    pub(crate) fn truncate(&mut self, first: u64) {
        let left = first.saturating_sub(self.first) as usize;
        self.total -= self
            .bytes
            .drain(left.min(self.bytes.len())..)
            .map(u64::from)
            .sum::<u64>();
    }

    /// Drops the entries up to `last`.
    pub(crate) fn purge(&mut self, last: u64) {
        let purged = (last + 1)
            .saturating_sub(self.first)
            .min(self.bytes.len() as u64);
        self.total -= self
            .bytes
            .drain(..purged as usize)
            .map(u64::from)
            .sum::<u64>();
        self.first += purged;
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// The last entry to purge so that the others have at most `bytes_max` bytes. `None` if they
    /// have no more now.
    pub(crate) fn excess(&self, bytes_max: u64) -> Option<u64> {
        let mut left = self.total;
        let mut last = None;
        for (index, bytes) in (self.first..).zip(&self.bytes) {
            if left <= bytes_max {
                break;
            }
            left -= u64::from(*bytes);
            last = Some(index);
        }
        last
    }
}

/// The size up to which logs of these sizes can keep their entries, so that together they have at
/// most `total_max` bytes. Only the largest logs lose entries.
pub(crate) fn largest_log(mut sizes: Vec<u64>, total_max: u64) -> u64 {
    sizes.sort_unstable();
    let mut left = total_max;
    for (position, size) in sizes.iter().enumerate() {
        let share = left / (sizes.len() - position) as u64;
        if *size > share {
            return share;
        }
        left -= size;
    }
    u64::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_beyond_the_limit_are_in_excess() {
        let mut sizes = LogSizes::default();
        (5..9).for_each(|index| sizes.push(index, 10));
        assert_eq!(sizes.excess(40), None);
        assert_eq!(sizes.excess(39), Some(5));
        assert_eq!(sizes.excess(10), Some(7));
        assert_eq!(sizes.excess(0), Some(8));
        sizes.purge(5);
        sizes.truncate(8);
        assert_eq!((sizes.total(), sizes.excess(19)), (20, Some(6)));
        // a snapshot up to entry 20 has replaced the log
        sizes.purge(20);
        sizes.push(21, 7);
        assert_eq!((sizes.total(), sizes.excess(6)), (7, Some(21)));
    }

    #[test]
    fn stored_entries_count_with_their_average() {
        let sizes = LogSizes::of_stored(3, 4, 100);
        assert_eq!((sizes.total(), sizes.excess(50)), (100, Some(4)));
        assert_eq!(LogSizes::of_stored(3, 0, 100).total(), 0);
    }

    #[test]
    fn only_the_largest_logs_lose_entries() {
        assert_eq!(largest_log(vec![10, 50, 40], 100), u64::MAX);
        assert_eq!(largest_log(vec![10, 50, 41], 100), 49);
        assert_eq!(largest_log(vec![90, 10, 90], 100), 45);
        assert_eq!(largest_log(vec![], 100), u64::MAX);
    }
}
