//! One revision of the catalog, and how to find the partition of an object in it.

use super::class::Class;
use super::class_list::ClassList;
use super::labels::Labels;
use super::settings::Schedule;
use crate::access::{ApiKey, ClassPattern, ClassPatterns};
use crate::id::{ClassName, GroupId, NodeId, ObjectId, PartitionId, function_call_slot};
use crate::version::{ClusterVersion, Feature};

/// The Raft group of the catalog itself.
pub const CATALOG_GROUP: GroupId = GroupId(0);

/// Stands for the catalog where leaders and replicas are listed by partition. No grid has it.
pub const CATALOG_PARTITION: PartitionId = PartitionId(0);

/// The grid of the classes whose manifests name none.
pub const DEFAULT_GRID: &str = "default";

/// One revision of the catalog. `view_encoding.rs` has the tags of its fields.
///
/// A request must not keep a view while it waits. The view keeps all classes that were replaced
/// since, and no quota counts them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CatalogView {
    /// The index in the catalog's log after which it had this content; increases with each change.
    pub revision: u64,
    /// Sorted by id.
    pub nodes: Vec<Node>,
    /// Sorted by name.
    pub grids: Vec<Grid>,
    /// The deployed classes, sorted by name.
    pub classes: ClassList,
    /// How the cluster was founded; absent before that.
    pub founding: Option<Founding>,
    /// API keys, sorted by name.
    pub keys: Vec<ApiKey>,
    /// What is suspended, sorted by class.
    pub suspensions: Vec<Suspension>,
}

/// What an administrator has suspended of a class. Deployments keep it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Suspension {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Its objects do not change.
    #[prost(bool, tag = "2")]
    pub read_only: bool,
    /// The methods and functions that do not run, sorted.
    #[prost(string, repeated, tag = "3")]
    pub quarantined: Vec<String>,
}

/// How a cluster was founded, and its active version: the first record of its catalog.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Founding {
    /// Random id of the cluster; never 0.
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    /// Number of hosts that must join before the partitions of the grid `default` are placed.
    #[prost(uint32, tag = "2")]
    pub expect: u32,
    /// Replicas of each partition of the grid `default`, if there are enough hosts.
    #[prost(uint32, tag = "3")]
    pub replicas: u32,
    /// Number of groups that the partitions of the grid `default` share at first.
    #[prost(uint32, tag = "4")]
    pub groups: u32,
    /// Number of partitions of the default grid.
    #[prost(uint32, tag = "5")]
    pub partitions: u32,
    /// The active [`ClusterVersion`]. At first, it is the newest one of the founder.
    #[prost(uint32, tag = "6")]
    pub cluster_version: u32,
    /// When [`Feature::TimelessRequestKeys`] became active, in milliseconds since the Unix epoch. 0
    /// if the cluster was founded with that feature, or does not have it yet.
    #[prost(uint64, tag = "7")]
    pub timeless_keys_since_ms: u64,
    /// The [`crate::access::issuer_number`] of the JWT issuer whose subjects are the ids of users;
    /// absent until a gateway has had an issuer. `Feature::FirstIssuer`.
    #[prost(fixed64, optional, tag = "12")]
    pub first_issuer: Option<u64>,
    /// Absent until the first backup. Needs `Feature::BackupTimes`.
    #[prost(message, optional, tag = "9")]
    pub backups: Option<BackupTimes>,
    /// Whether the cluster was restored from a backup or recovered from one host, so that it may
    /// have lost writes. `Feature::RecoveredEtags`.
    #[prost(bool, tag = "13")]
    pub is_recovered: bool,
}

/// When the commands of `oprc backup` have last reported a success, in milliseconds since the Unix
/// epoch; 0 for never. Needs `Feature::BackupTimes`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BackupTimes {
    /// When a complete backup was stored.
    #[prost(uint64, tag = "1")]
    pub backup_ms: u64,
    /// When a segment of the archive was stored.
    #[prost(uint64, tag = "2")]
    pub archive_ms: u64,
}

/// A host of the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Node {
    /// Its [`NodeId`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its failure domain; empty if none is configured.
    #[prost(string, tag = "2")]
    pub zone: String,
    /// The desired state.
    #[prost(enumeration = "NodeState", tag = "3")]
    pub state: i32,
    /// The newest [`ClusterVersion`] that the program of its latest start supports.
    #[prost(uint32, tag = "4")]
    pub cluster_version: u32,
    /// Its latest start; absent until a restored host has started.
    #[prost(message, optional, tag = "5")]
    pub start: Option<HostStart>,
    /// What the selectors of grids match. They include [`Self::reserved_for`].
    #[prost(message, required, tag = "6")]
    pub labels: Labels,
    /// The label that the selector of a grid must have to use this host; absent if any grid may.
    #[prost(string, optional, tag = "7")]
    pub reserved_for: Option<String>,
}

