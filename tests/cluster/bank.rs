//! Accounts pay each other on three hosts while clients disconnect, the class is deployed, and leaders are killed: no
//! money is lost or made, and each transfer has one answer.

use std::time::Duration;

use oprc_tests::metrics::Metrics;
use oprc_tests::{Bank, Party, Plan, TransferKind, seed};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;

use crate::run_in_turn;

const HOSTS: usize = 3;
/// Deaths of leaders.
const KILLS: usize = 2;
/// Transfers between two of them.
const TRANSFERS: usize = 300;

#[test]
fn durable_transfers() {
    run_in_turn(transfers_through_leader_kills(
        "durable_transfers",
        TransferKind::Durable,
    ));
}

#[test]
fn atomic_transfers() {
    run_in_turn(transfers_through_leader_kills(
        "atomic_transfers",
        TransferKind::Atomic,
    ));
}

async fn transfers_through_leader_kills(name: &str, kind: TransferKind) {
    let mut rng = seed::rng(name);
    // Some pairs of partitions share a log, and others do not.
    let cluster = Plan::of(HOSTS).logs("3").gateways(2).start().await;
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
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..2_000))).await;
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
