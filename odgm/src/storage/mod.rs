//! What a host stores on its disk: the data directory, the log database and the state database.
//!
//! A commit becomes durable in the log database ([`log_writer`]). The state database is written without its
//! own WAL and flushed by checkpoints; after a crash the log is replayed from the last applied entry.

mod async_invocations;
mod audit_log;
mod cached_records;
mod cached_state;
mod call_pages;
mod class_purge;
pub(crate) mod class_throttles;
pub(crate) mod cluster_identity;
pub(crate) mod commit_growth;
pub(crate) mod compaction;
pub(crate) mod counters;
mod damaged_value;
mod data_dir;
mod data_dir_report;
mod database_snapshot;
mod dense_deletions;
mod disk_space;
mod event_log;
#[cfg(test)]
mod event_log_tests;
mod event_notify;
pub(crate) mod failure_latch;
mod field_range;
pub(crate) mod field_times;
pub(crate) mod garbage_collector;
mod group_state;
pub(crate) mod index_keys;
mod indexes;
mod jobs;
pub(crate) mod key_encoding;
pub(crate) mod key_layout;
#[cfg(test)]
mod large_value_tests;
mod lock_index;
mod log_db;
pub(crate) mod log_keys;
pub(crate) mod log_writer;
mod long_search;
#[cfg(test)]
mod message_backlog_tests;
mod message_notify;
mod messages;
mod object_cache;
mod object_locks;
mod object_reader;
#[cfg(test)]
mod object_reader_tests;
mod partition_states;
mod query;
mod query_rows;
mod queue_depths;
mod range_deletion;
#[cfg(test)]
mod range_deletion_tests;
mod read_meter;
pub(crate) mod records;
mod rocksdb_options;
mod scan;
#[cfg(test)]
mod scan_tests;
mod state_db;
#[cfg(test)]
mod state_db_tests;
pub(crate) mod state_key;
mod state_machine_io;
mod store;
mod stored_outcomes;
mod timers;
mod unpurged_classes;
mod usage_index;
mod verification_state;

pub use self::async_invocations::PendingInvocation;
pub use self::call_pages::{ListedOutcome, PageRange, RecordPage};
pub(crate) use self::data_dir::random_id;
pub use self::data_dir_report::{DataDirReport, HostIdentity};
pub(crate) use self::database_snapshot::DatabaseSnapshot;
pub use self::disk_space::FreeSpace;
pub use self::event_log::EventFilter;
pub use self::event_notify::EventWaiter;
pub use self::field_range::FieldRange;
pub use self::field_times::{is_time_record, time_record};
pub(crate) use self::group_state::{FIRST_GENERATION, GroupState, StateView};
pub(crate) use self::log_db::{LogDb, StoredEntry, WriteCount};
pub use self::messages::{ReadyEntry, ReadyMessage};
pub use self::object_locks::LockedObject;
pub use self::object_reader::Reader;
pub(crate) use self::partition_states::{PartitionStates, put_generation};
pub use self::query::QueryReader;
pub(crate) use self::queue_depths::QueueDepths;
pub use self::read_meter::bytes_read;
pub(crate) use self::state_db::StateDb;
pub(crate) use self::store::Store;
pub use self::timers::NamedTimer;
