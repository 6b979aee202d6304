//! All partitions share one log, which is split while clients call: calls are only delayed. Each
//! takes effect once, also if hosts are killed meanwhile, and the replicas stay equal.

use std::time::Duration;

use oprc_tests::{Class, Cluster, ClusterStatus, Ledger, Party, Plan, guests, run, seed, within};
use rand::RngExt as _;
use serde_json::Value;

use crate::snapshot_transfer::fill;

const PATIENCE: Duration = Duration::from_mins(2);

/// Three hosts whose partitions share one log.
async fn start() -> Cluster {
    let cluster = Plan::of(3).start().await;
    assert_eq!(logs(&cluster).await.len(), 1);
    cluster
}

/// The logs that the partitions use.
pub(crate) async fn logs(cluster: &Cluster) -> Vec<Value> {
    let status = cluster.cli(&["status", "--output", "json"]).await.json();
    status["groups"].as_array().unwrap().clone()
}

/// Begins to split a partition's log, once its hosts do not change.
pub(crate) async fn begin_split(cluster: &Cluster, partition: &str) {
    within(PATIENCE, "a split begins", || async {
        (cluster.cli(&["cluster", "split", partition]).await.code == 0).then_some(())
    })
    .await;
}

pub(crate) async fn wait_for_logs(cluster: &Cluster, least: usize) {
    within(PATIENCE, "a split ends", || async {
        (logs(cluster).await.len() >= least).then_some(())
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn a_split_refuses_no_call() {
    run(async {
        let cluster = start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await.deadline_ms(60_000);
        let load = ledger.load(&cluster.gateways()[0], 8);
        for (partitions, expected) in [
            (&["default/0-7"][..], "hint: name one partition"),
            (&["default/0", "default/1"], "unexpected argument"),
        ] {
            let split = [&["cluster", "split"], partitions].concat();
            let refused = cluster.cli(&split).await;
            assert!(refused.err.contains(expected), "{refused:?}");
        }
        for (count, partition) in (2..).zip(["default/0", "default/15", "default/0"]) {
            ledger.progress(100).await;
            begin_split(&cluster, partition).await;
            wait_for_logs(&cluster, count).await;
        }
        ledger.progress(100).await;
        let table = cluster.cli(&["status"]).await.ok();
        for partitions in [
            "default/0-3 ",
            "default/4-7 ",
            "default/8-11 ",
            "default/12-15 ",
        ] {
            assert!(table.contains(partitions), "{table}");
        }
        within(PATIENCE, "the status shows the load", || async {
            logs(&cluster)
                .await
                .iter()
                .any(|log| log["commits_per_minute"] != 0)
                .then_some(())
        })
        .await;
        load.stop().await;
        ledger.check().await;
        assert_eq!((ledger.refused(), ledger.unknown()), (0, 0));
    });
}

#[test]
#[ignore = "slow"]
fn large_log_splits_by_itself() {
    run(async {
        let plan = Plan::of(3);
        let cluster = plan.env(&[("OPRC_SPLIT_GROUP_MIB", "16")]).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await.deadline_ms(60_000);
        let class = Class::deploy(&cluster, "Blob", guests::prober(), "").await;
        // These 15 MiB are below the limit, so the split begins during the calls.
        fill(&class, 0..240).await;
        let load = ledger.load(&cluster.gateways()[0], 2);
        fill(&class, 240..400).await;
        within(
            PATIENCE,
            "two logs have about half of the data each",
            || async {
                let logs = logs(&cluster).await;
                let has_half = |log: &Value| log["size_bytes"].as_u64() > Some(8 << 20);
                (logs.len() == 2 && logs.iter().all(has_half)).then_some(())
            },
        )
        .await;
        ledger.progress(20).await;
        load.stop().await;
        ledger.check().await;
        assert_eq!((ledger.refused(), ledger.unknown()), (0, 0));
    });
}

/// The first entries of the old log name all partitions, also those that the host has in the new
/// log by then.
#[test]
#[ignore = "slow"]
fn host_gets_the_old_log_after_the_new_one() {
    run(async {
        let cluster = start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        begin_split(&cluster, "default/0").await;
        wait_for_logs(&cluster, 2).await;
        let added = cluster.add_host().await;
        let has = |status: &ClusterStatus, place: usize| {
            let lag = cluster
                .node_id(added)
                .and_then(|id| status.partitions[place].replicas.get(&id).copied());
            lag == Some(Some(0))
        };
        let status = cluster
            .wait_for_status("the host has the new log", |status| has(status, 15))
            .await;
        assert!(
            !has(&status, 0),
            "the host has only the new log: {status:#?}"
        );
        let drained = status.partitions[0].replicas.keys().next().unwrap();
        cluster.cli(&["cluster", "drain", drained]).await.ok();
        cluster
            .wait_for_status("the host has both logs", |status| {
                has(status, 0) && has(status, 15)
            })
            .await;
    });
}

#[test]
#[ignore = "slow"]
fn hosts_are_killed_while_logs_are_split() {
    run(async {
        let mut rng = seed::rng("hosts_are_killed_while_logs_are_split");
        let cluster = start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 8);
        for (count, partition) in (2..).zip(["default/0", "default/15", "default/0", "default/15"])
        {
            ledger.progress(50).await;
            begin_split(&cluster, partition).await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..200))).await;
            let host = rng.random_range(0..3);
            cluster.kill(Party::Host(host));
            ledger.progress(50).await;
            cluster.start_host(host).await;
            wait_for_logs(&cluster, count).await;
            cluster.settled(3).await;
        }
        load.stop().await;
        ledger.check().await;
        within(PATIENCE, "all replicas have the same state", || async {
            (cluster.cli(&["cluster", "verify"]).await.code == 0).then_some(())
        })
        .await;
    });
}
