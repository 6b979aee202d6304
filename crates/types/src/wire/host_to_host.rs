//! Requests between hosts: founding and joining a cluster, catalog changes, and messages between
//! partitions.

use bytes::Bytes;

use super::{ChecksumRead, Deployed, ReadChecksum, SendState};
use crate::catalog::HostStart;
use crate::id::{GroupId, PartitionId};

/// A request of one host to another.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerRequest {
    /// The requesting host.
    #[prost(uint64, tag = "1")]
    pub from: u64,
    /// The cluster that it belongs to; 0 for none. A host of another cluster rejects the request.
    #[prost(uint64, tag = "2")]
    pub cluster: u64,
    /// The start of the requesting host. If it is outdated, the request is rejected.
    #[prost(message, optional, tag = "3")]
    pub start: Option<HostStart>,
    /// The write count of its log at this start. If an earlier start has reported a
    /// higher one, the request is rejected.
    #[prost(uint64, optional, tag = "4")]
    pub writes_at_start: Option<u64>,
    /// The operation.
    #[prost(oneof = "PeerOperation", tags = "10, 11, 12, 13, 14, 15, 16, 17")]
    pub operation: Option<PeerOperation>,
}

/// The operations of [`PeerRequest`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum PeerOperation {
    /// Exchange information about each other. Answered by a [`Greeting`].
    #[prost(message, tag = "10")]
    Hello(Greeting),
    /// Vote for the requesting host, which founds a cluster. Answered by a [`Greeting`] that names
    /// the founder whom this host supports.
    #[prost(message, tag = "11")]
    BootstrapVote(BootstrapVote),
    /// Commit a change of the catalog. Sent to the leader of group 0, answered by [`Proposed`].
    #[prost(message, tag = "12")]
    Propose(Propose),
    /// Ask whether the requesting host may delete its replica of a group. Sent to the group's
    /// leader, answered by [`LeaveGroup`] if it may.
    #[prost(message, tag = "13")]
    Leave(LeaveGroup),
    /// Accept messages from an outbox of the requesting host. Sent to the partition's leader,
    /// answered by [`Delivered`].
    #[prost(message, tag = "14")]
    Deliver(Deliver),
    /// Read the checksum of the host's replica. Answered by [`ChecksumRead`].
    #[prost(message, tag = "15")]
    ReadChecksum(ReadChecksum),
    /// Send the state of a group to the requesting host, whose replica is quarantined. Sent to the
    /// group's leader, answered by [`SendState`] when the transfer has begun.
    #[prost(message, tag = "16")]
    SendState(SendState),
    /// Ask which groups can do without the replicas of the requesting host, whose files are
    /// damaged. Sent to all hosts, answered by [`RebuildPermits`].
    #[prost(message, tag = "17")]
    Rebuild(RequestRebuild),
}

/// The response to a [`PeerRequest`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerResponse {
    /// The result.
    #[prost(oneof = "PeerResult", tags = "10, 12, 13, 14, 15, 16, 17")]
    pub result: Option<PeerResult>,
}

/// The results of [`PeerOperation`]s.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum PeerResult {
    /// Of [`PeerOperation::Hello`] and [`PeerOperation::BootstrapVote`].
    #[prost(message, tag = "10")]
    Greeting(Greeting),
    /// Of [`PeerOperation::Propose`].
    #[prost(message, tag = "12")]
    Proposed(Proposed),
    /// Of [`PeerOperation::Leave`]: the replica may be deleted.
    #[prost(message, tag = "13")]
    Leave(LeaveGroup),
    /// Of [`PeerOperation::Deliver`].
    #[prost(message, tag = "14")]
    Delivered(Delivered),
    /// Of [`PeerOperation::ReadChecksum`].
    #[prost(message, tag = "15")]
    Checksum(ChecksumRead),
    /// Of [`PeerOperation::SendState`].
    #[prost(message, tag = "16")]
    Sending(SendState),
    /// Of [`PeerOperation::Rebuild`].
    #[prost(message, tag = "17")]
    Permits(RebuildPermits),
}

/// The state of a host while a cluster is founded or joined.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Greeting {
    /// Its id.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The cluster that it belongs to; 0 for none yet.
    #[prost(uint64, tag = "2")]
    pub cluster: u64,
    /// Number of hosts that it waits for before it founds a cluster; 0 if it only joins one.
    #[prost(uint32, tag = "3")]
    pub expect: u32,
    /// The founder that it supports; 0 for none.
    #[prost(uint64, tag = "4")]
    pub founder: u64,
    /// The founder's attempt that it supports.
    #[prost(uint64, tag = "5")]
    pub attempt: u64,
}

/// Requests a bootstrap vote for the requesting host as the founder, or withdraws the request.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BootstrapVote {
    /// The founder chooses a new number for each attempt. The withdrawal of another attempt has no
    /// effect.
    #[prost(uint64, tag = "1")]
    pub attempt: u64,
    /// The founder ends this attempt.
    #[prost(bool, tag = "2")]
    pub withdraw: bool,
}

/// A change of the catalog.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Propose {
    /// The command as the catalog's log stores it.
    #[prost(bytes = "bytes", tag = "1")]
    pub change: Bytes,
}

/// A change of the catalog was committed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Proposed {
    /// The first revision that contains it.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The result of a deployment, for each class.
    #[prost(message, repeated, tag = "2")]
    pub deployed: Vec<Deployed>,
}

/// Messages from the outbox of one partition to another partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Deliver {
    /// The sending partition.
    #[prost(message, required, tag = "1")]
    pub from_partition: PartitionId,
    /// The receiving partition.
    #[prost(message, required, tag = "2")]
    pub to_partition: PartitionId,
    /// The number of the first message; the others follow without gaps.
    #[prost(uint64, tag = "3")]
    pub first_number: u64,
    /// The messages as the outbox stores them.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub messages: Vec<Bytes>,
    /// The number of the last message that the sender has deleted, because the receiver had
    /// accepted it.
    #[prost(uint64, tag = "5")]
    pub trimmed: u64,
}

impl Deliver {
    /// Size of the messages of a small delivery.
    pub const SMALL_BYTES_MAX: usize = 16 * 1024;

    /// Whether the delivery costs so little that a sender repeats it without a probe.
    pub fn is_small(&self) -> bool {
        self.messages.iter().map(Bytes::len).sum::<usize>() <= Self::SMALL_BYTES_MAX
    }

    /// A delivery between the same partitions that only asks for the high-water mark.
    #[must_use]
    pub fn probe(&self) -> Self {
        Self {
            messages: Vec::new(),
            trimmed: 0,
            ..*self
        }
    }
}

/// How many messages a partition has accepted from another one.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Delivered {
    /// The number of the last accepted message. All before it were accepted too.
    #[prost(uint64, tag = "1")]
    pub high_water_mark: u64,
}

/// A host no longer has a replica of a group.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaveGroup {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
}

/// Asks for permits to delete the damaged databases of the requesting host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RequestRebuild {}

/// The reply of one host to a host that wants to delete its damaged databases.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RebuildPermits {
    /// Permits for groups that the replying host leads.
    #[prost(message, repeated, tag = "1")]
    pub permits: Vec<RebuildPermit>,
    /// The groups that the requesting host may have replicas of. Only together with the permit for
    /// the catalog.
    #[prost(message, repeated, tag = "2")]
    pub assigned_groups: Vec<GroupId>,
}

/// An entry that was proposed after the request, and that a majority has stored without the
/// requesting host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RebuildPermit {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The leader of the term.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    /// The term of the entry.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// The index of the entry.
    #[prost(uint64, tag = "4")]
    pub index: u64,
}
