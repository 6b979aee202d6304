//! An iterator over the state that accounts for the deleted keys that it steps over.
//!
//! Any number of deleted keys can lie between two records, so a single move can take 100 ms. Therefore these keys
//! count in the [`read_meter`], its limit also ends a move, and a range with many of them is compacted.

use std::mem::take;
use std::ops::{Deref, Range};

use rocksdb::{ErrorKind, ReadOptions, Snapshot};

use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::key_encoding::prefix_end;
use super::read_meter::{self, SKIPPED_KEY_BYTES, skipped_keys};
use super::state_db::{StateDb, StateIterator, scan_through};

/// A positioned iterator. It has no `DerefMut`, so each move is counted.
pub(crate) struct Scan<'db> {
    db: &'db StateDb,
    records: StateIterator<'db>,
    range: Range<Vec<u8>>,
    is_reversed: bool,
    skipped_keys: u64,
}

/// The state that a scan reads.
#[derive(Clone, Copy)]
pub(crate) struct ScanSource<'db> {
    pub(crate) db: &'db StateDb,
    /// `None` for the newest state.
    pub(crate) snapshot: Option<&'db Snapshot<'db>>,
}

impl StateDb {
    /// For scans of the newest state.
    pub(crate) fn newest(&self) -> ScanSource<'_> {
        ScanSource {
            db: self,
            snapshot: None,
        }
    }
}

impl<'db> ScanSource<'db> {
    /// The records from `start` to the last one whose key begins with `prefix`, which must contain a class number.
    pub(crate) fn scan(self, start: Vec<u8>, prefix: Vec<u8>) -> Scan<'db> {
        let end = prefix_end(prefix.clone()).unwrap_or_default();
        self.scan_range(scan_through(prefix), start..end, false)
    }

    /// The records of a range within one class number. Records behind it are not read.
    pub(crate) fn scan_between(self, range: Range<Vec<u8>>) -> Scan<'db> {
        let mut options = ReadOptions::default();
        options.set_prefix_same_as_start(true);
        options.set_iterate_upper_bound(range.end.clone());
        self.scan_range(options, range, false)
    }

    /// The records of `range`, from the last one if `is_reversed`. `options` must end the iterator at the end of the range.
    pub(crate) fn scan_range(
        self,
        mut options: ReadOptions,
        range: Range<Vec<u8>>,
        is_reversed: bool,
    ) -> Scan<'db> {
        if let Some(bytes) = read_meter::bytes_left() {
            // Twice, because this also counts the value that a deletion hides. 0 would mean no limit.
            options.set_max_skippable_internal_keys(2 * (bytes / SKIPPED_KEY_BYTES + 1));
        }
        let records = match self.snapshot {
            Some(snapshot) => snapshot.raw_iterator_opt(options),
            None => self.db.records(options),
        };
        let mut scan = Scan {
            db: self.db,
            records,
            range,
            is_reversed,
            skipped_keys: 0,
        };
        let before = skipped_keys();
        if is_reversed {
            scan.records.seek_to_last();
        } else {
            scan.records.seek(&scan.range.start);
        }
        scan.count_since(before);
        scan
    }
}

impl Scan<'_> {
    /// Moves to the next record in the order of the scan.
    pub(crate) fn advance(&mut self) {
        let before = skipped_keys();
        if self.is_reversed {
            self.records.prev();
        } else {
            self.records.next();
        }
        self.count_since(before);
    }

    /// Moves forward to the first record from `key` on.
    pub(crate) fn seek(&mut self, key: &[u8]) {
        let before = skipped_keys();
        self.records.seek(key);
        self.count_since(before);
    }

    fn count_since(&mut self, skipped_before: u64) {
        let skipped = skipped_keys() - skipped_before;
        self.skipped_keys += skipped;
        read_meter::count((skipped * SKIPPED_KEY_BYTES) as usize);
        let is_stopped = |error: rocksdb::Error| error.kind() == ErrorKind::Incomplete;
        if !self.records.valid() && self.records.status().is_err_and(is_stopped) {
            read_meter::stop();
            self.skipped_keys = 0; // The position is lost. The repetition of the read finds the range to compact.
        }
    }
}

impl<'db> Deref for Scan<'db> {
    type Target = StateIterator<'db>;

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl Drop for Scan<'_> {
    fn drop(&mut self) {
        if self.skipped_keys <= SKIPPED_KEYS_MAX {
            return;
        }
        let mut passed = take(&mut self.range);
        match self.records.key() {
            Some(key) if self.is_reversed => passed.start = key.to_vec(),
            Some(key) => passed.end = key.to_vec(),
            None => {}
        }
        self.db.dense_deletions.report(passed);
    }
}
