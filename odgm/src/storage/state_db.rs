//! The state database: the data of all partitions and Raft groups.
//!
//! Its WAL is off, because the log can be replayed. Two rules make that safe: each batch contains
//! the applied index together with the data, and the log is purged only up to what a flush has made
//! durable.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::limits::MIB;
use parking_lot::Mutex;
use rocksdb::properties::{BACKGROUND_ERRORS, CUR_SIZE_ALL_MEM_TABLES};
use rocksdb::statistics::Ticker;
use rocksdb::{
    ColumnFamily, DB, DBPinnableSlice, DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, FlushOptions,
    IngestExternalFileOptions, Options, SstFileWriter, WriteBatch, WriteOptions,
};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::active_version::ActiveVersion;
use super::class_throttles::ClassThrottles;
use super::counters::StateCounters;
use super::data_dir::recreate;
use super::dense_deletions::DenseDeletions;
use super::disk_space::DiskSpace;
use super::failure_latch::Poison;
use super::garbage_estimate::Garbage;
use super::horizon::ExpiryFilter;
use super::key_encoding::prefix_end;
use super::key_layout::{KeySpace, StateId, is_expiring};
use super::object_cache::ObjectCache;
use super::pending_io::PendingIo;
use super::rocksdb_options;
use super::rocksdb_options::{CacheReads, SharedOptions};
use super::usage_index::UsageTable;
use crate::config::OdgmConfig;
use crate::error::OdgmError;

/// Above this size, a copy of a batch costs more than handing the tasks of the thread to another
/// one.
const COPIED_BATCH_BYTES_MAX: usize = 256 * 1024;

/// The column family of stored outcomes and events: see `expiry.rs`.
pub(super) const EXPIRING_FAMILY: &str = "expiring";

/// The open state database.
pub(crate) struct StateDb {
    pub(crate) db: DB,
    without_wal: WriteOptions,
    /// Like `without_wal`, but a write fails without effect instead of waiting in a write stall.
    without_stall: WriteOptions,
    poison: Poison,
    /// Writes up to this sequence number are durable.
    pub(super) flushed: Mutex<u64>,
    pub(super) expiry: Arc<ExpiryFilter>,
    /// The options of the database; ingested files are written with the same ones.
    options: Options,
    /// Directory for files that are written before they are ingested.
    incoming: PathBuf,
    /// Number of the next file in `incoming`.
    next_file: AtomicU64,
    pub(crate) counters: StateCounters,
    pub(crate) dense_deletions: DenseDeletions,
    pub(crate) garbage: Garbage,
    /// Objects of all partitions.
    pub(crate) objects: Arc<ObjectCache>,
    /// The disk that also has the log.
    pub(crate) disk: DiskSpace,
    /// What each class stores in all partitions on this host.
    pub(crate) usage: Arc<UsageTable>,
    pub(crate) throttles: ClassThrottles,
    /// The entries that are being applied, with their reads and writes.
    pub(crate) applying: PendingIo,
    /// That of the data directory.
    pub(crate) version: Arc<ActiveVersion>,
}

impl StateDb {
    pub(crate) fn open(
        path: &Path,
        config: &OdgmConfig,
        shared: &SharedOptions,
        poison: Poison,
        disk: DiskSpace,
        version: Arc<ActiveVersion>,
    ) -> Result<Self, OdgmError> {
        let mut options = shared.state()?;
        rocksdb_options::fit_compactions(&mut options, disk.reserve_bytes());
        let expiry = Arc::new(ExpiryFilter::default());
        let filter = expiry.clone();
        let mut expiring = options.clone();
        expiring.set_enable_blob_files(false);
        expiring.set_compaction_filter("expiry", move |_, key: &[u8], value: &[u8]| {
            filter.decide(key, value)
        });
        let families = [
            (DEFAULT_COLUMN_FAMILY_NAME, options.clone()),
            (EXPIRING_FAMILY, expiring),
        ];
        let db = DB::open_cf_with_opts(&options, path, families)
            .map_err(OdgmError::database("open the state database"))?;
        let mut without_wal = WriteOptions::default();
        without_wal.disable_wal(true);
        let mut without_stall = WriteOptions::default();
        without_stall.disable_wal(true);
        without_stall.set_no_slowdown(true);
        // on the same file system as the database, so that a file is ingested by renaming it
        let incoming = path.with_extension("incoming");
        recreate(&incoming)?;
        Ok(Self {
            flushed: Mutex::new(db.latest_sequence_number()),
            db,
            expiry,
            without_wal,
            without_stall,
            poison,
            version,
            options,
            incoming,
            next_file: AtomicU64::new(0),
            counters: StateCounters::default(),
            dense_deletions: DenseDeletions::default(),
            garbage: Garbage::default(),
            objects: Arc::new(ObjectCache::new(config.object_cache_mib * MIB)),
            disk,
            usage: Arc::default(),
            throttles: ClassThrottles::new(config.waiting_commits_mib * MIB),
            applying: PendingIo::default(),
        })
    }

