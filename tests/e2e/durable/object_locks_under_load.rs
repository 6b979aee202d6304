//! The host finishes the durable turns of a busy class, and limits their number.

use std::cell::RefCell;
use std::future::ready;
use std::thread::available_parallelism;

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use oprc_tests::{Class, Kind, Reply, Server, eventually, guests, run};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::durable::object_locks::{act, locks};
use crate::messaging::async_invocations::{accepted, decided, later, read_invocation};

/// About 100 ms of processor time.
const ROUNDS: u64 = 150_000_000;
/// Concurrent calls for each processor. This load makes each call exceed `wall_ms`.
const LOAD_PER_PROCESSOR: usize = 60;
const LOAD_MAX: usize = 400;

/// Starts a server whose gateway admits all calls.
async fn start() -> Server {
    let server = Server::prepare(Kind::Embedded);
    server.tune("max-concurrency", "4096");
    server.launch().await;
    server
}

/// Computes in many calls until the result is dropped.
fn load(class: &Class) -> JoinSet<()> {
    let clients = LOAD_MAX.min(LOAD_PER_PROCESSOR * available_parallelism().unwrap().get());
    let client = |n| {
        let object = class.object(format!("load{n}"));
        async move {
            loop {
                let _ = object.invoke("compute", json!([100 * ROUNDS])).await;
            }
        }
    };
    (0..clients).map(client).collect()
}

#[test]
#[ignore = "slow"]
fn turns_with_effects_finish_in_a_busy_class() {
    run(async {
        let server = start().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.limits]\ncpu_ms = 10000\nwall_ms = 1500";
        let class = Class::deploy(&server, "Busy", guests::caller(), manifest).await;
        let bank = Class::deploy(&server, "Bank", guests::caller(), "").await;
        let load = load(&class);

        let ids = ["a", "b", "c"];
        // on a busy machine, a turn can exceed its time before its call
        let pay = |id: &'static str| {
            let class = &class;
            let bank = &bank;
            eventually("the turn has had its effect", move || async move {
                let arguments = json!([bank.name, id, ROUNDS]);
                let _ = class.object(id).invoke("add-and-compute", arguments).await;
                (bank.object(id).get().await.status == 200).then_some(())
            })
        };
        join_all(ids.map(pay)).await;
        eventually("each turn has ended or outlasted three replays", || async {
            let has_outlasted = |turn: &Value| turn["attempts"].as_u64() > Some(3);
            locks(&server, &class)
                .await
                .iter()
                .all(has_outlasted)
                .then_some(())
        })
        .await;
        drop(load);
        eventually("all turns have ended", || async {
            locks(&server, &class).await.is_empty().then_some(())
        })
        .await;
        for id in ids {
            let payments = &bank.object(id).fields().await["n"];
            let turns = &class.object(id).fields().await["calls"];
            assert!(
                turns.as_u64() >= payments.as_u64(),
                "{id}: {turns} of {payments}"
            );
        }
    });
}

