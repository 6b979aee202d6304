//! The commands that hosts send to the catalog's leader. `crate::catalog` decides what each of them
//! does. They are never stored.

use std::collections::BTreeMap;

use oprc_types::access::ChangeKey;
use oprc_types::catalog::{
    BackupTimes, ClassSettings, Founding, Index, Method, Node, NodeState, StateShape,
};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::{
    AuditedOperation, ChangeConfig, ChangeGrid, ChangeSuspension, DeploymentStart, Empty,
    PruneVersions, RecordIssuer,
};

use super::audit::AuditEntry;

/// A command with its origin.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CatalogChange {
    #[prost(
        oneof = "CatalogCommand",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 20, 21, 22, 23, 29, 30"
    )]
    pub(crate) command: Option<CatalogCommand>,
    /// For the audit log, if an administrator or deployer has requested the command.
    #[prost(message, optional, tag = "100")]
    pub(crate) audit: Option<AuditEntry>,
}

impl CatalogChange {
    /// A command that an administrator or deployer has requested.
    pub(crate) fn requested(command: CatalogCommand, operation: &AuditedOperation) -> Self {
        Self {
            command: Some(command),
            audit: Some(AuditEntry::new(operation)),
        }
    }

    /// Sets the time of its audit records, in milliseconds since the Unix epoch.
    pub(crate) fn set_time(&mut self, at_ms: u64) {
        if let Some(entry) = &mut self.audit {
            entry.at_ms = at_ms;
        }
        if let Some(CatalogCommand::Together(all)) = &mut self.command {
            for part in &mut all.parts {
                part.set_time(at_ms);
            }
        }
    }

    /// Whether this build knows the command. A host with a newer program may have sent it.
    pub(crate) fn is_known(&self) -> bool {
        match &self.command {
            Some(CatalogCommand::ChangeKey(change)) => change.change.is_some(),
            Some(CatalogCommand::ChangeGrid(change)) => change.change.is_some(),
            Some(CatalogCommand::Together(all)) => all.parts.iter().all(Self::is_known),
            command => command.is_some(),
        }
    }
}

/// A command of the cluster itself.
impl From<CatalogCommand> for CatalogChange {
    fn from(command: CatalogCommand) -> Self {
        Self {
            command: Some(command),
            audit: None,
        }
    }
}

/// The content of a [`CatalogChange`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum CatalogCommand {
    /// Add a host, or update its zone, labels and start; `state` is ignored. When the expected
    /// number of hosts has joined, the default grid is distributed over them.
    #[prost(message, tag = "1")]
    SetNode(Node),
    /// Deploy a class.
    #[prost(message, tag = "2")]
    Deploy(DeployRecord),
    /// Remove a class.
    #[prost(message, tag = "3")]
    Remove(RemoveRecord),
    /// Found the cluster. This is the first command of each catalog.
    #[prost(message, tag = "4")]
    Found(Founding),
    /// Change the state of a host.
    #[prost(message, tag = "5")]
    SetNodeState(NodeStateChange),
    /// Assign a partition to hosts, and choose its leader.
    #[prost(message, tag = "6")]
    AssignPartition(PartitionAssignment),
    /// Record the members that a partition's leader reports.
    #[prost(message, tag = "7")]
    ReportMembers(MembersReport),
    /// Create, change or delete an API key.
    #[prost(message, tag = "8")]
    ChangeKey(ChangeKey),
    /// Create, update or remove a grid.
    #[prost(message, tag = "9")]
    ChangeGrid(ChangeGrid),
    /// Deploy an earlier version of a class again.
    #[prost(message, tag = "10")]
    Rollback(RollbackRecord),
    /// Deploy a canary of a class, or change the existing one.
    #[prost(message, tag = "11")]
    Canary(CanaryRecord),
    /// Replace a class by its canary.
    #[prost(message, tag = "12")]
    Promote(PromoteRecord),
    /// Change nothing but the audit log.
    #[prost(message, tag = "13")]
    RecordOperation(Empty),
    /// Split a group that several partitions share.
    #[prost(message, tag = "14")]
    SplitGroup(SplitGroupCommand),
    /// Continue the cluster with one host, because the others are lost.
    #[prost(message, tag = "15")]
    KeepHost(KeepHost),
    /// Give several classes other versions: all of them, or none.
    #[prost(message, tag = "16")]
    Together(TogetherRecord),
    /// Let partitions build the indexes of a version before it is deployed.
    #[prost(message, tag = "17")]
    PrepareIndexes(PrepareIndexes),
    /// Change the configuration of a class. Secrets are encrypted.
    #[prost(message, tag = "20")]
    ChangeConfig(ChangeConfig),
    /// Make a class read-only or quarantine a method, or end that.
    #[prost(message, tag = "21")]
    ChangeSuspension(ChangeSuspension),
    /// Delete the old versions of a class.
    #[prost(message, tag = "22")]
    PruneVersions(PruneVersions),
    /// Make this cluster version the active one, unless a later one is.
    #[prost(uint32, tag = "23")]
    Finalize(u32),
    /// Record the first JWT issuer. `Feature::FirstIssuer`.
    #[prost(message, tag = "30")]
    RecordIssuer(RecordIssuer),
    /// Replace the times of the last backups, except by 0. Needs `Feature::BackupTimes`.
    #[prost(message, tag = "29")]
    RecordBackup(BackupTimes),
}

