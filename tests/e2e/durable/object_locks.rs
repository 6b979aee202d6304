//! Turns that are not finished: an operator sees them, runs them again, continues them with newer
//! code, or gives them up.

use oprc_tests::{
    Class, HttpOrigin, Kind, Object, Server, both, embedded, eventually, guests, run,
};
use oprc_types::error::Code;
use oprc_types::limits::DEADLINE_MS_MAX;
use serde_json::{Value, json};

both!(released_call_fails_for_good_and_its_object_is_free);
embedded!(
    released_message_is_a_dead_letter,
    slow_turn_is_released_after_three_runs,
    runs_that_wait_for_others_are_not_slow,
    stuck_turn_keeps_its_lock_until_newer_code_finishes_it,
    class_at_its_quota_of_locks_does_not_stop_others
);

/// Longer than a test needs to see a turn that waits for it.
pub(crate) const LONG_MS: u64 = 50_000;
/// The arguments are part of the durable turn, with their white space. Three such calls use more
/// than half of the capacity.
const ARGUMENT_BYTES: usize = 12 * 1024 * 1024;
/// The limits of such calls. Objects whose ids have the same prefix are in the same partition.
const LARGE_CALLS: &str =
    "colocate = \"prefix\"\n[class.limits]\npayload_kib = 16384\ncpu_ms = 10000\nwall_ms = 60000";

async fn deploy(server: &Server, wall_ms: u64, on_stuck: &str) -> Class {
    Class::deploy(
        server,
        "Held",
        guests::caller(),
        &manifest(wall_ms, on_stuck),
    )
    .await
}

fn manifest(wall_ms: u64, on_stuck: &str) -> String {
    format!(
        "readonly = [\"value\"]\n[class.limits]\nwall_ms = {wall_ms}\n[class.turns]\non_stuck = \"{on_stuck}\"\n"
    )
}

/// A call of `from` that calls `method` of `to`, and then waits for `ms`.
fn call_and_linger(
    from: &Object,
    to: &Object,
    method: &str,
    payload: &Value,
    ms: u64,
) -> oprc_tests::Call {
    let payload = payload.to_string();
    let arguments = json!({ "class": to.class.name, "id": to.id, "method": method, "payload": payload, "ms": ms });
    let call = from.method("ask-and-linger").json(&arguments);
    call.header("idempotency-key", "k")
        .header("x-request-timeout-ms", 100_000)
}

/// The durable turns of a class, as `oprc work ls` lists them.
pub(crate) async fn locks(server: &Server, class: &Class) -> Vec<Value> {
    let page = server
        .cli(&["work", "ls", "--kind=lock", &class.name, "--output", "json"])
        .await
        .json();
    page["items"].as_array().unwrap().clone()
}

/// Waits until the lock of an object is in this state.
async fn lock_in_state(server: &Server, object: &Object, state: &str) -> Value {
    eventually(&format!("the turn of {} is {state}", object.id), || async {
        let locks = locks(server, &object.class).await;
        locks
            .into_iter()
            .find(|turn| turn["object"] == object.id && turn["state"] == state)
    })
    .await
}

pub(crate) async fn act(server: &Server, action: &str, object: &Object, flags: &[&str]) -> String {
    let address = format!("{}/{}", object.class.name, object.id);
    server
        .cli(&[&["work", action, &address, "--kind=lock"][..], flags].concat())
        .await
        .ok()
}

/// Waits for the only dead letter of a class.
pub(crate) async fn dead_letter(class: &Class) -> Value {
    eventually("there is a dead letter", || async {
        let letters = class.work("state=dead-letter").await;
        assert!(letters.len() <= 1, "{letters:?}");
        letters.first().cloned()
    })
    .await
}

async fn released_call_fails_for_good_and_its_object_is_free(server: Server) {
    let class = deploy(&server, 60_000, "release").await;
    let a = class.object("a");
    let b = class.object("b");
    a.invoke("add", json!({ "by": 5 })).await.expect(200);
    let call = || call_and_linger(&a, &b, "linger", &json!({ "ms": LONG_MS }), 0);
    let first = call();
    let waiting = tokio::spawn(async move { first.send().await });
    let turn = lock_in_state(&server, &a, "running").await;
    assert_eq!(
        (&turn["method"], &turn["invocation"]),
        (&json!("ask-and-linger"), &json!("k"))
    );
    let shown = act(&server, "show", &a, &[]).await;
    assert!(
        shown.contains("ask-and-linger") && shown.contains("running"),
        "{shown}"
    );
    let unforced = class.http.post(class.path() + "/work/k/cancel?object=a");
    unforced.send().await.problem(Code::Conflict);
    let released = act(&server, "cancel", &a, &["--force"]).await;
    assert_eq!(released, "cancelled k\n");
    let problem = waiting.await.unwrap().problem(Code::Conflict);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("released by an operator"),
        "{problem}"
    );
    let again = call().send().await;
    again.problem(Code::Conflict);
    assert!(again.header("idempotency-replayed").is_some());
    assert_eq!(
        a.invoke("add", json!({ "by": 1 })).await.expect(200).json(),
        6
    );
    assert_eq!(
        a.fields().await,
        json!({ "n": 6 }),
        "the turn's own writes are dropped"
    );
    // Nobody has waited for the end of the run: the method that it called creates `b` when it ends.
    b.get().await.problem(Code::NotFound);
    assert!(
        locks(&server, &class)
            .await
            .iter()
            .all(|turn| turn["object"] != "a")
    );
    server
        .cli(&["work", "cancel", &class.name, "k", "--force"])
        .await
        .fails(1);
}

