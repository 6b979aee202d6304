//! Placement and failover as an operator sees them. Hosts form one grid with a router and a gateway. Calls resume soon
//! after a host is killed, and the host catches up after its restart. A fourth host gets its share. The replicas of a
//! partition are in different zones if there are enough zones.

use std::collections::BTreeSet;
use std::time::Instant;

use oprc_tests::{Class, Cluster, ClusterStatus, Ledger, Party, Plan, eventually, guests, seed};
use rand::Rng as _;
use serde_json::json;

use crate::run_in_turn;

/// Tolerated imbalance: a leadership is transferred back at the earliest 30 s after an election elsewhere.
const BALANCE_SLACK: usize = 2;

#[test]
fn three_hosts_a_router_and_a_gateway() {
    run_in_turn(async {
        let cluster = Cluster::start(3, true).await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        assert_eq!(
            status["nodes"].as_array().map(Vec::len),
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

/// `OPRC_FAILOVER_KILLS` sets the number of kills. The test prints the median and the maximum failover time.
/// Their target is 3 s on an idle machine, which `scripts/bench-compare failover` measures.
#[test]
fn calls_resume_soon_after_a_kill() {
    run_in_turn(async {
        let kills =
            std::env::var("OPRC_FAILOVER_KILLS").map_or(3, |text| text.parse().expect("a number"));
        let mut rng = seed::rng("calls_resume_soon_after_a_kill");
        let cluster = Plan::of(3).default_logs().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Failover", guests::counter(), "").await;
        let mut times = Vec::new();
        for kill in 0..kills {
            let object = class.object(format!("o{}", rng.random_range(0..1_000)));
            object
                .invoke("increment", json!({ "by": 1 }))
                .await
                .expect(200);
            let leader = cluster.leader_of(&class.name, &object.id).await;
            cluster.kill(Party::Host(leader));
            let begin = Instant::now();
            eventually("a call succeeds", || async {
                let call = object.method("increment").json(&json!({ "by": 1 }));
                let reply = call
                    .header("x-request-timeout-ms", 5_000)
                    .try_send()
                    .await
                    .ok()?;
                (reply.status == 200).then_some(())
            })
            .await;
            times.push(begin.elapsed());
            println!(
                "kill {kill} of the leader, host {leader}: {:?}",
                begin.elapsed()
            );
            cluster.start_host(leader).await;
            cluster.settled(3).await;
        }
        times.sort();
        let median = times[times.len() / 2];
        let worst = times[times.len() - 1];
        println!("failover over {kills} kills: median {median:?}, worst {worst:?}");
    });
}

#[test]
fn replicas_are_spread_over_zones() {
    run_in_turn(async {
        let cluster = Plan::of(4).zones(&["east", "west", "north"]).start().await;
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