/// Changes of classes that take effect at the same revision.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TogetherRecord {
    /// A deployment, rollback or promotion for each class.
    #[prost(message, repeated, tag = "1")]
    pub(crate) parts: Vec<CatalogChange>,
}

/// Adds standby indexes to a class, or keeps them for longer.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PrepareIndexes {
    #[prost(message, required, tag = "1")]
    pub(crate) class: ClassId,
    #[prost(message, repeated, tag = "2")]
    pub(crate) indexes: Vec<Index>,
    /// The clock of the deploying host, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub(crate) at_ms: u64,
}

/// Continues the cluster with one host.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct KeepHost {
    #[prost(uint64, tag = "1")]
    pub(crate) node: u64,
    /// The new id of the cluster.
    #[prost(uint64, tag = "2")]
    pub(crate) cluster: u64,
    /// The partitions whose data the host has, each with its group. During and after a split, the
    /// catalog may name another group.
    #[prost(message, repeated, tag = "3")]
    pub(crate) partitions: Vec<KeptPartition>,
    /// The host itself, if it is new and has its replicas from a backup.
    #[prost(message, optional, tag = "4")]
    pub(crate) restored: Option<Node>,
    /// How many numbers of classes, partitions and groups to skip, because lost entries of the
    /// catalog may have used them.
    #[prost(uint64, tag = "5")]
    pub(crate) skipped_numbers: u64,
}

impl KeepHost {
    /// The Raft group of each partition that the host keeps.
    pub(crate) fn groups_by_partition(&self) -> BTreeMap<PartitionId, GroupId> {
        self.partitions
            .iter()
            .map(|kept| (kept.id, kept.group))
            .collect()
    }
}

/// A partition of [`KeepHost`], and the Raft group that changes it on that host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeptPartition {
    #[prost(message, required, tag = "1")]
    pub(crate) id: PartitionId,
    #[prost(message, required, tag = "2")]
    pub(crate) group: GroupId,
}

/// Splits a group that several partitions share.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SplitGroupCommand {
    /// Its number.
    #[prost(message, required, tag = "1")]
    pub(crate) group: GroupId,
    /// The number of its partitions before the split. With another number, the command has no
    /// effect, so it can be repeated.
    #[prost(uint64, tag = "2")]
    pub(crate) partitions: u64,
    /// The partitions that move, if the group is split by load or size; otherwise empty, and the
    /// second half moves. The first partition of the group must stay.
    #[prost(message, repeated, tag = "3")]
    pub(crate) moved: Vec<PartitionId>,
}

/// Changes the state of a host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct NodeStateChange {
    #[prost(uint64, tag = "1")]
    pub(crate) node: u64,
    #[prost(enumeration = "NodeState", tag = "2")]
    pub(crate) state: i32,
    /// If set, the command has an effect only while the host is in this state.
    #[prost(enumeration = "NodeState", optional, tag = "3")]
    pub(crate) from: Option<i32>,
}

