//! The messages between the replicas of a group. The mesh collects the messages of all groups for a
//! host into frames.

use bytes::Bytes;
use oprc_types::id::GroupId;
use prost::Message;

use super::health_reports::HealthReport;
use crate::records::{AppliedRecord, LogIdRecord, VoteRecord};

/// Why a replica rejects data. The other replicas go on without this one, and it catches up later.
pub(crate) const DISK_FULL: &str = "the disk of this host is full";

/// Why a host rejects a request that its build does not know.
pub(crate) const UNKNOWN_REQUEST: &str = "this host does not know this kind of request";

/// One request or reply.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct GroupMessage {
    #[prost(message, required, tag = "1")]
    pub(crate) group: GroupId,
    /// The sender's cluster; 0 if it has none yet. Group numbers of different clusters are
    /// unrelated.
    #[prost(uint64, tag = "2")]
    pub(crate) cluster: u64,
    /// The number of the request, which its reply repeats; 0 if no reply is expected.
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) writes: Option<WriteReport>,
    /// The active cluster version of the sender. Nothing in the message is newer.
    #[prost(uint32, tag = "5")]
    pub(crate) version: u32,
    /// `None` if this build does not know it. Then the request is rejected, and its sender
    /// considers this host unreachable.
    #[prost(
        oneof = "Body",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 20, 21, 23, 24, 25, 26"
    )]
    pub(crate) body: Option<Body>,
}

/// The write counts of the sender and the receiver of a message (see `rollback_detector.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct WriteReport {
    /// The number of the sender's start.
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    /// The sender's count at this start.
    #[prost(uint64, tag = "2")]
    pub(super) at_start: u64,
    /// The sender's count now; absent while it is held back.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) durable: Option<u64>,
    /// The highest count that the receiver has reported to the sender.
    #[prost(uint64, tag = "4")]
    pub(super) of_receiver: u64,
    /// The sender has found out that its own data is rolled back.
    #[prost(bool, tag = "5")]
    pub(super) is_rolled_back: bool,
}

/// The content of a message. Requests have tags below 20, replies from 20 on.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Body {
    #[prost(message, tag = "10")]
    Append(Append),
    #[prost(message, tag = "11")]
    Vote(Ballot),
    #[prost(message, tag = "12")]
    PreVote(Ballot),
    #[prost(message, tag = "13")]
    Transfer(Transfer),
    #[prost(message, tag = "14")]
    Chunk(Chunk),
    #[prost(message, tag = "15")]
    Sleep(Sleep),
    /// A heartbeat between hosts, which concerns no group.
    #[prost(message, tag = "16")]
    Alive(Heartbeat),
    #[prost(message, tag = "17")]
    Part(EntryPart),
    #[prost(message, tag = "18")]
    AppendParts(AppendParts),
    #[prost(message, tag = "20")]
    Appended(Appended),
    #[prost(message, tag = "21")]
    Voted(Voted),
    #[prost(message, tag = "23")]
    Stored(Stored),
    /// Reply to any request that was not processed, with the reason.
    #[prost(string, tag = "24")]
    Refused(String),
    /// Reply to [`Body::Sleep`]: the replica hibernates. Also the reply to [`Body::Transfer`].
    #[prost(message, tag = "25")]
    Done(()),
    /// Reply to [`Body::Part`]: how many bytes of the entry the replica has in memory.
    #[prost(uint64, tag = "26")]
    Received(u64),
}

impl Body {
    pub(crate) fn is_reply(&self) -> bool {
        matches!(
            self,
            Self::Appended(_)
                | Self::Voted(_)
                | Self::Stored(_)
                | Self::Refused(_)
                | Self::Done(())
                | Self::Received(_)
        )
    }
}

/// Append entries after `prev`. Without entries, this is a heartbeat of the group's leader.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Append {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteRecord,
    #[prost(message, optional, tag = "2")]
    pub(crate) prev: Option<LogIdRecord>,
    #[prost(message, optional, tag = "3")]
    pub(crate) committed: Option<LogIdRecord>,
    /// Encoded as in the log.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub(crate) entries: Vec<Bytes>,
    /// A heartbeat of the receiving host, which the leader had received before it made this
    /// request.
    #[prost(message, optional, tag = "6")]
    pub(crate) seen: Option<Heartbeat>,
    /// Milliseconds since a majority last acknowledged the leader. `None` if none has.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) unconfirmed_ms: Option<u64>,
    /// A majority of the replicas is on hosts with almost full disks. So the leader accepts only
    /// deletions, and needs each replica to store them.
    #[prost(bool, tag = "8")]
    pub(crate) majority_is_full: bool,
}

impl Append {
    /// The index of the first entry. The others follow without a gap.
    pub(crate) fn first(&self) -> u64 {
        self.prev.map_or(0, |prev| prev.index.saturating_add(1))
    }

