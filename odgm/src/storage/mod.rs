//! What a host stores on its disk: the data directory, the log database and the state database.
//!
//! A commit becomes durable in the log database ([`log_writer`]). The state database is written
//! without its own WAL and flushed by checkpoints; after a crash the log is replayed from the last
//! applied entry.

mod active_version;
mod blob_collection;
pub(crate) mod call_pages;
pub(crate) mod class_throttles;
pub(crate) mod cluster_identity;
pub(crate) mod compaction;
pub(crate) mod counters;
mod data_dir;
mod data_dir_report;
pub(crate) mod database_snapshot;
pub(crate) mod dense_deletions;
mod disk_space;
mod expiry;
pub(crate) mod failure_latch;
mod full_sync;
mod garbage_estimate;
mod group;
mod horizon;
pub(crate) mod key_encoding;
pub(crate) mod key_layout;
mod log_db;
pub(crate) mod log_keys;
pub(crate) mod log_writer;
pub(crate) mod object_cache;
pub(crate) mod pending_io;
pub(crate) mod range_deletion;
#[cfg(test)]
mod range_deletion_tests;
pub(crate) mod read_meter;
mod rocksdb_options;
pub(crate) mod scan;
#[cfg(test)]
mod scan_tests;
mod small_files;
pub(crate) mod state_db;
#[cfg(test)]
mod state_db_tests;
pub(crate) mod state_key;
mod store;
mod sync_marks;
mod torn_tail;
mod usage_index;
mod wal_files;

pub(crate) use self::active_version::ActiveVersion;
pub use self::call_pages::{PageRange, RecordPage};
pub(crate) use self::data_dir::{DataDir, random_id};
pub use self::data_dir_report::{DataDirReport, HostIdentity};
pub(crate) use self::database_snapshot::DatabaseSnapshot;
pub use self::disk_space::FreeSpace;
pub use self::group::EventWaiter;
pub(crate) use self::group::{
    FIRST_GENERATION, PartitionStates, ReplicaState, StateView, Wakeups, WindowId, lock_id,
    put_generation,
};
pub(crate) use self::log_db::{LogDb, StoredEntry, WriteCount};
pub use self::read_meter::bytes_read;
pub(crate) use self::state_db::StateDb;
pub(crate) use self::store::Store;