/// Assigns a partition to hosts.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PartitionAssignment {
    #[prost(message, required, tag = "1")]
    pub(crate) group: GroupId,
    /// The hosts of the replicas. The first one should lead.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) nodes: Vec<u64>,
    /// The partition's placement number that this decision is based on. If it has changed, the
    /// command is rejected.
    #[prost(uint64, tag = "3")]
    pub(crate) placed: u64,
}

/// The committed members of a Raft group, as its leader reports them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MembersReport {
    #[prost(message, required, tag = "1")]
    pub(crate) group: GroupId,
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) members: Vec<u64>,
    /// The placement number that the leader has carried out. If it is outdated, no host is released
    /// from the partition.
    #[prost(uint64, tag = "3")]
    pub(crate) placed: u64,
}

/// Deploys a class; built from a [`crate::NewRevision`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DeployRecord {
    #[prost(string, tag = "1")]
    pub(crate) class: String,
    /// The SHA-256 of the component.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) digest: bytes::Bytes,
    #[prost(message, required, tag = "3")]
    pub(crate) settings: ClassSettings,
    #[prost(message, repeated, tag = "4")]
    pub(crate) methods: Vec<Method>,
    /// The component exports the generic handler.
    #[prost(bool, tag = "5")]
    pub(crate) generic: bool,
    /// The clock of the deploying host, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "6")]
    pub(crate) deployed_at_ms: u64,
    /// Reject the deployment if it breaks callers of the previous version.
    #[prost(bool, tag = "7")]
    pub(crate) keep_methods: bool,
    /// See [`oprc_types::wire::ClassDeployment::lose_state`].
    #[prost(string, repeated, tag = "8")]
    pub(crate) lose_state: Vec<String>,
    /// When the deployment began; absent if it may overwrite any change.
    #[prost(message, optional, tag = "9")]
    pub(crate) start: Option<DeploymentStart>,
    /// What the objects store; absent if the component does not declare it.
    #[prost(message, optional, tag = "10")]
    pub(crate) state: Option<StateShape>,
    /// The component handles HTTP requests itself.
    #[prost(bool, tag = "79")]
    pub(crate) serves_http: bool,
    /// The documentation of the class.
    #[prost(string, tag = "80")]
    pub(crate) doc: String,
    /// See [`oprc_types::wire::Deploy::accepted`] (`Feature::AcceptedChanges`).
    #[prost(string, repeated, tag = "81")]
    pub(crate) accepted: Vec<String>,
}

/// Deploys a component for a percentage of a class's objects.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CanaryRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) deploy: DeployRecord,
    /// In percent.
    #[prost(uint32, tag = "2")]
    pub(crate) share: u32,
}

/// Replaces a class by its canary.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PromoteRecord {
    #[prost(string, tag = "1")]
    pub(crate) class: String,
    /// The clock of the host that received the request, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub(crate) at_ms: u64,
    /// The scopes that the canary must not exceed; empty if the caller can deploy any class.
    #[prost(string, repeated, tag = "3")]
    pub(crate) scopes: Vec<String>,
}

/// Deploys an earlier version of a class again.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RollbackRecord {
    #[prost(string, tag = "1")]
    pub(crate) class: String,
    /// The version; 0 means the one before the current one.
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    /// The clock of the host that received the request, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub(crate) at_ms: u64,
}

/// Removes a class. With `purge`, its objects are deleted too, and its number is never used again.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RemoveRecord {
    #[prost(string, tag = "1")]
    pub(crate) class: String,
    #[prost(bool, tag = "2")]
    pub(crate) purge: bool,
    /// Refuse to purge a class that has a suspension.
    #[prost(bool, tag = "3")]
    pub(crate) keeps_suspended: bool,
    /// Refuse to purge a class with its own grid if it was deployed since this revision of the
    /// catalog, at which its partitions were drained.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) drained_at: Option<u64>,
}
