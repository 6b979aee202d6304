//! Atomic methods: what they call commits with them or not at all, in one partition and over
//! several. The partitions of the shared servers use one log.

use std::time::Duration;

use oprc_tests::metrics::Metrics;
use oprc_tests::seed::rng;
use oprc_tests::{Class, Kind, Object, Server, both, embedded, guests, run};
use oprc_types::error::Code;
use oprc_types::id::slot;
use oprc_types::limits::{ATOMIC_OBJECTS_MAX, SLOTS};
use rand::RngExt as _;
use serde_json::{Value, json};
use tokio::task::JoinSet;

both!(transfer_moves_money_or_does_nothing);
embedded!(
    failure_after_a_call_undoes_the_call,
    chain_of_calls_commits_as_a_whole,
    functions_take_part,
    only_committed_transfers_are_seen,
    accounts_that_pay_each_other_do_not_block,
    number_of_called_objects_is_limited
);

const CALLER: &str = "readonly = [\"peek\", \"value\"]\ncolocate = \"prefix\"\n\
                      atomic = [\"ask\", \"ask-many\", \"ask-and-fail\", \"ask-and-linger\", \"ask-function\", \"walk\"]";
const ACCOUNT: &str = "readonly = [\"balance\"]\natomic = [\"transfer\"]\ncolocate = \"prefix\"";
/// Partitions of the default grid.
const PARTITIONS: u32 = 16;

/// Two objects: in one partition, or in two.
pub(crate) fn pair(class: &Class, is_colocated: bool) -> [Object; 2] {
    if is_colocated {
        return ["p:a", "p:b"].map(|id| class.object(id));
    }
    let name = class.name.parse().unwrap();
    let partition =
        |id: &str| u32::from(slot(&name, &id.parse().unwrap())) * PARTITIONS / u32::from(SLOTS);
    let other = (0..1_000)
        .map(|n| format!("b{n}"))
        .find(|id| partition(id) != partition("a"))
        .unwrap();
    ["a".to_owned(), other].map(|id| class.object(id))
}

pub(crate) async fn open_bank(server: &Server) -> Class {
    Class::deploy(server, "Account", guests::account(), ACCOUNT).await
}

/// A server whose partitions share no log, so that atomic methods over several of them take two
/// phases.
pub(crate) async fn server_with_separate_logs(kind: Kind) -> Server {
    let server = Server::prepare(kind);
    server.start_host_with(&[("OPRC_GROUPS", "16")]);
    server.launch().await;
    server
}

/// The atomic methods that have changed several partitions with one log entry.
pub(crate) async fn cross_partition_commits(server: &Server) -> u64 {
    let metrics = Metrics::of_host(server).await;
    metrics.sum("oprc_odgm_cross_partition_commits_total", &[])
}

#[test]
fn separate_logs_commit_in_two_phases() {
    run(async {
        let server = server_with_separate_logs(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        // Boxed, because the futures are large.
        Box::pin(transfer_moves_money_or_does_nothing(server.clone())).await;
        Box::pin(failure_after_a_call_undoes_the_call(server.clone())).await;
        Box::pin(chain_of_calls_commits_as_a_whole(server.clone())).await;
        Box::pin(functions_take_part(server.clone())).await;
        Box::pin(only_committed_transfers_are_seen(server.clone())).await;
        Box::pin(accounts_that_pay_each_other_do_not_block(server.clone())).await;
        Box::pin(number_of_called_objects_is_limited(server.clone())).await;
        assert_eq!(cross_partition_commits(&server).await, 0);
    });
}

#[test]
fn shared_log_commits_with_one_entry() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let [alice, bob] = pair(&open_bank(&server).await, false);
        alice
            .invoke("deposit", json!({ "amount": 10 }))
            .await
            .expect(200);
        for _ in 0..3 {
            alice
                .invoke("transfer", json!({ "to": bob.id, "amount": 1 }))
                .await
                .expect(200);
        }
        assert_eq!(bob.fields().await["balance"], 3);
        assert_eq!(cross_partition_commits(&server).await, 3);
    });
}

/// Five partitions get 7 MiB each. One partition, and so one entry, can take 32 MiB.
#[test]
fn method_that_is_too_large_for_one_entry_commits_in_two_phases() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let limits = "[class.limits]\nwall_ms = 60000";
        let manifest = format!("colocate = \"prefix\"\n{limits}");
        let large = Class::deploy(&server, "Large", guests::prober(), &manifest).await;
        let manifest = format!("{CALLER}\n{limits}");
        let caller = Class::deploy(&server, "Call", guests::caller(), &manifest).await;
        let ids = ["north:a", "south:a", "east:a", "west:a", "center:a"];
        let payload = json!({ "count": 7, "bytes": 1 << 20 }).to_string();
        let write =
            json!({ "class": large.name, "ids": ids, "method": "write-many", "payload": payload });
        let call = caller.object("p:a").method("ask-many").json(&write);
        call.header("x-request-timeout-ms", 60_000)
            .send()
            .await
            .expect(200);
        for id in ids {
            large.object(id).get().await.problem(Code::ObjectTooLarge);
        }
        assert_eq!(cross_partition_commits(&server).await, 0);
    });
}

