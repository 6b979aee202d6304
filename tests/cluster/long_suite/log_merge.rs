//! Logs are merged while clients call: calls are only delayed. Each takes effect once, also if hosts are killed meanwhile,
//! and the replicas stay equal.

use std::time::Duration;

use oprc_tests::{Cluster, Ledger, Party, Plan, run, seed, within};
use rand::Rng as _;

use super::log_split::logs;
use super::maintenance::check_replicas;

const PATIENCE: Duration = Duration::from_mins(2);

/// Begins to merge the logs of partitions, once their hosts do not change.
pub(crate) async fn begin_merge(cluster: &Cluster, partitions: &[&str]) {
    let args = [&["partition", "merge", "--no-wait"], partitions].concat();
    within(PATIENCE, "a merge begins", || async {
        (cluster.cli(&args).await.code == 0).then_some(())
    })
    .await;
}

pub(crate) async fn wait_for_merge(cluster: &Cluster, logs_max: usize) {
    within(PATIENCE, "a merge ends", || async {
        (logs(cluster).await.len() <= logs_max).then_some(())
    })
    .await;
}

#[test]
fn merges_refuse_no_call_and_outlast_killed_hosts() {
    run(async {
        let mut rng = seed::rng("merges_refuse_no_call_and_outlast_killed_hosts");
        // Each partition begins with a log of its own.
        let cluster = Plan::of(3).logs("16").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await.deadline_ms(60_000);
        let load = ledger.load(&cluster.gateways()[0], 8);
        let names: Vec<String> = (0..16).map(|index| format!("default/{index}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        for (partitions, logs_after) in [(&names[..6], 11), (&names[5..11], 6)] {
            ledger.progress(50).await;
            begin_merge(&cluster, partitions).await;
            wait_for_merge(&cluster, logs_after).await;
        }
        ledger.progress(50).await;
        load.stop().await;
        assert_eq!((ledger.refused(), ledger.unknown()), (0, 0));

        let load = ledger.load(&cluster.gateways()[0], 8);
        for (partitions, logs_after) in [(&names[11..14], 4), (&["default"][..], 1)] {
            begin_merge(&cluster, partitions).await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..200))).await;
            let host = rng.random_range(0..3);
            cluster.kill(Party::Host(host));
            wait_for_merge(&cluster, logs_after).await;
            ledger.progress(50).await;
            cluster.start_host(host).await;
            cluster.settled(3).await;
        }
        load.stop().await;
        ledger.check().await;
        check_replicas(&cluster).await;
        let table = cluster.cli(&["status"]).await.ok();
        assert!(table.contains("default/0-15 "), "{table}");
        let audit = cluster.cli(&["audit"]).await.ok();
        assert_eq!(audit.matches("merge-logs").count(), 4, "{audit}");
    });
}
