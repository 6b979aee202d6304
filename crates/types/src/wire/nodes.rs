//! State of hosts, leaders and the catalog.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Health, Verification};
use crate::catalog::{CatalogView, ClassList, NodeState};
use crate::id::{ClassId, GroupId, PartitionId};

/// Reads the catalog and the leaders.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadCatalog {
    /// The revision that the reader has; 0 for none.
    #[prost(uint64, tag = "1")]
    pub known_revision: u64,
    /// The answer may leave out the classes that have not changed since that revision.
    #[prost(bool, tag = "2")]
    pub accepts_changes: bool,
}

impl ReadCatalog {
    /// The answer, without leaders. If the reader has `view` already, its catalog has the revision
    /// 0 and only names the cluster. Each request for an unknown class causes a read, and a catalog
    /// can have many megabytes.
    pub fn select(self, view: &CatalogView) -> CatalogRead {
        let mut read = CatalogRead::default();
        if view.revision <= self.known_revision {
            read.catalog.founding = view.founding;
            return read;
        }
        read.catalog = view.clone();
        if self.accepts_changes {
            let changed = view
                .classes
                .iter()
                .filter(|class| class.revision > self.known_revision);
            read.catalog.classes = changed.cloned().collect();
            read.classes_checksum = Some(checksum(&view.classes));
            read.class_ids = view.classes.iter().map(|class| class.id).collect();
        }
        read
    }
}

/// The catalog and the leaders that the answering host knows.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CatalogRead {
    /// The catalog.
    #[prost(message, required, tag = "1")]
    pub catalog: CatalogView,
    /// The partitions that the answering host leads.
    #[prost(message, repeated, tag = "2")]
    pub leaderships: Vec<Leadership>,
    /// Present if the catalog has only the changed classes: the checksum of the names and revisions
    /// of all classes.
    #[prost(fixed64, optional, tag = "3")]
    pub classes_checksum: Option<u64>,
    /// With the checksum: the ids of all classes, in the order of their names. The reader removes
    /// its other classes.
    #[prost(message, repeated, tag = "4")]
    pub class_ids: Vec<ClassId>,
    /// The host has not caught up with the catalog since its start, so a class that the answer
    /// lacks may be deployed.
    #[prost(bool, tag = "5")]
    pub is_catching_up: bool,
}

impl CatalogRead {
    /// The catalog with all classes. `known` is the catalog whose revision the request named.
    /// Returns `None` if the reader must read all classes, because the checksum differs.
    pub fn whole_catalog(&self, known: &CatalogView) -> Option<CatalogView> {
        let mut catalog = self.catalog.clone();
        let Some(expected) = self.classes_checksum else {
            return Some(catalog);
        };
        catalog.classes = known.classes.clone();
        catalog.classes.extend(self.catalog.classes.iter().cloned());
        // A chosen name can have the hash 0, so the checksum alone can miss a removal.
        let has_no_removal = self.class_ids.len() == catalog.classes.len();
        if has_no_removal && checksum(&catalog.classes) == expected {
            return Some(catalog);
        }
        let merged = catalog.classes.clone();
        let mut ids = self.class_ids.iter().peekable();
        for class in merged.iter() {
            if ids.next_if(|id| **id == class.id).is_none() {
                catalog.classes.remove(&class.name);
            }
        }
        (checksum(&catalog.classes) == expected).then_some(catalog)
    }
}

fn checksum(classes: &ClassList) -> u64 {
    let hashes = classes
        .iter()
        .map(|class| xxh3_64_with_seed(class.name.as_bytes(), class.revision));
    hashes.fold(0, u64::wrapping_add)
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

/// Lets half of the partitions that share a group move to a new one, on the same hosts.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SplitGroup {
    /// The group's number.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The number of its partitions before the split. With another number, nothing happens, so that
    /// the request can be repeated.
    #[prost(uint64, tag = "2")]
    pub partitions: u64,
}

