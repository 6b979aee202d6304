//! Read sessions: the reads of one run that must be consistent with each other, and with its
//! commit. All of this needs `Feature::ReadSessions`.
//!
//! Each read names its session, and the leader of the group that answers remembers what was read.
//! At the end of the run, [`EndSession`] asks each of these leaders whether the reads still hold.

use bytes::Bytes;

use super::turn_age::TurnAge;
use crate::catalog::Index;
use crate::id::{ClassId, PartitionId};

/// The session of a read. `Feature::ReadSessions`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadSession {
    /// Random. The session of a transaction has the id of the transaction.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Which state the read sees.
    #[prost(enumeration = "SessionMode", tag = "2")]
    pub mode: i32,
    /// Identifies this read in [`EndSession::reads`].
    #[prost(fixed64, tag = "3")]
    pub read: u64,
    /// The age of the run's first attempt. Of two runs that conflict, the older run goes first.
    #[prost(message, required, tag = "4")]
    pub age: TurnAge,
    /// The longest time that the run can still take, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub left_ms: u64,
    /// For how many milliseconds younger writers must leave alone what the session reads. 0 unless
    /// the run has had several conflicts.
    #[prost(uint64, tag = "6")]
    pub reserve_ms: u64,
}

/// Which state a read of a session sees. `Feature::ReadSessions`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum SessionMode {
    /// The newest state, below the uncommitted writes of the session's own turn or transaction.
    Newest = 0,
    /// The snapshot that the group has taken for the first read of the session.
    Snapshot = 1,
    /// The newest state, for a session that has no other read. The leader remembers nothing, and
    /// fails with `yield` if the result has a part of a transaction.
    Single = 2,
    /// Like [`Self::Newest`], but the read is not validated.
    Unchecked = 3,
}

/// Ends a session in one group, and validates its reads there. `Feature::ReadSessions`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EndSession {
    /// See [`ReadSession::id`].
    #[prost(string, tag = "1")]
    pub id: String,
    /// A partition of the group.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// The reads that the leader must remember. A new leader remembers none.
    #[prost(fixed64, repeated, tag = "3")]
    pub reads: Vec<u64>,
    /// What the reads must satisfy.
    #[prost(enumeration = "Validation", tag = "4")]
    pub validation: i32,
}

/// What the reads of a session must satisfy at its end. `Feature::ReadSessions`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Validation {
    /// Nothing, because the run is given up.
    None = 0,
    /// The run writes nothing, and has read no other group. So a snapshot is enough.
    OnlyGroup = 1,
    /// The run writes nothing. No commit may have changed what it has read.
    Reader = 2,
    /// Like [`Self::Reader`], and no commit in flight may change it either.
    Writer = 3,
}

/// The result of [`EndSession`]. `Feature::ReadSessions`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SessionEnded {
    /// The reads hold. Otherwise the run must be retried.
    #[prost(bool, tag = "1")]
    pub is_valid: bool,
}

/// A key of a unique index that a commit gives to an object, or takes from it.
/// `Feature::UniqueIndexes`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UniqueChange {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The number of the class.
    #[prost(message, required, tag = "2")]
    pub class_id: ClassId,
    /// The index, as partitions store it.
    #[prost(message, required, tag = "3")]
    pub index: Index,
    /// The id of the object.
    #[prost(string, tag = "4")]
    pub object: String,
    /// The key after the commit; empty if the object then has none.
    #[prost(bytes = "bytes", tag = "5")]
    pub key: Bytes,
}

/// Asks the leader of a group which objects have some keys of a unique index. The sender has
/// published its own commit as an intent before. `Feature::UniqueIndexes`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ProbeKeys {
    /// Identifies the intents of the sender.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// The age of the sender. It waits for the intents of younger owners, and otherwise gets
    /// `yield`.
    #[prost(message, required, tag = "2")]
    pub age: TurnAge,
    /// The keys.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub keys: Vec<Bytes>,
    /// Objects that have no rows until their state is upgraded are left out. Otherwise the leader
    /// upgrades them first.
    #[prost(bool, tag = "4")]
    pub skips_stale: bool,
}
