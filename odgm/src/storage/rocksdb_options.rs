//! The settings of both databases, and the reasons for them.

use oprc_types::limits::{MIB, MIB_U64};
use rocksdb::properties::CUR_SIZE_ALL_MEM_TABLES;
use rocksdb::statistics::{StatsLevel, Ticker};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBCompressionType, DBRecoveryMode, Env,
    LogLevel, Options, SliceTransform, WriteBufferManager,
};

use super::key_layout::STATE_PREFIX_BYTES;
use crate::config::OdgmConfig;
use crate::error::OdgmError;

/// One write buffer of the log has this many eighths of the budget for write buffers. That is more
/// than the log between two checkpoints, so purged entries are usually dropped before they reach a
/// table file.
const LOG_WRITE_BUFFER_EIGHTHS: usize = 6;
const STATE_WRITE_BUFFER_EIGHTHS: usize = 3;
/// A page of a query takes a few records from two blocks of each partition, and decompresses those
/// that are not cached.
const STATE_BLOCK_BYTES: usize = 4 * 1024;
/// A search within a block decodes up to this many keys, half of the default.
const KEYS_PER_RESTART: i32 = 8;
/// The beginning of a key, up to the byte that names the kind of a partition's record.
const RECORD_KIND_BYTES: usize = STATE_PREFIX_BYTES + 1;
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// A write buffer with this many range tombstones is flushed. They hardly fill it, but each one
/// slows down reads: see `range_deletion.rs`.
const RANGE_TOMBSTONES_MAX: usize = 256;

/// Values from this size on are stored in blob files. In a table file they would share blocks with
/// small records, and the lookup of a few bytes could decompress a megabyte. `compaction.rs` frees
/// the space of deleted ones.
const BLOB_BYTES_MIN: u64 = 16 * 1024;
pub(super) const BLOB_FILE_BYTES: u64 = 32 * 1024 * 1024;

/// The sizes of a table file and of the first level are the defaults of `RocksDB`, unless the disk
/// is small: see [`fit_compactions`].
const TABLE_FILE_BYTES_MAX: u64 = 64 * MIB_U64;
const FIRST_LEVEL_BYTES_MAX: u64 = 256 * MIB_U64;
const COMPACTION_BYTES_MIN: u64 = 64 * MIB_U64;
const FILES_PER_COMPACTION_MIN: u64 = 4;

/// Flushes and compactions write their files back to the disk in pieces of this size, one at a
/// time. Otherwise a whole file reaches the disk at once, and the fsync of the log waits behind it.
const WRITE_BACK_BYTES: u64 = MIB_U64;
/// One for each database; the threads belong to the process. A database whose flush waits for that
/// of the other one runs out of write buffers, and stops all writes.
const FLUSH_THREADS: i32 = 2;

/// The format of table files. A newer RocksDB may have another default, which the previous release
/// could not read. So a higher one is a feature of a cluster version.
const TABLE_FORMAT: i32 = 7;

/// The block cache and the write buffer budget that both databases share.
pub(crate) struct SharedOptions {
    cache: Cache,
    buffers: WriteBufferManager,
    buffer_bytes: usize,
    open_files_max: i32,
    create: bool,
}

impl SharedOptions {
    /// With `create`, missing databases are created; otherwise they are an error.
    pub(crate) fn new(config: &OdgmConfig, create: bool) -> Self {
        let buffer_bytes = config.write_buffer_mib.max(8) * MIB;
        Self {
            create,
            buffer_bytes,
            open_files_max: i32::try_from(config.database_files_max).unwrap_or(i32::MAX),
            cache: Cache::new_lru_cache(config.block_cache_mib.max(1) * MIB),
            // `false`: a full budget causes an early flush, and does not stall the log writer
            buffers: WriteBufferManager::new_write_buffer_manager(buffer_bytes, false),
        }
    }

    /// Bytes in the block cache.
    pub(super) fn cache_bytes(&self) -> u64 {
        self.cache.get_usage() as u64
    }

    fn base(&self) -> Result<Options, OdgmError> {
        let mut env = Env::new().map_err(OdgmError::database("start the threads of a database"))?;
        env.set_high_priority_background_threads(FLUSH_THREADS);

        let mut options = Options::default();
        options.set_env(&env);
        options.create_if_missing(self.create);
        options.set_write_buffer_manager(&self.buffers);
        options.set_max_open_files(self.open_files_max);
        options.set_max_background_jobs(2);
        options.set_bytes_per_sync(WRITE_BACK_BYTES);
        // They would run beside the thread of a simulation, at different moments in each run.
        options.set_disable_auto_compactions(oprc_system::is_simulated());
        options.set_keep_log_file_num(2);
        options.set_log_level(LogLevel::Warn);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        // The binding's levels are off by one from here on: this is RocksDB's `kExceptTimers`,
        // which reads no clock. It is the lowest level that the binding offers.
        options.enable_statistics();
        options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
        Ok(options)
    }

