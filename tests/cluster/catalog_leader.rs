//! The catalog's leader dies while replicas are being moved. The next leader completes the move,
//! and no write is lost.

use std::time::Duration;

use oprc_tests::{Class, ClusterStatus, Ledger, Party, Plan, guests, run, seed};
use rand::RngExt as _;

#[test]
#[ignore = "slow"]
fn killed_during_a_placement_change() {
    run(async {
        let mut rng = seed::rng("killed_during_a_placement_change");
        // With one log, nothing would move to a fourth host.
        let cluster = Plan::of(3).groups("8").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 6);
        let fourth = cluster.add_host().await;
        for _ in 0..2 {
            let moves = |status: &ClusterStatus| {
                let id = cluster.node_id(fourth).unwrap_or_default();
                status
                    .partitions
                    .iter()
                    .any(|partition| partition.replicas.contains_key(&id))
            };
            cluster
                .wait_for_status("partitions move to the fourth", moves)
                .await;
            let leader = cluster.catalog_leader().await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..500))).await;
            cluster.kill(Party::Host(leader));
            ledger.progress(100).await;
            cluster.start_host(leader).await;
            ledger.progress(100).await;
        }
        let status = cluster.settled(4).await;
        assert!(
            status.shares().values().all(|(holds, _)| *holds > 0),
            "{:?}",
            status.shares()
        );
        load.stop().await;
        ledger.check().await;
        // a new deployment reaches every host
        Class::deploy(&cluster, "After", guests::counter(), "").await;
    });
}
