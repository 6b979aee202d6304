//! Commits to a partition, and the partition's replies.

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::ClassId;
use oprc_types::wire::{Emitted, FieldWrite, Invoked, Tag, TaskGroup, TaskRun, Written};
use prost::Message as _;

use super::locks::LockChange;
use super::messaging::{MessageEffects, OutgoingMessage, ReleasedCall, SettleMessage};
use crate::error::OdgmError;

/// Maximum number of commits in one Raft entry. A new object's incarnation consists of the entry's
/// position in the log and the commit's position in the entry, so there can be no more commits than
/// positions.
pub(crate) const ENTRY_COMMITS_MAX: usize = 1 << INCARNATION_POSITION_BITS;
/// The low bits of an incarnation, which contain the position in the entry. The others contain the
/// position of the entry in the log.
pub(crate) const INCARNATION_POSITION_BITS: u32 = 12;

/// The result of one turn. It is written as a whole, or not at all. The log stores it in this form.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent flags of a message"
)]
pub struct Commit {
    /// The term in which the turn ran, from [`crate::Partition::leader_term`].
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The number of the object's class.
    #[prost(message, required, tag = "2")]
    pub class: ClassId,
    /// The revision of the class whose code ran.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// The object.
    #[prost(string, tag = "4")]
    pub object: String,
    /// The version of the object that the turn has read; `(0, 0)` if the object did not exist.
    #[prost(message, required, tag = "5")]
    pub base: Tag,
    /// What happens to the object as a whole: a [`Change`].
    #[prost(enumeration = "Change", tag = "6")]
    pub change: i32,
    /// Fields to set, in this order. A field without a value is deleted. Empty with
    /// [`Change::Delete`].
    #[prost(message, repeated, tag = "7")]
    pub writes: Vec<FieldWrite>,
    /// The names of the collections whose entries are deleted before `writes`. Only with
    /// [`Change::Merge`].
    #[prost(string, repeated, tag = "41")]
    pub cleared: Vec<String>,
    /// The invocation id, unique for the object.
    #[prost(string, tag = "8")]
    pub invocation: String,
    /// The outcome to store for retries. With it, the call takes effect once, however often it is
    /// committed.
    #[prost(message, optional, tag = "9")]
    pub outcome: Option<CommitOutcome>,
    /// Custom events that the guest has emitted, and notices for connections.
    #[prost(message, repeated, tag = "16")]
    pub emitted: Vec<Emitted>,
    /// See [`MessageEffects::sends`].
    #[prost(message, repeated, tag = "12")]
    pub sends: Vec<OutgoingMessage>,
    /// See [`MessageEffects::cancels`].
    #[prost(string, repeated, tag = "13")]
    pub cancels: Vec<String>,
    /// See [`MessageEffects::settle`].
    #[prost(message, optional, boxed, tag = "14")]
    pub settle: Option<Box<SettleMessage>>,
    /// See [`MessageEffects::released`].
    #[prost(message, optional, boxed, tag = "25")]
    pub released: Option<Box<ReleasedCall>>,
    /// The turn neither read nor changed the object, so `base` is not compared with the object's
    /// version.
    #[prost(bool, tag = "17")]
    pub ignores_version: bool,
    /// The event lists a field as updated also if only its expiry is set. Live methods and
    /// authorization leases need that to learn of an earlier end. `Feature::ExpiringReads`.
    #[prost(bool, tag = "70")]
    pub lists_expiries: bool,
    /// The event lists the values that the commit removes from indexed fields.
    /// `Feature::QueryOperators`.
    #[prost(bool, tag = "71")]
    pub lists_lost_values: bool,
    /// The commit cancels the asynchronous call `invocation`.
    #[prost(bool, tag = "27")]
    pub cancels_invocation: bool,
    /// Makes the history of the object unreadable, if the change [ends](Change::ends_incarnation)
    /// it.
    #[prost(message, optional, tag = "40")]
    pub erasure: Option<Erasure>,
    /// If the commit erases its object, on its own request or on an earlier one, it stores the time
    /// of the erasure (`Feature::ErasureTimes`).
    #[prost(bool, tag = "57")]
    pub stores_erasure_time: bool,
    /// Begins or ends the lock of the object.
    #[prost(oneof = "LockChange", tags = "20, 21, 22, 23")]
    pub lock_change: Option<LockChange>,
}

/// The erasure of an object's events, stored results and dead letters. Those of the erasing commit
/// itself remain.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erasure {
    /// The name of the class, under which dead letters are stored.
    #[prost(string, tag = "1")]
    pub class: String,
}

impl Commit {
    /// Replaces what the commit does with messages and timers. Cuts long texts in the problem of a
    /// settled message.
    #[must_use]
    pub fn with_messages(self, messages: MessageEffects) -> Self {
        Self {
            sends: messages.sends,
            cancels: messages.cancels,
            settle: messages.settle.map(SettleMessage::shortened).map(Box::new),
            released: messages.released,
            ..self
        }
    }

