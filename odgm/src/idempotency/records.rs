//! The stored outcomes of calls, and when they expire.

use oprc_types::wire::Tag;

use crate::commit::{CommitOutcome, StoredOutcome};
use crate::state_machine::class_usage::ClassUsage;

/// The outcome of a committed call, stored under its class, object and invocation id.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredOutcomeRecord {
    /// The last time at which it exists, by the partition's clock. The compaction filter expects this in the first field.
    #[prost(uint64, tag = "1")]
    pub(crate) expires_ms: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) outcome: CommitOutcome,
    /// The object's version after the commit; none if the object does not exist then.
    #[prost(message, optional, tag = "3")]
    pub(crate) tag: Option<Tag>,
}

impl From<StoredOutcomeRecord> for StoredOutcome {
    fn from(record: StoredOutcomeRecord) -> Self {
        Self {
            outcome: record.outcome,
            tag: record.tag,
        }
    }
}

/// A stored outcome in a listing.
#[derive(Debug, Clone, PartialEq)]
pub struct ListedOutcome {
    /// The outcome.
    pub stored: StoredOutcome,
    /// When its retention began, by the partition's clock. A restore moves this time by the age of the backup.
    pub stored_ms: u64,
}

/// Names the sum of the counted outcomes of a class that expire shortly before `at_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bucket {
    pub(crate) at_ms: u64,
    pub(crate) class: u64,
}

/// A write that accounts for the expiry of outcomes.
#[derive(Debug, PartialEq)]
pub(crate) enum OutcomeWrite {
    SetClock(u64),
    AddToBucket(Bucket, ClassUsage),
    DeleteBucket(Bucket),
}
