//! The newest entries of a group's log, in memory.
//!
//! Entries must be readable before they are durable. Entries that were just appended are about to
//! be replicated and applied, which then needs no read of the disk.

use std::collections::VecDeque;
use std::ops::Range;

use crate::raft::types::RaftEntry;

/// Size of the durable entries that are kept. Entries that are not durable yet are always kept.
const DURABLE_BYTES_MAX: usize = 256 * 1024;
const DURABLE_ENTRIES_MAX: usize = 1024;

/// Consecutive entries up to the end of the log.
#[derive(Default)]
pub(super) struct EntryCache {
    entries: VecDeque<CachedEntry>,
    bytes: usize,
    /// The last entry that is durable.
    durable: Option<u64>,
}

struct CachedEntry {
    entry: RaftEntry,
    /// Its encoded size.
    bytes: usize,
}

impl CachedEntry {
    fn index(&self) -> u64 {
        self.entry.log_id.index
    }
}

impl EntryCache {
    /// Adds the next entry of the log.
    pub(crate) fn push(&mut self, entry: RaftEntry, bytes: usize) {
        let index = entry.log_id.index;
        let last = self.entries.back().map(CachedEntry::index);
        debug_assert!(last < Some(index), "conflicts are truncated first");
        if last.is_some_and(|last| last + 1 != index) {
            // A gap is only possible if a snapshot has replaced the whole log, so older entries are
            // no longer needed.
            self.purge(u64::MAX);
        }
        self.bytes += bytes;
        self.entries.push_back(CachedEntry { entry, bytes });
    }

    /// Marks the entries up to `index` as durable, and drops the oldest of them if there are too
    /// many.
    pub(super) fn set_durable(&mut self, index: u64) {
        self.durable = self.durable.max(Some(index));
        while let Some(first) = self.entries.front() {
            let is_full =
                self.bytes > DURABLE_BYTES_MAX || self.entries.len() > DURABLE_ENTRIES_MAX;
            if !is_full || Some(first.index()) > self.durable {
                break;
            }
            self.bytes -= first.bytes;
            self.entries.pop_front();
        }
    }

    /// Drops the entries after `last`.
    pub(super) fn truncate_after(&mut self, last: Option<u64>) {
        while let Some(newest) = self.entries.pop_back_if(|new| Some(new.index()) > last) {
            self.bytes -= newest.bytes;
        }
        self.durable = self.durable.min(last);
    }

    /// Drops the entries up to `last`.
    pub(crate) fn purge(&mut self, last: u64) {
        while let Some(oldest) = self.entries.pop_front_if(|old| old.index() <= last) {
            self.bytes -= oldest.bytes;
        }
    }

    /// The index of the first cached entry. Older ones must be read from the disk.
    pub(crate) fn first(&self) -> Option<u64> {
        self.entries.front().map(CachedEntry::index)
    }

    /// The cached entries in `range`. Stops before the total exceeds `bytes_max`, but returns at
    /// least one entry if there is one.
    pub(crate) fn read(&self, range: Range<u64>, bytes_max: usize) -> Vec<RaftEntry> {
        let skip = range.start.saturating_sub(self.first().unwrap_or(0)) as usize;
        let mut total = 0;
        let mut found = Vec::new();
        for CachedEntry { entry, bytes } in self.entries.iter().skip(skip) {
            total += bytes;
            if entry.log_id.index >= range.end || (total > bytes_max && !found.is_empty()) {
                break;
            }
            found.push(entry.clone());
        }
        found
    }
}
