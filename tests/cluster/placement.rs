//! Placement as an operator sees it. Hosts form one grid with a router and a gateway. A killed host
//! catches up after its restart. A fourth host gets its share. The replicas of a partition are in
//! different zones if there are enough zones.

use std::collections::BTreeSet;

use oprc_tests::{ClusterStatus, Ledger, Party, Plan, run};

/// Tolerated imbalance: a leadership is transferred back at the earliest 30 s after an election
/// elsewhere.
const BALANCE_SLACK: usize = 2;

#[test]
#[ignore = "slow"]
fn three_hosts_a_router_and_a_gateway() {
    run(async {
        // Hosts can be balanced only if there are many logs.
        let cluster = Plan::of(3).groups("16").router().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        assert_eq!(
            status["hosts"].as_array().map(Vec::len),
            Some(3),
            "{status}"
        );
        cluster
            .wait_for_status("three hosts are balanced", |cluster_status| {
                cluster_status.is_balanced(BALANCE_SLACK)
            })
            .await;
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 4);
        ledger.progress(50).await;
        cluster.kill(Party::Host(1));
        ledger.progress(50).await;
        cluster.start_host(1).await;
        cluster.settled(3).await;
        cluster.add_host().await;
        cluster.settled(4).await;
        let balanced = |cluster_status: &ClusterStatus| {
            cluster_status.is_settled(3)
                && cluster_status.alive().len() == 4
                && cluster_status.is_balanced(BALANCE_SLACK)
        };
        let cluster_status = cluster
            .wait_for_status("the fourth has its share", balanced)
            .await;
        println!("hold and lead: {:?}", cluster_status.shares());
        load.stop().await;
        ledger.check().await;
    });
}

#[test]
#[ignore = "slow"]
fn replicas_are_spread_over_zones() {
    run(async {
        let cluster = Plan::of(4)
            .groups("4")
            .zones(&["east", "west", "north"])
            .start()
            .await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        // the fourth host is in the zone of the first, so no partition has replicas on both
        let twins = [0, 3].map(|host| cluster.node_id(host).expect("a host has an id"));
        let apart = |status: &ClusterStatus| {
            status.partitions.iter().all(|partition| {
                let holders: BTreeSet<_> = partition.replicas.keys().collect();
                !twins.iter().all(|twin| holders.contains(twin))
            })
        };
        let status = cluster
            .wait_for_status("no partition is twice in one zone", apart)
            .await;
        println!("hold and lead: {:?}", status.shares());
    });
}
