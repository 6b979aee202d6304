//! `GET /cluster`: the hosts, grids, groups and partitions, with the leader and the lag of each
//! replica. The catalog contains the intended state. The hosts report the actual state; a host that
//! does not respond in time is shown as unknown.

use std::collections::{BTreeMap, HashMap, HashSet};

use oprc_types::catalog::{
    CATALOG_GROUP, CATALOG_PARTITION, CatalogView, Node, NodeState, Redundancy,
};
use oprc_types::error::{Code, Execution};
use oprc_types::id::{GroupId, NodeId, PartitionId};
use oprc_types::version::Feature;
use oprc_types::wire::{
    ConditionKind, HealthCondition, NodeStatus, ReplicaStatus, Severity, StalledReplica,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::broken_links::BrokenLinks;
use super::grids::GridDocument;
use super::hosts::{Reports, group_sizes, read_statuses};
use super::verify::VerificationDocument;
use super::workers::{self, WorkerDocument};
use super::{join_faults, placement_warnings};
use crate::admin::text::non_empty;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::Json;
use crate::limits::ConsumerDocument;

/// The reason of a host that others refuse.
const ROLLBACK_TEXT: &str = "it has started from an old copy of its data directory, and is refused";
/// The reason of a live host without a report.
const NO_REPORT: &str = "it is connected, but has not reported its status in time";
/// The reason of a host that this gateway reaches by a detour.
const NO_LINK: &str = "this gateway has no link to it, and calls it through another host";

/// The state of the cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Cluster)]
pub struct ClusterDocument {
    /// A random id, chosen when the cluster was created; null until then.
    pub id: Option<String>,
    /// The revision of the catalog at this gateway.
    pub revision: u64,
    /// The active version of the formats and rules. If all hosts have a newer one, the upgrade can
    /// be finalised.
    pub cluster_version: u32,
    pub hosts: Vec<HostDocument>,
    pub grids: Vec<GridDocument>,
    /// The Raft group that stores the catalog.
    pub catalog: GroupStatusDocument,
    pub groups: Vec<GroupDocument>,
    pub partitions: Vec<PartitionDocument>,
    /// Further hosts that can be lost, whichever they are, so that all partitions still accept
    /// writes.
    pub spare_hosts: usize,
    /// Partitions that accept no writes or lose data if one more host is lost, or already now.
    pub warnings: Vec<String>,
    /// Grids that too few hosts match, and reserved hosts that have the catalog's majority.
    pub placement_warnings: Vec<String>,
    /// Read-only classes and quarantined methods, each with the command that ends this.
    pub suspended: Vec<String>,
    /// Classes whose indexes still have the rules of cluster version 32, each with the remedy.
    #[serde(default)]
    pub index_warnings: Vec<String>,
    /// Classes that have reached their storage quota, or their limit of waiting messages or of
    /// outcomes, for each host.
    pub exceeded_quotas: Vec<String>,
    /// Classes whose messages have waited for more than a minute, each with the remedy.
    #[serde(default)]
    pub backlog_warnings: Vec<String>,
    /// Endpoints in the `--join` of hosts and gateways to which these cannot connect, with the
    /// cause. The addresses of the hosts in `hosts` are left out.
    pub join_faults: Vec<String>,
    /// The processes that run external functions and tasks.
    pub workers: Vec<WorkerDocument>,
    /// External functions and tasks that lack a worker, and served names that no class declares,
    /// each with the remedy.
    pub worker_warnings: Vec<String>,
    /// The users, addresses or limited keys that use the most of the gateway that answers.
    pub largest_consumers: Vec<ConsumerDocument>,
    /// When the last backup was stored, in milliseconds since the Unix epoch; absent if none is
    /// recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup_ms: Option<u64>,
    /// The same for the archive. A running archiver renews this time every five minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_archive_ms: Option<u64>,
}

/// A host.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Host)]
pub struct HostDocument {
    pub id: String,
    pub zone: String,
    /// What the selectors of grids match, such as `disk=ssd`; absent if it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// The one of its labels that a selector must name; absent if the host is not reserved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserved_for: Option<String>,
    /// - `alive`
    /// - `draining`: alive, but its partitions move to other hosts
    /// - `lost`: does not respond, or is refused
    /// - `down`: lost for so long that other hosts take over its replicas
    /// - `stopping`: hands over its leaderships before it stops
    /// - `failed`: responds, but no longer serves after an error of its disk
    pub state: HostState,
    /// The number of partitions that it leads; absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leads: Option<usize>,
    /// The number of its replicas; absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holds: Option<usize>,
    /// Processor time that all processes of its machine have used in the last minute, in percent;
    /// absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processor_percent: Option<u32>,
    /// An estimate of the disk space that deleted, overwritten and expired data still occupies;
    /// absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reclaimable_bytes: Option<u64>,
    /// Its release of oprc, such as `0.1.0`; absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The newest cluster version that it supports.
    pub cluster_version: u32,
    /// What is wrong with the whole host, such as `disk-full`; absent if nothing is. It leads only
    /// where no healthier host can.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<String>,
    /// The conditions and broken links in words, or why the host is refused or its status unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Counters since the host's start; absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub work: Option<HostCounters>,
}

impl HostDocument {
    fn add_reason(&mut self, clause: &str) {
        self.reason = Some(match &self.reason {
            Some(reason) => format!("{reason}; {clause}"),
            None => clause.to_owned(),
        });
    }
}

/// Whether a host serves. `unknown` is never sent: it stands for the states of later releases.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HostState {
    Alive,
    Draining,
    Lost,
    Down,
    Stopping,
    Failed,
    #[serde(other)]
    Unknown,
}

