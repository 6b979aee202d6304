//! Checks a cluster through its gateway.

use oprc_gateway::documents::{ClusterDocument, HostDocument, HostState};
use oprc_types::wire::ConditionKind;
use serde::de::IgnoredAny;

use super::finding::{Finding, Severity};
use crate::client::{Client, ClientArgs, class_names};
use crate::commands::cluster::status::{RaftGroup, raft_groups, read_cluster};
use crate::failure::{Failure, Result};

const SERVER: &str = "server";
const HOSTS: &str = "hosts";
pub(super) const PARTITIONS: &str = "partitions";
const GRIDS: &str = "grids";
const MESH: &str = "mesh";
const CLASSES: &str = "classes";
const WORKERS: &str = "workers";
const STOPPED_WORK: &str = "stopped work";

/// If `is_expected` is false, a server that does not answer is only a warning.
pub(super) async fn check(args: &ClientArgs, is_expected: bool) -> Vec<Finding> {
    let client = match Client::new(args) {
        Ok(client) => client,
        Err(failure) => return vec![Finding::error(SERVER, failure.with_sources())],
    };
    let ready = match client.check_ready().await {
        Ok(()) => Finding::ok(SERVER, format!("{} can serve calls", args.server)),
        Err(failure @ Failure::Problem(_)) => Finding::error(SERVER, failure.with_sources()),
        Err(failure) => {
            let detail = failure.with_sources();
            let finding = if is_expected {
                Finding::error(SERVER, detail)
            } else {
                Finding::warning(SERVER, detail)
            };
            let remedy = failure
                .tls_hint()
                .unwrap_or("start the server, or name another one with --server");
            return vec![finding.remedy(remedy)];
        }
    };
    let mut findings = vec![ready];
    match read_cluster(&client).await {
        Ok(cluster) => findings.extend(cluster_findings(&cluster)),
        Err(failure) => findings.push(unreadable(HOSTS, &failure)),
    }
    match classes_with_stopped_work(&client).await {
        Ok(classes) => findings.push(stopped_work(&classes)),
        Err(failure) => findings.push(unreadable(STOPPED_WORK, &failure)),
    }
    findings
}

fn unreadable(subject: &'static str, failure: &Failure) -> Finding {
    let finding = Finding::error(subject, failure.with_sources());
    match failure.code() {
        "unauthenticated" | "denied" => {
            finding.remedy("use a key with the scopes admin and read: --key-file FILE")
        }
        _ => finding,
    }
}

fn cluster_findings(cluster: &ClusterDocument) -> Vec<Finding> {
    let mut findings = partition_errors(cluster);
    for warning in &cluster.warnings {
        findings.push(Finding::warning(PARTITIONS, warning));
    }
    if findings.is_empty() {
        let detail = match cluster.hosts.len() {
            1 => "all have a leader, and there is one host, so a lost disk means lost data",
            _ => "all have a leader, and any host can be lost",
        };
        findings.push(Finding::ok(PARTITIONS, detail));
    }
    for warning in &cluster.placement_warnings {
        findings.push(Finding::warning(GRIDS, warning));
    }
    for warning in cluster.suspended.iter().chain(&cluster.index_warnings) {
        findings.push(Finding::warning(CLASSES, warning));
    }
    for fault in &cluster.join_faults {
        let remedy = "name current hosts in --join: a process may need them at its next start";
        findings.push(Finding::warning(MESH, fault).remedy(remedy));
    }
    for warning in &cluster.worker_warnings {
        findings.push(Finding::warning(WORKERS, warning));
    }
    let hosts = host_findings(cluster, Severity::Warning);
    hosts.into_iter().chain(findings).collect()
}

/// What is wrong with a host. `leaving` is the severity of a host that is draining or stopping.
fn host(host: &HostDocument, leaving: Severity) -> Option<Finding> {
    let id = &host.id;
    let reason = host.reason.as_deref().unwrap_or_default();
    let remove = format!("oprc cluster remove {id} when it holds nothing");
    let replace = format!("oprc cluster drain {id}, and {remove}");
    let error = |detail: String| Finding::error(HOSTS, format!("host {id}{detail}"));
    let state = format!("{:?}", host.state).to_lowercase();
    let leaves = Finding::new(leaving, HOSTS, format!("host {id} is {state}"));
    Some(match host.state {
        HostState::Alive | HostState::Draining
            if !reason.is_empty() && host.conditions.is_empty() =>
        {
            error(format!(": {reason}")).remedy("check its network, its disk and its load")
        }
        HostState::Alive | HostState::Draining if !reason.is_empty() => {
            let has = |kind: &ConditionKind| host.conditions.iter().any(|name| name == kind.name());
            let remedies = ConditionKind::all().filter(has).map(ConditionKind::remedy);
            error(format!(": {reason}")).remedy(remedies.collect::<Vec<_>>().join("; "))
        }
        HostState::Alive => return None,
        HostState::Draining => leaves.remedy(format!("{remove}, or oprc cluster undrain {id}")),
        HostState::Stopping => leaves.remedy("start it again"),
        HostState::Unknown => error(" has a state that this program does not know".to_owned())
            .remedy("check with the program that the gateway runs"),
        HostState::Failed => {
            error(format!(" has failed: {reason}")).remedy(ConditionKind::StorageFailed.remedy())
        }
        _ if reason.contains("old copy") => {
            let start = "start it with its latest data directory. If that is lost, start it with an empty one";
            error(format!(": {reason}")).remedy(format!("{start}. Then {replace}"))
        }
        _ => {
            let start = "wait if it is restarting, or start it again. If its disk is permanently \
                         lost";
            error(format!(" does not respond ({state})")).remedy(format!("{start}: {replace}"))
        }
    })
}

