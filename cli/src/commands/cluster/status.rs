//! `oprc status`: shows nodes, grids, and logs with their partitions, leaders, load, size and lag.

use std::collections::BTreeSet;

use oprc_gateway::documents::{
    ClusterDocument, GroupDocument, LogDocument, NodeDocument, ReplicaDocument,
};
use oprc_types::catalog::DEFAULT_GRID;
use oprc_types::limits::MIB_U64;

use super::grid;
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output::{self, cell, counted};

/// Node ids are abbreviated to at least this number of digits.
const SHORT_DIGITS_MIN: usize = 4;

/// The catalog or a log, with the state of its replicas.
pub(super) struct RaftGroup<'c> {
    /// `None` for the catalog.
    log: Option<&'c LogDocument>,
    pub(super) state: &'c GroupDocument,
}

pub(crate) async fn run(client: &Client) -> Result<()> {
    let cluster = read_cluster(client).await?;
    client.print(&cluster, &text(&cluster))?;
    let warnings = [
        cluster.warnings,
        cluster.placement_warnings,
        cluster.suspended,
        cluster.exceeded_quotas,
        cluster.join_faults,
        cluster.worker_warnings,
    ];
    for warning in warnings.concat() {
        client.note(&format!("warning: {warning}"));
    }
    Ok(())
}

pub(super) async fn read_cluster(client: &Client) -> Result<ClusterDocument> {
    client.get(&["cluster"]).read().await
}

/// The catalog, and then the logs.
pub(super) fn raft_groups(cluster: &ClusterDocument) -> impl Iterator<Item = RaftGroup<'_>> {
    let logs = cluster.logs.iter().filter_map(|log| {
        let partition = cluster.partitions.iter().find(|it| it.group == log.group)?;
        Some((Some(log), &partition.status))
    });
    let all = [(None, &cluster.catalog)].into_iter().chain(logs);
    all.map(|(log, state)| RaftGroup { log, state })
}

impl RaftGroup<'_> {
    /// `the catalog`, or the names of the log's partitions, such as `default/0-3,8`.
    pub(super) fn name(&self) -> String {
        let Some(log) = self.log else {
            return "the catalog".to_owned();
        };
        let follows = |before: &usize, next: &usize| before.checked_add(1) == Some(*next);
        let runs = log.partitions.chunk_by(follows).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            run => run.iter().map(usize::to_string).collect(),
        });
        format!("{}/{}", log.grid, runs.collect::<Vec<_>>().join(","))
    }

    /// A paragraph for each problem of a replica, with what to do.
    pub(super) fn problems(self) -> Vec<String> {
        let (kind, partition) = match self.log.map(|log| (&log.grid, &log.partitions[..])) {
            Some((grid, [only])) => ("partition ", format!("{grid}/{only}")),
            Some((grid, [first, ..])) => ("the log of partitions ", format!("{grid}/{first}")),
            _ => ("", "catalog".to_owned()),
        };
        let name = format!("{kind}{}", self.name());
        let mut problems = Vec::new();
        for replica in &self.state.replicas {
            let node = &replica.node;
            if let Some(reason) = &replica.halted {
                problems.push(format!("{name} has halted on node {node}: {reason}"));
            } else if replica.stalled {
                problems.push(format!(
                    "{name} does not catch up on node {node}: check its log, its disk and its connection to the leader"
                ));
            }
            if replica.quarantined {
                problems.push(format!(
                    "{name} is being rebuilt on node {node}, because its state was damaged"
                ));
            }
        }
        let verification = self.state.verification.as_ref();
        if let Some(last) = verification.filter(|last| last.result == "undecided") {
            problems.push(format!(
                "{name} has different states on nodes {}, and no majority agrees, so nothing is rebuilt.\n\
                 Choose the node whose state you trust. \
                 `oprc cluster verify --partition {partition} --trust NODE` replaces the others by it",
                last.differing.join(", ")
            ));
        }
        problems
    }
}

fn text(cluster: &ClusterDocument) -> String {
    let mut parts = vec![node_table(cluster)];
    let mut grids = cluster.grids.iter();
    if grids.any(|grid| grid.name != DEFAULT_GRID || !grid.selector.is_empty()) {
        parts.push(grid::table(&cluster.grids));
    }
    parts.push(log_table(cluster));
    if !cluster.workers.is_empty() {
        parts.push(worker_table(cluster));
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

fn node_table(cluster: &ClusterDocument) -> String {
    let row = |node: &NodeDocument| {
        [
            node.id.clone(),
            cell(Some(&node.zone).filter(|zone| !zone.is_empty())),
            format!("{:?}", node.state).to_lowercase(),
            cell(node.processor_percent),
            cell(node.leads),
            cell(node.holds),
            labels(node),
            cell(node.reason.as_ref()),
        ]
    };
    let header = [
        "node", "zone", "state", "cpu %", "leads", "holds", "labels", "reason",
    ];
    output::table(header, cluster.nodes.iter().map(row))
}

/// Such as `disk=ssd, tenant=acme (reserved)`.
fn labels(node: &NodeDocument) -> String {
    let text = |label: &String| match &node.reserved_for {
        Some(reserved) if reserved == label => format!("{label} (reserved)"),
        _ => label.clone(),
    };
    output::list_or(&node.labels.iter().map(text).collect::<Vec<_>>(), "-")
}

fn log_table(cluster: &ClusterDocument) -> String {
    let digits = short_digits(cluster);
    let short = |node: &str| node.get(..digits).unwrap_or(node).to_owned();
    let lag = |it: &ReplicaDocument| format!("{}:{}", short(&it.node), cell(it.lag));
    let rows = raft_groups(cluster).map(|group| {
        let RaftGroup { log, state } = group;
        let tenths = log.map(|log| log.commits_per_minute / 6);
        [
            cell(log.map(|log| log.group)),
            log.map_or("(catalog)".to_owned(), |_| group.name()),
            cell(state.leader.as_deref().map(short)),
            cell(tenths.map(|tenths| format!("{}.{}", tenths / 10, tenths % 10))),
            cell(log.and_then(|log| Some(log.size_bytes?.div_ceil(MIB_U64)))),
            cell(state.term),
            cell(state.applied),
            state.replicas.iter().map(lag).collect::<Vec<_>>().join(" "),
        ]
    });
    let header = [
        "log",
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

/// The number of leading digits that distinguish all node ids.
fn short_digits(cluster: &ClusterDocument) -> usize {
    let replicas = raft_groups(cluster).flat_map(|group| &group.state.replicas);
    let mut ids: BTreeSet<_> = cluster.nodes.iter().map(|node| &node.id).collect();
    ids.extend(replicas.map(|replica| &replica.node));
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