async fn released_message_is_a_dead_letter(server: Server) {
    let class = deploy(&server, 60_000, "release").await;
    let a = class.object("a");
    let b = class.object("b");
    let call = call_and_linger(&a, &b, "linger", &json!({ "ms": LONG_MS }), 0);
    call.header("prefer", "respond-async")
        .send()
        .await
        .expect(202);
    let turn = lock_in_state(&server, &a, "running").await;
    assert_eq!(turn["id"], class.work("kind=call").await[0]["id"]);
    act(&server, "cancel", &a, &["--force"]).await;
    let letters = dead_letter(&class).await;
    assert_eq!(
        (&letters["object"], &letters["problem"]["code"]),
        (&json!("a"), &json!("conflict"))
    );
    a.invoke("add", json!({ "by": 1 })).await.expect(200);
}

async fn slow_turn_is_released_after_three_runs(server: Server) {
    let class = deploy(&server, 400, "release").await;
    let a = class.object("a");
    let b = class.object("b");
    let call = || call_and_linger(&a, &b, "add", &json!({ "by": 1 }), LONG_MS);
    drop(call().send().await);
    eventually("the turn is given up", || async {
        locks(&server, &class).await.is_empty().then_some(())
    })
    .await;
    call().send().await.problem(Code::WallLimit);
    assert_eq!(
        b.fields().await,
        json!({ "n": 1 }),
        "each run gets the answer of the first call"
    );
    let letter = dead_letter(&class).await;
    assert_eq!(letter["problem"]["code"], "wall-limit");
    let [effect] = &letter["effects"]["items"].as_array().unwrap()[..] else {
        panic!("{letter}")
    };
    assert_eq!(effect["target"], format!("{}/b.add", class.name));
    assert_eq!(effect["state"], "done");
    assert_eq!(
        a.invoke("add", json!({ "by": 1 })).await.expect(200).json(),
        1
    );
}

/// The turn of a waits for the stuck one of b again and again. Then it is slow once, because its
/// request gets no answer.
async fn runs_that_wait_for_others_are_not_slow(server: Server) {
    let origin = HttpOrigin::new().await;
    let manifest = format!(
        "[class.limits]\nwall_ms = 1000\n[class.allow]\nhttp = {:?}",
        [origin.url()]
    );
    let a = Class::deploy(&server, "Waiting", guests::web(), &manifest)
        .await
        .object("a");
    let stuck = deploy(&server, 400, "hold").await;
    let add = json!({ "class": stuck.name, "id": "c", "method": "add", "payload": "{\"by\": 1}", "ms": LONG_MS });
    let arguments = json!({
        "class": stuck.name, "id": "b", "method": "ask-and-linger", "payload": add.to_string(),
        "wish": { "method": "GET", "url": origin.url() + "/slow-once", "headers": [], "body": "" },
    });
    let call = a
        .method("call-and-fetch")
        .json(&arguments)
        .header("idempotency-key", "k");
    let call = call.header("x-request-timeout-ms", 100_000);
    drop(call.clone().send().await);
    lock_in_state(&server, &stuck.object("b"), "paused").await;
    eventually("the turn of a has run again twice", || async {
        let locks = locks(&server, &a.class).await;
        locks.first()?["attempts"]
            .as_u64()
            .filter(|runs| *runs >= 2)
    })
    .await;
    act(&server, "cancel", &stuck.object("b"), &["--force"]).await;
    call.send().await.expect(200);
    assert_eq!(origin.received("/slow-once").len(), 2);
}