/// Counters of a host's log. Commits that arrive at the same time share entries and synced writes.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HostCounters {
    /// Committed turns.
    pub commits: u64,
    /// Synced writes of the log.
    pub fsyncs: u64,
    /// Raft entries in these writes.
    pub entries: u64,
    /// Bytes in these writes.
    pub bytes: u64,
}

/// A Raft group, which orders the commits of one or more partitions.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Group)]
pub struct GroupDocument {
    /// Its number.
    #[schema(value_type = u64)]
    pub group: GroupId,
    /// The grid of its partitions.
    pub grid: String,
    /// The indexes of its partitions in the grid.
    pub partitions: Vec<usize>,
    /// The host of the leader; null if unknown.
    pub leader: Option<String>,
    /// The commits of the last minute.
    pub commits_per_minute: u64,
    /// An estimate of the disk space of its partitions on one host; null if unknown.
    pub size_bytes: Option<u64>,
}

/// A partition of a grid.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Partition)]
pub struct PartitionDocument {
    /// The grid's name.
    pub grid: String,
    /// The index in the grid, from 0.
    #[serde(rename = "partition")]
    pub index: usize,
    /// Its Raft group. Partitions in the same group have the same leader.
    #[schema(value_type = u64)]
    pub group: GroupId,
    /// The Raft group that it moves to; absent unless its group is being split.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub next_group: Option<GroupId>,
    #[serde(flatten)]
    pub status: GroupStatusDocument,
}

/// The state of a Raft group.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = GroupStatus)]
pub struct GroupStatusDocument {
    /// The host of the leader; null if unknown.
    pub leader: Option<String>,
    /// The leader's term; null if unknown.
    pub term: Option<u64>,
    /// The index of the last log entry that the leader applied; null if unknown.
    pub applied: Option<u64>,
    /// The last verification of the replicas; absent if there was none, or if the leader is
    /// unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verification: Option<VerificationDocument>,
    pub replicas: Vec<ReplicaDocument>,
}

