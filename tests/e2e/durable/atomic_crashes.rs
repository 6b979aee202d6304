//! A host that dies in the middle of an atomic method leaves either everything or nothing.

use oprc_tests::{Kind, Server, eventually, run};
use serde_json::json;

use crate::durable::atomic_methods::{open_bank, pair, server_with_separate_logs};
use crate::durable::nested_call_crashes::dies_at;

/// Where the two accounts of a transfer are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accounts {
    OnePartition,
    OneLog,
    TwoLogs,
}

/// Kills the host at `place` during a transfer of 4. Then it has happened, or has not, and a retry
/// gives the outcome.
async fn transfer_survives(accounts: Accounts, place: &str) {
    let server = match accounts {
        Accounts::OnePartition | Accounts::OneLog => Server::start(Kind::Embedded).await,
        Accounts::TwoLogs => server_with_separate_logs(Kind::Embedded).await,
    };
    let _logs_on_panic = server.show_logs_on_panic();
    let class = open_bank(&server).await;
    let [alice, bob] = pair(&class, accounts == Accounts::OnePartition);
    alice
        .invoke("deposit", json!({ "amount": 10 }))
        .await
        .expect(200);
    bob.invoke("deposit", json!({ "amount": 1 }))
        .await
        .expect(200);
    let transfer = alice
        .method("transfer")
        .json(&json!({ "to": bob.id, "amount": 4 }));
    let transfer = transfer
        .header("idempotency-key", "k")
        .header("x-request-timeout-ms", 5_000);
    dies_at(&server, place, async || {
        drop(transfer.clone().try_send().await);
    })
    .await;
    let balances = [
        alice.fields().await["balance"].take(),
        bob.fields().await["balance"].take(),
    ];
    assert!(
        [[json!(10), json!(1)], [json!(6), json!(5)]].contains(&balances),
        "{balances:?}"
    );
    for _ in 0..2 {
        assert_eq!(transfer.clone().send().await.expect(200).json(), 6);
    }
    assert_eq!(
        [
            alice.fields().await["balance"].take(),
            bob.fields().await["balance"].take()
        ],
        [6, 5]
    );
    eventually("nothing is locked", || async {
        let locks = server
            .http()
            .get(format!("{}/work?kind=lock", class.path()))
            .send()
            .await
            .expect(200)
            .json();
        locks["items"].as_array().unwrap().is_empty().then_some(())
    })
    .await;
}

#[test]
fn crash_after_the_call() {
    run(async {
        transfer_survives(Accounts::OnePartition, "after-call").await;
        transfer_survives(Accounts::TwoLogs, "after-call").await;
    });
}

#[test]
fn crash_before_the_decision() {
    run(transfer_survives(Accounts::TwoLogs, "after-prepare"));
}

#[test]
fn crash_after_the_decision() {
    run(transfer_survives(Accounts::TwoLogs, "after-decision"));
}

#[test]
fn crash_after_the_only_entry() {
    run(transfer_survives(Accounts::OneLog, "after-decision"));
}