    /// Whether a replica on a full disk must reject the request.
    pub(crate) fn needs_space(&self) -> bool {
        // Without a majority, not even deletions could be committed. Entries that are committed
        // have one already.
        let is_uncommitted = self.committed.is_none_or(|last| self.first() > last.index);
        let may_use_reserve = self.majority_is_full && is_uncommitted;
        !self.entries.is_empty() && !may_use_reserve
    }
}

/// A part of a large entry (see `entry_parts.rs`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryPart {
    /// The term of the leader that sends it.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// The index of the entry.
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    /// The position of `data` in the encoded entry.
    #[prost(uint64, tag = "3")]
    pub(crate) offset: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
    /// See [`Append::needs_space`].
    #[prost(bool, tag = "5")]
    pub(crate) needs_space: bool,
}

/// Append the entry that was sent in parts. The reply is [`Appended`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendParts {
    /// The request without its only entry.
    #[prost(message, required, tag = "1")]
    pub(crate) append: Append,
    /// The size of the entry.
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
}

/// Identifies a heartbeat of a host by its time.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Heartbeat {
    /// A random number of the sending process.
    #[prost(fixed64, tag = "1")]
    pub(crate) process: u64,
    /// Milliseconds since that process started.
    #[prost(uint64, tag = "2")]
    pub(crate) at_ms: u64,
    /// The sender's system clock, in milliseconds since the Unix epoch; 0 in a heartbeat that is
    /// returned.
    #[prost(uint64, tag = "3")]
    pub(super) system_ms: u64,
    /// Absent in a heartbeat that is returned.
    #[prost(message, optional, tag = "8")]
    pub(crate) health: Option<HealthReport>,
}

/// Reply to [`Append`].
#[derive(Clone, PartialEq, Message)]
#[allow(clippy::struct_excessive_bools, reason = "a protobuf message")]
pub(crate) struct Appended {
    /// All entries are durable.
    #[prost(bool, tag = "1")]
    pub(crate) all: bool,
    /// The log does not contain `prev`.
    #[prost(bool, tag = "3")]
    pub(crate) conflict: bool,
    /// The replica has seen a newer leader or candidate.
    #[prost(message, optional, tag = "4")]
    pub(crate) higher: Option<VoteRecord>,
    /// The replica is quarantined, so it cannot serve as the leader.
    #[prost(bool, tag = "5")]
    pub(crate) is_quarantined: bool,
    /// The disk of its host is almost full, so the host accepts only deletions.
    #[prost(bool, tag = "6")]
    pub(crate) is_full: bool,
}

/// A candidate's request for a vote, or for a promise of one (pre-vote).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Ballot {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteRecord,
    /// The last entry of the candidate's log.
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogIdRecord>,
    /// The vote of the leader that has asked the candidate to take over. Its followers grant the
    /// vote despite their lease.
    #[prost(message, optional, tag = "3")]
    pub(crate) transfer_from: Option<VoteRecord>,
}

/// Reply to [`Ballot`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Voted {
    /// The replica's own vote.
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteRecord,
    #[prost(bool, tag = "2")]
    pub(crate) granted: bool,
    /// The last entry of the replica's log.
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogIdRecord>,
}

/// The leader transfers its leadership to `to`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Transfer {
    #[prost(message, required, tag = "1")]
    pub(crate) from: VoteRecord,
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    /// The last entry of the leader's log, which `to` must have.
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogIdRecord>,
}

/// A piece of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Chunk {
    /// The vote of the leader that sends it.
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteRecord,
    /// The sender's number for the transfer, which distinguishes its pieces from those of others.
    #[prost(uint64, tag = "2")]
    pub(crate) transfer: u64,
    /// The number of the piece, from 0.
    #[prost(uint64, tag = "3")]
    pub(crate) piece: u64,
    /// Records in key order, over all pieces. The keys lack group and generation.
    #[prost(message, repeated, tag = "4")]
    pub(crate) records: Vec<Pair>,
    /// In the last piece: the last applied entry and the membership.
    #[prost(message, optional, tag = "5")]
    pub(crate) end: Option<AppliedRecord>,
    /// The entry of the last split that the snapshot includes.
    #[prost(message, optional, tag = "6")]
    pub(crate) last_split: Option<LogIdRecord>,
}

/// A record of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pair {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
}

/// Reply to [`Chunk`]: the piece is durable, and after the last one the snapshot is installed.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Stored {
    /// After the last piece: the replica's vote.
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<VoteRecord>,
}

/// The leader asks a member to hibernate (see `hibernation.rs`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Sleep {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteRecord,
    /// The last entry of the leader's log, which the member must have applied.
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogIdRecord>,
}
