//! The Object Data Grid Manager (ODGM): durable, replicated objects with fields, in partitions that are Raft
//! groups, stored in `RocksDB`.
//!
//! The path of a commit:
//! 1. [`Partition::commit`] queues it with the partition's proposer, which collects waiting commits into one
//!    Raft entry.
//! 2. openraft appends the entry. The log writer makes the entries of all partitions durable with one fsync.
//! 3. When a majority has the entry, each replica applies it. A pure function accepts or rejects each commit,
//!    and returns its writes.
//! 4. The writes are stored in the state database, in one batch with the applied index.
//! 5. The caller gets its [`CommitReply`].
//!
//! After a crash, the state database has the content of its last flush. The later entries are replayed from
//! the log.
//!
//! The folders:
//! - `partition`, `raft`, `state_machine` and `storage` are this path.
//! - `objects`, `idempotency`, `events`, `locks`, `messaging`, `index` and `purge` are the features of a partition. Each has its
//!   records, its part of `apply` and its reads.
//! - `catalog` is the one group with the classes, hosts and placements. `cluster` makes the hosts follow it.
//! - `recovery` has backups, restores, and the repair of damaged replicas.
//!
//! [`Odgm`] is the face of the crate, and `startup.rs` lists its background tasks.

mod catalog;
mod cluster;
mod commit;
mod config;
mod error;
mod events;
mod idempotency;
mod index;
mod locks;
mod messaging;
mod metrics;
mod node;
mod objects;
mod partition;
mod purge;
mod raft;
mod recovery;
mod startup;
mod state_machine;
mod storage;
#[cfg(test)]
mod testing;

pub use catalog::client::Catalog;
pub use catalog::new_revision::NewRevision;
pub use cluster::clock::{Sleeper, advance_clock};
pub use commit::{
    Change, Commit, CommitOutcome, CommitReply, Head, Rejection, StoredOutcome, StoredResult,
};
pub use config::{JoinConfig, OdgmConfig};
pub use error::OdgmError;
pub use events::{EventFilter, EventWaiter};
pub use idempotency::ListedOutcome;
pub use index::query::QueryReader;
pub use index::rows::ObjectWrite;
pub use locks::{
    BeginLock, Cancellation, LockChange, LockTotals, LockedObject, NewInputs, ObjectLock,
    PlannedOutcome, ReplaceTurn,
};
pub use messaging::{
    AsyncInvocation, ChangeDeadLetters, DeadLetterAction, DeadLetterKey, DeadLetterRecord,
    EXPIRY_TIMER, EnqueueResult, InvocationFailure, JobAddress, JobRecord, JournalEntry,
    JournalEvent, Message, MessageEffects, MessageKind, Messages, NEVER_MS, NamedTimer,
    OutgoingMessage, PendingInvocation, READY_HORIZON, ReadyEntry, ReadyKey, ReadyMessage,
    ReleasedCall, ReplyAddress, SettleAction, SettleMessage, StepEnd, StepStart, Suspension,
    TimerTotals, field_timer, shortened_problem, step_task_key,
};
#[doc(hidden)]
pub use node::Odgm;
pub use objects::field_range::FieldRange;
pub use objects::field_times::{is_time_record, time_record};
pub use objects::reader::Reader;
pub use partition::handle::Partition;
pub use partition::submission::{CommitEnd, OtherCommit, PendingCommit};
pub use raft::{AwakeGuard, ReplayedLogs, RestoredLog};
pub use recovery::backup_objects::{BackupObjects, ObjectPart};
pub use recovery::quorum_loss::SurvivingHost;
pub use recovery::restored_cluster::RestoredCluster;
pub use startup::OpenedDataDir;
pub use storage::log_writer::LogStats;
pub use storage::{DataDirReport, FreeSpace, HostIdentity, PageRange, RecordPage, bytes_read};
