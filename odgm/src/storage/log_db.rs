//! The log database: Raft entries, votes and purge positions of all groups. [`super::log_writer`]
//! is its only writer.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use oprc_types::id::GroupId;
use parking_lot::Mutex;
use prost::Message;
use rocksdb::{DB, ErrorKind, IteratorMode, Options, Range, ReadOptions, WriteBatch, WriteOptions};

use super::data_dir::DirLock;
use super::log_keys::{LOG_INDEX_END, LogKey};
use super::rocksdb_options::{CacheReads, SharedOptions};
use super::sync_marks::MarkWriter;
use super::torn_tail::{OUTLOOK, remove_torn_tail};
use super::{log_keys, rocksdb_options};
use crate::error::OdgmError;
use crate::records::{LogIdRecord, TombstoneRecord, VoteRecord};

const RECORD_POSITION: &str = "record the synced position in";

/// The open log database.
pub(crate) struct LogDb {
    pub(crate) db: DB,
    synced: WriteOptions,
    buffered: WriteOptions,
    /// Locked during each write.
    marks: Mutex<MarkWriter>,
    lock: DirLock,
    options: Options,
    write_count: Arc<WriteCount>,
    /// The write count when the database was created.
    first_count: u64,
}

/// Counts the changes of the log database since it was created, by its sequence number. No crash
/// lowers a count that was read here. So a directory with a lower count has lost changes.
pub(crate) struct WriteCount {
    /// Durable too: the database flushes what it recovers.
    at_open: u64,
    durable: AtomicU64,
}

impl WriteCount {
    pub(crate) fn new(at_open: u64) -> Self {
        Self {
            at_open,
            durable: AtomicU64::new(at_open),
        }
    }

    /// The count when the database was opened.
    pub(crate) fn at_open(&self) -> u64 {
        self.at_open
    }

    /// The count after the last synced write.
    pub(crate) fn durable(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    pub(crate) fn set_durable(&self, count: u64) {
        self.durable.fetch_max(count, Ordering::AcqRel);
    }
}

/// An encoded log entry.
pub(crate) struct StoredEntry {
    pub(crate) index: u64,
    pub(crate) bytes: Bytes,
}

/// Everything that the database has of a group's log, except for the entries before the last one.
pub(crate) struct LogExtent {
    pub(crate) vote: Option<VoteRecord>,
    pub(crate) purged: Option<LogIdRecord>,
    /// Set if this host has destroyed a replica of the group.
    pub(crate) tombstone: Option<TombstoneRecord>,
    pub(crate) last: Option<StoredEntry>,
}

impl LogDb {
    pub(crate) fn open(
        path: &Path,
        shared: &SharedOptions,
        lock: DirLock,
        first_count: u64,
    ) -> Result<Self, OdgmError> {
        let options = shared.log()?;
        remove_torn_tail(path)?;
        let db = DB::open(&options, path).map_err(|error| match error.kind() {
            ErrorKind::Corruption => {
                OdgmError::corrupt("the log database", format!("{error}; {OUTLOOK}"))
            }
            _ => OdgmError::database("open the log database")(error),
        })?;
        let marks = MarkWriter::create(path).map_err(OdgmError::io(RECORD_POSITION, path))?;
        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        Ok(Self {
            write_count: Arc::new(WriteCount::new(first_count + db.latest_sequence_number())),
            first_count,
            db,
            synced,
            buffered: WriteOptions::default(),
            marks: Mutex::new(marks),
            lock,
            options,
        })
    }

    /// Reads of blocks since the database was opened.
    pub(super) fn cache_reads(&self) -> CacheReads {
        rocksdb_options::cache_reads(&self.options)
    }

    /// Bytes that are not in table files yet.
    pub(crate) fn buffered_bytes(&self) -> u64 {
        rocksdb_options::buffered_bytes(&self.db)
    }

    /// Writes a batch atomically. With `sync`, it is durable when this returns.
    ///
    /// # Errors
    /// The write fails, or the data directory was removed.
    pub(crate) fn write(&self, mut batch: WriteBatch, sync: bool) -> Result<(), OdgmError> {
        // in a removed directory, fsync still succeeds, but the files are lost
        self.lock.check()?;
        let options = if sync { &self.synced } else { &self.buffered };
        let mut marks = self.marks.lock();
        marks.add_to(&mut batch);
        self.db
            .write_opt(batch, options)
            .map_err(OdgmError::database("write the log"))?;
        marks
            .record_write(sync)
            .map_err(|error| OdgmError::io(RECORD_POSITION, marks.dir())(error))?;
        if sync {
            // There is only one writer, so no unsynced write has followed.
            self.write_count
                .set_durable(self.first_count + self.db.latest_sequence_number());
        }
        Ok(())
    }

