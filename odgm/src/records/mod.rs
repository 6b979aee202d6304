//! The formats of log entries, and of the stored records that several features use. Most are
//! protobuf messages. An entry is a [`SharedEntry`], and most entries carry [`Commit`]s.
//!
//! Fields may be added; the tags of existing fields never change. Hosts of different versions apply
//! the same log, so a record that this build cannot read stops the node. Skipping a command would
//! make its replica differ from the others.

mod class_usage;
mod commit;
mod commit_batch;
mod damaged_value;
mod indexes;
mod locks;
mod messaging;
mod object;
mod outcomes;
mod purge;
mod raft;
mod shared_logs;
mod verification;

pub(crate) use self::class_usage::ClassUsage;
pub use self::commit::{
    Change, Commit, CommitOutcome, CommitReply, Erasure, Head, Rejection, StoredOutcome,
    StoredResult,
};
pub(crate) use self::commit::{ENTRY_COMMITS_MAX, INCARNATION_POSITION_BITS};
pub(crate) use self::commit_batch::CommitBatch;
pub(crate) use self::damaged_value::stored_value;
pub(crate) use self::indexes::{
    BuildIndex, ClassIndexes, DefineIndexes, IndexChange, IndexOperation, PreparedRows,
    StoredIndex, parse_row_value, row_value,
};
pub use self::indexes::{PrepareRows, TriedUpgrade};
pub(crate) use self::locks::LockHeader;
pub use self::locks::{
    BeginLock, LockChange, LockTotals, NewInputs, ObjectLock, PlannedOutcome, ReplaceTurn,
};
pub(crate) use self::messaging::{
    AcceptMessages, CONNECTION_DUE_MS, CONNECTION_PREFIX, DELETED_INCARNATION, DUE_FIELDS_SENDER,
    EXPIRY_SENDER, EnqueueInvocation, FireTimers, GroupRecord, JobReference, JournalIndex, KeyList,
    MessageCommand, MessageOperation, MessageReply, ObjectLetters, OutboxRecord, PurgeQueues,
    QueueRecord, ReadyRecord, RunSchedule, TimerRecord, Totals, TrimOutbox, connection_timer,
};
pub use self::messaging::{
    AsyncInvocation, ChangeDeadLetters, Connection, DELETION_TIMER, DUE_FIELDS_TIMER,
    DeadLetterAction, DeadLetterKey, DeadLetterRecord, EXPIRY_TIMER, EndState, EnqueueResult,
    IdleTime, InvocationFailure, JobAddress, JobEnd, JobRecord, JournalEntry, JournalEvent,
    Message, MessageClient, MessageEffects, MessageKind, OutgoingMessage, PendingInvocation,
    Progress, ReadyKey, ReleasedCall, ReplyAddress, RunStart, SentAttempt, SettleAction,
    SettleMessage, StepEnd, StepFailure, StepStart, TimerTotals, WorkflowEnd, field_timer,
    shortened_problem, step_task_key,
};
pub(crate) use self::object::{
    CollectionSize, DUE_PREFIX, ObjectRecord, SIZE_PREFIX, SMALL_BYTES_MAX, TIME_PREFIX,
    is_entry_of,
};
pub(crate) use self::outcomes::{PackedOutcome, StoredOutcomeRecord};
pub(crate) use self::purge::{ClassRevisionRecord, PurgeClass, PurgeState};
pub(crate) use self::raft::{
    AppliedRecord, LogIdRecord, MembershipRecord, NumberRecord, TombstoneRecord, VoteRecord,
    VoterSet,
};
pub(crate) use self::shared_logs::{
    CommitPart, CrossPartitionCommit, GenerationRecord, GroupPartitions, NO_REPLICA,
    PartitionCommits, PartitionIndexes, PartitionPurge, SharedCommits, SharedEntry,
    SharedOperation, SplitGroup,
};
pub(crate) use self::verification::{VerificationRecord, VerifyReplicas};
