//! `oprc cluster verify`: verifies that the replicas of each partition have the same state.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::wire::ConditionKind;
use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::args::{Format, VerifyArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

/// Interval at which the state of the cluster is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The command ends if all unfinished groups have had no majority for this time. Without one, no result can be recorded.
const NO_MAJORITY_MAX: Duration = Duration::from_secs(20);

/// The server's response to the request.
#[derive(Debug, Deserialize)]
struct Begun {
    items: Vec<BegunVerification>,
}

#[derive(Debug, Deserialize)]
struct BegunVerification {
    group: u64,
    index: u64,
}

/// The state of the cluster.
#[derive(Debug, Deserialize)]
struct Cluster {
    catalog: RaftGroup,
    partitions: Vec<Partition>,
    #[serde(default)]
    nodes: Vec<Host>,
}

#[derive(Debug, Deserialize)]
struct Host {
    id: String,
    #[serde(default)]
    conditions: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Partition {
    grid: String,
    #[serde(rename = "partition")]
    number: u64,
    group: u64,
    #[serde(flatten)]
    state: RaftGroup,
}

#[derive(Debug, Deserialize)]
struct RaftGroup {
    verification: Option<Verification>,
    replicas: Vec<Replica>,
}

#[derive(Debug, Deserialize)]
struct Replica {
    node: String,
    /// `None` if its host or the leader does not respond.
    lag: Option<u64>,
    #[serde(default)]
    stalled: bool,
}

#[derive(Debug, Deserialize)]
struct Verification {
    index: u64,
    result: String,
    differing: Vec<String>,
    silent: Vec<String>,
}

/// The result of one group.
#[derive(Debug, PartialEq, Serialize)]
struct GroupResult {
    /// `(catalog)` for the catalog.
    grid: String,
    partition: Option<u64>,
    /// The number of the Raft group.
    group: u64,
    result: String,
    /// The hosts that the result is about.
    nodes: Vec<String>,
}

pub(crate) async fn run(args: VerifyArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let only = match &args.partition {
        Some(partition) => {
            let cluster: Cluster = client.parse(&client.get(&["cluster"], &[]).await?.body)?;
            let unknown = || {
                Failure::Usage(format!(
                    "there is no partition {partition:?}: see `oprc status`"
                ))
            };
            Some(cluster.group(partition).ok_or_else(unknown)?)
        }
        None => None,
    };
    let mut query = Vec::new();
    query.extend(args.trust.iter().map(|host| ("trusted", host.clone())));
    query.extend(only.iter().map(|group| ("group", group.to_string())));
    let request = client.request(Method::POST, &["cluster", "verify"]);
    let response = client.send(request.query(&query)).await?;
    let begun: Begun = client.parse(&response.body)?;
    let mut results = results(&wait(&client, &begun, args.timeout).await?, &begun);
    results.retain(|result| only.is_none_or(|group| result.group == group));
    match args.client.output {
        Format::Table => output::line(&table(&results))?,
        Format::Json => output::json(&results)?,
    }
    failure(&results).map_or(Ok(()), |detail| Err(Failure::Verification(detail)))
}

/// What has gone wrong; `None` if all groups are fine.
fn failure(results: &[GroupResult]) -> Option<String> {
    let failed = results.iter().filter(|group| !group.is_fine()).count();
    let detail = format!(
        "{failed} of {} groups have replicas that differ, or that could not be compared",
        results.len()
    );
    let silent: BTreeSet<&str> = results
        .iter()
        .filter(|group| matches!(group.result.as_str(), "incomplete" | "no majority"))
        .flat_map(|group| group.nodes.iter().map(String::as_str))
        .collect();
    if silent.is_empty() {
        return (failed > 0).then_some(detail);
    }
    Some(format!(
        "{detail}; the replicas on these hosts do not answer, or do not catch up: {}",
        Vec::from_iter(silent).join(", ")
    ))
}

/// Waits until the verifications have ended or cannot end, or until `timeout` has passed.
async fn wait(client: &Client, begun: &Begun, timeout: Duration) -> Result<Cluster, Failure> {
    let deadline = Instant::now() + timeout;
    let progress = output::step_progress("verifying", begun.items.len() as u64);
    let mut had_majority = Instant::now();
    loop {
        let cluster: Cluster = client.parse(&client.get(&["cluster"], &[]).await?.body)?;
        let ended = begun
            .items
            .iter()
            .filter(|item| cluster.ended(item).is_some())
            .count();
        progress.set_position(ended as u64);
        let can_end = |item| cluster.ended(item).is_none() && cluster.state(item).has_majority();
        if begun.items.iter().any(can_end) {
            had_majority = Instant::now();
        }
        let is_hopeless = had_majority.elapsed() >= NO_MAJORITY_MAX;
        if ended == begun.items.len() || is_hopeless || Instant::now() >= deadline {
            progress.finish_and_clear();
            return Ok(cluster);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Cluster {
    /// Whether a host has found a damaged file.
    fn is_damaged(&self, id: &str) -> bool {
        let hosts = self.nodes.iter().filter(|host| host.id == id);
        hosts
            .flat_map(|host| &host.conditions)
            .any(|name| name == ConditionKind::FileDamaged.name())
    }

    /// The Raft group of a partition, such as `default/3`, or of the `catalog`.
    fn group(&self, name: &str) -> Option<u64> {
        if name == "catalog" {
            return Some(CATALOG_GROUP);
        }
        let has_name =
            |partition: &&Partition| format!("{}/{}", partition.grid, partition.number) == name;
        self.partitions
            .iter()
            .find(has_name)
            .map(|partition| partition.group)
    }

    /// The group that a verification is about.
    fn state(&self, begun: &BegunVerification) -> &RaftGroup {
        let partition = self
            .partitions
            .iter()
            .find(|partition| partition.group == begun.group);
        partition.map_or(&self.catalog, |partition| &partition.state)
    }

    /// The group's verification, if it has ended.
    fn ended(&self, begun: &BegunVerification) -> Option<&Verification> {
        self.state(begun)
            .verification
            .as_ref()
            .filter(|verification| verification.index >= begun.index)
    }
}

impl RaftGroup {
    /// The hosts whose replicas do not respond, or do not catch up.
    fn failing_hosts(&self) -> Vec<String> {
        let is_failing = |replica: &&Replica| replica.lag.is_none() || replica.stalled;
        let failing = self.replicas.iter().filter(is_failing);
        failing.map(|replica| replica.node.clone()).collect()
    }

    /// Whether a group of several replicas can commit. The catalog lists only the replicas that respond.
    fn has_majority(&self) -> bool {
        let working = self.replicas.len() - self.failing_hosts().len();
        working > (self.replicas.len() / 2).max(1)
    }
}

impl GroupResult {
    fn is_fine(&self) -> bool {
        matches!(self.result.as_str(), "equal" | "one replica")
    }
}

/// The results of all groups, that of the catalog first.
fn results(cluster: &Cluster, begun: &Begun) -> Vec<GroupResult> {
    let result = |grid: &str, partition: Option<u64>, group: u64, state: &RaftGroup| {
        let begun = begun.items.iter().find(|item| item.group == group);
        let hosts = state.replicas.iter().map(|replica| &replica.node);
        let damaged: Vec<_> = hosts.filter(|id| cluster.is_damaged(id)).cloned().collect();
        let (result, nodes) = match begun.map(|begun| cluster.ended(begun)) {
            _ if !damaged.is_empty() => ("damaged", damaged),
            Some(Some(ended)) => (
                ended.result.as_str(),
                [&ended.differing[..], &ended.silent[..]].concat(),
            ),
            Some(None) if state.has_majority() => ("not finished", Vec::new()),
            Some(None) => ("no majority", state.failing_hosts()),
            None if state.replicas.len() <= 1 => ("one replica", Vec::new()),
            None => ("no leader", Vec::new()),
        };
        GroupResult {
            grid: grid.to_owned(),
            partition,
            group,
            result: result.to_owned(),
            nodes,
        }
    };
    let partitions = cluster.partitions.iter().map(|partition| {
        result(
            &partition.grid,
            Some(partition.number),
            partition.group,
            &partition.state,
        )
    });
    [result("(catalog)", None, CATALOG_GROUP, &cluster.catalog)]
        .into_iter()
        .chain(partitions)
        .collect()
}

fn table(results: &[GroupResult]) -> String {
    let row = |group: &GroupResult| {
        let number = group
            .partition
            .map_or_else(|| "-".to_owned(), |number| number.to_string());
        [
            group.grid.clone(),
            number,
            group.result.clone(),
            group.nodes.join(" "),
        ]
    };
    output::table(
        ["grid", "partition", "result", "nodes"],
        results.iter().map(row),
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn group_without_a_majority_names_the_hosts_that_it_waits_for() {
        let outcome = |is_stalled: bool| {
            let cluster = json!({ "partitions": [], "catalog": { "replicas": [
                { "node": "a1", "lag": 0 },
                { "node": "b1", "lag": null },
                { "node": "c1", "lag": 7, "stalled": is_stalled },
            ] } });
            let begun = json!({ "items": [{ "group": 0, "index": 6 }] });
            results(
                &serde_json::from_value(cluster).unwrap(),
                &serde_json::from_value(begun).unwrap(),
            )
        };
        assert_eq!(outcome(false)[0].result, "not finished");
        let results = outcome(true);
        assert_eq!(results[0].result, "no majority");
        let detail = failure(&results).unwrap();
        assert!(detail.ends_with("do not catch up: b1, c1"), "{detail}");
    }

    #[test]
    fn each_group_has_a_result() {
        let verification = |index: u64, result: &str, differing: Value, silent: Value| json!({ "index": index, "at_ms": 5, "result": result, "differing": differing, "silent": silent });
        let group = |number: u64, verification: Value, replicas: usize| {
            json!({ "grid": "default", "partition": number, "group": number + 1, "leader": "a1", "term": 2,
                    "applied": 99, "replicas": vec![json!({ "node": "a1", "lag": 0 }); replicas],
                    "verification": verification })
        };
        let cluster = json!({
            "catalog": group(0, verification(7, "equal", json!([]), json!([])), 3),
            "partitions": [
                group(0, verification(8, "differs", json!(["b1"]), json!(["c1"])), 3),
                group(1, verification(5, "equal", json!([]), json!([])), 3),
                group(2, Value::Null, 1),
                group(3, Value::Null, 3),
            ],
        });
        let begun = json!({ "items": [
            { "group": 0, "index": 6 }, { "group": 1, "index": 8 }, { "group": 2, "index": 6 },
        ] });
        let begun = serde_json::from_value(begun).unwrap();
        let cluster: Cluster = serde_json::from_value(cluster).unwrap();
        let names = ["catalog", "default/0", "default/3", "default/4"];
        assert_eq!(
            names.map(|name| cluster.group(name)),
            [Some(0), Some(1), Some(4), None]
        );
        let results = results(&cluster, &begun);
        let lines: Vec<_> = table(&results).lines().map(str::to_owned).collect();
        let expected = [
            "grid       partition  result        nodes",
            "(catalog)  -          equal",
            "default    0          differs       b1 c1",
            "default    1          not finished",
            "default    2          one replica",
            "default    3          no leader",
        ];
        assert_eq!(lines, expected);
        assert_eq!(results.iter().filter(|group| group.is_fine()).count(), 2);
    }
}
