//! Hosts and gateways work if they can reach only the router. Once they are connected directly,
//! they no longer need it.

use oprc_tests::{Ledger, Party, Plan, run};

#[test]
#[ignore = "slow"]
fn cluster_works_through_the_router_only() {
    run(async {
        let cluster = Plan::of(3).router().cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 4);
        ledger.progress(50).await;
        let peers: Vec<Party> = cluster
            .parties()
            .into_iter()
            .filter(|party| *party != Party::Router)
            .collect();
        cluster.part(&peers, &peers);
        // after this many writes, those that were in flight have ended
        ledger.progress(200).await;
        cluster.settled(3).await;
        cluster.heal();
        ledger.progress(50).await;
        load.stop().await;
        ledger.check().await;
    });
}

#[test]
#[ignore = "slow"]
fn connected_peers_work_without_the_router() {
    run(async {
        let cluster = Plan::of(3).router().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 4);
        ledger.progress(50).await;
        cluster.kill(Party::Router);
        ledger.progress(200).await;
        cluster.start_router().await;
        ledger.progress(50).await;
        load.stop().await;
        cluster.settled(3).await;
        ledger.check().await;
    });
}