/// One start of a host, by its data directory.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HostStart {
    /// Counts the starts with this directory from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// A random number. Two copies of a directory may count the same start, but not with the same
    /// number here.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
}

impl HostStart {
    /// Whether the host must have started from a rolled-back data directory, because it has
    /// reported the start `known` before.
    pub fn is_outdated(&self, known: &Self) -> bool {
        self.number < known.number || (self.number == known.number && self.id != known.id)
    }
}

/// The desired state of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum NodeState {
    /// It holds partitions. It may be unreachable for a while.
    Live = 0,
    /// An operator drains it: its partitions move to other hosts.
    Draining = 1,
    /// It was unreachable for so long that its partitions move to other hosts. When it returns, it
    /// is live again.
    Down = 2,
    /// It was removed. A host with this id is never admitted again.
    Removed = 3,
}

/// A named set of partitions, and the hosts that may store them. No Raft group has partitions of
/// two grids.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Grid {
    /// Its [`crate::id::GridName`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// Replicas of each partition.
    #[prost(uint32, tag = "2")]
    pub replicas: u32,
    /// In slot order; together they cover each slot once.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<PartitionInfo>,
    /// The labels that its hosts must have; see [`Self::admits`].
    #[prost(message, required, tag = "4")]
    pub selector: Labels,
    /// The classes that may be deployed to it.
    #[prost(message, required, tag = "5")]
    pub classes: ClassPatterns,
}

/// A range of slots, and the placement of the group that orders the commits to its objects.
/// Partitions with the same group have the same placement.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartitionInfo {
    /// Its id; never [`CATALOG_PARTITION`].
    #[prost(message, required, tag = "1")]
    pub id: PartitionId,
    /// The first slot of its range.
    #[prost(uint32, tag = "2")]
    pub slot_first: u32,
    /// The last slot of its range.
    #[prost(uint32, tag = "3")]
    pub slot_last: u32,
    /// The hosts that should have a replica. The first one is the preferred leader. Empty while a
    /// new group waits for a host that its grid admits.
    #[prost(uint64, repeated, tag = "4")]
    pub desired_nodes: Vec<u64>,
    /// The hosts that may have a replica, sorted by id. During a move these are the previous and
    /// the new hosts.
    #[prost(uint64, repeated, tag = "5")]
    pub current_nodes: Vec<u64>,
    /// The only host that may create the Raft group, while [`Self::founded`] is false.
    #[prost(uint64, tag = "6")]
    pub founder: u64,
    /// The Raft group was created. It is never created again.
    #[prost(bool, tag = "7")]
    pub founded: bool,
    /// Counts the changes of [`Self::desired_nodes`]. A command that refers to an earlier placement
    /// has no effect.
    #[prost(uint64, tag = "8")]
    pub placement_version: u64,
    /// The Raft group that orders its commits.
    #[prost(message, required, tag = "9")]
    pub group: GroupId,
    /// The group that the partition moves to while its group is split.
    #[prost(message, optional, tag = "10")]
    pub next_group: Option<GroupId>,
}

impl CatalogView {
    /// The active version; the oldest one until the catalog is known.
    pub fn version(&self) -> ClusterVersion {
        let active = self.founding.map_or(0, |it| it.cluster_version);
        ClusterVersion(active).max(ClusterVersion::OLDEST)
    }

    /// Whether [`Feature::TimelessRequestKeys`] applies to a task or message from `begun_ms`. Older
    /// work must keep the keys that its earlier attempts have sent.
    pub fn has_timeless_keys(&self, begun_ms: u64) -> bool {
        /// For the time until all hosts know the version, and for the differences of their clocks.
        const MARGIN_MS: u64 = 10 * 60_000;
        let since_ms = self.founding.map_or(0, |it| it.timeless_keys_since_ms);
        self.version().has(Feature::TimelessRequestKeys) && begun_ms > since_ms + MARGIN_MS
    }

    /// When the last backup and the last segment of the archive were stored.
    pub fn backup_times(&self) -> BackupTimes {
        self.founding.and_then(|it| it.backups).unwrap_or_default()
    }

    /// The newest version that a host supports, and to which the cluster can be finalised once all
    /// of them do.
    pub fn newest_version(&self) -> ClusterVersion {
        let members = self.nodes.iter();
        let members = members.filter(|node| node.state() != NodeState::Removed);
        let versions = members.map(|node| ClusterVersion(node.cluster_version));
        versions.fold(self.version(), ClusterVersion::max)
    }

    /// The deployed class with this name.
    pub fn class(&self, name: &str) -> Option<&Class> {
        self.classes.get(name).map(|class| &**class)
    }

