//! Accounts pay each other on three hosts while clients disconnect, the class is deployed, and
//! leaders are killed: no money is lost or made, and each transfer has one answer.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Bank, Party, Plan, TransferKind, run, seed};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

const HOSTS: usize = 3;
/// Deaths of leaders.
const KILLS: usize = 2;
/// Transfers between two of them.
const TRANSFERS: usize = 300;

#[test]
#[ignore = "merge: a cluster"]
fn durable_transfers() {
    run(transfers(TransferKind::Durable, Plan::of(HOSTS)));
}

#[test]
#[ignore = "merge: a cluster"]
fn atomic_transfers() {
    run(transfers(TransferKind::Atomic, Plan::of(HOSTS)));
}

#[test]
#[ignore = "merge: a cluster"]
fn durable_transfers_over_quic() {
    run(transfers(TransferKind::Durable, Plan::of(HOSTS).quic()));
}

/// With three logs, some pairs of partitions share a log, and others do not.
#[test]
#[ignore = "slow"]
fn durable_transfers_between_logs() {
    run(transfers(
        TransferKind::Durable,
        Plan::of(HOSTS).groups("3"),
    ));
}

#[test]
#[ignore = "slow"]
fn atomic_transfers_between_logs() {
    run(transfers(TransferKind::Atomic, Plan::of(HOSTS).groups("3")));
}

async fn transfers(kind: TransferKind, plan: Plan) {
    let mut rng = seed::rng("bank");
    let cluster = plan.short_lease().gateways(2).start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let bank = Bank::open(&cluster, kind).await;
    let load = bank.load(&cluster.gateways(), Bank::LANES, &mut rng).await;
    for _ in 0..KILLS {
        bank.progress(TRANSFERS).await;
        let status = cluster.settled(HOSTS).await;
        let leaders: Vec<_> = status
            .partitions
            .iter()
            .filter_map(|one| one.leader.as_ref())
            .collect();
        let leader = cluster
            .host_with(leaders.choose(&mut rng).unwrap())
            .unwrap();
        cluster.kill(Party::Host(leader));
        // Shorter and longer than an election takes.
        tokio::time::sleep(cluster.past_the_lease().mul_f64(rng.random())).await;
        cluster.start_host(leader).await;
    }
    bank.progress(TRANSFERS).await;
    load.stop().await;
    bank.check().await;
    let mut in_one_entry = 0;
    for host in 0..HOSTS {
        let metrics = Metrics::of(&cluster.health(host)).await;
        in_one_entry += metrics.sum("oprc_odgm_cross_partition_commits_total", &[]);
    }
    assert_eq!(in_one_entry > 0, kind == TransferKind::Atomic);
}
