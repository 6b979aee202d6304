//! A cluster grows under load from 1 to 3 and 5 hosts, and shrinks to 3. The founder is among the
//! removed hosts. No write is lost or duplicated, and reads stay in order.

use oprc_tests::{Cluster, ClusterStatus, Ledger, Party, Plan, Registers, eventually, run, seed};

/// Removes a host as an operator does: drain, wait, stop, remove.
async fn drain_and_remove(cluster: &Cluster, host: usize) {
    let id = cluster.node_id(host).expect("a host that ran has an id");
    cluster.cli(&["cluster", "drain", &id]).await.ok();
    let holds_nothing = |status: &ClusterStatus| {
        status
            .partitions
            .iter()
            .all(|partition| !partition.replicas.contains_key(&id))
    };
    cluster
        .wait_for_status(
            &format!("host {host} holds nothing any more"),
            holds_nothing,
        )
        .await;
    assert!(cluster.terminate(Party::Host(host)).await.success());
    let remove = ["cluster", "remove", &id];
    let removed = cluster.cli(&remove).await.ok();
    assert!(removed.contains("removed from the cluster"), "{removed}");
    eventually("a repeated removal changes nothing", || async {
        let repeated = cluster.cli(&remove).await.out;
        repeated.contains("nothing has changed").then_some(())
    })
    .await;
}

#[test]
#[ignore = "merge: a cluster"]
fn cluster_grows_and_shrinks_under_load() {
    run(grow_and_shrink(Plan::of(1)));
}

/// With several logs, replicas also move to the fourth and the fifth host.
#[test]
#[ignore = "slow"]
fn cluster_with_several_logs_grows_and_shrinks() {
    run(grow_and_shrink(Plan::of(1).groups("8")));
}

async fn grow_and_shrink(plan: Plan) {
    let mut rng = seed::rng("cluster_grows_and_shrinks_under_load");
    let cluster = plan.own_compiled_code().start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let ledger = Ledger::open(&cluster).await;
    let registers = Registers::open(&cluster, 3).await;
    let appends = ledger.load(&cluster.gateways()[0], 4);
    let load = registers.load(&cluster.gateways(), 6, &mut rng).await;
    for hosts in [3, 5] {
        registers.progress(100).await;
        cluster.add_host().await;
        cluster.add_host().await;
        let status = cluster.settled(hosts).await;
        println!("{hosts} hosts hold and lead: {:?}", status.shares());
        ledger.progress(100).await;
    }
    for host in [0, 3] {
        drain_and_remove(&cluster, host).await;
        ledger.progress(100).await;
    }
    cluster.settled(3).await;
    registers.progress(100).await;
    appends.stop().await;
    load.stop().await;
    registers.check().await;
    ledger.check().await;
}

/// A removed host cannot rejoin with its old data directory.
#[test]
#[ignore = "merge: a cluster"]
fn removed_host_cannot_rejoin() {
    run(async {
        let cluster = Plan::of(3).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 4);
        let fourth = cluster.add_host().await;
        cluster
            .wait_for_status("the fourth is there", |status| status.alive().len() == 4)
            .await;
        drain_and_remove(&cluster, fourth).await;
        let id = cluster.node_id(fourth).expect("it has its id still");
        cluster.start_host(fourth).await;
        ledger.progress(200).await;
        let status = cluster.status().await.expect("the cluster answers");
        assert!(!status.alive().contains(&id.as_str()), "{status:#?}");
        cluster.kill(Party::Host(fourth));
        // with an empty data directory it is a new host
        cluster.wipe(fourth);
        cluster.start_host(fourth).await;
        cluster.settled(4).await;
        load.stop().await;
        ledger.check().await;
    });
}