/// The arguments of a call that calls `method` of `to`.
fn calling(to: &Object, method: &str, payload: &Value) -> Value {
    json!({ "class": to.class.name, "id": to.id, "method": method, "payload": payload.to_string() })
}

async fn transfer_moves_money_or_does_nothing(server: Server) {
    let class = open_bank(&server).await;
    for is_colocated in [true, false] {
        let [alice, bob] = pair(&class, is_colocated);
        alice
            .invoke("deposit", json!({ "amount": 10 }))
            .await
            .expect(200);
        let transfer = |amount: u64| json!({ "to": bob.id, "amount": amount });
        let version = alice.version().await;
        assert_eq!(
            alice
                .invoke("transfer", transfer(3))
                .await
                .expect(200)
                .json(),
            7
        );
        assert_eq!(alice.version().await, version + 1);
        assert_eq!(bob.fields().await, json!({ "balance": 3, "transfers": 1 }));
        alice
            .invoke("transfer", transfer(8))
            .await
            .problem(Code::FunctionError);
        bob.put(&json!({ "balance": i64::MAX })).send().await.ok();
        let refused = alice
            .invoke("transfer", transfer(1))
            .await
            .problem(Code::FunctionError);
        assert_eq!(refused["error"], json!({ "refused": "\"too-large\"" }));
        assert_eq!(
            alice.fields().await,
            json!({ "balance": 7, "transfers": 2 })
        );
        assert_eq!(bob.fields().await, json!({ "balance": i64::MAX }));
    }
}

async fn failure_after_a_call_undoes_the_call(server: Server) {
    let manifest = format!("{CALLER}\n[class.limits]\nwall_ms = 500");
    let class = Class::deploy(&server, "Call", guests::caller(), &manifest).await;
    for is_colocated in [true, false] {
        let [a, b] = pair(&class, is_colocated);
        let add = calling(&b, "add", &json!({ "by": 1 }));
        let failed = a
            .invoke("ask-and-fail", add.clone())
            .await
            .problem(Code::FunctionError);
        assert_eq!(failed["error"], "1", "it saw the result");
        let mut slow = add.clone();
        slow["ms"] = json!(2_000);
        a.invoke("ask-and-linger", slow)
            .await
            .problem(Code::WallLimit);
        b.get().await.problem(Code::NotFound);
        // The failed call had added to `b` itself. Only the whole transaction can undo that.
        let c = class.object("p:c");
        let nested = calling(&c, "ask-and-fail", &add);
        a.invoke("ask", nested).await.problem(Code::Conflict);
        for untouched in [&a, &b, &c] {
            untouched.get().await.problem(Code::NotFound);
        }
        // If a call fails that made no calls itself, only its own changes are rolled back.
        let refused = calling(&b, "refuse", &json!({ "code": 7 }));
        assert_eq!(
            a.invoke("ask", refused).await.expect(200).json(),
            "failed: {\"code\":7}"
        );
        assert_eq!(a.fields().await, json!({ "calls": 1 }));
        b.get().await.problem(Code::NotFound);
        a.delete().send().await.ok();
    }
}

async fn chain_of_calls_commits_as_a_whole(server: Server) {
    let class = Class::deploy(&server, "Call", guests::caller(), CALLER).await;
    let a = class.object("p:a");
    let path = ["b", "p:c", "d", "p:e"];
    let walked = a
        .invoke("walk", json!({ "class": class.name, "path": path }))
        .await
        .expect(200);
    assert_eq!(walked.json(), "5");
    for id in path {
        assert_eq!(class.object(id).fields().await, json!({ "calls": 1 }));
    }
    // An object that is called twice keeps the changes of the first call.
    let twice = json!({ "class": class.name, "ids": ["b", "p:c", "b"], "method": "add", "payload": "{\"by\": 2}" });
    let replies = a.invoke("ask-many", twice.clone()).await.expect(200).json();
    assert_eq!(replies, json!(["2", "2", "4"]));
    assert_eq!(
        class.object("b").fields().await,
        json!({ "calls": 1, "n": 4 })
    );
    assert_eq!(class.object("b").version().await, 2);
    // Under a key it takes effect once.
    for _ in 0..2 {
        let again = a
            .method("ask-many")
            .json(&twice)
            .header("idempotency-key", "k")
            .send()
            .await;
        assert_eq!(again.expect(200).json(), json!(["6", "4", "8"]));
    }
}