/// Records the JWT issuer whose subjects are the ids of users. `Feature::FirstIssuer`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordIssuer {
    /// The value of its claim `iss`.
    #[prost(string, tag = "1")]
    pub issuer: String,
    /// The issuer whose users it takes over. If the catalog has any other one, nothing changes.
    #[prost(string, optional, tag = "2")]
    pub replaces: Option<String>,
}

/// Makes the newest version of the hosts the active one.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Finalize {}

/// The answer to [`Finalize`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Finalized {
    /// The revision of the catalog from which on the version is active.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The version that was active before.
    #[prost(uint32, tag = "2")]
    pub previous: u32,
    /// The active version.
    #[prost(uint32, tag = "3")]
    pub active: u32,
}

/// A node leads a partition. Leaders announce this.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct Leadership {
    /// The partition, or [`crate::catalog::CATALOG_PARTITION`] for the catalog.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// The term in which it leads.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The leader.
    #[prost(uint64, tag = "3")]
    pub node: u64,
}

/// A host announces that it leads a partition. The first fields are those of [`Leadership`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaderAnnouncement {
    /// The partition, or [`crate::catalog::CATALOG_PARTITION`] for the catalog.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// The term in which it leads.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The leader.
    #[prost(uint64, tag = "3")]
    pub node: u64,
    /// The cluster of the partition; 0 if the sender does not know it yet.
    #[prost(uint64, tag = "4")]
    pub cluster: u64,
    /// The hosts whose replicas of the partition do not catch up. While there are any, the leader
    /// repeats the announcement.
    #[prost(uint64, repeated, tag = "5")]
    pub stalled: Vec<u64>,
}

/// Reads the state of a host and its replicas.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadStatus {}

/// The state of one host.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeStatus {
    /// Its replicas, in partition order.
    #[prost(message, repeated, tag = "1")]
    pub replicas: Vec<ReplicaStatus>,
    /// What is wrong with it and its replicas.
    #[prost(message, required, tag = "7")]
    pub health: Health,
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
    /// Its replica of the catalog.
    #[prost(message, optional, tag = "21")]
    pub catalog: Option<ReplicaStatus>,
    /// The hosts that vote in the catalog, according to this replica.
    #[prost(uint64, repeated, tag = "30")]
    pub catalog_voters: Vec<u64>,
    /// The last verification of each group that it leads.
    #[prost(message, repeated, tag = "24")]
    pub verifications: Vec<Verification>,
    /// Processor time that all processes of its machine have used in the last minute, in percent;
    /// absent if unknown.
    #[prost(uint32, optional, tag = "26")]
    pub processor_percent: Option<u32>,
    /// A sentence for each limit that a class has reached on it, or that a field nears.
    #[prost(string, repeated, tag = "28")]
    pub reached_limits: Vec<String>,
    /// Its release of oprc, such as `0.1.0`.
    #[prost(string, tag = "40")]
    pub version: String,
    /// The replicas that do not catch up, in the groups that it leads.
    #[prost(message, repeated, tag = "41")]
    pub stalled: Vec<StalledReplica>,
    /// The hosts that it refuses, because they have started from rolled-back data directories.
    #[prost(uint64, repeated, tag = "42")]
    pub rolled_back_hosts: Vec<u64>,
    /// The hosts from which it has got no heartbeat for some seconds. They may be down, or their
    /// link to it may be.
    #[prost(uint64, repeated, tag = "43")]
    pub unheard: Vec<u64>,
    /// The failing endpoints in its `--join`, and in that of each process to which it has a link.
    #[prost(message, repeated, tag = "47")]
    pub join_faults: Vec<JoinFault>,
    /// The workers whose announcements it receives.
    #[prost(message, repeated, tag = "52")]
    pub workers: Vec<WorkerStatus>,
    /// Absent before `Feature::StorageStatus`.
    #[prost(message, optional, tag = "53")]
    pub storage: Option<StorageStatus>,
}

/// What a host stores although it should be gone. Needs `Feature::StorageStatus`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StorageStatus {
    /// An estimate of the disk space that deleted, overwritten and expired data still occupies.
    #[prost(uint64, tag = "1")]
    pub reclaimable_bytes: u64,
    /// The classes whose messages wait unusually long, in the partitions that the host leads.
    #[prost(message, repeated, tag = "2")]
    pub old_backlogs: Vec<OldBacklog>,
}

