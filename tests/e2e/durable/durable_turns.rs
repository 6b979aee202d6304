//! A turn that calls others is finished whatever happens: other turns of its object wait for it,
//! and no client is needed.

use std::time::Duration;

use oprc_tests::seed::rng;
use oprc_tests::{Bank, Class, Kind, Object, Server, TransferKind, eventually, guests, run};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::invocation_id::temporary_key;
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::durable::nested_call_crashes::dies_at;

const ACCOUNTS: [&str; 3] = ["a", "b", "c"];

async fn bank(server: &Server) -> Class {
    let class = Class::deploy(
        server,
        "Account",
        guests::account(),
        "readonly = [\"balance\"]",
    )
    .await;
    class
        .object("a")
        .invoke("deposit", json!({ "amount": 50 }))
        .await
        .expect(200);
    class
}

fn transfer(class: &Class, from: &str, to: &str, amount: u64, key: &str) -> oprc_tests::Call {
    let arguments = json!({ "to": to, "amount": amount });
    class
        .object(from)
        .method("transfer")
        .json(&arguments)
        .header("idempotency-key", key)
}

async fn balances(class: &Class, accounts: &[String]) -> Vec<i64> {
    let mut found = Vec::new();
    for account in accounts {
        let balance = class
            .object(account.clone())
            .invoke("balance", json!({}))
            .await
            .expect(200);
        found.push(balance.json().as_i64().unwrap());
    }
    found
}

/// After a transfer of 40 was lost behind its deposit, one of 30 must not go through: only 10 are
/// left.
async fn check_after_lost_transfer(class: &Class, key: &str) {
    transfer(class, "a", "c", 30, "second")
        .send()
        .await
        .problem(Code::FunctionError);
    let first = transfer(class, "a", "b", 40, key).send().await.expect(200);
    assert_eq!(
        (first.json(), first.header("idempotency-replayed").is_some()),
        (json!(10), true)
    );
    assert_eq!(
        balances(class, &ACCOUNTS.map(str::to_owned)).await,
        [10, 40, 0]
    );
}

#[test]
fn transfer_lost_in_a_crash_comes_before_later_ones() {
    run(async {
        for key in [
            "first".to_owned(),
            temporary_key(now_ms() + 120_000, "first"),
        ] {
            let server = Server::start(Kind::Embedded).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let class = bank(&server).await;
            let lost = transfer(&class, "a", "b", 40, &key);
            dies_at(&server, "after-call:1", async || {
                drop(lost.try_send().await);
            })
            .await;
            check_after_lost_transfer(&class, &key).await;
        }
    });
}

#[test]
fn transfer_after_the_time_of_its_key_never_runs() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = bank(&server).await;
        let key = temporary_key(now_ms() - 120_000, "late");
        let late = transfer(&class, "a", "b", 40, &key);
        late.send().await.problem(Code::KeyExpired);
        let found = balances(&class, &ACCOUNTS.map(str::to_owned)).await;
        assert_eq!(found, [50, 0, 0]);
    });
}

#[test]
fn transfer_is_finished_by_the_code_that_began_it() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = bank(&server).await;
        let lost = transfer(&class, "a", "b", 40, "first");
        dies_at(&server, "after-call:1", async || {
            drop(lost.try_send().await);
        })
        .await;
        // This component has no method `transfer`.
        class.redeploy(guests::counter(), "").await.expect(201);
        eventually("the transfer is finished", || async {
            (class.object("a").fields().await["balance"] == 10).then_some(())
        })
        .await;
        assert_eq!(class.object("b").fields().await["balance"], 40);
    });
}

/// Sends a transfer, and closes the connection after `wait` without reading the response.
async fn disconnect(
    server: &Server,
    account: &Object,
    arguments: &Value,
    key: &str,
    wait: Duration,
) {
    let body = arguments.to_string();
    let head = format!(
        "POST {}/invoke/transfer HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\nidempotency-key: {key}\r\n\
         content-length: {}\r\n\r\n",
        account.path(),
        body.len()
    );
    let mut stream = TcpStream::connect(server.http().address()).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream.write_all((head + &body).as_bytes()).await.unwrap();
    tokio::time::sleep(wait).await;
}

#[test]
fn client_that_disconnects_makes_no_money() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = bank(&server).await;
        let mut random = rng("client_that_disconnects_makes_no_money");
        for round in 0..60 {
            let accounts = ACCOUNTS.map(|name| format!("{name}{round}"));
            let [a, b, c] = &accounts;
            let account = class.object(a.clone());
            account
                .invoke("deposit", json!({ "amount": 50 }))
                .await
                .expect(200);
            let wait = Duration::from_micros(random.random_range(200..4_000));
            disconnect(
                &server,
                &account,
                &json!({ "to": b, "amount": 40 }),
                "first",
                wait,
            )
            .await;
            let second = transfer(&class, a, c, 30, "second").send().await.status;
            let first = transfer(&class, a, b, 40, "first").send().await.status;
            let expected = match (first, second) {
                (200, 422) => [10, 40, 0],
                (422, 200) => [20, 0, 30],
                other => panic!("{other:?}"),
            };
            assert_eq!(
                balances(&class, &accounts).await,
                expected,
                "after {wait:?}"
            );
        }
    });
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
fn accounts_that_pay_each_other_do_not_block() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let bank = Bank::open(&server, TransferKind::Durable).await;
        let mut random = rng("accounts_that_pay_each_other_do_not_block");
        let load = bank.load(&[server.http()], Bank::LANES, &mut random).await;
        bank.progress(1_500).await;
        load.stop().await;
        bank.check().await;
    });
}
