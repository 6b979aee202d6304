//! What the databases store under the keys of [`crate::storage::key_layout`]: protobuf messages.
//!
//! Fields may be added; the tags of existing fields never change. Hosts of different versions apply the same
//! log, so a record that this build cannot read stops the node. Skipping a command would make its replica
//! differ from the others.

mod commits;
mod raft;
mod shared_logs;
mod verification;

pub(crate) use self::commits::CommitBatch;
pub(crate) use self::raft::{
    AppliedRecord, LogIdRecord, MembershipRecord, NumberRecord, TombstoneRecord, VoteRecord,
    VoterSet,
};
pub(crate) use self::shared_logs::{
    CommitPart, CrossPartitionCommit, GenerationRecord, LogPartitions, NO_LOG, PartitionCommits,
    PartitionIndexes, PartitionMessages, PartitionPurge, SharedCommits, SharedEntry,
    SharedOperation, SplitLog,
};
pub(crate) use self::verification::{VerificationRecord, VerifyReplicas};
