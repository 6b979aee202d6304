//! Keeps searches away from large values.
//!
//! `RocksDB` answers a search with the block of the first record from the key on, in each file. If that record is large, the search
//! decompresses up to 16 MiB that it does not need. A team could so slow down the searches of all others. Therefore a host with teams
//! stores empty *guard records* directly before each large one, and searches end there. There are two, because `RocksDB` counts the
//! size of a large value only when it adds the next record. So a file that becomes too large ends after the first guard record.
//!
//! Guard records are not part of the replicated state. [`StateDb::write`] and [`StateDb::ingest`] add them, and [`StateIterator`] hides
//! them. So a missing or leftover one changes no result.
//!
//! [`StateDb::write`]: super::StateDb::write
//! [`StateDb::ingest`]: super::StateDb::ingest

use std::collections::BTreeSet;
use std::iter::from_fn;

use oprc_types::limits::KIB;
use prost::encoding::decode_varint;
use rocksdb::{DB, DBRawIteratorWithThreadMode, Error, ReadOptions, Snapshot, WriteBatch};

/// Larger values get guard records.
pub(super) const UNGUARDED_BYTES_MAX: usize = 16 * KIB;
/// The end of the key of each guard record. No other key ends like this: UTF-8 has no such byte, and the numbers at the end of a
/// key are far below their maximum.
const GUARD_SUFFIX: [u8; 16] = [0xff; 16];

/// The sequence number and the number of operations at the beginning of a [`WriteBatch`].
const BATCH_HEADER_BYTES: usize = 12;
/// Kinds of operations in a [`WriteBatch`]: `ValueType` in `db/dbformat.h` of `RocksDB`. They are also the format of its WAL.
const DELETE: u8 = 0x0;
const PUT: u8 = 0x1;
const DELETE_RANGE: u8 = 0xf;

/// Returns the keys of the guard records for `key`, in order. Only beginnings of `key` lie between them and `key`. Different keys have
/// different guard records.
pub(super) fn guard_keys(key: &[u8]) -> [Vec<u8>; 2] {
    let first = first_guard_key(key);
    let second = [&first[..], &[0], &GUARD_SUFFIX].concat();
    [first, second]
}

fn first_guard_key(key: &[u8]) -> Vec<u8> {
    let mut guard = Vec::with_capacity(key.len() + GUARD_SUFFIX.len());
    guard.extend_from_slice(key);
    // Subtracts 1 from the key, as from a number.
    for byte in guard.iter_mut().rev() {
        *byte = byte.wrapping_sub(1);
        if *byte != u8::MAX {
            break;
        }
    }
    guard.extend_from_slice(&GUARD_SUFFIX);
    guard
}

/// Adds guard records for the large values of a batch, and deletes those of the keys that it deletes. Range deletions include them
/// anyway.
pub(super) fn add_to_batch(db: &DB, batch: &mut WriteBatch) -> Result<(), Error> {
    let mut added = BTreeSet::new();
    let mut deleted = Vec::new();
    for (key, value) in changes(batch) {
        match value {
            Some(value) if value.len() > UNGUARDED_BYTES_MAX => {
                added.insert(key.to_vec());
            }
            Some(_) => {}
            None => {
                added.remove(key);
                // Deletions without this lookup would triple the deleted keys that scans step over.
                if db.get_pinned(first_guard_key(key))?.is_some() {
                    deleted.extend(guard_keys(key));
                }
            }
        }
    }
    for guard in deleted {
        batch.delete(guard);
    }
    for guard in added.iter().flat_map(|key| guard_keys(key)) {
        batch.put(guard, []);
    }
    Ok(())
}

/// The single keys that a batch changes, with their new values. [`WriteBatch::iterate`] would stop at the first range deletion.
fn changes(batch: &WriteBatch) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    let mut rest = batch.data().get(BATCH_HEADER_BYTES..).unwrap_or_default();
    from_fn(move || {
        loop {
            let kind = *rest.split_off_first()?;
            let key = take_bytes(&mut rest)?;
            match kind {
                PUT => return Some((key, Some(take_bytes(&mut rest)?))),
                DELETE => return Some((key, None)),
                DELETE_RANGE => take_bytes(&mut rest)?,
                _ => return None, // The state has no other operations.
            };
        }
    })
}

/// Removes a length and as many bytes.
fn take_bytes<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = decode_varint(rest).ok()?;
    rest.split_off(..length as usize)
}

/// An iterator over the state database that passes over guard records. Its methods are those of `RocksDB`.
pub(crate) struct StateIterator<'db>(DBRawIteratorWithThreadMode<'db, DB>);

impl<'db> StateIterator<'db> {
    /// Reads the newest state, or that of `snapshot`. The iterator has no position yet.
    #[expect(clippy::disallowed_methods)]
    pub(super) fn new(
        db: &'db DB,
        snapshot: Option<&'db Snapshot<'db>>,
        options: ReadOptions,
    ) -> Self {
        Self(match snapshot {
            Some(snapshot) => snapshot.raw_iterator_opt(options),
            None => db.raw_iterator_opt(options),
        })
    }

    pub(crate) fn seek(&mut self, key: impl AsRef<[u8]>) {
        self.0.seek(key);
        self.pass_guards(DBRawIteratorWithThreadMode::next);
    }

    pub(crate) fn seek_to_first(&mut self) {
        self.0.seek_to_first();
        self.pass_guards(DBRawIteratorWithThreadMode::next);
    }

    pub(crate) fn seek_to_last(&mut self) {
        self.0.seek_to_last();
        self.pass_guards(DBRawIteratorWithThreadMode::prev);
    }

    pub(crate) fn next(&mut self) {
        self.0.next();
        self.pass_guards(DBRawIteratorWithThreadMode::next);
    }

    pub(crate) fn prev(&mut self) {
        self.0.prev();
        self.pass_guards(DBRawIteratorWithThreadMode::prev);
    }

    pub(crate) fn valid(&self) -> bool {
        self.0.valid()
    }

    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.0.key()
    }

    pub(crate) fn value(&self) -> Option<&[u8]> {
        self.0.value()
    }

    pub(crate) fn item(&self) -> Option<(&[u8], &[u8])> {
        self.0.item()
    }

    pub(crate) fn status(&self) -> Result<(), Error> {
        self.0.status()
    }

    fn pass_guards(&mut self, step: impl Fn(&mut DBRawIteratorWithThreadMode<'db, DB>)) {
        while self.key().is_some_and(|key| key.ends_with(&GUARD_SUFFIX)) {
            step(&mut self.0);
        }
    }
}

#[cfg(test)]
#[path = "guard_records_tests.rs"]
mod tests;
