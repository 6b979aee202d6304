//! `oprc status`: shows hosts, grids, and groups with their partitions, leaders, load, size and
//! lag, and the classes whose work waits for an operator.

use std::collections::BTreeSet;

use oprc_gateway::documents::{
    ActivityDocument, ClassActivityDocument, ClusterDocument, GroupDocument, GroupStatusDocument,
    HostDocument, ReplicaDocument,
};
use oprc_types::catalog::DEFAULT_GRID;
use oprc_types::limits::MIB_U64;
use serde::Serialize;

use super::{backup_age, grid};
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output::{self, cell, counted};

/// Host ids are abbreviated to at least this number of digits.
const SHORT_DIGITS_MIN: usize = 4;

/// The catalog or a group of partitions, with the state of its replicas.
pub(super) struct RaftGroup<'c> {
    /// `None` for the catalog.
    summary: Option<&'c GroupDocument>,
    pub(super) state: &'c GroupStatusDocument,
}

/// What `--output json` prints.
#[derive(Serialize)]
struct Status<'a> {
    #[serde(flatten)]
    cluster: &'a ClusterDocument,
    stopped_work: &'a [ClassActivityDocument],
}

pub(crate) async fn run(client: &Client) -> Result<()> {
    let request = client.get(&["activity"]);
    let (cluster, activity) =
        tokio::join!(read_cluster(client), request.read::<ActivityDocument>());
    let cluster = cluster?;
    // The hosts matter most when the work cannot be read, so that is only a warning.
    let is_complete = activity.as_ref().is_ok_and(|it| it.is_complete);
    let mut stopped = activity.map(|it| it.items).unwrap_or_default();
    stopped.retain(ClassActivityDocument::has_stopped_work);

    let status = Status {
        cluster: &cluster,
        stopped_work: &stopped,
    };
    let mut parts = vec![text(&cluster)];
    parts.extend(backup_age::line(&cluster));
    parts.extend((!stopped.is_empty()).then(|| stopped_work(&stopped)));
    client.print(&status, &parts.join("\n\n"))?;

    let unread = "stopped work may be missing, because some hosts or partitions do not respond";
    let warnings = [
        Vec::from_iter((!is_complete).then(|| unread.to_owned())),
        Vec::from_iter(unfinished_upgrade(&cluster)),
        backup_age::warnings(&cluster),
        cluster.warnings,
        cluster.placement_warnings,
        cluster.suspended,
        cluster.index_warnings,
        cluster.exceeded_quotas,
        cluster.backlog_warnings,
        cluster.join_faults,
        cluster.worker_warnings,
    ];
    for warning in warnings.concat() {
        client.note(&format!("warning: {warning}"));
    }
    Ok(())
}

/// What to do if hosts support a newer version than the active one.
fn unfinished_upgrade(cluster: &ClusterDocument) -> Option<String> {
    let versions = cluster.hosts.iter().map(|host| host.cluster_version);
    let active = cluster.cluster_version;
    let newest = versions.clone().max().filter(|newest| *newest > active)?;
    let next = match versions.filter(|version| *version < newest).count() {
        0 => "when you no longer want to go back, run `oprc cluster finalize`".to_owned(),
        behind => format!("{behind} of {} hosts lack it", cluster.hosts.len()),
    };
    Some(format!(
        "the upgrade from cluster version {active} to {newest} is not finalised: {next}"
    ))
}

pub(super) async fn read_cluster(client: &Client) -> Result<ClusterDocument> {
    client.get(&["cluster"]).read().await
}

/// The catalog, and then the groups of partitions.
pub(super) fn raft_groups(cluster: &ClusterDocument) -> impl Iterator<Item = RaftGroup<'_>> {
    let groups = cluster.groups.iter().filter_map(|summary| {
        let partition = cluster
            .partitions
            .iter()
            .find(|it| it.group == summary.group)?;
        Some((Some(summary), &partition.status))
    });
    let all = [(None, &cluster.catalog)].into_iter().chain(groups);
    all.map(|(summary, state)| RaftGroup { summary, state })
}

impl RaftGroup<'_> {
    /// `the catalog`, or the names of the group's partitions, such as `default/0-3,8`.
    pub(super) fn name(&self) -> String {
        let Some(summary) = self.summary else {
            return "the catalog".to_owned();
        };
        let follows = |before: &usize, next: &usize| before.checked_add(1) == Some(*next);
        let runs = summary.partitions.chunk_by(follows).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            run => run.iter().map(usize::to_string).collect(),
        });
        format!("{}/{}", summary.grid, runs.collect::<Vec<_>>().join(","))
    }

    /// A paragraph for each problem of a replica, with what to do.
    pub(super) fn problems(self) -> Vec<String> {
        let (kind, partition) = match self
            .summary
            .map(|summary| (&summary.grid, &summary.partitions[..]))
        {
            Some((grid, [only])) => ("partition ", format!("{grid}/{only}")),
            Some((grid, [first, ..])) => ("the group of partitions ", format!("{grid}/{first}")),
            _ => ("", "catalog".to_owned()),
        };
        let name = format!("{kind}{}", self.name());
        let mut problems = Vec::new();
        for replica in &self.state.replicas {
            let host = &replica.host;
            if let Some(reason) = &replica.halted {
                problems.push(format!("{name} has halted on host {host}: {reason}"));
            } else if replica.stalled {
                problems.push(format!(
                    "{name} does not catch up on host {host}: check its log, its disk and its connection to the leader"
                ));
            }
            if replica.quarantined {
                problems.push(format!(
                    "{name} is being rebuilt on host {host}, because its state was damaged"
                ));
            }
        }
        let verification = self.state.verification.as_ref();
        if let Some(last) = verification.filter(|last| last.result == "undecided") {
            problems.push(format!(
                "{name} has different states on hosts {}, and no majority agrees, so nothing is rebuilt.\n\
                 Choose the host whose state you trust. \
                 `oprc cluster verify --partition {partition} --trust HOST` replaces the others by it",
                last.differing.join(", ")
            ));
        }
        problems
    }
}

