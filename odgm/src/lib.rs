//! The Object Data Grid Manager (ODGM): durable, replicated objects with fields, stored in RocksDB.
//!
//! Each object belongs to a partition, and each partition to a Raft group. A group replicates one
//! or more partitions with one log.
//!
//! The path of a commit:
//! 1. [`Partition::commit`] queues it with the proposer of its Raft group, which collects waiting
//!    commits into one Raft entry.
//! 2. openraft appends the entry. The log writer makes the entries of all groups durable with one
//!    fsync.
//! 3. When a majority has the entry, each replica applies it. A pure function accepts or rejects
//!    each commit, and returns its writes.
//! 4. The writes are stored in the state database, in one batch with the applied index.
//! 5. The caller gets its [`CommitReply`].
//!
//! After a crash, the state database has the content of its last flush. The later entries are
//! replayed from the log.
//!
//! The folders form layers, which `docs/ARCHITECTURE.md` lists.
//!
//! [`Odgm`] is the face of the crate, and `startup.rs` lists its background tasks.

mod catalog;
mod catalog_client;
mod clock;
mod cluster;
mod config;
mod conflicts;
mod disaster_recovery;
mod due_work;
mod error;
mod events;
mod idempotency;
mod index;
mod leader_tasks;
mod load_statistics;
mod locks;
mod messaging;
mod metrics;
mod node;
mod objects;
mod partition;
mod peers;
mod purge;
mod raft;
mod records;
mod recovery;
mod startup;
mod state_machine;
mod storage;
#[cfg(test)]
mod testing;

pub use catalog::new_revision::{ClassChange, NewRevision};
pub use catalog_client::Catalog;
pub use clock::{Sleeper, advance_clock};
pub use config::{JoinConfig, OdgmConfig};
pub use conflicts::{
    Intent, IntentGuard, IntentKind, IntentOwner, PreparedDecoder, Read, ReadView,
};
pub use disaster_recovery::{BackupObjects, ObjectPart, RestoredCluster, SurvivingHost};
pub use error::OdgmError;
pub use events::EventFilter;
pub use idempotency::ListedOutcome;
pub use index::extent::{Extent, Span};
pub use index::own_writes::PendingWrite;
pub use index::query::QueryReader;
pub use index::rows::ObjectWrite;
pub use index::state_versions::OutdatedObject;
pub use index::unique::{is_exempt, key_of_match, unique_key};
pub use load_statistics::CallWork;
pub use locks::LockedObject;
pub use messaging::{Messages, NEVER_MS, NamedTimer, ReadyEntry, ReadyMessage};
#[doc(hidden)]
pub use node::Odgm;
pub use objects::class_snapshot::{ClassSnapshot, FoundObject};
pub use objects::field_range::FieldRange;
pub use objects::field_times::{DueField, is_time_record, time_record};
pub use objects::reader::Reader;
pub use partition::conflicts::{CommitCheck, Conflicts, conflict};
pub use partition::handle::Partition;
pub use partition::submission::{CommitEnd, OtherCommit, PendingCommit};
pub use partition::{Cancellation, READY_HORIZON};
pub use raft::{AwaitedCall, AwakeGuard, Handover, ReplayedLogs, RestoredGroup};
pub use records::{
    AsyncInvocation, BeginLock, Change, ChangeDeadLetters, Commit, CommitOutcome, CommitReply,
    Connection, DELETION_TIMER, DUE_FIELDS_TIMER, DeadLetterAction, DeadLetterKey,
    DeadLetterRecord, EXPIRY_TIMER, EndState, EnqueueResult, Erasure, Head, IdleTime,
    InvocationFailure, JobAddress, JobEnd, JobRecord, JournalEntry, JournalEvent, LockChange,
    LockTotals, Message, MessageClient, MessageEffects, MessageKind, NewInputs, ObjectLock,
    OutgoingMessage, PendingInvocation, PlannedOutcome, PrepareRows, Progress, ReadyKey, Rejection,
    ReleasedCall, ReplaceTurn, ReplyAddress, RunStart, SentAttempt, SettleAction, SettleMessage,
    StepEnd, StepFailure, StepStart, StoredOutcome, StoredResult, TimerTotals, TriedUpgrade,
    WorkflowEnd, field_timer, shortened_problem, step_task_key,
};
pub use startup::OpenedDataDir;
pub use storage::log_writer::LogStats;
pub use storage::{
    DataDirReport, EventWaiter, FreeSpace, HostIdentity, PageRange, RecordPage, bytes_read,
};
