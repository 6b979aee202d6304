//! `oprc cluster verify`: verifies that the replicas of each partition have the same state.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use oprc_gateway::documents::{
    BegunVerification, BegunVerificationsDocument, ClusterDocument, GroupStatusDocument,
    PartitionDocument, ReplicaDocument, VerificationDocument,
};
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::GroupId;
use oprc_types::wire::ConditionKind;
use serde::Serialize;

use super::status::read_cluster;
use crate::arguments::duration;
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::output::{self, cell};

/// Interval at which the state of the cluster is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The command ends if all unfinished groups have had no majority for this time. Without one, no
/// result can be recorded.
const NO_MAJORITY_MAX: Duration = Duration::from_secs(20);

/// `oprc cluster verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// Wait up to this time for the results; large partitions take longer
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// If no majority of the partition's replicas has the same state, replace the state of the
    /// other replicas with the state of this host
    #[arg(long, value_name = "HOST", requires = "partition")]
    pub(crate) trust: Option<String>,
    /// The partition that `--trust` is about, such as `default/3`, or `catalog`
    ///
    /// Partitions that share its Raft group are compared and replaced with it.
    #[arg(long, value_name = "PARTITION", requires = "trust")]
    pub(crate) partition: Option<String>,
}

/// The result of one group.
#[derive(Debug, PartialEq, Serialize)]
struct GroupResult {
    /// `(catalog)` for the catalog.
    grid: String,
    partition: Option<usize>,
    /// The number of the Raft group.
    group: GroupId,
    result: String,
    /// The hosts that the result is about.
    hosts: Vec<String>,
}