async fn stuck_turn_keeps_its_lock_until_newer_code_finishes_it(server: Server) {
    let class = deploy(&server, 400, "hold").await;
    let a = class.object("a");
    let b = class.object("b");
    a.invoke("add", json!({ "by": 5 })).await.expect(200);
    let call = || call_and_linger(&a, &b, "add", &json!({ "by": 1 }), 1_000);
    drop(call().send().await);
    let turn = lock_in_state(&server, &a, "paused").await;
    assert_eq!(turn["problem"]["code"], "wall-limit");
    // Writes fail at once, and reads go on.
    let reply = a.invoke("add", json!({ "by": 1 })).await;
    let rejected = reply.problem(Code::Unavailable);
    assert!(
        rejected["detail"]
            .as_str()
            .unwrap()
            .contains("oprc work ls"),
        "{rejected}"
    );
    assert_eq!(
        reply.header("retry-after"),
        Some((DEADLINE_MS_MAX / 1_000).to_string().as_str()),
        "no deadline leaves the gateway time to try again"
    );
    assert_eq!(a.invoke("value", json!({})).await.expect(200).json(), 5);
    assert_eq!(a.fields().await, json!({ "n": 5 }));
    // The same code is too slow again. The new limits are enough.
    class
        .redeploy(guests::caller(), &manifest(10_000, "hold"))
        .await
        .expect(201);
    act(&server, "retry", &a, &[]).await;
    lock_in_state(&server, &a, "paused").await;
    act(&server, "retry", &a, &["--latest"]).await;
    eventually("the turn is finished", || async {
        locks(&server, &class).await.is_empty().then_some(())
    })
    .await;
    assert_eq!(call().send().await.expect(200).json(), "1");
    assert_eq!(
        (a.fields().await, b.fields().await),
        (json!({ "calls": 1, "n": 5 }), json!({ "n": 1 }))
    );
}

/// Both classes are in the same partition, because they place objects by the prefix of their ids.
async fn class_at_its_quota_of_locks_does_not_stop_others(server: Server) {
    let greedy = Class::deploy(&server, "Greedy", guests::caller(), LARGE_CALLS).await;
    let other = Class::deploy(&server, "Other", guests::caller(), LARGE_CALLS).await;
    let add = |class: &Class, ms: u64| {
        let payload = json!({ "by": 1 }).to_string();
        json!({ "class": class.name, "id": "called", "method": "add", "payload": payload, "ms": ms })
    };
    let holders = ["p:1", "p:2", "p:3"].map(|id| greedy.object(id));
    let waiting = holders.clone().map(|object| {
        let arguments = add(&greedy, LONG_MS).to_string() + &" ".repeat(ARGUMENT_BYTES);
        let call = object.method("ask-and-linger").json_text(&arguments);
        let call = call
            .header("idempotency-key", "k")
            .header("x-request-timeout-ms", 100_000);
        tokio::spawn(call.send())
    });
    eventually("three objects are locked", || async {
        (locks(&server, &greedy).await.len() == holders.len()).then_some(())
    })
    .await;
    let rejected = greedy
        .object("p:4")
        .invoke("ask-and-linger", add(&greedy, 0))
        .await;
    let rejected = rejected.problem(Code::Overloaded);
    assert!(
        rejected["detail"].as_str().unwrap().contains(&greedy.name),
        "{rejected}"
    );
    other
        .object("p:4")
        .invoke("ask-and-linger", add(&other, 0))
        .await
        .expect(200);
    for object in &holders {
        act(&server, "cancel", object, &["--force"]).await;
    }
    for call in waiting {
        call.await.unwrap().problem(Code::Conflict);
    }
    greedy
        .object("p:4")
        .invoke("ask-and-linger", add(&greedy, 0))
        .await
        .expect(200);
}

/// The guest would go on with the error of the request. But the host could not repeat what it does.
#[test]
fn method_fails_if_its_object_cannot_be_locked_for_a_request() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let manifest = format!("{LARGE_CALLS}\n[class.allow]\nhttp = {:?}", [origin.url()]);
        let class = Class::deploy(&server, "Sending", guests::web(), &manifest).await;
        let post = |path: &str| {
            let url = origin.url() + path;
            json!({ "wish": { "method": "POST", "url": url, "headers": [], "body": "" } })
        };
        let holders = ["p:1", "p:2", "p:3"].map(|id| class.object(id));
        let waiting = holders.clone().map(|object| {
            let arguments = post("/slow").to_string() + &" ".repeat(ARGUMENT_BYTES);
            let call = object.method("fetch").json_text(&arguments);
            tokio::spawn(call.header("x-request-timeout-ms", 100_000).send())
        });
        eventually("three objects are locked", || async {
            (locks(&server, &class).await.len() == holders.len()).then_some(())
        })
        .await;
        let object = class.object("p:4");
        object
            .invoke("fetch-and-count", post("/count"))
            .await
            .problem(Code::Overloaded);
        assert_eq!(object.get().await.status, 404, "nothing is written");
        assert!(origin.received("/count").is_empty());
        for object in &holders {
            act(&server, "cancel", object, &["--force"]).await;
        }
        for call in waiting {
            call.await.unwrap().problem(Code::Conflict);
        }
        object
            .invoke("fetch-and-count", post("/count"))
            .await
            .expect(200);
    });
}
