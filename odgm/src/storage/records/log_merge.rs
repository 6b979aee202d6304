//! The entries that close a log for a merge, and the record of a closed log.

use super::raft::LogIdRecord;

/// A merge, as the catalog has recorded it. It is the same in all its logs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MergePlan {
    /// The Raft group of the new log.
    #[prost(uint64, tag = "1")]
    pub(crate) new_log: u64,
    /// The logs that it replaces, sorted.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) logs: Vec<u64>,
    /// The voters of the new log, sorted.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) voters: Vec<u64>,
}

/// Closes an open log: later entries do not change its partitions.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MergeStep {
    #[prost(message, required, tag = "1")]
    pub(crate) plan: MergePlan,
    /// Instead, opens the log again if it was closed for this plan. A timeout or `oprc recover` cancels a merge.
    #[prost(bool, tag = "2")]
    pub(crate) is_cancelled: bool,
}

/// In the state of a closed log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ClosedLog {
    #[prost(message, required, tag = "1")]
    pub(crate) plan: MergePlan,
    /// The entry that closed the log.
    #[prost(message, required, tag = "2")]
    pub(crate) at: LogIdRecord,
}