/// A replica of a Raft group.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Replica)]
pub struct ReplicaDocument {
    /// The host.
    pub host: String,
    /// The number of the leader's log entries that this replica has not applied; null if unknown.
    pub lag: Option<u64>,
    /// Why the replica has halted; absent if it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub halted: Option<String>,
    /// True while the replica is rebuilt, because its state differed from the others; otherwise
    /// absent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub quarantined: bool,
    /// True while the replica does not catch up with its leader, although its host responds and
    /// reports no cause; otherwise absent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stalled: bool,
}

/// Read the state of hosts, grids and partitions
///
/// Fails with `unavailable` if the gateway reaches no host, or the hosts have formed no cluster.
#[utoipa::path(get, path = "/api/v1/cluster", operation_id = "readCluster",
    responses((status = 200, description = "The state of the cluster.", body = ClusterDocument)))]
pub(crate) async fn read(context: Context) -> Result<Json<ClusterDocument>> {
    let mesh = &context.state.mesh;
    let alive = context.state.require_live_hosts()?;
    let reported = read_statuses(&context, alive.clone()).await;
    let view = mesh.directory().last_known_catalog();
    if view.revision == 0 {
        let detail = "the gateway reaches hosts, but none has reported a cluster yet";
        return Err(ApiError::new(Code::Unavailable, detail)
            .execution(Execution::NotRun)
            .hint("start the other hosts: a majority, or for a new cluster --bootstrap-expect"));
    }

    let known_leader = |partition| mesh.directory().leader(partition);
    let is_alive = |node| alive.contains(&node);
    let mut cluster = cluster_document(&view, is_alive, &reported, known_leader);
    for forwarded in &alive - &mesh.directory().live_nodes() {
        let id = forwarded.to_string();
        if let Some(host) = cluster.hosts.iter_mut().find(|host| host.id == id) {
            host.add_reason(NO_LINK);
        }
    }

    // The address of a member that is down is still right, and `hosts` shows the fault.
    let mut faults = mesh.join_faults();
    faults.extend(reported.into_values().flat_map(|status| status.join_faults));
    faults.retain(|fault| !mesh.is_address_of_member(&fault.endpoint));
    cluster.join_faults = join_faults::describe(faults);
    cluster.largest_consumers = context.state.limits.largest_consumers();
    Ok(Json(cluster))
}

