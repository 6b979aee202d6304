//! `oprc cluster check-upgrade`: checks whether the hosts of a cluster can be replaced by this
//! program now, one after the other.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use oprc_gateway::documents::{ClusterDocument, PartitionDocument, ReplicaDocument};
use oprc_types::clock::now_ms;
use oprc_types::version::ClusterVersion;

use super::cluster::{PARTITIONS, host_findings, partition_errors};
use super::finding::{self, Finding, Severity};
use crate::arguments::duration;
use crate::backup_store::BackupStore;
use crate::client::Client;
use crate::commands::cluster::status::{raft_groups, read_cluster};
use crate::failure::{Failure, Result};
use crate::quoting::shell_word;
use crate::terminal::relative_time::age;

const VERSIONS: &str = "versions";
const BACKUP: &str = "backup";

/// A replica that is further behind may need a snapshot, because its leader keeps this number of
/// entries.
const LAG_MAX: u64 = 1_000;
/// Replicas that a finding names.
const NAMED_REPLICAS_MAX: usize = 3;

/// `oprc cluster check-upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc cluster check-upgrade --backups /var/backups/oprc")]
pub(crate) struct UpgradeArgs {
    /// Directory or bucket of the backups, to check that the newest one is recent
    #[arg(long, value_name = "LOCATION")]
    pub(crate) backups: Option<PathBuf>,
    /// Maximum age of the newest backup
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration::parse)]
    pub(crate) max_backup_age: Duration,
}

pub(crate) async fn run(client: &Client, args: UpgradeArgs) -> Result<()> {
    let cluster = read_cluster(client).await?;
    let mut findings = cluster_findings(&cluster);
    findings.push(versions(ClusterVersion(cluster.cluster_version)));
    findings.push(newest_backup(args.backups.as_deref(), args.max_backup_age).await);
    let consequence = "the cluster cannot be upgraded now: ";
    finding::report(&findings, client.prints_json, consequence)?;
    client.report("\nThe next host can be upgraded now.")
}

/// Whether every host can be stopped for a moment.
fn cluster_findings(cluster: &ClusterDocument) -> Vec<Finding> {
    let mut findings = host_findings(cluster, Severity::Error);
    findings.extend(partition_errors(cluster));
    let mut late = Vec::new();
    for group in raft_groups(cluster) {
        let is_late = |it: &&ReplicaDocument| it.lag.is_none_or(|lag| lag > LAG_MAX);
        let replicas = group.state.replicas.iter().filter(is_late);
        late.extend(replicas.map(|it| format!("{} on host {}", group.name(), it.host)));
    }
    let is_in_step = late.is_empty();
    findings.extend((!is_in_step).then(|| late_replicas(&late)));
    if cluster.partitions.iter().any(|it| it.next_group.is_some()) {
        let detail = "a group is being split, and its partitions move to a new one";
        findings.push(Finding::error(PARTITIONS, detail).remedy("wait until it is finished"));
    }
    let lacks_spare = |it: &&PartitionDocument| it.status.replicas.len() < 3;
    match cluster.partitions.iter().filter(lacks_spare).count() {
        0 if is_in_step => findings.push(Finding::ok(PARTITIONS, "all replicas are up to date")),
        0 => {}
        count => {
            let detail = format!(
                "calls to {count} partitions fail while their host restarts, because they have fewer than three replicas"
            );
            findings.push(Finding::warning(PARTITIONS, detail).remedy("run at least three hosts"));
        }
    }
    findings
}