/// A class whose messages wait unusually long. Needs `Feature::StorageStatus`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OldBacklog {
    /// The class that receives the messages.
    #[prost(string, tag = "1")]
    pub class: String,
    /// How long the oldest message has waited.
    #[prost(uint64, tag = "2")]
    pub age_ms: u64,
}

/// A process that runs external functions and tasks.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkerStatus {
    /// The id that it has chosen at its start.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The number of runs that it can have at once.
    #[prost(uint32, tag = "2")]
    pub capacity: u32,
    /// Its functions and tasks, each as `Class.name`.
    #[prost(string, repeated, tag = "3")]
    pub serves: Vec<String>,
}

/// An endpoint in the `--join` of a process, to which that process cannot connect.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct JoinFault {
    /// The host or gateway, in words.
    #[prost(string, tag = "1")]
    pub process: String,
    /// The endpoint, without its settings.
    #[prost(string, tag = "2")]
    pub endpoint: String,
    /// Why it fails, in words.
    #[prost(string, tag = "3")]
    pub cause: String,
}

/// A replica that does not catch up with its leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct StalledReplica {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The host.
    #[prost(uint64, tag = "2")]
    pub node: u64,
}

/// The state of one replica of a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReplicaStatus {
    /// The partition, or [`crate::catalog::CATALOG_PARTITION`] for the catalog.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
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
    /// An estimate of its disk space; absent until it is measured.
    #[prost(uint64, optional, tag = "7")]
    pub size_bytes: Option<u64>,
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
            classes: [Class::default()].into(),
            ..founded.clone()
        };
        let read = |known_revision| ReadCatalog {
            known_revision,
            accepts_changes: false,
        };
        assert_eq!(read(4).select(&view).catalog, view);
        assert_eq!(read(5).select(&view).catalog, founded);
    }

    #[test]
    fn only_changed_classes_are_sent_also_after_a_removal() {
        let view = |revision, classes: &[(&str, u64)]| {
            let class = |&(name, revision): &(&str, u64)| Class {
                id: ClassId(u64::MAX - u64::from(name.as_bytes()[0])),
                name: name.to_owned(),
                revision,
                ..Class::default()
            };
            CatalogView {
                revision,
                classes: classes.iter().map(class).collect(),
                ..CatalogView::default()
            }
        };
        let known = view(5, &[("A", 4), ("B", 5), ("D", 3)]);
        let read = ReadCatalog {
            known_revision: 5,
            accepts_changes: true,
        };
        let deployed = view(7, &[("A", 6), ("B", 5), ("C", 7), ("D", 3)]);
        let answer = read.select(&deployed);
        assert_eq!(answer.catalog, view(7, &[("A", 6), ("C", 7)]));
        assert_eq!(answer.whole_catalog(&known).as_ref(), Some(&deployed));
        let removed = view(7, &[("A", 4), ("B", 5), ("C", 7)]);
        for later in [&removed, &view(7, &[("B", 6), ("D", 3)]), &view(7, &[])] {
            let whole = read.select(later).whole_catalog(&known);
            assert_eq!(whole.as_ref(), Some(later));
        }
        let mut hidden_removal = read.select(&view(7, &[("A", 4), ("B", 5)]));
        hidden_removal.classes_checksum = Some(checksum(&known.classes));
        assert_eq!(hidden_removal.whole_catalog(&known), None);
        let other_history = view(7, &[("A", 2), ("B", 5), ("D", 3)]);
        assert_eq!(read.select(&other_history).whole_catalog(&known), None);
    }

    #[test]
    fn checksum_of_classes_never_changes() {
        let class = |name: &str, revision| Class {
            name: name.into(),
            revision,
            ..Class::default()
        };
        let classes = [class("A", 3), class("B", 4)].into();
        assert_eq!(checksum(&classes), 0x0b91_12b1_45d9_14ef);
    }
}
