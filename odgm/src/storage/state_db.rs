//! The state database: the data of all groups.
//!
//! Its WAL is off, because the log can be replayed. Two rules make that safe: each batch contains the applied
//! index together with the data, and the log is purged only up to what a flush has made durable.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rocksdb::{
    DB, DBPinnableSlice, ErrorKind, FlushOptions, IngestExternalFileOptions, Options, ReadOptions,
    SstFileWriter, WriteBatch, WriteOptions,
};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::counters::StateCounters;
use super::dense_deletions::DenseDeletions;
use super::disk_space::DiskSpace;
use super::failure_latch::Poison;
use super::guard_records::{self, StateIterator, UNGUARDED_BYTES_MAX, guard_keys};
use super::key_encoding::prefix_end;
use super::key_layout::{KeySpace, group_of_state_key};
use super::object_cache::ObjectCache;
use super::rocksdb_options::{
    self, CacheReads, SEPARATE_LARGE_VALUES, SharedOptions, TABLE_OPTIONS,
};
use super::team_quota::TeamQuotas;
use crate::error::OdgmError;

/// A file in the database's directory. It exists after [`StateDb::guard_large_values`].
const GUARD_RECORDS_FILE: &str = "GUARD_RECORDS";
/// Above this size, a copy of a batch costs more than handing the tasks of the thread to another one.
const COPIED_BATCH_BYTES_MAX: usize = 256 * 1024;

/// The open state database.
pub(crate) struct StateDb {
    pub(super) db: DB,
    without_wal: WriteOptions,
    /// Like `without_wal`, but a write fails without effect instead of waiting in a write stall.
    without_stall: WriteOptions,
    poison: Poison,
    /// Writes up to this sequence number are durable.
    flushed: Mutex<u64>,
    /// The options of the database; ingested files are written with the same ones.
    options: Options,
    /// Replace `options` after [`Self::separate_large_values`].
    separating_options: OnceLock<Options>,
    /// Whether large values get [guard records](guard_records).
    has_guard_records: AtomicBool,
    /// Directory for files that are written before they are ingested.
    incoming: PathBuf,
    /// Number of the next file in `incoming`.
    next_file: AtomicU64,
    pub(crate) counters: StateCounters,
    pub(super) dense_deletions: DenseDeletions,
    /// Objects of all groups.
    pub(super) objects: Arc<ObjectCache>,
    /// The disk that also has the log.
    pub(crate) disk: DiskSpace,
    /// What teams use of this disk.
    pub(crate) teams: TeamQuotas,
}

impl StateDb {
    pub(super) fn open(
        path: &Path,
        shared: &SharedOptions,
        poison: Poison,
        disk: DiskSpace,
    ) -> Result<Self, OdgmError> {
        let options = shared.state()?;
        let db =
            DB::open(&options, path).map_err(OdgmError::database("open the state database"))?;
        let mut without_wal = WriteOptions::default();
        without_wal.disable_wal(true);
        let mut without_stall = WriteOptions::default();
        without_stall.disable_wal(true);
        without_stall.set_no_slowdown(true);
        // on the same file system as the database, so that a file is ingested by renaming it
        let incoming = path.with_extension("incoming");
        recreate(&incoming)?;
        let state = Self {
            flushed: Mutex::new(db.latest_sequence_number()),
            db,
            without_wal,
            without_stall,
            poison,
            options,
            separating_options: OnceLock::new(),
            has_guard_records: AtomicBool::new(false),
            incoming,
            next_file: AtomicU64::new(0),
            counters: StateCounters::default(),
            dense_deletions: DenseDeletions::default(),
            objects: Arc::new(ObjectCache::new()),
            disk,
            teams: TeamQuotas::default(),
        };
        // Before the log is replayed.
        if path.join(GUARD_RECORDS_FILE).exists() {
            state.guard_large_values()?;
        }
        Ok(state)
    }

    /// Whether [`Self::separate_large_values`] has succeeded.
    pub(crate) fn separates_large_values(&self) -> bool {
        self.separating_options.get().is_some()
    }

