//! A cluster of one host works like a single server. This also tests the cluster harness itself.

use oprc_tests::{Cluster, Ledger, Party, Registers, seed};

use crate::run_in_turn;

#[test]
fn single_host_serves_and_restarts() {
    run_in_turn(async {
        let cluster = Cluster::start(1, false).await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let mut rng = seed::rng("single_host_serves_and_restarts");
        let registers = Registers::open(&cluster, 2).await;
        let ledger = Ledger::open(&cluster).await;
        assert_eq!(cluster.leader_of(&registers.class().name, "r0").await, 0);
        let load = registers.load(&cluster.gateways(), 8, &mut rng).await;
        let appends = ledger.load(&cluster.gateways()[0], 4);
        for _ in 0..2 {
            registers.progress(100).await;
            cluster.kill(Party::Host(0));
            cluster.start_host(0).await;
        }
        registers.progress(100).await;
        ledger.progress(20).await;
        appends.stop().await;
        load.stop().await;
        registers.check().await;
        ledger.check().await;
        assert!(cluster.terminate(Party::Host(0)).await.success());
    });
}
