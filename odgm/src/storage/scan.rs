//! The one way to get and to scan records of the state.
//!
//! ```text
//! let state = db.newest();                                  // or `snapshot.source()`
//! let head: Option<Head> = state.get(&key)?;
//! let all: Vec<Outbox> = state.prefix(prefix).values().collect::<Result<_, _>>()?;
//! let last = state.range(from..to).reversed().keys().next().transpose()?;
//! let records = state.prefix(prefix).after(&key);
//! let (items, has_more) = records.page(100, bytes_max, |_, value| decode(value))?;
//!
//! let mut records = state.prefix(prefix).starting_at(key);  // without copies; also has `seek`
//! while let Some((key, value)) = records.next_record()? { .. }
//! ```
//!
//! A scan checks the status of the database and the [`read_meter`], and counts its bytes there.
//! Any number of deleted keys can lie between two records, so a single move can take 100 ms.
//! Therefore these keys count in the [`read_meter`], its limit also ends a move, and a range with
//! many of them is compacted.

use std::any::type_name;
use std::iter::from_fn;
use std::mem::take;
use std::ops::Range;

use prost::Message;
use rocksdb::{DBPinnableSlice, DBRawIterator, ErrorKind, ReadOptions, Snapshot};

use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::key_encoding::{last_number, prefix_end};
use super::key_layout::{OWN_RECORDS, STATE_PREFIX_BYTES};
use super::read_meter::{self, SKIPPED_KEY_BYTES, skipped_keys};
use super::state_db::StateDb;
use crate::error::OdgmError;

/// Sorts after all keys of the state.
const LAST_KEY: [u8; STATE_PREFIX_BYTES] = [u8::MAX; STATE_PREFIX_BYTES];

/// A key and its value.
pub(crate) type RawRecord<'r> = (&'r [u8], &'r [u8]);

/// Decodes a record. An error names its type.
pub(crate) fn decode<R: Message + Default>(bytes: &[u8]) -> Result<R, OdgmError> {
    R::decode(bytes).map_err(|error| OdgmError::corrupt(type_name::<R>(), error))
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
    /// The record of a key.
    pub(crate) fn get<R: Message + Default>(self, key: &[u8]) -> Result<Option<R>, OdgmError> {
        self.get_bytes(key)?.map(|bytes| decode(&bytes)).transpose()
    }

    /// The value of a key.
    pub(crate) fn get_bytes(self, key: &[u8]) -> Result<Option<DBPinnableSlice<'db>>, OdgmError> {
        let value = match self.snapshot {
            Some(snapshot) => snapshot.get_pinned_cf(self.db.family_of(key), key),
            None => self.db.db.get_pinned_cf(self.db.family_of(key), key),
        };
        value.map_err(|error| self.db.read_failed(error))
    }

    /// The records whose keys begin with `prefix`.
    pub(crate) fn prefix(self, prefix: Vec<u8>) -> Records<'db> {
        let end = prefix_end(prefix.clone()).unwrap_or_else(|| LAST_KEY.to_vec());
        self.range(prefix..end)
    }

    /// The distinct numbers that follow `prefix` in keys, in order. It reads one record for each of
    /// them.
    pub(crate) fn numbers_after(self, prefix: &[u8]) -> Result<Vec<u64>, OdgmError> {
        let mut records = self.prefix(prefix.to_vec());
        let mut numbers = Vec::new();
        while let Some((key, _)) = records.next_record()? {
            let through_number = key.get(..prefix.len() + 8).unwrap_or_default().to_vec();
            numbers.push(last_number(&through_number)?);
            records.seek(prefix_end(through_number).unwrap_or_else(|| LAST_KEY.to_vec()));
        }
        Ok(numbers)
    }

    /// The records of a range of keys, which may span classes and states. Its start selects the
    /// column family.
    pub(crate) fn range(self, range: Range<Vec<u8>>) -> Records<'db> {
        Records {
            source: self,
            range,
            is_reversed: false,
            fills_cache: true,
            cursor: None,
            sought: None,
            skipped_keys: 0,
        }
    }
}

/// A scan. It reads nothing before the first record is requested, and nothing behind the last
/// requested one.
pub(crate) struct Records<'db> {
    source: ScanSource<'db>,
    range: Range<Vec<u8>>,
    is_reversed: bool,
    fills_cache: bool,
    cursor: Option<DBRawIterator<'db>>,
    /// The argument of a [`Self::seek`] since the last record.
    sought: Option<Vec<u8>>,
    skipped_keys: u64,
}

impl<'db> Records<'db> {
    /// Leaves out the keys below `key`.
    pub(crate) fn starting_at(mut self, key: Vec<u8>) -> Self {
        self.range.start = take(&mut self.range.start).max(key);
        self
    }

    /// Leaves out the keys up to and including `key`.
    pub(crate) fn after(self, key: &[u8]) -> Self {
        self.starting_at([key, &[0]].concat())
    }

    /// Leaves out the keys from `key` on.
    pub(crate) fn before(mut self, key: Vec<u8>) -> Self {
        self.range.end = take(&mut self.range.end).min(key);
        self
    }

    /// Begins with the last record.
    pub(crate) fn reversed(mut self) -> Self {
        self.is_reversed = true;
        self
    }