    /// The stored form of a commit that is to take effect later; see [`Self::from_bytes`].
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Reads the form of [`Self::to_bytes`].
    ///
    /// # Errors
    /// [`OdgmError::Corrupt`] if this build cannot read it.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, OdgmError> {
        Self::decode(bytes.clone()).map_err(|error| OdgmError::corrupt("a stored commit", error))
    }

    /// The task whose output the commit is; `None` for a turn.
    pub(crate) fn task(&self) -> Option<&TaskRun> {
        self.settle.as_ref()?.task.as_ref()
    }

    /// The size in the log.
    pub(crate) fn bytes(&self) -> usize {
        self.encoded_len()
    }
}

/// The outcome of a call, stored under its invocation id and returned to retries.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CommitOutcome {
    /// Distinguishes the call from another one with the same id. Empty if ids are never reused.
    #[prost(bytes = "bytes", tag = "1")]
    pub fingerprint: Bytes,
    /// How long to store the outcome.
    #[prost(uint64, tag = "2")]
    pub retention_ms: u64,
    /// The caller's result.
    #[prost(oneof = "StoredResult", tags = "3, 4, 5, 6, 7, 10")]
    pub result: Option<StoredResult>,
    /// A turn has made the call. It must get the same result if it runs again.
    #[prost(bool, tag = "8")]
    pub is_nested: bool,
    /// The tasks that the call has started, if a client has chosen its key.
    #[prost(message, optional, tag = "9")]
    pub tasks: Option<TaskGroup>,
}

/// The result of a call. Object versions in it are not set: [`StoredOutcome::tag`] has the version.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum StoredResult {
    /// The result of a method.
    #[prost(message, tag = "3")]
    Invoked(Invoked),
    /// The result of a client's write.
    #[prost(message, tag = "4")]
    Written(Written),
    /// The call failed.
    #[prost(message, tag = "5")]
    Failed(Problem),
    /// The call succeeded, but its result of this number of bytes is too large to store.
    #[prost(uint64, tag = "6")]
    TooLarge(u64),
    /// The call succeeded, but its result of this number of bytes was not stored, because the disk
    /// was full.
    #[prost(uint64, tag = "7")]
    Dropped(u64),
    /// What a reader gets once the object is erased: only whether the call succeeded.
    #[prost(bool, tag = "10")]
    Erased(bool),
}

/// The stored outcome of a call that took effect before.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredOutcome {
    /// The outcome.
    pub outcome: CommitOutcome,
    /// The version of the object after the call; `None` if the object did not exist then.
    pub tag: Option<Tag>,
}

/// What a commit does to the object and to the fields that it does not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Change {
    /// Keep the other fields. Create the object if it does not exist.
    Merge = 0,
    /// Delete the other fields, and keep the incarnation. Create the object if it does not exist.
    Replace = 1,
    /// Delete the object.
    Delete = 2,
    /// Delete the object and create it again, with a new incarnation at version 1.
    Recreate = 3,
    /// Do not change the object. The commit only stores an outcome, emits events or changes
    /// messages.
    Keep = 4,
}

impl Change {
    /// Whether the object is deleted, even if a new one takes its id.
    pub fn ends_incarnation(self) -> bool {
        matches!(self, Self::Delete | Self::Recreate)
    }
}

/// The partition's reply to a commit.
#[derive(Debug, Clone, PartialEq)]
pub enum CommitReply {
    /// The commit is durable and applied. Contains the object's new version; `None` if the object
    /// does not exist.
    Committed(Option<Tag>),
    /// The call took effect before, so this commit had no effect.
    Duplicate(Box<StoredOutcome>),
    /// The commit had no effect.
    Rejected(Rejection),
}

/// Why a commit had no effect. Except for [`Self::Settled`], the caller can read the object again
/// and repeat the turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// Another term has begun since the turn ran.
    Term {
        /// The term of the log entry.
        current: u64,
    },
    /// The object has changed since the turn has read it, or a timer that it cancels has fired.
    Base {
        /// The object's version; `(0, 0)` if it does not exist.
        current: Tag,
    },
    /// The partition has committed a turn of a newer revision of the class.
    Revision {
        /// The highest revision.
        current: u64,
    },
    /// Another turn has settled the message. This turn must not be repeated.
    Settled,
    /// Another turn has locked the object, or the message. It must be finished first.
    Locked,
    /// The lock of this turn has ended: another run has finished the turn, or an operator has
    /// released it.
    LockEnded,
    /// The class has no capacity for another durable turn in the partition.
    TooManyLocks,
}

/// An object's version, and where its fields are stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Head {
    /// Incarnation and version.
    #[prost(message, required, tag = "1")]
    pub tag: Tag,
    /// The namespace of the object's fields. To replace all fields, the object gets a new one,
    /// which is a single small write.
    #[prost(uint64, tag = "2")]
    pub field_generation: u64,
    /// The size of the object with all its fields, before compression. It counts for the quota of
    /// the class.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}