#[test]
#[ignore = "slow"]
fn abandoned_calls_fill_only_the_backlog_of_their_class() {
    run(async {
        let server = start().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "[class.limits]\nwall_ms = 60000";
        let class = Class::deploy(&server, "Left", guests::caller(), manifest).await;
        let other = Class::deploy(&server, "Other", guests::caller(), manifest).await;
        let call = |class: &Class, id: usize, ms: u64| {
            let arguments = json!([other.name, format!("called{id}"), "add", "[1]", ms]);
            class
                .object(format!("o{id}"))
                .method("ask-and-linger")
                .json(&arguments)
        };
        let abandon = |id| {
            call(&class, id, 59_000)
                .header("x-request-timeout-ms", 1_000)
                .send()
        };
        let mut replies = stream::iter(0..20_000).map(abandon).buffer_unordered(200);
        let is_refusal = |reply: Reply| {
            ready(
                reply
                    .json()
                    .to_string()
                    .contains("too many unfinished turns"),
            )
        };
        assert!(replies.by_ref().any(is_refusal).await);
        drop(replies);
        eventually("another class has effects", || async {
            (call(&other, 0, 0).send().await.status == 200).then_some(())
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn messages_for_an_unfinished_turn_delay_no_others_and_all_run_after_it() {
    /// More than can wait in memory.
    const SENDERS: usize = 600;
    run(async {
        let server = start().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "readonly = ['peek']\nturns.on_stuck = 'hold'\ngrid = { partitions = 1, replicas = 1 }\nlimits.wall_ms = 60000";
        let class = Class::deploy(&server, "Held", guests::caller(), manifest).await;
        let other = Class::deploy(&server, "Other", guests::caller(), "").await;
        let mailer = Class::deploy(&server, "Mailer", guests::mailer(), "").await;
        let object = class.object("held");
        let arguments = json!([other.name, "called", "add", "[1]", 3_600_000]);
        eventually("the turn is unfinished", || async {
            let call = object.method("ask-and-linger").json(&arguments);
            let _ = call.header("x-request-timeout-ms", 1_000).send().await;
            locks(&server, &class).await.pop()
        })
        .await;

        let send = async |sender: usize, to: &str| {
            let sender = mailer.object(sender.to_string());
            let message = json!([class.name, to, "add", "[1]", 0, null]);
            sender.invoke("post", message).await.expect(204);
        };
        let sends = stream::iter(0..SENDERS).map(|sender| send(sender, "held"));
        sends.buffer_unordered(20).collect::<()>().await;
        send(0, "free").await;
        eventually("the message for another object has run", || async {
            (class.object("free").get().await.status == 200).then_some(())
        })
        .await;
        let peek = object
            .method("peek")
            .json(&json!(["Absent", "o", "get", "[]"]));
        let peek = accepted(&later(peek).send().await);
        assert_eq!(decided(&class, &peek).await["state"], "done");
        let add = accepted(&later(object.method("add").json(&json!([1]))).send().await);
        eventually("a further call waits on the disk", || async {
            let waiting = read_invocation(&class, &add).await.to_string();
            waiting.contains("an earlier turn").then_some(())
        })
        .await;
        let cancel = class.http.post(format!("{add}/cancel"));
        cancel.send().await.expect(200);
        assert_eq!(object.get().await.status, 404);

        act(&server, "cancel", &object, &["--force"]).await;
        eventually("all messages have run", || async {
            let has_run = object.get().await.status == 200 && object.fields().await["n"] == SENDERS;
            has_run.then_some(())
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn messages_that_call_an_object_with_an_unfinished_turn_are_postponed() {
    run(async {
        let server = start().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "grid = { partitions = 1, replicas = 1 }\nlimits.wall_ms = 3000";
        let class = Class::deploy(&server, "Held", guests::caller(), manifest).await;
        let slow = "turns.on_stuck = 'hold'\nlimits.wall_ms = 60000";
        let slow = Class::deploy(&server, "Slow", guests::caller(), slow).await;
        let linger = json!([slow.name, "called", "add", "[1]", 3_600_000]).to_string();
        let wait = json!([slow.name, "o", "ask-and-linger", linger]);
        let submit = async |id: &str, method: &str, arguments: &Value| {
            let call = class.object(id).method(method).json(arguments);
            accepted(&later(call).send().await)
        };
        submit("held", "ask", &wait).await;
        eventually("the object is locked", || async {
            locks(&server, &class).await.pop()
        })
        .await;

        let calls = RefCell::new(Vec::new());
        eventually("a call is postponed", || async {
            let id = calls.borrow().len().to_string();
            let call = submit(&id, "ask", &json!([class.name, "held", "add", "[1]"])).await;
            calls.borrow_mut().push(call);
            let states = calls.borrow().clone();
            let states = join_all(states.iter().map(|call| read_invocation(&class, call))).await;
            let is_postponed =
                |state: &Value| state.to_string().contains("held by an unfinished turn");
            states.iter().position(is_postponed)
        })
        .await;
        act(&server, "cancel", &slow.object("o"), &["--force"]).await;
        let calls = calls.into_inner();
        for call in &calls {
            assert_eq!(decided(&class, call).await["state"], "done");
        }
    });
}