pub(super) async fn run(client: &Client, args: VerifyArgs) -> Result<()> {
    let mut only = None;
    if let Some(name) = &args.partition {
        let group = find_group(&read_cluster(client).await?, name);
        let unknown = format!("there is no partition {name:?}: see `oprc status`");
        only = Some(group.ok_or(Failure::Usage(unknown))?);
    }
    let request = client.post(&["cluster", "verify"]).query("group", only);
    let begun: BegunVerificationsDocument = request.query("trusted", args.trust).read().await?;
    let cluster = wait(client, &begun.items, args.timeout).await?;
    let mut results = results(&cluster, &begun.items);
    results.retain(|result| only.is_none_or(|group| result.group == group));
    client.print(&results, &table(&results))?;
    let hint = "`oprc status` shows what is being done, and what you can do";
    failure(&results).map_or(Ok(()), |detail| Err(Failure::Unsuccessful(detail, hint)))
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
        .flat_map(|group| group.hosts.iter().map(String::as_str))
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
async fn wait(
    client: &Client,
    begun: &[BegunVerification],
    timeout: Duration,
) -> Result<ClusterDocument> {
    let deadline = Instant::now() + timeout;
    let progress = output::step_progress("verifying", begun.len() as u64);
    let mut had_majority = Instant::now();
    loop {
        let cluster = read_cluster(client).await?;
        let mut unfinished = 0;
        for item in begun {
            let partition = cluster.partitions.iter().find(|it| it.group == item.group);
            let state = partition.map_or(&cluster.catalog, |it| &it.status);
            if ended(state, item).is_none() {
                unfinished += 1;
                if has_majority(state) {
                    had_majority = Instant::now();
                }
            }
        }
        progress.set_position(begun.len() as u64 - unfinished);
        let is_hopeless = had_majority.elapsed() >= NO_MAJORITY_MAX;
        if unfinished == 0 || is_hopeless || Instant::now() >= deadline {
            progress.finish_and_clear();
            return Ok(cluster);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The Raft group that has a partition, such as `default/3`, or the `catalog`.
fn find_group(cluster: &ClusterDocument, name: &str) -> Option<GroupId> {
    if name == "catalog" {
        return Some(CATALOG_GROUP);
    }
    let has_name = |it: &&PartitionDocument| format!("{}/{}", it.grid, it.index) == name;
    Some(cluster.partitions.iter().find(has_name)?.group)
}

/// The group's verification, if it has ended.
fn ended<'g>(
    of: &'g GroupStatusDocument,
    begun: &BegunVerification,
) -> Option<&'g VerificationDocument> {
    let last = of.verification.as_ref();
    last.filter(|last| last.index >= begun.index)
}

/// The hosts whose replicas do not respond, or do not catch up.
fn failing_hosts(group: &GroupStatusDocument) -> Vec<String> {
    let is_failing = |replica: &&ReplicaDocument| replica.lag.is_none() || replica.stalled;
    let failing = group.replicas.iter().filter(is_failing);
    failing.map(|replica| replica.host.clone()).collect()
}

/// Whether a group of several replicas can commit. The catalog lists only the replicas that
/// respond.
fn has_majority(group: &GroupStatusDocument) -> bool {
    let working = group.replicas.len() - failing_hosts(group).len();
    working > (group.replicas.len() / 2).max(1)
}

/// Whether a host has found a damaged file.
fn is_damaged(cluster: &ClusterDocument, id: &str) -> bool {
    let hosts = cluster.hosts.iter().filter(|host| host.id == id);
    let mut conditions = hosts.flat_map(|host| &host.conditions);
    conditions.any(|name| name == ConditionKind::FileDamaged.name())
}

impl GroupResult {
    fn is_fine(&self) -> bool {
        matches!(self.result.as_str(), "equal" | "one replica")
    }
}

/// The results of all groups, that of the catalog first.
fn results(cluster: &ClusterDocument, begun: &[BegunVerification]) -> Vec<GroupResult> {
    let result =
        |grid: &str, partition: Option<usize>, group: GroupId, state: &GroupStatusDocument| {
            let begun = begun.iter().find(|item| item.group == group);
            let hosts = state.replicas.iter().map(|replica| replica.host.clone());
            let damaged: Vec<_> = hosts.filter(|id| is_damaged(cluster, id)).collect();
            let (result, hosts) = match begun.map(|begun| ended(state, begun)) {
                _ if !damaged.is_empty() => ("damaged", damaged),
                Some(Some(ended)) => (
                    ended.result.as_str(),
                    [&ended.differing[..], &ended.silent[..]].concat(),
                ),
                Some(None) if has_majority(state) => ("not finished", Vec::new()),
                Some(None) => ("no majority", failing_hosts(state)),
                None if state.replicas.len() <= 1 => ("one replica", Vec::new()),
                None => ("no leader", Vec::new()),
            };
            GroupResult {
                grid: grid.to_owned(),
                partition,
                group,
                result: result.to_owned(),
                hosts,
            }
        };
    let mut all = vec![result("(catalog)", None, CATALOG_GROUP, &cluster.catalog)];
    for it in &cluster.partitions {
        all.push(result(&it.grid, Some(it.index), it.group, &it.status));
    }
    all
}

fn table(results: &[GroupResult]) -> String {
    let rows = results.iter().map(|it| {
        let partition = cell(it.partition);
        let hosts = it.hosts.join(" ");
        [it.grid.clone(), partition, it.result.clone(), hosts]
    });
    output::table(["grid", "partition", "result", "hosts"], rows)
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
                { "host": "a1", "lag": 0 },
                { "host": "b1", "lag": null },
                { "host": "c1", "lag": 7, "stalled": is_stalled },
            ] } });
            let begun = json!({ "items": [{ "group": 0, "index": 6 }] });
            results(
                &crate::testing::cluster_document(cluster),
                &serde_json::from_value::<BegunVerificationsDocument>(begun)
                    .unwrap()
                    .items,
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
                    "applied": 99, "replicas": vec![json!({ "host": "a1", "lag": 0 }); replicas],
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
        let begun = serde_json::from_value::<BegunVerificationsDocument>(begun)
            .unwrap()
            .items;
        let cluster = crate::testing::cluster_document(cluster);
        let names = ["catalog", "default/0", "default/3", "default/4"];
        assert_eq!(
            names.map(|name| find_group(&cluster, name)),
            [
                Some(CATALOG_GROUP),
                Some(GroupId(1)),
                Some(GroupId(4)),
                None
            ]
        );
        let results = results(&cluster, &begun);
        let lines: Vec<_> = table(&results).lines().map(str::to_owned).collect();
        let expected = [
            "grid       partition  result        hosts",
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
