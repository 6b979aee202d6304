//! Accounts pay each other on one host while clients disconnect, the class is deployed, and the
//! host is killed: no money is lost or made, and each transfer has one answer. Atomic transfers
//! take one log entry at first. After a split of the log, some of them take two phases.

use std::time::Duration;

use oprc_tests::{Bank, Kind, Server, TransferKind, eventually, run, seed};
use rand::RngExt as _;

use crate::durable::atomic_methods::cross_partition_commits;

/// Deaths of the host.
const KILLS: usize = 4;
/// Transfers between two of them.
const TRANSFERS: usize = 400;

#[test]
#[ignore = "slow"]
fn durable_transfers() {
    run(transfers_through_crashes(
        "durable_transfers",
        TransferKind::Durable,
    ));
}

#[test]
#[ignore = "slow"]
fn atomic_transfers() {
    run(transfers_through_crashes(
        "atomic_transfers",
        TransferKind::Atomic,
    ));
}

async fn transfers_through_crashes(name: &str, kind: TransferKind) {
    let mut rng = seed::rng(name);
    let server = Server::start(Kind::Apart).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let bank = Bank::open(&server, kind).await;
    let load = bank.load(&[server.http()], Bank::LANES, &mut rng).await;
    for kill in 0..KILLS {
        bank.progress(TRANSFERS).await;
        if kind == TransferKind::Atomic && kill == KILLS / 2 {
            assert!(cross_partition_commits(&server).await > 0);
            split_group(&server).await;
        }
        // The moment is random, so that each step of a transfer is hit.
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..50))).await;
        server.kill_host();
        server.launch().await;
    }
    bank.progress(TRANSFERS).await;
    load.stop().await;
    bank.check().await;
}

/// Splits the only log, and waits until there are two.
async fn split_group(server: &Server) {
    let command = &["cluster", "split", "default/0"];
    eventually("the split begins", || async {
        (server.cli(command).await.code == 0).then_some(())
    })
    .await;
    eventually("the split ends", || async {
        let status = server.cli(&["status", "--output", "json"]).await.json();
        (status["groups"].as_array()?.len() == 2).then_some(())
    })
    .await;
}