/// Combines the catalog with the status that hosts `reported`.
fn cluster_document(
    view: &CatalogView,
    is_alive: impl Fn(NodeId) -> bool,
    reported: &Reports,
    known_leader: impl Fn(PartitionId) -> Option<NodeId>,
) -> ClusterDocument {
    let rolled_back_hosts = reported
        .values()
        .flat_map(|status| &status.rolled_back_hosts);
    let rolled_back_hosts: HashSet<NodeId> = rolled_back_hosts.map(|node| NodeId(*node)).collect();
    let is_alive = |node| is_alive(node) && !rolled_back_hosts.contains(&node);
    let partitions = partition_documents(view, reported, &known_leader);
    let broken_links = BrokenLinks::of(reported, is_alive);
    let mut documents = Vec::new();
    for node in &view.nodes {
        let id = NodeId(node.id);
        // the catalog keeps removed hosts only to reject them if they return
        if node.state() == NodeState::Removed {
            continue;
        }
        let mut document = host_document(node, is_alive(id), reported.get(&id), &partitions);
        if rolled_back_hosts.contains(&id) {
            document.reason = Some(ROLLBACK_TEXT.to_owned());
        } else if is_alive(id) && !reported.contains_key(&id) {
            document.reason = Some(NO_REPORT.to_owned());
        } else if let Some(links) = broken_links.reason(id) {
            document.add_reason(&links);
        }
        documents.push(document);
    }

    let hosts = view.nodes.iter().map(|node| NodeId(node.id));
    let hosts = hosts.filter(|node| reported.contains_key(node));
    let replica = |node| reported.get(&node)?.catalog.as_ref();
    let leader = known_leader(CATALOG_PARTITION);
    let catalog = group_document(CATALOG_GROUP, hosts, replica, reported, leader);

    let stalled = stalled_replicas(&partitions);
    let redundancy = Redundancy::of(view, is_alive, |partition, node| {
        let keeps_up = |node: &NodeId| {
            stores_data(reported.get(node), partition.group)
                && !stalled.contains(&(partition.group, node.to_string()))
        };
        let replicas = partition.current_nodes.iter().copied().map(NodeId);
        !keeps_up(&node) || broken_links.counts_as_lost(node, replicas.filter(keeps_up))
    });

    let grids = GridDocument::all(view);
    ClusterDocument {
        id: view.founding.map(|first| format!("{:016x}", first.cluster)),
        revision: view.revision,
        cluster_version: view.version().0,
        hosts: documents,
        placement_warnings: placement_warnings::describe(view, &grids, catalog_voters(reported)),
        grids,
        catalog,
        groups: group_documents(view, &partitions, reported),
        partitions,
        spare_hosts: redundancy.spare_hosts,
        warnings: redundancy.warnings(),
        suspended: view.suspension_warnings(),
        index_warnings: index_warnings(view),
        exceeded_quotas: exceeded_quotas(reported),
        backlog_warnings: backlog_warnings(reported),
        join_faults: Vec::new(),
        largest_consumers: Vec::new(),
        last_backup_ms: Some(view.backup_times().backup_ms).filter(|ms| *ms > 0),
        last_archive_ms: Some(view.backup_times().archive_ms).filter(|ms| *ms > 0),
        workers: workers::list(reported),
        worker_warnings: workers::warnings(view, reported),
    }
}

/// The voters of the catalog, according to the host that has applied most of its log.
fn catalog_voters(reported: &Reports) -> &[u64] {
    let applied = |status: &&NodeStatus| status.catalog.as_ref().map(|it| it.applied_index);
    let newest = reported.values().max_by_key(applied);
    newest.map_or(&[][..], |status| &status.catalog_voters)
}

/// The partitions of all grids.
fn partition_documents(
    view: &CatalogView,
    reported: &Reports,
    known_leader: impl Fn(PartitionId) -> Option<NodeId>,
) -> Vec<PartitionDocument> {
    let mut partitions = Vec::new();
    for grid in &view.grids {
        for (index, info) in grid.partitions.iter().enumerate() {
            let replica = |node| {
                let replicas = &reported.get(&node)?.replicas;
                replicas.iter().find(|replica| replica.partition == info.id)
            };
            let group = info.group;
            let hosts = info.replica_hosts();
            partitions.push(PartitionDocument {
                grid: grid.name.clone(),
                index,
                group,
                next_group: info.next_group,
                status: group_document(group, hosts, replica, reported, known_leader(info.id)),
            });
        }
    }
    partitions
}

/// A warning for each class with an index that a deployment would rebuild with rules.
fn index_warnings(view: &CatalogView) -> Vec<String> {
    if !view.version().has(Feature::IndexRules) {
        return Vec::new();
    }
    let classes = view.classes.iter();
    let outdated = classes.filter(|it| it.settings.indexes.iter().any(|index| !index.has_rules()));
    let warnings = outdated.map(|class| {
        format!(
            "the indexes of class {} have the old rules, so queries can miss or misorder objects: \
             deploy the class again (`oprc deploy`), also if it is unchanged",
            class.name
        )
    });
    warnings.collect()
}

fn exceeded_quotas(reported: &Reports) -> Vec<String> {
    let mut warnings = Vec::new();
    for (node, status) in reported {
        // On a full disk every quota is 0. The warning of the host names the cause, which need not
        // be any class.
        if status.health.has(ConditionKind::DiskFull) {
            continue;
        }
        for reached in &status.reached_limits {
            warnings.push(format!("on host {node}, {reached}"));
        }
    }
    warnings.sort();
    warnings
}