    /// Keeps what is read out of the block cache. For records that are read only once.
    pub(crate) fn uncached(mut self) -> Self {
        self.fills_cache = false;
        self
    }

    /// Lets the scan continue with `key`, or else with the next record in its direction.
    pub(crate) fn seek(&mut self, key: Vec<u8>) {
        self.sought = Some(key);
    }

    /// The next key and value, without a copy.
    pub(crate) fn next_record(&mut self) -> Result<Option<RawRecord<'_>>, OdgmError> {
        read_meter::check()?;
        if self.range.is_empty() {
            return Ok(None);
        }
        let is_first = self.cursor.is_none();
        let cursor = self.cursor.take().unwrap_or_else(|| self.open());
        let cursor = self.cursor.insert(cursor);
        let skipped_before = skipped_keys();
        match self.sought.take() {
            Some(key) if self.is_reversed => cursor.seek_for_prev(key),
            Some(key) => cursor.seek(key),
            None if is_first && self.is_reversed => cursor.seek_to_last(),
            None if is_first => cursor.seek(&self.range.start),
            None if !cursor.valid() => {}
            None if self.is_reversed => cursor.prev(),
            None => cursor.next(),
        }
        let skipped = skipped_keys() - skipped_before;
        self.skipped_keys += skipped;
        read_meter::count((skipped * SKIPPED_KEY_BYTES) as usize);
        if let Some((key, value)) = cursor.item() {
            read_meter::count(key.len() + value.len());
            return Ok(Some((key, value)));
        }
        match cursor.status() {
            Ok(()) => Ok(None),
            Err(error) if error.kind() == ErrorKind::Incomplete => Err(read_meter::stop()),
            Err(error) => Err(self.source.db.read_failed(error)),
        }
    }

    fn open(&self) -> DBRawIterator<'db> {
        let ScanSource { db, snapshot } = self.source;
        let mut options = ReadOptions::default();
        options.set_total_order_seek(!self.uses_filters());
        options.set_iterate_range(self.range.clone());
        options.fill_cache(self.fills_cache);
        if let Some(snapshot) = snapshot {
            options.set_snapshot(snapshot);
        }
        if let Some(bytes) = read_meter::bytes_left() {
            // Twice, because this also counts the value that a deletion hides. 0 would mean no
            // limit.
            options.set_max_skippable_internal_keys(2 * (bytes / SKIPPED_KEY_BYTES + 1));
        }
        let family = db.family_of(&self.range.start);
        db.db.raw_iterator_cf_opt(family, options)
    }

    /// Whether Bloom filters should exclude the files without the class of the first key. They do
    /// not support the reverse order. Most files have [`OWN_RECORDS`], such as index rows, so
    /// looking for these in a filter only takes time.
    fn uses_filters(&self) -> bool {
        let Some(prefix) = self.range.start.get(..STATE_PREFIX_BYTES) else {
            return false;
        };
        !self.is_reversed
            && self.range.end.starts_with(prefix)
            && !prefix.ends_with(&OWN_RECORDS.0.to_be_bytes())
    }

    /// What `read` makes of each key and value. Stop at the first error: one of the database
    /// repeats.
    pub(crate) fn map<T>(
        mut self,
        mut read: impl FnMut(&[u8], &[u8]) -> Result<T, OdgmError>,
    ) -> impl Iterator<Item = Result<T, OdgmError>> {
        from_fn(move || {
            let record = self.next_record().transpose()?;
            Some(record.and_then(|(key, value)| read(key, value)))
        })
    }

    /// The keys.
    pub(crate) fn keys(self) -> impl Iterator<Item = Result<Vec<u8>, OdgmError>> {
        self.map(|key, _| Ok(key.to_vec()))
    }

    /// The decoded values.
    pub(crate) fn values<R: Message + Default>(self) -> impl Iterator<Item = Result<R, OdgmError>> {
        self.map(|_, value| decode(value))
    }

    /// Up to `limit` items, and whether more follow. Their values have at most `bytes_max`, unless
    /// the first one is larger.
    pub(crate) fn page<T>(
        mut self,
        limit: usize,
        bytes_max: usize,
        mut read: impl FnMut(&[u8], &[u8]) -> Result<T, OdgmError>,
    ) -> Result<(Vec<T>, bool), OdgmError> {
        let mut items = Vec::new();
        let mut bytes = 0;
        while let Some((key, value)) = self.next_record()? {
            bytes += value.len();
            if items.len() == limit || (bytes > bytes_max && !items.is_empty()) {
                return Ok((items, true));
            }
            items.push(read(key, value)?);
        }
        Ok((items, false))
    }
}

impl Drop for Records<'_> {
    fn drop(&mut self) {
        // A scan that was stopped has lost its position. Its repetition finds the range to compact.
        if let Some(cursor) = &self.cursor
            && self.skipped_keys > SKIPPED_KEYS_MAX
            && cursor.status().is_ok()
        {
            let mut passed = take(&mut self.range);
            match cursor.key() {
                Some(key) if self.is_reversed => passed.start = key.to_vec(),
                Some(key) => passed.end = key.to_vec(),
                None => {}
            }
            self.source.db.dense_deletions.report(passed);
        }
    }
}
