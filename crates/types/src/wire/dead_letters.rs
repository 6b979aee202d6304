//! Dead letters: messages that have used up their attempts, and released turns.

use bytes::Bytes;

use super::object_locks::TurnEffects;
use crate::error::Problem;
use crate::id::PartitionId;

/// Identifies a dead letter within its partition and class. Later ones have larger ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct DeadLetterId {
    /// The log index at which the message became a dead letter.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Its position within that log entry.
    #[prost(uint32, tag = "2")]
    pub position: u32,
}

/// Lists one page of a class's dead letters in one partition. The class may have been removed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListDeadLetters {
    /// The receiving class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// Only dead letters after this one.
    #[prost(message, optional, tag = "3")]
    pub after: Option<DeadLetterId>,
    /// Maximum number of items.
    #[prost(uint32, tag = "4")]
    pub limit: u32,
}

/// A page of dead letters.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeadLetterPage {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<DeadLetter>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A dead letter.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeadLetter {
    /// Its id.
    #[prost(message, required, tag = "1")]
    pub id: DeadLetterId,
    /// The id of the message, which is also that of its calls.
    #[prost(string, tag = "2")]
    pub message: String,
    /// The sender's class.
    #[prost(string, tag = "3")]
    pub from_class: String,
    /// The sending object.
    #[prost(string, tag = "4")]
    pub from_object: String,
    /// The receiving object; empty for a function.
    #[prost(string, tag = "5")]
    pub object: String,
    /// The method or function.
    #[prost(string, tag = "6")]
    pub method: String,
    /// Its arguments.
    #[prost(bytes = "bytes", tag = "7")]
    pub payload: Bytes,
    /// A trigger sent it.
    #[prost(bool, tag = "8")]
    pub triggered: bool,
    /// Number of failed attempts.
    #[prost(uint32, tag = "9")]
    pub attempts: u32,
    /// The error of the last attempt.
    #[prost(message, required, tag = "10")]
    pub problem: Problem,
    /// When it was sent, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "11")]
    pub sent_ms: u64,
    /// When it became a dead letter, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "12")]
    pub dead_ms: u64,
    /// Present if its durable turn was released. Then only a request that names it retries it.
    #[prost(message, optional, tag = "13")]
    pub effects: Option<TurnEffects>,
    /// It records a synchronous call, whose caller got the failure. It cannot be retried.
    #[prost(bool, tag = "14")]
    pub is_synchronous: bool,
}

/// Retries or deletes dead letters of a class in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeDeadLetters {
    /// The receiving class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// The dead letters; empty for all. A retry of all leaves out those of released turns.
    #[prost(message, repeated, tag = "3")]
    pub letters: Vec<DeadLetterId>,
    /// Delete them instead of retrying them.
    #[prost(bool, tag = "4")]
    pub purge: bool,
}

/// Dead letters were changed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeadLettersChanged {
    /// How many existed.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}