async fn functions_take_part(server: Server) {
    let class = Class::deploy(&server, "Call", guests::caller(), CALLER).await;
    for is_colocated in [true, false] {
        let [a, b] = pair(&class, is_colocated);
        let relay = calling(&b, "add", &json!({ "by": 2 })).to_string();
        let function = json!({ "class": class.name, "function": "relay", "payload": relay });
        assert_eq!(
            a.invoke("ask-function", function).await.expect(200).json(),
            "\"2\""
        );
        assert_eq!(
            (a.fields().await, b.fields().await),
            (json!({ "calls": 1 }), json!({ "n": 2 }))
        );
    }
}

/// Both accounts count their transfers. A client that has read a transfer at the payer must also
/// read it at the receiver.
async fn only_committed_transfers_are_seen(server: Server) {
    let class = open_bank(&server).await;
    let [alice, bob] = pair(&class, false);
    alice
        .invoke("deposit", json!({ "amount": 1_000 }))
        .await
        .expect(200);
    bob.invoke("deposit", json!({ "amount": 1 }))
        .await
        .expect(200);
    let transfers = async {
        for _ in 0..60 {
            alice
                .invoke("transfer", json!({ "to": bob.id, "amount": 1 }))
                .await
                .expect(200);
        }
    };
    let reads = async {
        loop {
            let paid = alice.fields().await["transfers"].as_i64().unwrap();
            let received = bob.fields().await["transfers"].as_i64().unwrap();
            assert!(received >= paid, "{paid} paid, {received} received");
        }
    };
    tokio::select! {
        () = transfers => {}
        () = reads => {}
    }
}

async fn accounts_that_pay_each_other_do_not_block(server: Server) {
    const ACCOUNTS: usize = 6;
    let class = open_bank(&server).await;
    let ids: Vec<String> = (0..ACCOUNTS)
        .map(|n| {
            if n % 2 == 0 {
                format!("p:{n}")
            } else {
                n.to_string()
            }
        })
        .collect();
    for id in &ids {
        class
            .object(id.as_str())
            .invoke("deposit", json!({ "amount": 50 }))
            .await
            .expect(200);
    }
    let mut random = rng("accounts_that_pay_each_other_do_not_block");
    let mut lanes = JoinSet::new();
    for lane in 0..30 {
        let mut transfers = Vec::new();
        for _ in 0..20 {
            let from = random.random_range(0..ACCOUNTS);
            let to = (from + random.random_range(1..ACCOUNTS)) % ACCOUNTS;
            transfers.push((
                ids[from].clone(),
                ids[to].clone(),
                random.random_range(1..40),
            ));
        }
        let class = class.clone();
        lanes.spawn(async move {
            for (number, (from, to, amount)) in transfers.into_iter().enumerate() {
                let transfer = class
                    .object(from)
                    .method("transfer")
                    .json(&json!({ "to": to, "amount": amount }));
                let transfer = transfer.header("idempotency-key", format!("{lane}-{number}"));
                let reply = transfer.send().await;
                assert!([200, 422].contains(&reply.status), "{reply:?}");
            }
        });
    }
    tokio::time::timeout(Duration::from_mins(1), lanes.join_all())
        .await
        .expect("the transfers end");
    // An atomic method sees one state of all accounts.
    let caller = Class::deploy(&server, "Call", guests::caller(), CALLER)
        .await
        .object("x");
    let read = json!({ "class": class.name, "ids": ids, "method": "balance", "payload": "" });
    let balances = caller.invoke("ask-many", read).await.expect(200).json();
    let balance = |text: &Value| text.as_str().unwrap().parse::<usize>().unwrap();
    let sum: usize = balances.as_array().unwrap().iter().map(balance).sum();
    assert_eq!(sum, 50 * ACCOUNTS, "{balances}");
}

async fn number_of_called_objects_is_limited(server: Server) {
    let class = Class::deploy(&server, "Call", guests::caller(), CALLER).await;
    let a = class.object("a");
    let add = |count: usize| {
        let ids: Vec<_> = (0..count).map(|n| format!("p:{n}")).collect();
        json!({ "class": class.name, "ids": ids, "method": "add", "payload": "{\"by\": 1}" })
    };
    a.invoke("ask-many", add(ATOMIC_OBJECTS_MAX + 1))
        .await
        .problem(Code::WriteLimit);
    class.object("p:0").get().await.problem(Code::NotFound);
    let replies = a
        .invoke("ask-many", add(ATOMIC_OBJECTS_MAX))
        .await
        .expect(200)
        .json();
    assert_eq!(replies.as_array().unwrap().len(), ATOMIC_OBJECTS_MAX);
    assert_eq!(class.object("p:0").fields().await, json!({ "n": 1 }));
}
