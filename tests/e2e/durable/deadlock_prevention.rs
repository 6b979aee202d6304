//! Turns that call each other's objects at the same time: none of them blocks the others or is
//! passed over, and they cost few commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Reply, Server, eventually, guests, run};
use serde_json::{Value, json};

/// Arguments with which `ask` adds one to the number of another object.
fn add_to(class: &Class, id: &str) -> Value {
    json!({ "class": class.name, "id": id, "method": "add", "payload": "{\"by\": 1}" })
}

async fn start_callers() -> (Server, Class) {
    let server = Server::start(Kind::Embedded).await;
    let class = Class::deploy(
        &server,
        "Caller",
        guests::caller(),
        "readonly = [\"value\"]",
    )
    .await;
    (server, class)
}

/// Sends a call that has to wait, and returns once it does. `waiting` calls wait then. On a slow
/// machine, the call may have ended before.
async fn begin_to_wait(
    server: &Server,
    class: &Class,
    id: &str,
    method: &'static str,
    arguments: Value,
    waiting: u64,
) -> tokio::task::JoinHandle<Reply> {
    let object = class.object(id);
    let call = tokio::spawn(async move { object.invoke(method, arguments).await });
    eventually("the call waits", || async {
        let queued = Metrics::of_host(server)
            .await
            .sum("oprc_host_turns_queued", &[]);
        (queued >= waiting || call.is_finished()).then_some(())
    })
    .await;
    call
}

/// The chain `first` -> `second` -> `last` waits for an older turn at `last`, which then calls
/// `first`.
#[test]
fn chain_aborts_for_an_older_turn_as_a_whole() {
    run(async {
        let (server, class) = start_callers().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let last = class.object("last");
        let nap = tokio::spawn(async move { last.invoke("linger", json!({ "ms": 1_000 })).await });
        eventually("the nap has begun", || async {
            let mailboxes = Metrics::of_host(&server)
                .await
                .sum("oprc_host_mailboxes", &[]);
            (mailboxes > 0 || nap.is_finished()).then_some(())
        })
        .await;
        let older = begin_to_wait(&server, &class, "last", "ask", add_to(&class, "first"), 1).await;
        let path = json!({ "class": class.name, "path": ["second", "last"] });
        let chain = begin_to_wait(&server, &class, "first", "walk", path, 2).await;
        nap.await.unwrap().expect(204);
        assert_eq!(older.await.unwrap().expect(200).json(), "1");
        assert_eq!(chain.await.unwrap().expect(200).json(), "3");
    });
}

#[test]
fn call_reaches_an_object_whose_turns_always_call_several_others() {
    run(async {
        let (server, class) = start_callers().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let is_answered = Arc::new(AtomicBool::new(false));
        let arguments = |lane: usize| {
            let ids = [format!("left{lane}"), format!("right{lane}")];
            json!({ "class": class.name, "ids": ids, "method": "add", "payload": "{\"by\": 1}" })
        };
        let busy = (0..8).map(|lane| {
            let object = class.object("busy");
            let arguments = arguments(lane);
            let is_answered = is_answered.clone();
            tokio::spawn(async move {
                while !is_answered.load(Ordering::Relaxed) {
                    object
                        .invoke("ask-many", arguments.clone())
                        .await
                        .expect(200);
                }
            })
        });
        let busy: Vec<_> = busy.collect();
        eventually("the object is busy", || async {
            let queued = Metrics::of_host(&server)
                .await
                .sum("oprc_host_turns_queued", &[]);
            (queued >= 4).then_some(())
        })
        .await;
        for n in 1..=5 {
            let reply = class
                .object("caller")
                .invoke("ask", add_to(&class, "busy"))
                .await
                .expect(200);
            assert_eq!(reply.json(), n.to_string());
        }
        is_answered.store(true, Ordering::Relaxed);
        join_all(busy)
            .await
            .into_iter()
            .for_each(|lane| lane.unwrap());
    });
}

/// A call costs three commits, and two more for each time that its turn had locked its object and
/// had to abort.
#[test]
fn two_objects_that_call_each_other_cost_few_commits() {
    const LANES: usize = 16;
    const CALLS: usize = 25;
    const COMMITS_MAX: u64 = 5 * (LANES * CALLS) as u64;
    run(async {
        let (server, class) = start_callers().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let lanes = (0..LANES).map(|lane| {
            let class = class.clone();
            async move {
                let (from, to) = if lane % 2 == 0 {
                    ("a", "b")
                } else {
                    ("b", "a")
                };
                for _ in 0..CALLS {
                    class
                        .object(from)
                        .invoke("ask", add_to(&class, to))
                        .await
                        .expect(200);
                }
            }
        });
        join_all(lanes).await;
        for id in ["a", "b"] {
            let number = class
                .object(id)
                .invoke("value", json!({}))
                .await
                .expect(200);
            assert_eq!(
                number.json(),
                LANES * CALLS / 2,
                "each call took effect once"
            );
        }
        let metrics = Metrics::of_host(&server).await;
        let [commits, locks, yields] = [
            "oprc_odgm_commits_total",
            "oprc_host_locks_total",
            "oprc_host_turns_yielded_total",
        ]
        .map(|name| metrics.sum(name, &[]));
        println!("{commits} commits, {locks} locks, {yields} turns aborted");
        assert!(locks >= (LANES * CALLS) as u64);
        assert!(commits <= COMMITS_MAX, "{commits} commits");
    });
}
