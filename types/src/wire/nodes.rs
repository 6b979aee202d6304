//! State of hosts, leaders and the catalog.

use super::{QuarantinedReplica, TeamStorage, Verification};
use crate::catalog::{CatalogView, NodeState};

/// Reads the catalog and the leaders.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadCatalog {
    /// The revision that the reader has; 0 for none. Older hosts ignore it.
    #[prost(uint64, tag = "1")]
    pub known_revision: u64,
}

impl ReadCatalog {
    /// The catalog for the answer. If the reader has `view` already, it has the revision 0 and only names the cluster. Each request
    /// for an unknown class causes a read, and a catalog can have many megabytes.
    pub fn select(self, view: &CatalogView) -> CatalogView {
        if view.revision > self.known_revision {
            return view.clone();
        }
        CatalogView {
            founding: view.founding,
            ..CatalogView::default()
        }
    }
}

/// The catalog and the leaders that the answering host knows.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CatalogRead {
    /// The catalog.
    #[prost(message, required, tag = "1")]
    pub catalog: CatalogView,
    /// The groups that the answering host leads.
    #[prost(message, repeated, tag = "2")]
    pub leaderships: Vec<Leadership>,
}

/// Changes the desired state of a host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SetHost {
    /// The host.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Its desired state.
    #[prost(enumeration = "NodeState", tag = "2")]
    pub state: i32,
}

/// Lets half of the partitions that share a log move to a new one, on the same hosts.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SplitLog {
    /// The log's number.
    #[prost(uint64, tag = "1")]
    pub log: u64,
    /// The number of its partitions before the split. With another number, nothing happens, so that the request can be
    /// repeated.
    #[prost(uint64, tag = "2")]
    pub partitions: u64,
}

/// A node leads a group. Leaders announce this.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct Leadership {
    /// The Raft group.
    #[prost(uint64, tag = "1")]
    pub group: u64,
    /// The term in which it leads.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The leader.
    #[prost(uint64, tag = "3")]
    pub node: u64,
}

/// A host announces that it leads a group. The first fields are those of [`Leadership`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaderAnnouncement {
    /// The Raft group.
    #[prost(uint64, tag = "1")]
    pub group: u64,
    /// The term in which it leads.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The leader.
    #[prost(uint64, tag = "3")]
    pub node: u64,
    /// The cluster of the group; 0 if the sender's build does not name it.
    #[prost(uint64, tag = "4")]
    pub cluster: u64,
    /// The hosts whose replicas of the group do not catch up. While there are any, the leader repeats the announcement.
    #[prost(uint64, repeated, tag = "5")]
    pub stalled: Vec<u64>,
}

/// The state of one host.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeStatus {
    /// Its replicas, in group order.
    #[prost(message, repeated, tag = "1")]
    pub replicas: Vec<ReplicaStatus>,
    /// The error after which the host stopped serving; empty if it serves.
    #[prost(string, tag = "2")]
    pub poisoned_by: String,
    /// Synced writes of its Raft log since it started.
    #[prost(uint64, tag = "3")]
    pub log_fsyncs: u64,
    /// Raft entries in these writes.
    #[prost(uint64, tag = "4")]
    pub log_entries: u64,
    /// Bytes in these writes.
    #[prost(uint64, tag = "5")]
    pub log_bytes: u64,
    /// Committed turns since the host started.
    #[prost(uint64, tag = "6")]
    pub commits: u64,
    /// It is stopping and hands over its leaderships.
    #[prost(bool, tag = "20")]
    pub draining: bool,
    /// Its replica of the catalog.
    #[prost(message, optional, tag = "21")]
    pub catalog: Option<ReplicaStatus>,
    /// The groups that have halted on it, in order.
    #[prost(message, repeated, tag = "22")]
    pub halted: Vec<HaltedGroup>,
    /// How far its system clock is ahead of those of most hosts; negative if behind, 0 if it is right. A host with a
    /// wrong clock leads nothing.
    #[prost(sint64, tag = "23")]
    pub clock_wrong_by_ms: i64,
    /// The last verification of each group that it leads.
    #[prost(message, repeated, tag = "24")]
    pub verifications: Vec<Verification>,
    /// Its replicas that are rebuilt, because their states differed from those of the others.
    #[prost(message, repeated, tag = "25")]
    pub quarantined: Vec<QuarantinedReplica>,
    /// Processor time that all processes of its machine have used in the last minute, in percent; absent if unknown.
    #[prost(uint32, optional, tag = "26")]
    pub processor_percent: Option<u32>,
    /// Why it accepts only deletions; empty if its disk has enough space.
    #[prost(string, tag = "27")]
    pub disk_shortage: String,
    /// The teams that exceed their storage quota on it.
    #[prost(message, repeated, tag = "28")]
    pub exceeded_teams: Vec<TeamStorage>,
    /// Its release of oprc, such as `0.1.0`; empty for a build from before this field.
    #[prost(string, tag = "40")]
    pub version: String,
    /// The replicas that do not catch up, in the groups that it leads.
    #[prost(message, repeated, tag = "41")]
    pub stalled: Vec<StalledReplica>,
    /// The hosts that it refuses, because they have started from old copies of their data directories.
    #[prost(uint64, repeated, tag = "42")]
    pub old_copies: Vec<u64>,
}

/// A replica that does not catch up with its leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct StalledReplica {
    /// The Raft group.
    #[prost(uint64, tag = "1")]
    pub group: u64,
    /// The host.
    #[prost(uint64, tag = "2")]
    pub node: u64,
}

/// A partition's Raft group that has halted on one host, because the host cannot apply an entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HaltedGroup {
    /// The Raft group.
    #[prost(uint64, tag = "1")]
    pub group: u64,
    /// The entry, and why it cannot be applied.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// The state of one replica of a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReplicaStatus {
    /// The Raft group.
    #[prost(uint64, tag = "1")]
    pub group: u64,
    /// Its current term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The leader that it knows; 0 for none.
    #[prost(uint64, tag = "3")]
    pub leader: u64,
    /// The index of the last entry in its log.
    #[prost(uint64, tag = "4")]
    pub last_index: u64,
    /// The index of the last entry that it applied.
    #[prost(uint64, tag = "5")]
    pub applied_index: u64,
    /// The commits that it applied in the last minute.
    #[prost(uint64, tag = "6")]
    pub commits_per_minute: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Class, Founding};

    #[test]
    fn known_catalog_is_not_sent_again() {
        let founded = CatalogView {
            founding: Some(Founding::default()),
            ..CatalogView::default()
        };
        let view = CatalogView {
            revision: 5,
            classes: vec![Class::default()],
            ..founded.clone()
        };
        assert_eq!(ReadCatalog { known_revision: 4 }.select(&view), view);
        assert_eq!(ReadCatalog { known_revision: 5 }.select(&view), founded);
    }
}