/// A warning for each class with an old message backlog, with the highest age on any host.
fn backlog_warnings(reported: &Reports) -> Vec<String> {
    let mut oldest: BTreeMap<&str, u64> = BTreeMap::new();
    let storages = reported.values().flat_map(|status| &status.storage);
    for backlog in storages.flat_map(|storage| &storage.old_backlogs) {
        let age_ms = oldest.entry(&backlog.class).or_default();
        *age_ms = backlog.age_ms.max(*age_ms);
    }
    let warnings = oldest.into_iter().map(|(class, age_ms)| {
        format!(
            "class {class} has a message backlog, in which a message has waited for {} min: \
             `oprc work ls {class}` shows the waiting work",
            age_ms / 60_000
        )
    });
    warnings.collect()
}

/// The group and the host of each stalled replica.
fn stalled_replicas(partitions: &[PartitionDocument]) -> HashSet<(GroupId, String)> {
    let mut stalled = HashSet::new();
    for PartitionDocument { group, status, .. } in partitions {
        let replicas = status.replicas.iter().filter(|replica| replica.stalled);
        stalled.extend(replicas.map(|replica| (*group, replica.host.clone())));
    }
    stalled
}

/// The replicas that lead their groups, by the report of their `host`.
fn led_by(host: u64, status: &NodeStatus) -> impl Iterator<Item = &ReplicaStatus> {
    let replicas = status.replicas.iter();
    replicas.filter(move |replica| replica.leader == host)
}

/// The groups by number. `partitions` are those of all grids.
fn group_documents(
    view: &CatalogView,
    partitions: &[PartitionDocument],
    reported: &Reports,
) -> Vec<GroupDocument> {
    let commits: HashMap<PartitionId, u64> = reported
        .iter()
        .flat_map(|(node, status)| led_by(node.0, status))
        .map(|replica| (replica.partition, replica.commits_per_minute))
        .collect();
    let sizes = group_sizes(view, reported);
    let mut groups: BTreeMap<GroupId, GroupDocument> = BTreeMap::new();
    for (info, partition) in view.partitions().zip(partitions) {
        let group = groups
            .entry(partition.group)
            .or_insert_with(|| GroupDocument {
                group: partition.group,
                grid: partition.grid.clone(),
                partitions: Vec::new(),
                leader: partition.status.leader.clone(),
                commits_per_minute: 0,
                size_bytes: sizes.get(&partition.group).copied(),
            });
        group.partitions.push(partition.index);
        group.commits_per_minute += commits.get(&info.id).copied().unwrap_or(0);
    }
    groups.into_values().collect()
}

fn host_document(
    node: &Node,
    is_alive: bool,
    status: Option<&NodeStatus>,
    partitions: &[PartitionDocument],
) -> HostDocument {
    let has = |kind| status.is_some_and(|status| status.health.has(kind));
    let state = match node.state() {
        _ if has(ConditionKind::StorageFailed) => HostState::Failed,
        NodeState::Down => HostState::Down,
        _ if !is_alive => HostState::Lost,
        _ if has(ConditionKind::Stopping) => HostState::Stopping,
        NodeState::Draining => HostState::Draining,
        _ => HostState::Alive,
    };
    let details: Vec<&str> = conditions(status, None)
        .map(|one| one.detail.as_str())
        .collect();
    let work = status.map(|status| HostCounters {
        commits: status.commits,
        fsyncs: status.log_fsyncs,
        entries: status.log_entries,
        bytes: status.log_bytes,
    });
    let id = NodeId(node.id).to_string();
    // Not by the host's own report: one that is cut off does not know its successor.
    let leaders = partitions.iter().map(|partition| &partition.status.leader);
    let leads = leaders.flatten().filter(|leader| **leader == id).count();
    HostDocument {
        id,
        zone: node.zone.clone(),
        labels: node.labels.as_slice().to_vec(),
        reserved_for: node.reserved_for.clone(),
        state,
        leads: status.map(|_| leads),
        holds: status.map(|status| status.replicas.len()),
        processor_percent: status.and_then(|status| status.processor_percent),
        reclaimable_bytes: status.and_then(|it| Some(it.storage.as_ref()?.reclaimable_bytes)),
        version: status.and_then(|status| non_empty(status.version.clone())),
        cluster_version: node.cluster_version,
        conditions: conditions(status, None)
            .map(|one| one.kind().name().to_owned())
            .collect(),
        reason: non_empty(details.join("; ")),
        work,
    }
}