/// A finding for each host that is not well, or one for all of them.
pub(super) fn host_findings(cluster: &ClusterDocument, leaving: Severity) -> Vec<Finding> {
    let hosts = &cluster.hosts;
    let mut findings: Vec<_> = hosts.iter().filter_map(|it| host(it, leaving)).collect();
    if findings.is_empty() {
        let detail = format!("{0} of {0} are alive", hosts.len());
        findings.push(Finding::ok(HOSTS, detail));
    }
    findings
}

/// The groups without a leader, and the replicas with a problem.
pub(super) fn partition_errors(cluster: &ClusterDocument) -> Vec<Finding> {
    let leaderless = raft_groups(cluster).filter(|group| group.state.leader.is_none());
    let leaderless: Vec<_> = leaderless.map(|group| group.name()).collect();
    let mut findings = Vec::new();
    if !leaderless.is_empty() {
        // A recovery keeps one host, and so would also discard the hosts of grids that work.
        let has_selectors = cluster.grids.iter().any(|grid| !grid.selector.is_empty());
        let remedy = if has_selectors && cluster.catalog.leader.is_some() {
            "start the lost hosts again. If the hosts of a grid are permanently lost: purge its \
             classes, oprc cluster grid remove GRID --force, and restore its objects from a backup"
        } else {
            "start the lost hosts again. If most of them are permanently lost: oprc cluster \
             recover --data-dir DIR on one that is left"
        };
        let detail = format!("without a leader: {}", leaderless.join(", "));
        findings.push(Finding::error(PARTITIONS, detail).remedy(remedy));
    }
    let problems = raft_groups(cluster).flat_map(RaftGroup::problems);
    findings.extend(problems.map(|problem| Finding::error(PARTITIONS, problem)));
    findings
}

async fn classes_with_stopped_work(client: &Client) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for class in class_names(client).await? {
        let request = client
            .get(&["classes", &class, "work"])
            .query("state", ["dead-letter", "paused"]);
        if !request.items::<IgnoredAny>(None, 1).await?.items.is_empty() {
            found.push(class);
        }
    }
    Ok(found)
}

fn stopped_work(classes: &[String]) -> Finding {
    match classes {
        [] => Finding::ok(STOPPED_WORK, "there is none"),
        [first, ..] => {
            let detail = format!(
                "these classes have dead letters or paused work: {}",
                classes.join(", ")
            );
            let remedy =
                format!("oprc work ls {first} shows why, and oprc work retry {first} tries again");
            Finding::warning(STOPPED_WORK, detail).remedy(remedy)
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn texts(hosts: &Value, leader: &Value, warnings: &Value) -> String {
        let cluster = json!({
            "hosts": hosts,
            "catalog": { "leader": "a1", "term": 2, "applied": 17 },
            "groups": [{ "group": 17, "grid": "default", "partitions": [0, 1], "commits_per_minute": 0 }],
            "partitions": [{ "group": 17, "leader": leader, "term": 2, "applied": 17 }],
            "warnings": warnings,
        });
        let cluster = crate::testing::cluster_document(cluster);
        cluster_findings(&cluster)
            .iter()
            .map(Finding::text)
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[test]
    fn healthy_cluster_has_no_remedies() {
        let hosts = json!([{ "id": "a1", "state": "alive" }]);
        let text = texts(&hosts, &json!("a1"), &json!([]));
        assert!(text.lines().all(|line| line.starts_with("ok ")), "{text}");
    }

    #[test]
    fn each_problem_is_named_with_a_command() {
        let hosts = json!([
            { "id": "a1", "state": "alive" },
            { "id": "b2", "state": "lost" },
            { "id": "c3", "state": "alive", "conditions": ["wrong-clock"], "reason": "its clock is 9 s ahead of the others" },
        ]);
        let text = texts(
            &hosts,
            &Value::Null,
            &json!(["2 of 2 partitions have one copy"]),
        );
        for part in [
            "host b2 does not respond (lost)",
            "to solve this: wait if it is restarting",
            "oprc cluster drain b2, and oprc cluster remove b2",
            "host c3: its clock is 9 s ahead",
            "correct its clock",
            "without a leader: default/0-1",
            "oprc cluster recover --data-dir",
            "warning  partitions: 2 of 2 partitions have one copy",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn loss_of_one_grid_is_no_reason_to_recover_the_cluster() {
        let cluster = crate::testing::cluster_document(json!({
            "grids": [{ "name": "acme", "partitions": 1, "replicas": 3, "selector": ["tenant=acme"],
                        "classes": [], "deployed": 0, "hosts": [], "leaving_hosts": [] }],
            "groups": [{ "group": 17, "grid": "acme", "partitions": [0], "commits_per_minute": 0 }],
            "partitions": [{ "group": 17 }],
        }));
        let text = partition_errors(&cluster)[0].text();
        assert!(text.contains("grid remove"), "{text}");
    }

    #[test]
    fn stopped_work_is_a_warning() {
        assert!(stopped_work(&[]).text().starts_with("ok "));
        let text = stopped_work(&["Order".to_owned()]).text();
        assert!(text.contains("oprc work ls Order"), "{text}");
    }
}