    pub(crate) fn write_count(&self) -> &Arc<WriteCount> {
        &self.write_count
    }

    /// Reads vote, purge position, tombstone and last entry of a group.
    pub(crate) fn extent(&self, group: GroupId) -> Result<LogExtent, OdgmError> {
        let last = self.entries(group, 0, u64::MAX, IteratorMode::End).next();
        Ok(LogExtent {
            vote: self.get(&log_keys::log_vote(group), "a vote")?,
            purged: self.get(&log_keys::log_purged(group), "a purge position")?,
            tombstone: self.get(&log_keys::log_tombstone(group), "a tombstone")?,
            last: last.transpose()?,
        })
    }

    /// The last entry of a group that is stored as committed.
    pub(crate) fn committed(&self, group: GroupId) -> Result<Option<LogIdRecord>, OdgmError> {
        self.get(&log_keys::log_committed(group), "a commit position")
    }

    /// Reads a record. Its cluster version is that of the data directory, which was checked when it
    /// was opened.
    fn get<R: Message + Default>(&self, key: &[u8], what: &str) -> Result<Option<R>, OdgmError> {
        let stored = self.db.get_pinned(key);
        let stored = stored.map_err(OdgmError::database("read the log"))?;
        let record = stored.map(|bytes| R::decode(&*bytes)).transpose();
        record.map_err(|error| OdgmError::corrupt(what, error))
    }

    /// The index of a group's first entry.
    pub(crate) fn first_index(&self, group: GroupId) -> Result<Option<u64>, OdgmError> {
        let first = self.entries(group, 0, u64::MAX, IteratorMode::Start).next();
        Ok(first.transpose()?.map(|entry| entry.index))
    }

    /// The approximate size of the entries with `start <= index < end` in table files.
    pub(crate) fn approximate_bytes(&self, group: GroupId, start: u64, end: u64) -> u64 {
        let start = log_keys::log_entry(group, start);
        let end = log_keys::log_entry(group, end);
        self.db
            .get_approximate_sizes(&[Range::new(&start, &end)])
            .into_iter()
            .sum()
    }

    /// Frees the disk space of the purged entries before `end`. Blocks.
    pub(crate) fn compact_before(&self, group: GroupId, end: u64) {
        let [start, end] = [0, end].map(|index| Some(log_keys::log_entry(group, index)));
        self.db.compact_range(start, end);
    }

    /// The entries with `start <= index < end`, from the first or from the last one.
    fn entries(
        &self,
        group: GroupId,
        start: u64,
        end: u64,
        from: IteratorMode<'static>,
    ) -> impl Iterator<Item = Result<StoredEntry, OdgmError>> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(log_keys::log_entry(group, start));
        options.set_iterate_upper_bound(log_keys::log_entry(group, end.min(LOG_INDEX_END)));
        self.db.iterator_opt(from, options).map(|entry| {
            let (key, value) = entry.map_err(OdgmError::database("read the log"))?;
            Ok(StoredEntry {
                index: parse(&key)?.index,
                bytes: value.into(),
            })
        })
    }

    /// Reads the entries with `start <= index < end` in order. Stops before the total exceeds
    /// `bytes_max`, but returns at least one entry if there is one.
    pub(crate) fn read(
        &self,
        group: GroupId,
        start: u64,
        end: u64,
        bytes_max: usize,
    ) -> Result<Vec<StoredEntry>, OdgmError> {
        let mut entries = Vec::new();
        let mut total = 0;
        for entry in self.entries(group, start, end, IteratorMode::Start) {
            let entry = entry?;
            total += entry.bytes.len();
            if total > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    /// All groups that the database has any record of, in order.
    pub(crate) fn groups(&self) -> Result<Vec<GroupId>, OdgmError> {
        let mut groups = Vec::new();
        let mut keys = self.db.raw_iterator();
        keys.seek_to_first();
        while let Some(key) = keys.key() {
            let group = parse(key)?.group;
            groups.push(group);
            let Some(next) = group.0.checked_add(1).map(GroupId) else {
                break;
            };
            keys.seek(log_keys::log_entry(next, 0));
        }
        keys.status().map_err(OdgmError::database("read the log"))?;
        Ok(groups)
    }
}

fn parse(key: &[u8]) -> Result<LogKey, OdgmError> {
    LogKey::parse(key).ok_or_else(|| OdgmError::corrupt("a log key", "its length"))
}
