//! The commands that change messages without a turn: deliveries between partitions, due timers,
//! asynchronous calls and actions on dead letters. [`crate::messaging::apply_command`] applies
//! them. Tags never change.

use oprc_types::id::{ClassId, PartitionId};

use super::message::{Message, ReadyKey};
use super::state::DeadLetterKey;

/// One step. It shares its log entry with other steps and with commits.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MessageCommand {
    /// The term in which the leader decided the operation. In another term it has no effect.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// `None` if this build does not know the operation.
    #[prost(
        oneof = "MessageOperation",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19"
    )]
    pub(crate) operation: Option<MessageOperation>,
}

/// The content of a [`MessageCommand`].
#[allow(
    clippy::large_enum_variant,
    reason = "one at a time, and moved rather than kept"
)]
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum MessageOperation {
    /// Accept messages from another partition's outbox.
    #[prost(message, tag = "10")]
    Accept(AcceptMessages),
    /// Delete messages from the outbox that the receiving partition has accepted.
    #[prost(message, tag = "11")]
    TrimOutbox(TrimOutbox),
    /// Send the messages of due timers.
    #[prost(message, tag = "12")]
    FireTimers(FireTimers),
    /// Retry or delete dead letters.
    #[prost(message, tag = "13")]
    ChangeDeadLetters(ChangeDeadLetters),
    /// Take messages back from the outbox, because the receiving partition was deleted.
    #[prost(message, tag = "14")]
    ReturnOutbox(TrimOutbox),
    /// Accept a client's asynchronous call.
    #[prost(message, tag = "15")]
    Enqueue(EnqueueInvocation),
    /// Decide about times of a schedule.
    #[prost(message, tag = "16")]
    RunSchedule(RunSchedule),
    /// Delete waiting messages.
    #[prost(message, tag = "17")]
    PurgeQueues(PurgeQueues),
    /// End the back-off of ready messages.
    #[prost(message, tag = "18")]
    RunNow(KeyList),
    /// Delete ended workflows, by the keys of their expiries.
    #[prost(message, tag = "19")]
    ForgetWorkflows(KeyList),
}

/// The records that an operation changes. Keys without a record are ignored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyList {
    #[prost(message, repeated, tag = "1")]
    pub(crate) keys: Vec<ReadyKey>,
}

/// Messages from another partition's outbox.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AcceptMessages {
    #[prost(message, required, tag = "1")]
    pub(crate) from_partition: PartitionId,
    /// The number of the first message; the others have the numbers after it.
    #[prost(uint64, tag = "2")]
    pub(crate) first: u64,
    #[prost(message, repeated, tag = "3")]
    pub(crate) messages: Vec<Message>,
    /// The sender has deleted the messages up to this number.
    #[prost(uint64, tag = "4")]
    pub(crate) trimmed: u64,
}

impl AcceptMessages {
    /// Whether the batch has nothing new for a partition with this high-water mark.
    pub(crate) fn is_covered_by(&self, mark: u64) -> bool {
        let last = match self.messages.len() as u64 {
            0 => 0,
            count => self.first.saturating_add(count - 1),
        };
        mark >= last.max(self.trimmed)
    }
}

/// The oldest messages of an outbox.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TrimOutbox {
    #[prost(message, required, tag = "1")]
    pub(crate) to_partition: PartitionId,
    /// The number of the last one.
    #[prost(uint64, tag = "2")]
    pub(crate) through: u64,
}

/// Selects due timers.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct FireTimers {
    /// The leader knows that no timer is due before this time. The search begins here, because a
    /// search over the tombstones of fired timers would be slow.
    #[prost(uint64, tag = "1")]
    pub(crate) from_ms: u64,
    /// Maximum number of timers.
    #[prost(uint32, tag = "2")]
    pub(crate) limit: u32,
}

/// Names delivery queues whose messages an operator deletes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PurgeQueues {
    /// The number of the receivers' class; 0 if it is not deployed.
    #[prost(message, required, tag = "1")]
    pub(crate) class: ClassId,
    /// The first message of each queue. Keys without a ready message are ignored.
    #[prost(message, repeated, tag = "2")]
    pub(crate) queues: Vec<ReadyKey>,
}

/// Retries or deletes dead letters.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeDeadLetters {
    /// Their class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Their keys. Keys without a dead letter are ignored.
    #[prost(message, repeated, tag = "2")]
    pub letters: Vec<DeadLetterKey>,
    /// What to do with them.
    #[prost(enumeration = "DeadLetterAction", tag = "3")]
    pub action: i32,
}

/// What to do with dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum DeadLetterAction {
    /// Deliver them again, with all attempts.
    Retry = 0,
    /// Delete them.
    Purge = 1,
}

/// Accepts a client's asynchronous call.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EnqueueInvocation {
    /// The call, without a message id.
    #[prost(message, required, tag = "1")]
    pub(crate) message: Message,
    /// Maximum number of calls that wait for the object. The limits are part of the entry, so that
    /// hosts of different versions decide alike.
    #[prost(uint64, tag = "2")]
    pub(crate) calls_max: u64,
    /// Maximum size of the waiting calls together. A single call may be larger.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes_max: u64,
}

/// Decides about times of a schedule. Has no effect if they were decided before.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RunSchedule {
    /// The number of the class.
    #[prost(message, required, tag = "1")]
    pub(crate) class: ClassId,
    /// The name of the schedule.
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// The last of these times, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub(crate) through_ms: u64,
    /// The call, without a message id. `None` if the schedule does not run for these times.
    #[prost(message, optional, tag = "4")]
    pub(crate) message: Option<Message>,
    /// Maximum number of runs that wait for earlier ones. With more, the command has no effect.
    #[prost(uint64, tag = "5")]
    pub(crate) waiting_max: u64,
}

/// The reply to [`MessageOperation::Enqueue`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnqueueResult {
    /// The call is stored and will run.
    Accepted,
    /// The same call was stored before.
    Duplicate,
    /// Another call is stored under this id.
    Conflict,
    /// Too many calls wait for the object.
    Full,
}

/// The reply to a [`MessageCommand`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageReply {
    /// The entry was appended in another term than the command's, and had no effect.
    StaleTerm,

    /// To [`MessageOperation::Enqueue`].
    Enqueued(EnqueueResult),
    /// To [`MessageOperation::Accept`], the new high-water mark. To the others, the number of
    /// changed records.
    Done(u64),
}
