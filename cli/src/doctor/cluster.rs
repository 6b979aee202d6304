//! Checks a cluster through its gateway.

use oprc_types::wire::ConditionKind;
use serde::Deserialize;

use super::finding::Finding;
use crate::args::ClientArgs;
use crate::client::Client;
use crate::commands::pagination::Page;
use crate::commands::status::{Cluster, Node};
use crate::failure::Failure;

const SERVER: &str = "server";
pub(super) const HOSTS: &str = "hosts";
pub(super) const PARTITIONS: &str = "partitions";
const CLASSES: &str = "classes";
const DEAD_LETTERS: &str = "dead letters";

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
    match state(&client).await {
        Ok(cluster) => findings.extend(cluster_findings(&cluster)),
        Err(failure) => findings.push(unreadable(HOSTS, &failure)),
    }
    match classes_with_dead_letters(&client).await {
        Ok(classes) => findings.push(dead_letters(&classes)),
        Err(failure) => findings.push(unreadable(DEAD_LETTERS, &failure)),
    }
    findings
}

fn unreadable(subject: &'static str, failure: &Failure) -> Finding {
    let remedy =
        "if the key does not permit this, use one with the scopes admin and read: --key-file FILE";
    Finding::error(subject, failure.with_sources()).remedy(remedy)
}

pub(super) async fn state(client: &Client) -> Result<Cluster, Failure> {
    client.parse(&client.get(&["cluster"], &[]).await?.body)
}

fn cluster_findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings: Vec<_> = cluster.nodes.iter().filter_map(host).collect();
    if findings.is_empty() {
        findings.push(Finding::ok(
            HOSTS,
            format!("{0} of {0} are alive", cluster.nodes.len()),
        ));
    }
    let risks = cluster
        .warnings
        .iter()
        .map(|warning| Finding::warning(PARTITIONS, warning.as_str()));
    let problems = cluster
        .problems()
        .into_iter()
        .map(|problem| Finding::error(PARTITIONS, problem));
    let mut partitions: Vec<_> = leaders(cluster)
        .into_iter()
        .chain(risks)
        .chain(problems)
        .collect();
    if partitions.is_empty() {
        let redundancy = match cluster.nodes.len() {
            1 => "there is one host, so a lost disk means lost data",
            _ => "any host can be lost",
        };
        partitions.push(Finding::ok(
            PARTITIONS,
            format!("all have a leader, and {redundancy}"),
        ));
    }
    findings.extend(partitions);
    findings.extend(
        cluster
            .suspended
            .iter()
            .map(|suspended| Finding::warning(CLASSES, suspended.as_str())),
    );
    findings
}

/// What is wrong with a host.
pub(super) fn host(node: &Node) -> Option<Finding> {
    let id = &node.id;
    let reason = node.reason.as_str().unwrap_or_default();
    let state = node.state.as_str().unwrap_or("unknown");
    match state {
        "alive" | "draining" if !reason.is_empty() => {
            let has = |kind: &ConditionKind| node.conditions.iter().any(|name| name == kind.name());
            let remedies: Vec<_> = ConditionKind::all()
                .filter(has)
                .map(ConditionKind::remedy)
                .collect();
            let remedy = remedies.join("; ");
            Some(Finding::error(HOSTS, format!("host {id}: {reason}")).remedy(remedy))
        }
        "alive" => None,
        "draining" => {
            let remedy = format!(
                "oprc cluster remove {id} when it holds nothing, or oprc cluster undrain {id}"
            );
            Some(Finding::warning(HOSTS, format!("host {id} is draining")).remedy(remedy))
        }
        "stopping" => {
            Some(Finding::warning(HOSTS, format!("host {id} is stopping")).remedy("start it again"))
        }
        "failed" => {
            let remedy = ConditionKind::StorageFailed.remedy();
            Some(Finding::error(HOSTS, format!("host {id} has failed: {reason}")).remedy(remedy))
        }
        "lost" | "down" if reason.contains("old copy") => {
            let remedy = format!(
                "start it with its latest data directory. If that is lost, start it with an empty one. Then oprc cluster drain {id}, \
                 and oprc cluster remove {id} when it holds nothing"
            );
            Some(Finding::error(HOSTS, format!("host {id}: {reason}")).remedy(remedy))
        }
        _ => {
            let remedy = format!(
                "wait if it is restarting, or start it again. If its disk is lost for good: oprc cluster drain {id}, and \
                 oprc cluster remove {id} when it holds nothing"
            );
            Some(
                Finding::error(HOSTS, format!("host {id} does not respond ({state})"))
                    .remedy(remedy),
            )
        }
    }
}

pub(super) fn leaders(cluster: &Cluster) -> Option<Finding> {
    let leaderless = cluster.leaderless();
    let remedy = "start the lost hosts again. If most of them are lost for good: oprc cluster recover --data-dir DIR on one that is left";
    let detail = format!("without a leader: {}", leaderless.join(", "));
    (!leaderless.is_empty()).then(|| Finding::error(PARTITIONS, detail).remedy(remedy))
}

async fn classes_with_dead_letters(client: &Client) -> Result<Vec<String>, Failure> {
    #[derive(Deserialize)]
    struct Class {
        class: String,
    }
    let classes = Page::collect(client, &["classes"], &[], None, usize::MAX).await?;
    let mut found = Vec::new();
    for item in &classes.items {
        let Class { class } = client.parse(item.get().as_bytes())?;
        let letters =
            Page::collect(client, &["classes", &class, "dead-letters"], &[], None, 1).await?;
        if !letters.items.is_empty() {
            found.push(class);
        }
    }
    Ok(found)
}

fn dead_letters(classes: &[String]) -> Finding {
    match classes {
        [] => Finding::ok(DEAD_LETTERS, "there are none"),
        [first, ..] => {
            let detail = format!(
                "messages to these classes could not be delivered: {}",
                classes.join(", ")
            );
            let remedy = format!(
                "oprc call dead-letters ls {first} shows why, and oprc call dead-letters retry {first} tries again"
            );
            Finding::warning(DEAD_LETTERS, detail).remedy(remedy)
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn texts(nodes: &Value, leader: &Value, warnings: &Value) -> String {
        let cluster = json!({
            "nodes": nodes,
            "catalog": { "leader": "a1", "term": 2, "applied": 17 },
            "logs": [{ "group": 17, "grid": "default", "partitions": [0, 1], "commits_per_minute": 0 }],
            "partitions": [{ "group": 17, "leader": leader, "term": 2, "applied": 17 }],
            "warnings": warnings,
        });
        let cluster = serde_json::from_value(cluster).unwrap();
        cluster_findings(&cluster)
            .iter()
            .map(Finding::text)
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[test]
    fn healthy_cluster_has_no_remedies() {
        let nodes = json!([{ "id": "a1", "state": "alive" }]);
        let text = texts(&nodes, &json!("a1"), &json!([]));
        assert!(text.lines().all(|line| line.starts_with("ok ")), "{text}");
    }

    #[test]
    fn each_problem_is_named_with_a_command() {
        let nodes = json!([
            { "id": "a1", "state": "alive" },
            { "id": "b2", "state": "lost" },
            { "id": "c3", "state": "alive", "conditions": ["wrong-clock"], "reason": "its clock is 9 s ahead of the others" },
        ]);
        let text = texts(
            &nodes,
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
    fn dead_letters_are_a_warning() {
        assert!(dead_letters(&[]).text().starts_with("ok "));
        let text = dead_letters(&["Order".to_owned()]).text();
        assert!(text.contains("oprc call dead-letters ls Order"), "{text}");
    }
}
