//! `oprc status`: shows nodes, logs with their partitions, leaders, load, size and replication lag.

use std::collections::BTreeSet;

use oprc_types::limits::MIB_U64;
use serde::Deserialize;
use serde_json::Value;

use crate::args::{ClientArgs, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::message;
use crate::output;

/// Node ids are abbreviated to at least this number of digits.
const SHORT_DIGITS_MIN: usize = 4;

/// The state of the cluster in the server's response.
#[derive(Debug, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    #[serde(default)]
    catalog: Option<RaftGroup>,
    logs: Vec<Log>,
    partitions: Vec<Partition>,
    /// Further hosts that can be lost, so that all partitions still accept writes.
    #[serde(default)]
    spare_hosts: usize,
    /// What the cluster cannot lose.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    /// Read-only classes and quarantined methods.
    #[serde(default)]
    pub(crate) suspended: Vec<String>,
    /// Classes that have reached a limit of what they store.
    #[serde(default)]
    exceeded_quotas: Vec<String>,
}

/// A host.
#[derive(Debug, Deserialize)]
pub(crate) struct Node {
    pub(crate) id: String,
    #[serde(default)]
    zone: Value,
    pub(crate) state: Value,
    #[serde(default)]
    processor_percent: Value,
    #[serde(default)]
    leads: Value,
    #[serde(default)]
    holds: Value,
    /// The names of its conditions.
    #[serde(default)]
    pub(crate) conditions: Vec<String>,
    /// What is wrong with the host; null if nothing is.
    #[serde(default)]
    pub(crate) reason: Value,
    #[serde(default)]
    pub(crate) cluster_version: u32,
}

#[derive(Debug, Deserialize)]
struct Log {
    #[serde(rename = "group")]
    number: u64,
    grid: String,
    /// The indexes of its partitions.
    partitions: Vec<u64>,
    commits_per_minute: u64,
    /// `None` if the hosts or the gateway do not report it.
    #[serde(default)]
    size_bytes: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct Partition {
    /// The number of its log, which others can share.
    #[serde(rename = "group")]
    log: u64,
    /// The log that it moves to.
    #[serde(rename = "next_group", default)]
    next_log: Option<u64>,
    #[serde(flatten)]
    group: RaftGroup,
}

#[derive(Debug, Deserialize)]
struct RaftGroup {
    leader: Option<String>,
    term: Value,
    applied: Value,
    #[serde(default)]
    replicas: Vec<Replica>,
    #[serde(default)]
    verification: Option<Verification>,
}

#[derive(Debug, Deserialize)]
struct Verification {
    result: String,
    differing: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Replica {
    node: String,
    lag: Value,
    #[serde(default)]
    halted: Option<String>,
    #[serde(default)]
    quarantined: bool,
    #[serde(default)]
    stalled: bool,
}

impl Cluster {
    /// The logs, each with the state of its Raft group.
    fn logs(&self) -> impl Iterator<Item = (&Log, &RaftGroup)> {
        self.logs.iter().filter_map(|log| {
            let partition = self
                .partitions
                .iter()
                .find(|partition| partition.log == log.number)?;
            Some((log, &partition.group))
        })
    }

    /// A paragraph for each problem of a replica, with what to do.
    pub(crate) fn problems(&self) -> Vec<String> {
        let catalog = self
            .catalog
            .iter()
            .flat_map(|group| problems_of_group("the catalog", "catalog", group));
        let logs = self.logs().flat_map(|(log, group)| {
            let kind = if log.partitions.len() == 1 {
                "partition"
            } else {
                "the log of partitions"
            };
            let first = log
                .partitions
                .first()
                .map(|index| format!("{}/{index}", log.grid));
            problems_of_group(
                &format!("{kind} {}", log.partitions()),
                &first.unwrap_or_default(),
                group,
            )
        });
        catalog.chain(logs).collect()
    }

    /// What has no leader, and accepts no writes: the catalog, or the partitions of a log.
    pub(crate) fn leaderless(&self) -> Vec<String> {
        let catalog = self
            .catalog
            .iter()
            .filter(|group| group.leader.is_none())
            .map(|_| "the catalog".to_owned());
        let logs = self
            .logs()
            .filter(|(_, group)| group.leader.is_none())
            .map(|(log, _)| log.partitions());
        catalog.chain(logs).collect()
    }

    /// The replicas that have not applied more than `lag_max` log entries, or whose lag is unknown, each with its host.
    pub(crate) fn late_replicas(&self, lag_max: u64) -> Vec<String> {
        let catalog = self
            .catalog
            .iter()
            .map(|group| ("the catalog".to_owned(), group));
        let logs = self.logs().map(|(log, group)| (log.partitions(), group));
        let mut late = Vec::new();
        for (name, group) in catalog.chain(logs) {
            let is_late = |replica: &&Replica| replica.lag.as_u64().is_none_or(|lag| lag > lag_max);
            let replicas = group.replicas.iter().filter(is_late);
            late.extend(replicas.map(|replica| format!("{name} on host {}", replica.node)));
        }
        late
    }

    /// The number of partitions that accept no calls while one of their hosts restarts, because they have fewer than three
    /// replicas.
    pub(crate) fn partitions_without_spare(&self) -> usize {
        self.partitions
            .iter()
            .filter(|partition| partition.group.replicas.len() < 3)
            .count()
    }

    /// Whether partitions move to a new log.
    pub(crate) fn is_changing_logs(&self) -> bool {
        self.partitions
            .iter()
            .any(|partition| partition.next_log.is_some())
    }
}

impl Log {
    /// The names of its partitions, such as `default/0-3,8`.
    fn partitions(&self) -> String {
        let runs = self
            .partitions
            .chunk_by(|before, next| before.checked_add(1) == Some(*next));
        let runs = runs.map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            run => run.iter().map(u64::to_string).collect(),
        });
        format!("{}/{}", self.grid, runs.collect::<Vec<_>>().join(","))
    }

