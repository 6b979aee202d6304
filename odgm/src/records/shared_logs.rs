//! The entries of a log that several partitions share, and which partitions use it.
//!
//! Commits and the records around them are protobuf groups, which end with a marker. A nested
//! message begins with its length, so the encoder would measure each commit again at each of four
//! levels.

use std::ops::Range;

use oprc_types::id::{GroupId, PartitionId};

use super::commit_batch::CommitBatch;
use super::indexes::IndexChange;
use super::messaging::MessageCommand;
use super::purge::PurgeClass;
use super::raft::LogIdRecord;

/// One entry of a shared log, except for Raft's own entries and verifications.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SharedEntry {
    /// `None` if this build does not know the operation.
    #[prost(oneof = "SharedOperation", tags = "1, 3, 4, 5, 6")]
    pub(crate) operation: Option<SharedOperation>,
}

impl SharedEntry {
    /// Whether this build knows the operation, and the step that it contains.
    pub(crate) fn is_known(&self) -> bool {
        match &self.operation {
            Some(SharedOperation::Commits(commits)) => {
                let mut commands = commits.partitions.iter().flat_map(|it| &it.commands);
                commands.all(|command| command.operation.is_some())
            }
            Some(SharedOperation::Indexes(indexes)) => indexes.change.operation.is_some(),
            other => other.is_some(),
        }
    }
}

/// The content of a [`SharedEntry`].
#[derive(Clone, PartialEq, prost::Oneof)]
#[allow(
    clippy::large_enum_variant,
    reason = "one for each log entry, and behind an `Arc`"
)]
pub(crate) enum SharedOperation {
    /// Commits to several partitions.
    #[prost(group, tag = "1")]
    Commits(SharedCommits),
    /// A step of the purge of a class from a partition.
    #[prost(message, tag = "3")]
    Purge(PartitionPurge),
    /// The first partitions of a new group. Has no effect if it has partitions.
    #[prost(message, tag = "4")]
    AddPartitions(GroupPartitions),
    /// Some partitions move to a new group.
    #[prost(message, tag = "5")]
    Split(SplitGroup),
    /// A change of the indexes of a class in a partition.
    #[prost(message, tag = "6")]
    Indexes(PartitionIndexes),
}

/// Commits to several partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SharedCommits {
    /// Each partition occurs once.
    #[prost(group, repeated, tag = "1")]
    pub(crate) partitions: Vec<PartitionCommits>,
    /// The commits of `partitions` that take effect together, in the order of their submission.
    #[prost(message, repeated, tag = "2")]
    pub(crate) cross_partition: Vec<CrossPartitionCommit>,
    /// Messages between partitions of the group arrive with this entry, unless earlier messages
    /// wait in their outbox. `Feature::DirectMessages`.
    #[prost(bool, tag = "3")]
    pub(crate) has_direct_messages: bool,
}

/// Commits to different objects in one entry, in one or more partitions. All of them take effect,
/// or none does.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CrossPartitionCommit {
    /// One for each partition. Their fences are checked in this order. Only the first commit has a
    /// caller and an outcome.
    #[prost(message, repeated, tag = "1")]
    pub(crate) parts: Vec<CommitPart>,
}

/// Consecutive commits to one partition in [`SharedCommits`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct CommitPart {
    /// An index of [`SharedCommits::partitions`].
    #[prost(uint32, tag = "1")]
    pub(crate) batch: u32,
    /// The index of the first one in [`CommitBatch::commits`].
    #[prost(uint32, tag = "2")]
    pub(crate) first: u32,
    /// At least 1.
    #[prost(uint32, tag = "3")]
    pub(crate) count: u32,
}

impl CommitPart {
    /// The indexes of its commits in their batch.
    pub(crate) fn commits(self) -> Range<usize> {
        let first = self.first as usize;
        first..first + self.count as usize
    }
}

/// The commits to one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartitionCommits {
    #[prost(message, required, tag = "1")]
    pub(crate) partition: PartitionId,
    #[prost(group, required, tag = "2")]
    pub(crate) batch: CommitBatch,
    /// Changes of its messages without a turn. They are applied before the commits, at their time.
    #[prost(message, repeated, tag = "3")]
    pub(crate) commands: Vec<MessageCommand>,
}

/// A [`PurgeClass`] of one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartitionPurge {
    #[prost(message, required, tag = "1")]
    pub(crate) partition: PartitionId,
    #[prost(message, required, tag = "2")]
    pub(crate) purge: PurgeClass,
}

/// An [`IndexChange`] of one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartitionIndexes {
    #[prost(message, required, tag = "1")]
    pub(crate) partition: PartitionId,
    #[prost(message, required, tag = "2")]
    pub(crate) change: IndexChange,
}

/// The partitions that use a group. The state of a group has this record from the first partition
/// on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct GroupPartitions {
    /// Sorted.
    #[prost(message, repeated, tag = "1")]
    pub(crate) numbers: Vec<PartitionId>,
    /// The entry of this group's last split.
    #[prost(message, optional, tag = "3")]
    pub(crate) last_split: Option<LogIdRecord>,
}

/// Moves partitions to a new group. It has no effect unless all of them use the group, others
/// remain, and no change of the members is in progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SplitGroup {
    /// The new Raft group. No host has a replica of it yet.
    #[prost(message, required, tag = "1")]
    pub(crate) new_group: GroupId,
    /// The partitions to move, sorted.
    #[prost(message, repeated, tag = "2")]
    pub(crate) partitions: Vec<PartitionId>,
}

/// The current generation of a group's or partition's data on this host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct GenerationRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) generation: u64,
    /// The group that changes the data of this partition, or [`NO_REPLICA`]. Absent for the data of
    /// a group.
    #[prost(message, optional, tag = "2")]
    pub(crate) group: Option<GroupId>,
}

/// In place of a group: this host has no replica of the partition's group, and the data can be
/// deleted.
pub(crate) const NO_REPLICA: GroupId = GroupId(0);