    /// Gives large values blocks of their own in all further table files, until the database is closed. Blocks.
    pub(crate) fn separate_large_values(&self) -> Result<(), OdgmError> {
        if self.separates_large_values() {
            return Ok(());
        }
        let change = || {
            self.db
                .set_options(&[(TABLE_OPTIONS, SEPARATE_LARGE_VALUES)])?;
            let text = format!("{TABLE_OPTIONS}={SEPARATE_LARGE_VALUES}");
            self.options.clone().get_options_from_string(text)
        };
        let options = change().map_err(OdgmError::database("change the table options"))?;
        self.separating_options.get_or_init(|| options);
        Ok(())
    }

    /// Whether [`Self::guard_large_values`] has succeeded.
    pub(crate) fn guards_large_values(&self) -> bool {
        self.has_guard_records.load(Ordering::Relaxed)
    }

    /// Gives all further large values blocks of their own and [guard records](guard_records), also after a restart. Blocks.
    pub(crate) fn guard_large_values(&self) -> Result<(), OdgmError> {
        self.separate_large_values()?;
        // Not synced: if a crash loses the file, the host creates it again when it notices its teams.
        let path = self.db.path().join(GUARD_RECORDS_FILE);
        fs::write(&path, []).map_err(OdgmError::io("create", &path))?;
        self.has_guard_records.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Adds records to a new replica generation as one table file. This bypasses the memtable, and the
    /// records are durable when this returns. Keys are relative to `to`, must ascend, and must not overlap
    /// with earlier files. Blocks.
    pub(crate) fn ingest<'r>(
        &self,
        to: KeySpace,
        records: impl Iterator<Item = (&'r [u8], &'r [u8])>,
    ) -> Result<(), OdgmError> {
        self.poison.check()?;
        let number = self.next_file.fetch_add(1, Ordering::Relaxed);
        let path = self.incoming.join(format!("{number}.sst"));
        let prefix = to.prefix();
        let options = self.separating_options.get().unwrap_or(&self.options);
        let mut writer = SstFileWriter::create(options);
        let write = || {
            writer.open(&path)?;
            let mut previous = Vec::new();
            for (key, value) in records {
                let key = [&prefix, key].concat();
                if value.len() > UNGUARDED_BYTES_MAX && self.guards_large_values() {
                    for guard in guard_keys(&key).iter().filter(|guard| **guard > previous) {
                        writer.put(guard, [])?;
                    }
                }
                writer.put(&key, value)?;
                previous = key;
            }
            writer.finish()?;
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            self.db.ingest_external_file_opts(&options, vec![&path])
        };
        let ingested = write().map_err(OdgmError::database("add a part of a snapshot"));
        if ingested.is_err() {
            let _ = fs::remove_file(&path); // if this fails, the next start removes the file
        }
        ingested
    }

    /// Writes a batch atomically. It becomes durable with the next flush. A failure poisons the node.
    pub(crate) fn write(&self, mut batch: WriteBatch) -> Result<(), OdgmError> {
        self.poison.check()?;
        let write = || {
            if self.guards_large_values() {
                guard_records::add_to_batch(&self.db, &mut batch)?;
            }
            self.write_without_blocking_tasks(batch)
        };
        write().map_err(|error| {
            self.poison
                .latch(&OdgmError::database("write the state")(error))
        })
    }

    /// Writes a batch. In a write stall, another thread takes over the tasks of this one while it waits.
    ///
    /// A stall lasts until flushes or compactions catch up. Each group applies its entries on a thread of the runtime, so
    /// a few groups would otherwise block all threads, and with them the heartbeats. The handover is too slow for each write.
    fn write_without_blocking_tasks(&self, batch: WriteBatch) -> Result<(), rocksdb::Error> {
        let can_hand_over = Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        if !can_hand_over {
            return self.db.write_opt(batch, &self.without_wal);
        }
        if batch.size_in_bytes() > COPIED_BATCH_BYTES_MAX {
            return block_in_place(|| self.db.write_opt(batch, &self.without_wal));
        }
        // A write consumes its batch, even if it fails.
        let copy = WriteBatch::from_data(batch.data());
        match self.db.write_opt(copy, &self.without_stall) {
            Err(error) if error.kind() == ErrorKind::Incomplete => {
                block_in_place(|| self.db.write_opt(batch, &self.without_wal))
            }
            result => result,
        }
    }

