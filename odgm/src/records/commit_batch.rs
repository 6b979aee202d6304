//! Commits in a partition's log.

use super::commit::Commit;

/// The commits of one Raft entry. Each of them is accepted or rejected on its own, unless it
/// belongs to a [`super::CrossPartitionCommit`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommitBatch {
    #[prost(group, repeated, tag = "1")]
    pub(crate) commits: Vec<Commit>,
    /// The proposing leader's clock, in milliseconds since the Unix epoch. Replicas take the time
    /// from the log alone.
    #[prost(uint64, tag = "2")]
    pub(crate) now_ms: u64,
    /// The part of `now_ms` that comes from unconfirmed forward steps of the leader's clock, and by
    /// which stored outcomes therefore do not age. `Feature::ExpiryLag`.
    #[prost(uint64, tag = "9")]
    pub(crate) expiry_lag_ms: u64,
}
