//! The records of durable turns, in log entries and in the state. Tags never change.

use bytes::Bytes;

use super::messaging::ReadyKey;

/// Approximate size of a durable turn without its content.
const OVERHEAD_BYTES: usize = 128;

/// What a commit does to the lock of its object.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum LockChange {
    /// Lock the object for the turn that makes this commit.
    #[prost(message, tag = "20")]
    Begin(BeginLock),
    /// Store further inputs of the turn that has locked the object.
    #[prost(message, tag = "21")]
    AddInputs(NewInputs),
    /// End the lock with this id. The commit has what the turn wrote, or nothing if the turn is
    /// given up.
    #[prost(fixed64, tag = "22")]
    End(u64),
    /// Change how the turn that has locked the object is run again.
    #[prost(message, tag = "23")]
    Replace(ReplaceTurn),
}

/// A turn that is about to have its first effect outside its object.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BeginLock {
    /// A random number. Later changes of the lock must name it.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The message that the turn is run for.
    #[prost(message, optional, tag = "2")]
    pub message: Option<ReadyKey>,
    /// The call and the code of the turn, in the host's encoding.
    #[prost(bytes = "bytes", tag = "3")]
    pub turn: Bytes,
    /// The inputs that the turn was given so far, in the host's encoding.
    #[prost(bytes = "bytes", tag = "4")]
    pub inputs: Bytes,
    /// What the turn stores when it ends. The lock begins only if its class may store that.
    #[prost(message, optional, tag = "5")]
    pub outcome: Option<PlannedOutcome>,
}

/// The kind of outcome that a turn will store. Its size is not known yet.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PlannedOutcome {
    /// See [`crate::CommitOutcome::retention_ms`].
    #[prost(uint64, tag = "1")]
    pub retention_ms: u64,
    /// See [`crate::CommitOutcome::is_nested`].
    #[prost(bool, tag = "2")]
    pub is_nested: bool,
}

/// Inputs that a durable turn was given after the last stored ones.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NewInputs {
    /// The id of the lock.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// In the host's encoding.
    #[prost(bytes = "bytes", tag = "2")]
    pub inputs: Bytes,
}

/// A durable turn that is to be run in another way, such as by newer code.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReplaceTurn {
    /// The id of the lock.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// See [`BeginLock::turn`].
    #[prost(bytes = "bytes", tag = "2")]
    pub turn: Bytes,
}

/// A turn that has locked an object.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ObjectLock {
    /// The id of the lock.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The invocation id of the turn's call.
    #[prost(string, tag = "2")]
    pub invocation: String,
    /// The message that the turn was run for.
    #[prost(message, optional, tag = "3")]
    pub message: Option<ReadyKey>,
    /// See [`BeginLock::turn`].
    #[prost(bytes = "bytes", tag = "4")]
    pub turn: Bytes,
    /// When the lock began, by the partition's clock.
    #[prost(uint64, tag = "5")]
    pub begun_ms: u64,
    /// Number of stored records of inputs.
    #[prost(uint32, tag = "6")]
    pub inputs: u32,
    /// Approximate size with all inputs.
    #[prost(uint64, tag = "7")]
    pub bytes: u64,
}

impl LockChange {
    /// The id of the lock that this continues or ends. `None` if it begins one.
    pub(crate) fn continued(&self) -> Option<u64> {
        match self {
            Self::Begin(_) => None,
            Self::AddInputs(NewInputs { id, .. })
            | Self::Replace(ReplaceTurn { id, .. })
            | Self::End(id) => Some(*id),
        }
    }
}

impl ObjectLock {
    /// The record of a lock that begins now. The inputs are stored under number 0.
    pub(crate) fn new(begin: &BeginLock, invocation: &str, now_ms: u64) -> Self {
        let content = begin.turn.len() + begin.inputs.len() + invocation.len();
        Self {
            id: begin.id,
            invocation: invocation.to_owned(),
            message: begin.message,
            turn: begin.turn.clone(),
            begun_ms: now_ms,
            inputs: 1,
            bytes: (content + OVERHEAD_BYTES) as u64,
        }
    }

    /// The record after `new` inputs.
    #[must_use]
    pub(crate) fn with_inputs(self, new: &Bytes) -> Self {
        Self {
            inputs: self.inputs + 1,
            bytes: self.bytes + new.len() as u64,
            ..self
        }
    }

    /// The record of a turn that is run again as `turn` says.
    #[must_use]
    pub(crate) fn with_turn(self, turn: &Bytes) -> Self {
        let bytes = self.bytes - self.turn.len() as u64 + turn.len() as u64;
        Self {
            turn: turn.clone(),
            bytes,
            ..self
        }
    }
}

/// An [`ObjectLock`] without its call.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LockHeader {
    pub(crate) id: u64,
    pub(crate) invocation: String,
    pub(crate) message: Option<ReadyKey>,
    /// Size of [`ObjectLock::turn`].
    pub(crate) turn_bytes: usize,
    pub(crate) bytes: u64,
    pub(crate) begun_ms: u64,
}

impl LockHeader {
    pub(crate) fn of(lock: &ObjectLock) -> Self {
        Self {
            id: lock.id,
            invocation: lock.invocation.clone(),
            message: lock.message,
            turn_bytes: lock.turn.len(),
            bytes: lock.bytes,
            begun_ms: lock.begun_ms,
        }
    }
}

/// Number and size of durable turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LockTotals {
    /// Number of durable turns.
    pub turns: u64,
    /// Their size with all inputs, in bytes.
    pub bytes: u64,
}

impl LockTotals {
    /// Replaces a durable turn by another one in the totals, given their sizes. `None` stands for
    /// no turn.
    pub(crate) fn replace(&mut self, before: Option<u64>, after: Option<u64>) {
        self.turns = self.turns + u64::from(after.is_some()) - u64::from(before.is_some());
        self.bytes = self.bytes + after.unwrap_or(0) - before.unwrap_or(0);
    }
}