fn text(cluster: &ClusterDocument) -> String {
    let mut parts = vec![host_table(cluster)];
    let mut grids = cluster.grids.iter();
    if grids.any(|grid| grid.name != DEFAULT_GRID || !grid.selector.is_empty()) {
        parts.push(grid::table(&cluster.grids));
    }
    parts.push(group_table(cluster));
    if !cluster.workers.is_empty() {
        parts.push(worker_table(cluster));
    }
    if !cluster.largest_consumers.is_empty() {
        let rows = cluster.largest_consumers.iter();
        let rows = rows.map(|it| [it.caller.clone(), format!("{} {}", it.amount, it.unit)]);
        parts.push(output::table(["largest consumer", "at this gateway"], rows));
    }

    // If no host can be lost, the warnings say that, unless the cluster is meant to have only one
    // host.
    if cluster.spare_hosts > 0 {
        let hosts = counted(cluster.spare_hosts as u64, "more host");
        parts.push(hosts + " can be lost, and all partitions still accept writes");
    }
    parts.extend(raft_groups(cluster).flat_map(RaftGroup::problems));
    parts.join("\n\n")
}

/// A line for each class, and what to do.
fn stopped_work(classes: &[ClassActivityDocument]) -> String {
    let line = |class: &ClassActivityDocument| {
        let counts = [
            (class.paused_workflows, "paused workflow"),
            (class.paused_locks, "paused lock"),
            (class.dead_letters, "dead letter"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let counts: Vec<_> = counts.map(|(count, noun)| counted(count, noun)).collect();
        let bound = if class.more { "at least " } else { "" };
        format!("{} has {bound}{}\n", class.class, counts.join(", "))
    };
    let lines: String = classes.iter().map(line).collect();
    lines
        + "`oprc work ls CLASS --state paused,dead-letter` shows why, and `oprc work retry CLASS` \
           continues this work; a signal or a released turn needs its id"
}

fn host_table(cluster: &ClusterDocument) -> String {
    let row = |host: &HostDocument| {
        [
            host.id.clone(),
            cell(Some(&host.zone).filter(|zone| !zone.is_empty())),
            format!("{:?}", host.state).to_lowercase(),
            cell(host.processor_percent),
            cell(host.leads),
            cell(host.holds),
            cell(host.reclaimable_bytes.map(|bytes| bytes / MIB_U64)),
            labels(host),
            cell(host.reason.as_ref()),
        ]
    };
    let header = [
        "host",
        "zone",
        "state",
        "cpu %",
        "leads",
        "holds",
        "reclaimable MiB",
        "labels",
        "reason",
    ];
    output::table(header, cluster.hosts.iter().map(row))
}

/// Such as `disk=ssd, tenant=acme (reserved)`.
fn labels(host: &HostDocument) -> String {
    let text = |label: &String| match &host.reserved_for {
        Some(reserved) if reserved == label => format!("{label} (reserved)"),
        _ => label.clone(),
    };
    output::list_or(&host.labels.iter().map(text).collect::<Vec<_>>(), "-")
}

fn group_table(cluster: &ClusterDocument) -> String {
    let digits = short_digits(cluster);
    let short = |host: &str| host.get(..digits).unwrap_or(host).to_owned();
    let lag = |it: &ReplicaDocument| format!("{}:{}", short(&it.host), cell(it.lag));
    let rows = raft_groups(cluster).map(|group| {
        let RaftGroup { summary, state } = group;
        let tenths = summary.map(|summary| summary.commits_per_minute / 6);
        [
            cell(summary.map(|summary| summary.group)),
            summary.map_or("(catalog)".to_owned(), |_| group.name()),
            cell(state.leader.as_deref().map(short)),
            cell(tenths.map(|tenths| format!("{}.{}", tenths / 10, tenths % 10))),
            cell(summary.and_then(|summary| Some(summary.size_bytes?.div_ceil(MIB_U64)))),
            cell(state.term),
            cell(state.applied),
            state.replicas.iter().map(lag).collect::<Vec<_>>().join(" "),
        ]
    });
    let header = [
        "group",
        "partitions",
        "leader",
        "commits/s",
        "MiB",
        "term",
        "applied",
        "lag by replica",
    ];
    output::table(header, rows)
}

fn worker_table(cluster: &ClusterDocument) -> String {
    let rows = cluster.workers.iter().map(|worker| {
        [
            worker.id.clone(),
            worker.capacity.to_string(),
            worker.serves.join(", "),
        ]
    });
    output::table(["worker", "capacity", "serves"], rows)
}

/// The number of leading digits that distinguish all host ids.
fn short_digits(cluster: &ClusterDocument) -> usize {
    let replicas = raft_groups(cluster).flat_map(|group| &group.state.replicas);
    let mut ids: BTreeSet<_> = cluster.hosts.iter().map(|host| &host.id).collect();
    ids.extend(replicas.map(|replica| &replica.host));
    // In sorted order, the ids with the longest common beginning are neighbours.
    let needed = ids.iter().zip(ids.iter().skip(1)).map(|(id, next)| {
        let digits = id.bytes().zip(next.bytes());
        digits.take_while(|(a, b)| a == b).count() + 1
    });
    needed.fold(SHORT_DIGITS_MIN, usize::max)
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