    fn table(&self) -> BlockBasedOptions {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&self.cache);
        table.set_format_version(TABLE_FORMAT);
        table
    }

    /// For log entries, which are short-lived: written once with a synced WAL, read from memory,
    /// and purged soon.
    pub(crate) fn log(&self) -> Result<Options, OdgmError> {
        let mut options = self.base()?;
        options.set_write_buffer_size(self.buffer_bytes / 8 * LOG_WRITE_BUFFER_EIGHTHS);
        options.set_compression_type(DBCompressionType::None);
        // Acknowledged entries are in the WAL, so damage in it must be an error. This mode drops
        // only an incomplete last record, and `torn_tail.rs` removes other torn writes before the
        // database is opened. The other recovery modes silently drop everything after the damage.
        //
        // This mode and `wal_files.rs` require that WAL files are neither recycled nor compressed.
        // A recycled file has old records behind the new ones. They look like damage, and stored
        // values could be crafted to look like records.
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        // detects WAL files that are missing or too short
        options.set_track_and_verify_wals_in_manifest(true);
        options.set_block_based_table_factory(&self.table());
        finish(options, &[])
    }

    /// For many small keys with long common prefixes, read by point and by range.
    pub(crate) fn state(&self) -> Result<Options, OdgmError> {
        let mut options = self.base()?;
        options.set_write_buffer_size(self.buffer_bytes / 8 * STATE_WRITE_BUFFER_EIGHTHS);
        options.create_missing_column_families(true);
        // There is no WAL, so only this keeps the column families at the same entry after a crash.
        options.set_atomic_flush(true);
        options.set_max_write_buffer_number(3);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_prefix_extractor(SliceTransform::create_fixed_prefix(STATE_PREFIX_BYTES));
        options.set_memtable_prefix_bloom_ratio(0.02);
        options.set_memtable_whole_key_filtering(true);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_enable_blob_files(true);
        options.set_min_blob_size(BLOB_BYTES_MIN);
        options.set_blob_file_size(BLOB_FILE_BYTES);
        options.set_blob_compression_type(DBCompressionType::Lz4);
        options.set_blob_cache(&self.cache);
        let mut table = self.table();
        table.set_block_size(STATE_BLOCK_BYTES);
        table.set_block_restart_interval(KEYS_PER_RESTART);
        table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
        // Partitioned index and filters: as single blocks, those of a full file would exceed a
        // shard of the cache, and would be read from the disk for every key.
        table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        table.set_partition_filters(true);
        table.set_metadata_block_size(STATE_BLOCK_BYTES);
        table.set_cache_index_and_filter_blocks(true);
        table.set_cache_index_and_filter_blocks_with_high_priority(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_pin_top_level_index_and_filter(true);
        options.set_block_based_table_factory(&table);
        // Most kinds of records are appended or overwritten. Their search in the write buffer
        // begins at the last one.
        let hint = format!(
            "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.{RECORD_KIND_BYTES}"
        );
        finish(options, &[&hint])
    }
}

/// Limits the table files that one compaction rewrites to about half of the disk reserve. The
/// inputs of a compaction are deleted only at its end, so a larger one could fill the disk.
pub(super) fn fit_compactions(options: &mut Options, reserve_bytes: u64) {
    let bytes = COMPACTION_BYTES_MIN.max(reserve_bytes / 2);
    options.set_max_compaction_bytes(bytes);
    // A compaction of flushed files rewrites the whole first level.
    options.set_max_bytes_for_level_base(bytes.min(FIRST_LEVEL_BYTES_MAX));
    options.set_target_file_size_base(TABLE_FILE_BYTES_MAX.min(bytes / FILES_PER_COMPACTION_MIN));
}

/// Adds the options that the binding has no methods for: those of both databases, and `more`.
fn finish(mut options: Options, more: &[&str]) -> Result<Options, OdgmError> {
    let more = more.join(";");
    let text = format!(
        "memtable_max_range_deletions={RANGE_TOMBSTONES_MAX};strict_bytes_per_sync=true;{more}"
    );
    options
        .get_options_from_string(text)
        .map_err(OdgmError::database("set the options of a database"))
}

/// Reads of blocks by a database.
pub(super) struct CacheReads {
    /// The block was in the cache.
    pub(super) hits: u64,
    /// The block was read from the disk.
    pub(super) misses: u64,
}

/// Reads of blocks since the database with these options was opened.
pub(super) fn cache_reads(options: &Options) -> CacheReads {
    CacheReads {
        hits: options.get_ticker_count(Ticker::BlockCacheHit),
        misses: options.get_ticker_count(Ticker::BlockCacheMiss),
    }
}

/// Bytes that are not in table files yet; 0 if the database cannot tell.
pub(super) fn buffered_bytes(db: &DB) -> u64 {
    db.property_int_value(CUR_SIZE_ALL_MEM_TABLES)
        .ok()
        .flatten()
        .unwrap_or_default()
}