/// The conditions that a host reports for its replica of `group`, or with `None` for itself.
fn conditions(
    status: Option<&NodeStatus>,
    group: Option<GroupId>,
) -> impl Iterator<Item = &HealthCondition> {
    let all = status
        .into_iter()
        .flat_map(|status| &status.health.conditions);
    all.filter(move |condition| condition.group == group)
}

/// Whether a host has reported its status, and no condition keeps its replica of `group` from
/// storing new data.
fn stores_data(status: Option<&NodeStatus>, group: GroupId) -> bool {
    status.is_some_and(|status| status.health.severity(Some(group)) < Severity::ReadOnly)
}

/// The state of the group with replicas on `hosts`. `replica` returns the status that a host
/// reported of its replica.
fn group_document<'s>(
    group: GroupId,
    hosts: impl Iterator<Item = NodeId>,
    replica: impl Fn(NodeId) -> Option<&'s ReplicaStatus>,
    reported: &Reports,
    known_leader: Option<NodeId>,
) -> GroupStatusDocument {
    let hosts: Vec<NodeId> = hosts.collect();
    // a former leader may not know its successor yet: the highest term is right
    let leading = hosts
        .iter()
        .filter_map(|&node| Some((node, replica(node)?)))
        .filter(|(node, status)| status.leader == node.0)
        .max_by_key(|(_, status)| status.term);
    let leader = leading.map(|(node, _)| node).or(known_leader);
    let last = leading.map(|(_, status)| status.last_index);
    let lag = |node| Some(last?.saturating_sub(replica(node)?.applied_index));
    // A leader that is deposed, stuck or isolated makes no progress with any replica, so it reports
    // healthy replicas as stalled.
    let terms = hosts.iter().filter_map(|&node| Some(replica(node)?.term));
    let highest_term = terms.max();
    let of_leader = leading
        .filter(|(_, status)| Some(status.term) == highest_term)
        .and_then(|(node, _)| reported.get(&node))
        .filter(|status| status.health.severity(Some(group)) != Severity::Unavailable);
    let stalled = of_leader.map_or(&[][..], |status| &status.stalled);
    let replica_document = |&node: &NodeId| {
        let status = reported.get(&node);
        let condition = |kind| conditions(status, Some(group)).find(|one| one.kind() == kind);
        let is_stalled = |other: &StalledReplica| other.group == group && other.node == node.0;
        ReplicaDocument {
            host: node.to_string(),
            lag: lag(node),
            halted: condition(ConditionKind::GroupHalted).map(|halted| halted.detail.clone()),
            quarantined: condition(ConditionKind::StateDamaged).is_some(),
            stalled: stores_data(status, group) && stalled.iter().any(is_stalled),
        }
    };
    // A former leader may still report an older one.
    let verifications = reported.values().flat_map(|status| &status.verifications);
    let verification = verifications
        .filter(|last| last.group == group)
        .max_by_key(|last| last.index);
    GroupStatusDocument {
        leader: leader.map(|node| node.to_string()),
        term: leading.map(|(_, status)| status.term),
        applied: leading.map(|(_, status)| status.applied_index),
        verification: verification.map(VerificationDocument::from),
        replicas: hosts.iter().map(replica_document).collect(),
    }
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
