//! A cluster of one host works like a single server. This also tests the cluster harness itself.

use std::fs;

use oprc_tests::{Ledger, Party, Plan, Registers, run, seed};

/// Zenoh names each thread after its runtime.
#[test]
#[ignore = "merge: a cluster"]
fn zenoh_receives_in_one_runtime_and_sends_in_another() {
    run(async {
        let cluster = Plan::of(1).start().await;
        let pid = cluster
            .with_process(Party::Host(0), |host| host.pid())
            .unwrap();
        let threads: Vec<String> = fs::read_dir(format!("/proc/{pid}/task"))
            .unwrap()
            .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok())
            .collect();
        let runtimes: Vec<_> = ["acc-", "net-", "rx-", "tx-"]
            .into_iter()
            .filter(|runtime| threads.iter().any(|name| name.starts_with(runtime)))
            .collect();
        assert_eq!(runtimes, ["rx-", "tx-"], "{threads:?}");
    });
}

#[test]
#[ignore = "merge: a cluster"]
fn single_host_serves_and_restarts() {
    run(async {
        let cluster = Plan::of(1).start().await;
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
