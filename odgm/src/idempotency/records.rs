//! The stored outcomes of calls, and when they expire.

use oprc_types::wire::Tag;

use crate::commit::{CommitOutcome, StoredOutcome};
use crate::state_machine::ClassUsage;

/// The outcome of a committed call, stored under its class, object and invocation id, for retries of the
/// call.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredOutcomeRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) outcome: CommitOutcome,
    /// The object's version after the commit; none if the object does not exist then.
    #[prost(message, optional, tag = "2")]
    pub(crate) tag: Option<Tag>,
    /// When it was stored, by the partition's clock.
    #[prost(uint64, tag = "4")]
    pub(crate) stored_ms: u64,
}

/// Names a stored outcome under the time at which it expires.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ExpiryRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) class: u64,
    #[prost(string, tag = "2")]
    pub(crate) object: String,
    #[prost(string, tag = "3")]
    pub(crate) invocation: String,
    /// What the outcome counts for its class.
    #[prost(message, optional, tag = "4")]
    pub(crate) usage: Option<ClassUsage>,
}

/// The clock by which the stored outcomes of a partition expire.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RetentionRecord {
    /// The latest time that a leader has proposed, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub(crate) now_ms: u64,
}

impl From<StoredOutcomeRecord> for StoredOutcome {
    fn from(record: StoredOutcomeRecord) -> Self {
        Self {
            outcome: record.outcome,
            tag: record.tag,
        }
    }
}
