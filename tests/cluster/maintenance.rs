//! What operators do to a running cluster, and what machines do to its hosts. Each function waits
//! until its action has taken effect.

use std::time::Duration;

use oprc_tests::{Cluster, ClusterStatus, Party, within};
use oprc_types::version::ClusterVersion;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::Value;

use crate::log_split::{begin_split, logs, wait_for_logs};

const PATIENCE: Duration = Duration::from_mins(2);

/// The split of a log that has begun.
#[must_use]
pub(crate) struct LogSplit {
    logs_before: usize,
}

impl LogSplit {
    /// Begins to split a random log; `None` if each partition has its own.
    pub(crate) async fn begin(cluster: &Cluster, rng: &mut StdRng) -> Option<Self> {
        let logs = logs(cluster).await;
        let shared: Vec<&Value> = logs
            .iter()
            .filter_map(|log| log["partitions"].get(1))
            .collect();
        begin_split(cluster, &format!("default/{}", shared.choose(rng)?)).await;
        Some(Self {
            logs_before: logs.len(),
        })
    }

    /// Waits until the new log is in use.
    pub(crate) async fn ended(self, cluster: &Cluster) {
        wait_for_logs(cluster, self.logs_before + 1).await;
    }
}

/// Waits until all hosts run, and all replicas are up to date.
pub(crate) async fn settled(cluster: &Cluster) {
    cluster.settled(cluster.hosts().len()).await;
}

/// Replaces the disk of a host by an empty one, as the guide describes. The other hosts send it all
/// replicas.
pub(crate) async fn rebuild(cluster: &Cluster, host: usize) {
    settled(cluster).await;
    let old = cluster.node_id(host).unwrap();
    cluster.kill(Party::Host(host));
    cluster.wipe(host);
    cluster.start_host(host).await;
    let has_joined = |status: &ClusterStatus| {
        cluster
            .node_id(host)
            .is_some_and(|new| status.alive().contains(&new.as_str()))
    };
    cluster
        .wait_for_status("the host has joined with a new id", has_joined)
        .await;
    drain(cluster, &old).await;
    node_command(cluster, "remove", &old).await;
    settled(cluster).await;
}

/// Moves all leaders and replicas off a host, and lets it have replicas again.
pub(crate) async fn drain_and_return(cluster: &Cluster, host: usize) {
    let id = cluster.node_id(host).unwrap();
    drain(cluster, &id).await;
    node_command(cluster, "undrain", &id).await;
    settled(cluster).await;
}

async fn drain(cluster: &Cluster, id: &str) {
    node_command(cluster, "drain", id).await;
    cluster
        .wait_for_status("the drained host holds nothing", |status| {
            status
                .partitions
                .iter()
                .all(|partition| !partition.replicas.contains_key(id))
        })
        .await;
}

/// Repeats `oprc cluster COMMAND ID` until it succeeds: the catalog may be between two leaders.
async fn node_command(cluster: &Cluster, command: &str, id: &str) {
    within(
        PATIENCE,
        &format!("oprc cluster {command} succeeds"),
        || async {
            let done = cluster.cli(&["cluster", command, id]).await;
            // An earlier attempt with an unknown outcome may have removed the host.
            (done.code == 0 || !cluster.status().await?.nodes.contains_key(id)).then_some(())
        },
    )
    .await;
}

/// Kills a host and starts it with these variables in its environment. Waits until `oprc status`
/// shows `reason` for it, which may be empty.
pub(crate) async fn restart(cluster: &Cluster, host: usize, env: &[(&str, &str)], reason: &str) {
    let id = cluster.node_id(host).unwrap();
    cluster
        .with_process(Party::Host(host), |process| process.restart_with(env))
        .expect("the host runs");
    within(
        PATIENCE,
        &format!("host {host} runs, with the reason {reason:?}"),
        || async {
            let reply = cluster
                .gateway(0)
                .get("/api/v1/cluster")
                .try_send()
                .await
                .ok()?;
            let document = reply.json();
            let node = document["hosts"]
                .as_array()?
                .iter()
                .find(|node| node["id"] == id.as_str())?;
            let shown = node["reason"].as_str().unwrap_or_default();
            // Only a host that answers has a number of replicas.
            (node["holds"].is_u64() && shown.contains(reason)).then_some(())
        },
    )
    .await;
}

/// Compares the checksums of all replicas. The first difference fails the test, because the hosts
/// would repair it.
pub(crate) async fn check_replicas(cluster: &Cluster) {
    within(PATIENCE, "all replicas report their checksums", || async {
        let verified = cluster.cli(&["cluster", "verify"]).await;
        assert!(
            !verified.out.contains("differs") && !verified.out.contains("undecided"),
            "{verified:#?}"
        );
        (verified.code == 0).then_some(())
    })
    .await;
}

/// Waits until `oprc cluster check-upgrade` succeeds with these flags.
pub(crate) async fn wait_until_upgradable(cluster: &Cluster, flags: &[&str]) {
    let args = [&["cluster", "check-upgrade"], flags].concat();
    within(PATIENCE, "`check-upgrade` succeeds", || async {
        (cluster.cli(&args).await.code == 0).then_some(())
    })
    .await;
}

/// The cluster version in the data directory of a host.
pub(crate) fn stored_version(cluster: &Cluster, host: usize) -> ClusterVersion {
    let text = std::fs::read_to_string(cluster.data_dir(host).join("format"));
    ClusterVersion(text.unwrap().trim().parse().unwrap())
}
