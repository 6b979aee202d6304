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

mod backup;
mod bootstrap;
mod catalog;
mod class_storage;
mod clock;
mod commit;
mod config;
mod controller;
mod due_work;
mod error;
mod group_metrics;
mod leadership_drain;
mod load_statistics;
mod maintenance;
mod metrics;
mod node;
mod outbox_relay;
mod partition;
mod peers;
mod placement;
mod quorum_loss_recovery;
mod raft;
mod restored_cluster;
mod startup;
mod state_machine;
mod storage;
#[cfg(test)]
mod testing;
mod wrong_clock_handover;

pub use catalog::client::Catalog;
pub use catalog::new_revision::NewRevision;
pub use clock::{Sleeper, advance_clock};
pub use commit::{
    Change, Commit, CommitOutcome, CommitReply, Head, Rejection, StoredOutcome, StoredResult,
};
pub use config::{JoinConfig, OdgmConfig};
pub use error::OdgmError;
#[doc(hidden)]
pub use node::Odgm;
pub use partition::handle::Partition;
pub use partition::messages::READY_HORIZON;
pub use partition::object_locks::Cancellation;
pub use partition::submission::{CommitEnd, OtherCommit, PendingCommit};
pub use quorum_loss_recovery::SurvivingHost;
pub use raft::{AwakeGuard, BackupObjects, ObjectPart, ReplayedLogs, RestoredLog};
pub use restored_cluster::RestoredCluster;
pub use startup::OpenedDataDir;
pub use state_machine::ObjectWrite;
pub use state_machine::locks::{
    BeginLock, LockChange, LockTotals, NewInputs, ObjectLock, PlannedOutcome, ReplaceTurn,
};
pub use state_machine::messaging::{
    AsyncInvocation, ChangeDeadLetters, DeadLetterAction, DeadLetterKey, DeadLetterRecord,
    EXPIRY_TIMER, EnqueueResult, InvocationFailure, JobAddress, JobRecord, JournalEntry,
    JournalEvent, Message, MessageEffects, MessageKind, NEVER_MS, OutgoingMessage, ReadyKey,
    ReleasedCall, ReplyAddress, SettleAction, SettleMessage, StepEnd, StepStart, Suspension,
    TimerTotals, field_timer, shortened_problem, step_task_key,
};
pub use storage::log_writer::LogStats;
pub use storage::{
    DataDirReport, EventFilter, EventWaiter, FieldRange, FreeSpace, HostIdentity, ListedOutcome,
    LockedObject, NamedTimer, PageRange, PendingInvocation, QueryReader, Reader, ReadyEntry,
    ReadyMessage, RecordPage, bytes_read, is_time_record, time_record,
};