    fn commits_per_second(&self) -> String {
        let tenths = self.commits_per_minute / 6;
        format!("{}.{}", tenths / 10, tenths % 10)
    }

    fn size_mib(&self) -> String {
        let mib = |bytes: u64| bytes.div_ceil(MIB_U64).to_string();
        self.size_bytes.map_or_else(|| "-".to_owned(), mib)
    }
}

pub(crate) async fn run(args: ClientArgs) -> Result<(), Failure> {
    let client = Client::new(&args)?;
    let response = client.get(&["cluster"], &[]).await?;
    if args.output == Format::Json {
        return output::json_text(&response.body);
    }
    let cluster: Cluster = client.parse(&response.body)?;
    output::line(&text(&cluster))?;
    let warnings = cluster.warnings.iter().chain(&cluster.suspended);
    let warnings = warnings.chain(&cluster.exceeded_quotas);
    warnings.for_each(|warning| message::print(&format!("warning: {warning}")));
    Ok(())
}

fn text(cluster: &Cluster) -> String {
    let tables = [node_table(cluster), log_table(cluster)];
    tables
        .into_iter()
        .chain(spare_hosts(cluster.spare_hosts))
        .chain(cluster.problems())
        .collect::<Vec<_>>()
        .join("\n\n")
}

/// `None` if no host can be lost. The warnings say that, unless the cluster is meant to have only one host.
fn spare_hosts(count: usize) -> Option<String> {
    let hosts = if count == 1 { "host" } else { "hosts" };
    (count > 0).then(|| {
        format!("{count} more {hosts} can be lost, and all partitions still accept writes")
    })
}

/// `partition` names the group in commands.
fn problems_of_group(name: &str, partition: &str, group: &RaftGroup) -> Vec<String> {
    let mut problems = Vec::new();
    for Replica {
        node,
        halted,
        quarantined,
        stalled,
        ..
    } in &group.replicas
    {
        problems.extend(
            halted
                .as_ref()
                .map(|reason| format!("{name} has halted on node {node}: {reason}")),
        );
        problems.extend((*stalled && halted.is_none()).then(|| {
            format!(
                "{name} does not catch up on node {node}: check its log, its disk and its connection to the leader"
            )
        }));
        problems.extend(quarantined.then(|| {
            format!("{name} is being rebuilt on node {node}, because its state was damaged")
        }));
    }
    if let Some(last) = group
        .verification
        .as_ref()
        .filter(|last| last.result == "undecided")
    {
        problems.push(format!(
            "{name} has different states on nodes {}, and no majority agrees, so nothing is rebuilt.\n\
             Choose the node whose state you trust. \
             `oprc cluster verify --partition {partition} --trust NODE` replaces the others by it",
            last.differing.join(", ")
        ));
    }
    problems
}

fn node_table(cluster: &Cluster) -> String {
    let row = |node: &Node| {
        let [zone, state, load, leads, holds, reason] = [
            &node.zone,
            &node.state,
            &node.processor_percent,
            &node.leads,
            &node.holds,
            &node.reason,
        ]
        .map(cell);
        [node.id.clone(), zone, state, load, leads, holds, reason]
    };
    let header = ["node", "zone", "state", "cpu %", "leads", "holds", "reason"];
    output::table(header, cluster.nodes.iter().map(row))
}

fn log_table(cluster: &Cluster) -> String {
    let digits = short_digits(cluster);
    let short = |node: &str| node.get(..digits).unwrap_or(node).to_owned();
    let row = |[log, partitions, commits, size]: [String; 4], group: &RaftGroup| {
        let leader = group
            .leader
            .as_deref()
            .map_or_else(|| "-".to_owned(), short);
        let lag = |replica: &Replica| format!("{}:{}", short(&replica.node), cell(&replica.lag));
        let lags: Vec<_> = group.replicas.iter().map(lag).collect();
        [
            log,
            partitions,
            leader,
            commits,
            size,
            cell(&group.term),
            cell(&group.applied),
            lags.join(" "),
        ]
    };
    let catalog = cluster
        .catalog
        .iter()
        .map(|group| row(["-", "(catalog)", "-", "-"].map(str::to_owned), group));
    let log = |(log, group): (&Log, &RaftGroup)| {
        row(
            [
                log.number.to_string(),
                log.partitions(),
                log.commits_per_second(),
                log.size_mib(),
            ],
            group,
        )
    };
    output::table(
        [
            "log",
            "partitions",
            "leader",
            "commits/s",
            "MiB",
            "term",
            "applied",
            "lag by replica",
        ],
        catalog.chain(cluster.logs().map(log)),
    )
}

/// The number of leading digits that distinguish all node ids.
fn short_digits(cluster: &Cluster) -> usize {
    let replicas = cluster
        .partitions
        .iter()
        .flat_map(|partition| &partition.group.replicas);
    let ids: BTreeSet<&str> = (cluster.nodes.iter().map(|node| node.id.as_str()))
        .chain(replicas.map(|replica| replica.node.as_str()))
        .collect();
    let longest = ids.iter().map(|id| id.len()).max().unwrap_or(0);
    let are_distinct = |digits: &usize| {
        ids.iter()
            .map(|id| id.get(..*digits).unwrap_or(id))
            .collect::<BTreeSet<_>>()
            .len()
            == ids.len()
    };
    (SHORT_DIGITS_MIN..longest)
        .find(are_distinct)
        .unwrap_or(longest)
}

/// A string without quotes, `-` for an unknown value, anything else as JSON.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
