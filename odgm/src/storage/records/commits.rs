//! Commits in a partition's log.

use bytes::Bytes;
use oprc_types::id::ObjectId;
use oprc_types::wire::{Emitted, FieldWrite, Tag};
use prost::Message as _;

use crate::commit::{Change, Commit, CommitOutcome};
use crate::error::OdgmError;
use crate::locks::apply::LockChange;
use crate::messaging::apply::{MessageEffects, OutgoingMessage, ReleasedCall, SettleMessage};

/// The commits of one Raft entry. Each of them is accepted or rejected on its own, unless it belongs to a
/// [`super::CrossPartitionCommit`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommitBatch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) commits: Vec<CommitRecord>,
    /// The proposing leader's clock, in milliseconds since the Unix epoch. Replicas take the time from the
    /// log alone.
    #[prost(uint64, tag = "2")]
    pub(crate) now_ms: u64,
}

/// One [`Commit`] in the log.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommitRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) class: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) revision: u64,
    #[prost(string, tag = "4")]
    pub(crate) object: String,
    #[prost(message, required, tag = "5")]
    pub(crate) base: Tag,
    #[prost(enumeration = "Change", tag = "6")]
    pub(crate) change: i32,
    #[prost(message, repeated, tag = "7")]
    pub(crate) writes: Vec<FieldWrite>,
    #[prost(string, tag = "8")]
    pub(crate) invocation: String,
    #[prost(message, optional, tag = "9")]
    pub(crate) outcome: Option<CommitOutcome>,
    /// Messages to send. This field and the next two are the commit's [`crate::MessageEffects`].
    #[prost(message, repeated, tag = "12")]
    pub(crate) sends: Vec<OutgoingMessage>,
    /// Names of timers to cancel.
    #[prost(string, repeated, tag = "13")]
    pub(crate) cancels: Vec<String>,
    /// The message that the turn has processed.
    #[prost(message, optional, tag = "14")]
    pub(crate) settle: Option<SettleMessage>,
    #[prost(message, repeated, tag = "16")]
    pub(crate) emitted: Vec<Emitted>,
    /// The turn neither read nor changed the object, so `base` is not compared with the object's version.
    #[prost(bool, tag = "17")]
    pub(crate) ignores_version: bool,
    #[prost(oneof = "LockChange", tags = "20, 21, 22, 23")]
    pub(crate) hold: Option<LockChange>,
    /// See [`MessageEffects::released`].
    #[prost(message, optional, boxed, tag = "25")]
    pub(crate) released: Option<Box<ReleasedCall>>,
    /// The commit cancels the asynchronous call `invocation`.
    #[prost(bool, tag = "27")]
    pub(crate) cancels_invocation: bool,
}

impl CommitRecord {
    /// Whether the commit may cancel or send all timers of its object.
    pub(crate) fn ends_all_timers(&self) -> bool {
        self.change == Change::Delete as i32 || matches!(self.hold, Some(LockChange::End(_)))
    }

    /// The names of the timers that the commit cancels or replaces.
    pub(crate) fn timer_names(&self) -> impl Iterator<Item = &str> {
        let replaced = self.sends.iter().filter_map(|sent| sent.key.as_deref());
        self.cancels.iter().map(String::as_str).chain(replaced)
    }

    /// The size in the log.
    pub(crate) fn bytes(&self) -> usize {
        self.encoded_len()
    }
}

impl From<Commit> for CommitRecord {
    fn from(commit: Commit) -> Self {
        Self {
            term: commit.term,
            class: commit.class,
            revision: commit.revision,
            object: commit.object.as_str().to_owned(),
            base: commit.base,
            change: commit.change as i32,
            writes: commit.writes,
            invocation: commit.invocation,
            outcome: commit.outcome,
            ignores_version: false,
            emitted: commit.emitted,
            sends: commit.messages.sends,
            cancels: commit.messages.cancels,
            settle: commit.messages.settle.map(SettleMessage::shortened),
            hold: commit.hold,
            released: commit.messages.released,
            cancels_invocation: false,
        }
    }
}

impl Commit {
    /// The stored form of a commit that is to take effect later; see [`Self::from_bytes`].
    pub fn into_bytes(self) -> Bytes {
        CommitRecord::from(self).encode_to_vec().into()
    }

    /// Reads the form of [`Self::into_bytes`].
    ///
    /// # Errors
    /// [`OdgmError::Corrupt`] if this build cannot read it.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, OdgmError> {
        let corrupt = |error: String| OdgmError::corrupt("a stored commit", error);
        let record =
            CommitRecord::decode(bytes.clone()).map_err(|error| corrupt(error.to_string()))?;
        let change = Change::try_from(record.change).map_err(|error| corrupt(error.to_string()))?;
        Ok(Self {
            term: record.term,
            class: record.class,
            revision: record.revision,
            object: ObjectId::parse(&record.object).map_err(|error| corrupt(error.to_string()))?,
            base: record.base,
            change,
            writes: record.writes,
            invocation: record.invocation,
            outcome: record.outcome,
            emitted: record.emitted,
            messages: MessageEffects {
                sends: record.sends,
                cancels: record.cancels,
                settle: record.settle,
                released: record.released,
            },
            hold: record.hold,
        })
    }
}