    /// The grid with this name.
    pub fn grid(&self, name: &str) -> Option<&Grid> {
        self.grids
            .binary_search_by(|grid| grid.name.as_str().cmp(name))
            .ok()
            .map(|at| &self.grids[at])
    }

    /// The host with this id.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes
            .binary_search_by_key(&id.0, |node| node.id)
            .ok()
            .map(|at| &self.nodes[at])
    }

    /// All partitions of all grids.
    pub fn partitions(&self) -> impl Iterator<Item = &PartitionInfo> {
        self.grids.iter().flat_map(|grid| &grid.partitions)
    }

    /// The partition with this id.
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionInfo> {
        self.partitions().find(|partition| partition.id == id)
    }

    /// The grid that has the partition with this id.
    pub fn grid_of(&self, partition: PartitionId) -> Option<&Grid> {
        let has_partition = |grid: &&Grid| grid.partitions.iter().any(|info| info.id == partition);
        self.grids.iter().find(has_partition)
    }

    /// The partition that stores `object` of `class`.
    pub fn locate(
        &self,
        class: &Class,
        name: &ClassName,
        object: &ObjectId,
    ) -> Option<&PartitionInfo> {
        self.grid(&class.grid)?.owner(class.slot(name, object))
    }

    /// The partition that stores an asynchronous call. This is the partition of its object; for a
    /// function, the id of the call determines it.
    pub fn locate_call(
        &self,
        class: &Class,
        name: &ClassName,
        object: Option<&ObjectId>,
        invocation: &str,
    ) -> Option<&PartitionInfo> {
        let slot = object.map_or_else(
            || function_call_slot(name, invocation),
            |object| class.slot(name, object),
        );
        self.grid(&class.grid)?.owner(slot)
    }

    /// The partition that runs a schedule: that of its object. For a function, the schedule's name
    /// determines it.
    pub fn locate_schedule(&self, class: &Class, schedule: &Schedule) -> Option<&PartitionInfo> {
        let name = ClassName::parse(&class.name).ok()?;
        let object = schedule
            .object
            .as_deref()
            .map(ObjectId::parse)
            .transpose()
            .ok()?;
        self.locate_call(class, &name, object.as_ref(), &schedule.name)
    }
}

impl Grid {
    /// Whether the grid may use a host, whatever its state. The host must have all labels of the
    /// selector. If it is reserved, the selector must also have the label that it is reserved for.
    pub fn admits(&self, node: &Node) -> bool {
        let mut required = self.selector.as_slice().iter();
        let reserved_for = node.reserved_for.as_ref();
        required.all(|label| node.labels.contains(label))
            && reserved_for.is_none_or(|label| self.selector.contains(label))
    }

    /// Whether this is a named grid that lists `class` by a pattern other than `*`.
    pub fn is_meant_for(&self, class: &str) -> bool {
        let texts = self.classes.patterns.iter();
        let mut patterns = texts.filter_map(|text| ClassPattern::parse(text));
        self.name != DEFAULT_GRID && patterns.any(|it| !it.is_all() && it.matches(class))
    }

    /// Whether a host may have a replica of one of the partitions. The grid need not admit it:
    /// after a restore or a change of labels, replicas stay until they have moved.
    pub fn may_have_replica(&self, node: NodeId) -> bool {
        self.partitions
            .iter()
            .any(|info| info.may_have_replica(node))
    }

    /// The partition that owns `slot`.
    pub fn owner(&self, slot: u16) -> Option<&PartitionInfo> {
        let slot = u32::from(slot);
        let at = self
            .partitions
            .partition_point(|partition| partition.slot_last < slot);
        self.partitions
            .get(at)
            .filter(|partition| partition.slot_first <= slot)
    }
}

impl PartitionInfo {
    /// Whether `node` may have a replica.
    pub fn may_have_replica(&self, node: NodeId) -> bool {
        self.current_nodes.binary_search(&node.0).is_ok()
    }

    /// Whether no move is in progress: exactly the desired hosts have a replica.
    pub fn is_settled(&self) -> bool {
        self.founded
            && self.current_nodes.len() == self.desired_nodes.len()
            && self.desired_hosts().all(|node| self.may_have_replica(node))
    }

    /// The hosts that should have a replica.
    pub fn desired_hosts(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.desired_nodes.iter().copied().map(NodeId)
    }

    /// All hosts that may have a replica, the desired ones first. During a move, any of them may
    /// lead.
    pub fn replica_hosts(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        let leaving = self
            .current_nodes
            .iter()
            .filter(|id| !self.desired_nodes.contains(id));
        self.desired_nodes
            .iter()
            .chain(leaving)
            .copied()
            .map(NodeId)
    }
}

#[cfg(test)]
#[path = "view_tests.rs"]
mod tests;
