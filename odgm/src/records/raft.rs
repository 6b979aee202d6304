//! Raft's own records: votes, log positions and memberships.

/// The position of a log entry: its term and index.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LogIdRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
}

/// A replica's vote.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct VoteRecord {
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// The candidate that the replica voted for.
    #[prost(uint64, tag = "3")]
    pub(crate) node: u64,
    /// A majority has elected the candidate.
    #[prost(bool, tag = "4")]
    pub(crate) committed: bool,
}

/// Remains of a replica that this host has destroyed (`raft/offline/destroy_replica.rs`).
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TombstoneRecord {
    /// The last entry that the replica had. A new replica votes for no candidate whose log ends
    /// before it.
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogIdRecord>,
    /// The replica's state is deleted too. While this is false, the next start continues the
    /// deletion.
    #[prost(bool, tag = "3")]
    pub(crate) state_deleted: bool,
}

/// The members of a group. There are two sets of voters during a joint change, otherwise one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MembershipRecord {
    #[prost(message, repeated, tag = "1")]
    pub(crate) voters: Vec<VoterSet>,
    /// All members. Those in no set of voters are learners.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) nodes: Vec<u64>,
}

/// One set of voters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct VoterSet {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) nodes: Vec<u64>,
}

/// The last entry that a replica generation has applied, and the membership as of that entry. It is
/// written in the same batch as the data, so that a replay after a crash continues exactly there.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AppliedRecord {
    #[prost(message, optional, tag = "2")]
    pub(crate) last_applied: Option<LogIdRecord>,
    /// The entry that set the membership.
    #[prost(message, optional, tag = "3")]
    pub(crate) membership_log_id: Option<LogIdRecord>,
    #[prost(message, optional, tag = "4")]
    pub(crate) membership: Option<MembershipRecord>,
    /// The state is an installed snapshot, and no entry was applied since. The log may end before
    /// `last_applied`.
    #[prost(bool, tag = "5")]
    pub(crate) from_snapshot: bool,
}

/// A single number, such as a generation or a revision.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct NumberRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) value: u64,
}