fn late_replicas(late: &[String]) -> Finding {
    let named = late[..late.len().min(NAMED_REPLICAS_MAX)].join(", ");
    let others = match late.len().saturating_sub(NAMED_REPLICAS_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let detail = format!("these replicas are not up to date: {named}{others}");
    Finding::error(PARTITIONS, detail).remedy("wait until `oprc status` shows a low lag for them")
}

/// Whether this program can read the data of the hosts.
fn versions(active: ClusterVersion) -> Finding {
    if !active.is_supported() {
        return Finding::error(
            VERSIONS,
            format!("the cluster {}", active.unsupported_text()),
        );
    }
    let newest = ClusterVersion::newest();
    let detail = if active == newest {
        format!("the cluster and this program have version {active}")
    } else {
        format!(
            "the cluster keeps version {active} until `oprc cluster finalize` makes it {newest}"
        )
    };
    Finding::ok(VERSIONS, detail)
}

async fn newest_backup(dir: Option<&Path>, max_age: Duration) -> Finding {
    let Some(dir) = dir else {
        let remedy = "name the location of the backups: --backups LOCATION";
        return Finding::warning(BACKUP, "the age of the newest one is unknown").remedy(remedy);
    };
    let backups = match BackupStore::open(dir) {
        Ok(backups) => backups,
        Err(failure) => return Finding::error(BACKUP, failure.with_sources()),
    };
    let create = format!("oprc backup create {}", shell_word(&dir.to_string_lossy()));
    match backups.select(None).await {
        Ok((_, manifest)) => backup_age(manifest.created_at_ms, now_ms(), max_age, &create),
        Err(Failure::ObjectStore { message, hint }) => {
            Finding::error(BACKUP, message).remedy(hint.unwrap_or("try again later"))
        }
        Err(failure) => Finding::error(BACKUP, failure.with_sources()).remedy(create),
    }
}

/// `create` is the command that creates a new backup.
fn backup_age(created_at_ms: u64, now_ms: u64, max_age: Duration, create: &str) -> Finding {
    let detail = format!("the newest one is {} old", age(created_at_ms));
    if Duration::from_millis(now_ms.saturating_sub(created_at_ms)) > max_age {
        return Finding::error(BACKUP, detail).remedy(create);
    }
    Finding::ok(BACKUP, detail)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    const HOST_IDS: [&str; 3] = ["a1", "b2", "c3"];

    /// A cluster of three hosts with one partition. `lags` are those of its replicas.
    fn cluster(lags: &[Value]) -> Value {
        let host = |id: &&str| json!({ "id": id, "state": "alive" });
        let replicas = HOST_IDS
            .iter()
            .zip(lags)
            .map(|(id, lag)| json!({ "host": id, "lag": lag }));
        json!({
            "hosts": HOST_IDS.iter().map(host).collect::<Vec<_>>(),
            "groups": [{ "group": 17, "grid": "default", "partitions": [0], "commits_per_minute": 0 }],
            "partitions": [{ "group": 17, "leader": "a1", "term": 2, "applied": 17,
                             "replicas": replicas.collect::<Vec<_>>() }],
        })
    }

    fn texts(cluster: Value) -> String {
        let findings = cluster_findings(&crate::testing::cluster_document(cluster));
        findings
            .iter()
            .map(Finding::text)
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[test]
    fn cluster_whose_replicas_are_up_to_date_can_be_upgraded() {
        let text = texts(cluster(&[json!(0), json!(LAG_MAX), json!(0)]));
        assert!(text.lines().all(|line| line.starts_with("ok ")), "{text}");
    }

    #[test]
    fn each_obstacle_is_an_error() {
        let in_step = || cluster(&[json!(0), json!(0), json!(0)]);
        let late = "error    partitions: these replicas are not up to date: default/0 on host b2\n";
        assert!(texts(cluster(&[json!(0), json!(LAG_MAX + 1), json!(0)])).contains(late));
        assert!(texts(cluster(&[json!(0), Value::Null, json!(0)])).contains(late));
        let mut splitting = in_step();
        splitting["partitions"][0]["next_group"] = json!(18);
        assert!(texts(splitting).contains("error    partitions: a group is being split"));
        let mut stopping = in_step();
        stopping["hosts"][2]["state"] = json!("stopping");
        assert!(texts(stopping).contains("error    hosts: host c3 is stopping"));
        let single = texts(cluster(&[json!(0)]));
        assert!(
            single.contains("warning  partitions: calls to 1 partitions fail"),
            "{single}"
        );
    }

    #[test]
    fn many_late_replicas_are_counted() {
        let late: Vec<_> = (0..=NAMED_REPLICAS_MAX)
            .map(|index| format!("default/{index}"))
            .collect();
        assert!(!late_replicas(&late[1..]).text().contains("more"));
        assert!(
            late_replicas(&late)
                .text()
                .contains("default/2 and 1 more\n")
        );
    }

    #[test]
    fn unsupported_cluster_version_is_an_error() {
        for (version, severity) in [
            (ClusterVersion::OLDEST.0 - 1, Severity::Error),
            (ClusterVersion::OLDEST.0, Severity::Ok),
            (ClusterVersion::NEWEST.0 + 1, Severity::Error),
        ] {
            assert_eq!(versions(ClusterVersion(version)).severity, severity);
        }
    }

    #[tokio::test]
    async fn backup_must_be_recent_and_readable() {
        let day = Duration::from_hours(24);
        let severity = |now_ms| backup_age(5, now_ms, day, "oprc backup create d").severity;
        assert_eq!(
            [86_400_005, 86_400_006].map(severity),
            [Severity::Ok, Severity::Error]
        );
        assert_eq!(newest_backup(None, day).await.severity, Severity::Warning);
        let temp = tempfile::tempdir().unwrap();
        let absent = newest_backup(Some(temp.path()), day).await;
        assert!(
            absent.severity == Severity::Error && absent.text().contains("oprc backup create ")
        );
    }
}