    /// The value of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, OdgmError> {
        self.db
            .get_pinned(key)
            .map_err(OdgmError::database("read the state"))
    }

    /// An iterator over the newest state.
    pub(super) fn records(&self, options: ReadOptions) -> StateIterator<'_> {
        StateIterator::new(&self.db, None, options)
    }

    /// Reads of blocks since the database was opened.
    pub(super) fn cache_reads(&self) -> CacheReads {
        rocksdb_options::cache_reads(&self.options)
    }

    /// Size of the blocks that all threads have decompressed since the database was opened.
    pub(crate) fn decompressed_bytes(&self) -> u64 {
        rocksdb_options::decompressed_bytes(&self.options)
    }

    /// Bytes that are not in table files yet.
    pub(crate) fn buffered_bytes(&self) -> u64 {
        rocksdb_options::buffered_bytes(&self.db)
    }

    /// The sequence number of the latest write, for [`Self::flush_through`].
    pub(crate) fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Makes the writes of all groups up to `sequence` durable. Returns at once if another caller's flush has
    /// done so. Blocks. A failure poisons the node.
    pub(crate) fn flush_through(&self, sequence: u64) -> Result<(), OdgmError> {
        let mut flushed = self.flushed.lock();
        if *flushed >= sequence {
            return Ok(());
        }
        self.poison.check()?;
        // read before the flush: later writes may or may not be part of it
        let covered = self.db.latest_sequence_number();
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let result = self.db.flush_opt(&options);
        result.map_err(|error| {
            self.poison
                .latch(&OdgmError::database("flush the state")(error))
        })?;
        *flushed = covered;
        Ok(())
    }

    /// Deletes all keys that begin with `prefix`. Only for ranges that are no longer read: an old replica
    /// generation, a destroyed replica.
    pub(crate) fn delete_prefix(&self, prefix: Vec<u8>) -> Result<(), OdgmError> {
        let Some(end) = prefix_end(prefix.clone()) else {
            return Ok(());
        };
        let mut batch = WriteBatch::default();
        batch.delete_range(prefix, end);
        self.write(batch)
    }

    /// Whether the database has any record of a group.
    pub(crate) fn contains_group(&self, group: u64) -> Result<bool, OdgmError> {
        let mut keys = self.records(total_order());
        keys.seek(KeySpace::group_prefix(group));
        let found = keys.key().and_then(group_of_state_key) == Some(group);
        keys.status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(found)
    }

    /// All groups that the database has records of, in order.
    pub(crate) fn groups(&self) -> Result<Vec<u64>, OdgmError> {
        let mut keys = self.records(total_order());
        let mut groups = Vec::new();
        keys.seek_to_first();
        while let Some(key) = keys.key() {
            let group = group_of_state_key(key)
                .ok_or_else(|| OdgmError::corrupt("a state key", "its length"))?;
            groups.push(group);
            let Some(next) = group.checked_add(1) else {
                break;
            };
            keys.seek(KeySpace::group_prefix(next));
        }
        keys.status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(groups)
    }
}

/// Options for a scan that ends after the last key that begins with `prefix`. The prefix must contain a class
/// number, so that the filters apply.
pub(super) fn scan_through(prefix: Vec<u8>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_prefix_same_as_start(true);
    if let Some(end) = prefix_end(prefix) {
        options.set_iterate_upper_bound(end);
    }
    options
}

/// Options for a scan over several classes or groups, which the prefix filters must not cut short.
pub(super) fn total_order() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options
}

/// Makes an empty directory.
fn recreate(dir: &Path) -> Result<(), OdgmError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(OdgmError::io("remove", dir)(error))
        }
        _ => fs::create_dir_all(dir).map_err(OdgmError::io("create", dir)),
    }
}