    /// The column family of the expiring records, or that of all others.
    pub(super) fn family(&self, is_expiring: bool) -> &ColumnFamily {
        let name = if is_expiring {
            EXPIRING_FAMILY
        } else {
            DEFAULT_COLUMN_FAMILY_NAME
        };
        let family = self.db.cf_handle(name);
        family.unwrap_or_else(|| unreachable!("the database was opened with `{name}`"))
    }

    /// The column family of a key, or of the keys with this prefix. A prefix without a class number
    /// selects the main family.
    pub(crate) fn family_of(&self, key: &[u8]) -> &ColumnFamily {
        self.family(is_expiring(key))
    }

    /// Adds records to a new replica generation as table files. This bypasses the memtable, and the
    /// records are durable when this returns. Keys are relative to `to`, must ascend, and must not
    /// overlap with earlier files. Blocks.
    pub(crate) fn ingest<'r>(
        &self,
        to: KeySpace,
        records: impl Iterator<Item = (&'r [u8], &'r [u8])>,
    ) -> Result<(), OdgmError> {
        self.poison.check()?;
        let prefix = to.prefix();
        let records: Vec<_> = records
            .map(|(key, value)| ([&prefix, key].concat(), value))
            .collect();
        records
            .chunk_by(|one, next| is_expiring(&one.0) == is_expiring(&next.0))
            .try_for_each(|records| self.ingest_file(records))
    }

    /// Ingests one or more records of the same column family.
    fn ingest_file(&self, records: &[(Vec<u8>, &[u8])]) -> Result<(), OdgmError> {
        let family = self.family_of(&records[0].0);
        let number = self.next_file.fetch_add(1, Ordering::Relaxed);
        let path = self.incoming.join(format!("{number}.sst"));
        let mut writer = SstFileWriter::create(&self.options);
        let mut write = || {
            writer.open(&path)?;
            for (key, value) in records {
                writer.put(key, value)?;
            }
            writer.finish()?;
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            self.db
                .ingest_external_file_cf_opts(family, &options, vec![&path])
        };
        let ingested = write().map_err(OdgmError::database("add a part of a snapshot"));
        if ingested.is_err() {
            let _ = fs::remove_file(&path); // if this fails, the next start removes the file
        }
        // It reads the files that overlap, and would fail for ever if one of them is damaged.
        ingested.map_err(|error| self.poison.record_damage(error))
    }

    /// Writes a batch atomically. It becomes durable with the next flush. A failure poisons the
    /// node.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), OdgmError> {
        self.poison.check()?;
        batch.iterate_cf(&mut &self.counters);
        self.write_without_blocking_tasks(batch).map_err(|error| {
            self.poison
                .latch(&OdgmError::database("write the state")(error))
        })
    }

    /// Writes a batch. In a write stall, another thread takes over the tasks of this one while it
    /// waits.
    ///
    /// A stall lasts until flushes or compactions catch up. Each group applies its entries on a
    /// thread of the runtime, so a few groups would otherwise block all threads, and with them the
    /// heartbeats. The handover is too slow for each write.
    fn write_without_blocking_tasks(&self, batch: WriteBatch) -> Result<(), rocksdb::Error> {
        let can_hand_over = Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        if !can_hand_over {
            return self.db.write_opt(batch, &self.without_wal);
        }
        if batch.size_in_bytes() > COPIED_BATCH_BYTES_MAX {
            return block_in_place(|| self.db.write_opt(batch, &self.without_wal));
        }
        // The binding consumes a batch, even if its write fails. Asking for a stall first would
        // lock the database, and could miss one.
        let copy = WriteBatch::from_data(batch.data());
        match self.db.write_opt(copy, &self.without_stall) {
            Err(error) if error.kind() == ErrorKind::Incomplete => {
                block_in_place(|| self.db.write_opt(batch, &self.without_wal))
            }
            result => result,
        }
    }

    /// Converts the error of a read, and records a damaged file.
    pub(super) fn read_failed(&self, error: rocksdb::Error) -> OdgmError {
        self.poison
            .record_damage(OdgmError::database("read the state")(error))
    }

    /// Poisons the node if a compaction or flush has stopped the database. Only a write reveals
    /// such an error. Blocks.
    pub(super) fn check_background_work(&self) -> Result<(), OdgmError> {
        match self.db.property_int_value(BACKGROUND_ERRORS) {
            Ok(Some(1..)) => self.write(WriteBatch::default()),
            _ => self.poison.check(),
        }
    }

    /// Whether the disk has space for the write buffers and `more_bytes`. Work that flushes waits
    /// for this, because a failed flush would stop reads too.
    pub(crate) fn can_flush(&self, more_bytes: u64) -> bool {
        self.disk.free_bytes() > self.buffered_bytes() + more_bytes
    }

    /// The value of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, OdgmError> {
        self.newest().get_bytes(key)
    }

    /// Reads of blocks since the database was opened.
    pub(super) fn cache_reads(&self) -> CacheReads {
        rocksdb_options::cache_reads(&self.options)
    }

    /// A numeric property of the main column family; 0 if the database cannot tell.
    pub(super) fn property(&self, name: &str) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }

    /// A counter of the database since it was opened.
    pub(super) fn ticker(&self, ticker: Ticker) -> u64 {
        self.options.get_ticker_count(ticker)
    }

    /// Whether an open snapshot still sees the state before this sequence number.
    pub(super) fn has_snapshot_before(&self, sequence: u64) -> bool {
        self.property("rocksdb.num-snapshots") > 0
            && self.property("rocksdb.oldest-snapshot-sequence") < sequence
    }

    /// Bytes that are not in table files yet.
    pub(crate) fn buffered_bytes(&self) -> u64 {
        let expiring = self
            .db
            .property_int_value_cf(self.family(true), CUR_SIZE_ALL_MEM_TABLES);
        rocksdb_options::buffered_bytes(&self.db) + expiring.ok().flatten().unwrap_or(0)
    }

    /// The puts, deletes and gets since the database was opened.
    pub(crate) fn operations(&self) -> [(&'static str, u64); 3] {
        [
            ("put", self.counters.puts.get()),
            ("delete", self.counters.deletes.get()),
            ("get", self.options.get_ticker_count(Ticker::NumberKeysRead)),
        ]
    }

    /// The sequence number of the latest write, for [`Self::flush_through`].
    pub(crate) fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Makes the writes of all groups up to `sequence` durable. Returns at once if another caller's
    /// flush has done so. Blocks. A failure poisons the node.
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
        let result = self
            .db
            .flush_cfs_opt(&[self.family(false), self.family(true)], &options);
        result.map_err(|error| {
            self.poison
                .latch(&OdgmError::database("flush the state")(error))
        })?;
        *flushed = covered;
        Ok(())
    }

    /// Deletes all keys that begin with `prefix`. Only for ranges that are no longer read: an old
    /// replica generation, a destroyed replica.
    pub(crate) fn delete_prefix(&self, prefix: &[u8]) -> Result<(), OdgmError> {
        let Some(end) = prefix_end(prefix.to_vec()) else {
            return Ok(());
        };
        self.delete_range(prefix, &end)
    }

    /// The same for a range of whole generations or states.
    pub(super) fn delete_range(&self, start: &[u8], end: &[u8]) -> Result<(), OdgmError> {
        let mut batch = WriteBatch::default();
        batch.delete_range(start, end);
        batch.delete_range_cf(self.family(true), start, end);
        self.write(batch)?;
        self.expiry.reset();
        // Frees the space. The usage of the classes does not show that a generation was replaced.
        self.dense_deletions.report(start.to_vec()..end.to_vec());
        Ok(())
    }

    /// Whether the database has any record of a partition or group.
    pub(crate) fn contains(&self, owner: StateId) -> Result<bool, OdgmError> {
        let mut records = self.newest().prefix(KeySpace::owner_prefix(owner).to_vec());
        Ok(records.next_record()?.is_some())
    }

    /// All partitions and groups that the database has records of, in order.
    pub(crate) fn owners(&self) -> Result<Vec<StateId>, OdgmError> {
        let numbers = self.newest().numbers_after(&[])?;
        Ok(numbers.into_iter().map(StateId).collect())
    }
}
