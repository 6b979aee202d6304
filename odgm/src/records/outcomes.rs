//! The stored outcomes of calls, and when they expire.

use oprc_types::wire::Tag;

use super::commit::{CommitOutcome, StoredOutcome};

/// The outcome of a committed call, stored under its class, object and invocation id.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredOutcomeRecord {
    /// The last time at which it exists, by the partition's clock. The compaction filter expects
    /// this in the first field.
    #[prost(uint64, tag = "1")]
    pub(crate) expires_ms: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) outcome: CommitOutcome,
    /// The object's version after the commit; none if the object does not exist then.
    #[prost(message, optional, tag = "3")]
    pub(crate) tag: Option<Tag>,
    /// The number of the commit, which grows with its position in the log.
    #[prost(uint64, tag = "4")]
    pub(crate) commit: u64,
}

impl From<StoredOutcomeRecord> for StoredOutcome {
    fn from(record: StoredOutcomeRecord) -> Self {
        Self {
            outcome: record.outcome,
            tag: record.tag,
        }
    }
}
