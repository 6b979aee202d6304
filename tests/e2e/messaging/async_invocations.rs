//! Asynchronous calls: the server accepts them at once and runs them later. Clients read or await
//! them by their ids.

use std::time::{Duration, Instant};

use oprc_tests::{
    Call, Class, Object, PATIENCE, Reply, Server, both, embedded, eventually, guests,
};
use oprc_types::error::Code;
use oprc_types::limits::INVOCATION_WAIT_MS_MAX;
use serde_json::{Value, json};
use tokio::time::timeout;

both!(
    outcome_equals_that_of_a_synchronous_call,
    cancelled_call_lets_those_behind_it_run
);
embedded!(
    functions_and_read_only_methods_are_accepted,
    function_error_is_not_retried,
    trap_is_retried_until_it_is_a_dead_letter,
    call_is_pending_behind_a_running_turn,
    invalid_call_is_not_accepted,
    oversized_result_is_not_stored
);

/// Makes a call asynchronous.
pub(crate) fn later(call: Call) -> Call {
    call.header("prefer", "respond-async")
}

/// Checks that a call was accepted, and returns its location.
#[track_caller]
pub(crate) fn accepted(reply: &Reply) -> String {
    assert_eq!(reply.status, 202, "{reply:?}");
    assert_eq!(reply.header("preference-applied"), Some("respond-async"));
    let location = reply.header("location").unwrap().to_owned();
    assert_eq!(
        location,
        format!(
            "/api/v1/invocations/{}",
            reply.json()["id"].as_str().unwrap()
        )
    );
    location
}

pub(crate) async fn read_invocation(class: &Class, location: &str) -> Value {
    class.http.get(location).send().await.expect(200).json()
}

/// Waits until the call has finished, and returns its document.
pub(crate) async fn decided(class: &Class, location: &str) -> Value {
    eventually("the call is decided", || async {
        let reply = class
            .http
            .get(format!("{location}?wait=5s"))
            .try_send()
            .await
            .ok()?;
        let invocation = if reply.status == 503 {
            return None;
        } else {
            reply.expect(200).json()
        };
        ["done", "failed"]
            .contains(&invocation["state"].as_str().unwrap())
            .then_some(invocation)
    })
    .await
}

pub(crate) async fn fresh(server: &Server, manifest: &str) -> Object {
    Class::deploy(server, "Later", guests::prober(), manifest)
        .await
        .object("o")
}

pub(crate) fn add(object: &Object, by: i64) -> Call {
    object.method("add").json(&json!({ "by": by }))
}

pub(crate) fn keyed(call: Call, key: &str) -> Call {
    call.header("idempotency-key", key)
}

async fn outcome_equals_that_of_a_synchronous_call(server: Server) {
    let object = fresh(&server, "").await;
    let reply = later(keyed(add(&object, 5), "k")).send().await;
    assert_eq!(reply.header("oprc-invocation-id"), Some("k"));
    let location = accepted(&reply);
    let invocation = decided(&object.class, &location).await;
    let id = invocation["id"].as_str().unwrap();
    assert_eq!(
        invocation,
        json!({ "id": id, "state": "done", "result": 5, "version": 1 })
    );
    assert_eq!(object.fields().await, json!({ "n": 5 }));
    // a synchronous retry gets the stored outcome
    let again = keyed(add(&object, 5), "k").send().await.expect(200);
    assert_eq!(
        (again.json(), again.header("idempotency-replayed")),
        (json!(5), Some("true"))
    );
    // without a key the gateway generates one; the calls of an object run in the order of their
    // acceptance
    let mut locations = Vec::new();
    for _ in 0..10 {
        locations.push(accepted(&later(add(&object, 1)).send().await));
    }
    for (location, sum) in locations.iter().zip(6..) {
        assert_eq!(decided(&object.class, location).await["result"], sum);
    }
    // raw bytes, and no result
    let class = Class::deploy(&server, "Later", guests::echo(), "").await;
    let echo = class
        .function("echo")
        .octets(vec![0, 255])
        .header("accept", "application/octet-stream");
    let location = accepted(&later(echo).send().await);
    assert_eq!(
        decided(&class, &location).await["result"],
        json!({ "$base64": "AP8=" })
    );
    let location = accepted(&later(class.function("nothing")).send().await);
    let invocation = decided(&class, &location).await;
    assert_eq!(
        (&invocation["state"], invocation.get("result")),
        (&json!("done"), None)
    );
}

async fn functions_and_read_only_methods_are_accepted(server: Server) {
    let object = fresh(&server, "readonly = [\"value\"]\n").await;
    add(&object, 3).send().await.expect(200);
    let location = accepted(&later(keyed(object.method("value"), "r")).send().await);
    assert_eq!(decided(&object.class, &location).await["result"], 3);
    object.class.http.get(location).send().await.expect(200);
    assert_eq!(
        object.version().await,
        1,
        "a read does not change the version"
    );
    let call = || later(keyed(object.class.function("generation"), "g"));
    let location = accepted(&call().send().await);
    let result = decided(&object.class, &location).await["result"].clone();
    assert_eq!(
        result,
        object
            .class
            .function("generation")
            .send()
            .await
            .expect(200)
            .json()
    );
    let again = call().send().await;
    assert_eq!(accepted(&again), location);
    assert_eq!(
        (
            again.json()["state"].as_str(),
            again.header("idempotency-replayed")
        ),
        (Some("done"), Some("true"))
    );
    // the address is in the body
    let body =
        json!({ "class": object.class.name, "object": "o", "method": "add", "payload": [4] });
    let location = accepted(
        &later(object.class.http.post("/api/v1/invoke").json(&body))
            .send()
            .await,
    );
    assert_eq!(decided(&object.class, &location).await["result"], 7);
}

async fn function_error_is_not_retried(server: Server) {
    let object = fresh(&server, "").await;
    let refuse = object
        .method("refuse")
        .json(&json!({ "reason": "poor", "balance": 1 }));
    let location = accepted(&later(refuse.clone()).send().await);
    let invocation = decided(&object.class, &location).await;
    assert_eq!(invocation["state"], "failed");
    let waited_for = refuse.send().await.problem(Code::FunctionError);
    for member in [
        "code",
        "status",
        "detail",
        "error",
        "operation",
        "subject",
        "hint",
        "title",
    ] {
        assert_eq!(
            invocation["problem"][member], waited_for[member],
            "{member}"
        );
    }
    assert_eq!(
        invocation.get("attempts"),
        None,
        "it was run once: {invocation}"
    );
    // arguments of the wrong type are rejected too
    let wrong = object.method("add").json(&json!({ "by": "x" }));
    let location = accepted(&later(keyed(wrong, "w")).send().await);
    let invocation = decided(&object.class, &location).await;
    assert_eq!(
        (&invocation["state"], &invocation["problem"]["code"]),
        (&json!("failed"), &json!("invalid"))
    );
    // they delayed no other call
    let location = accepted(&later(add(&object, 1)).send().await);
    assert_eq!(decided(&object.class, &location).await["result"], 1);
    object
        .class
        .http
        .get(format!("{}/work?state=dead-letter", object.class.path()))
        .send()
        .await
        .expect(200);
}

async fn trap_is_retried_until_it_is_a_dead_letter(server: Server) {
    let object = fresh(&server, "[class.messages]\nattempts = 2\n").await;
    let class = &object.class;
    let call = || keyed(object.method("explode"), "boom");
    let location = accepted(&later(call()).send().await);
    let invocation = decided(class, &location).await;
    assert_eq!(
        (
            &invocation["state"],
            &invocation["attempts"],
            &invocation["problem"]["code"]
        ),
        (&json!("failed"), &json!(2), &json!("trap")),
        "{invocation}"
    );
    let detail = invocation["problem"]["detail"].as_str().unwrap();
    assert!(detail.contains("given up after 2 attempts"), "{detail}");
    let again = later(call()).send().await;
    assert_eq!(
        (accepted(&again), again.json()["state"].as_str()),
        (location.clone(), Some("failed"))
    );
    // the same call made synchronously gets this answer and does not run
    call().send().await.problem(Code::Trap);
    later(keyed(add(&object, 1), "boom"))
        .send()
        .await
        .problem(Code::IdempotencyMismatch);
    let letters = class
        .http
        .get(format!("{}/work?state=dead-letter", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let letter = &letters["items"][0];
    assert_eq!(
        (&letter["object"], &letter["method"], &letter["sender"]),
        (&json!("o"), &json!("explode"), &Value::Null)
    );
    let change = |action: &str| class.http.post(format!("{}/work/{action}", class.path()));
    assert_eq!(change("retry").send().await.expect(200).json()["count"], 1);
    let invocation = decided(class, &location).await;
    assert_eq!(
        invocation["attempts"], 2,
        "the call was retried: {invocation}"
    );
    assert_eq!(change("purge").send().await.expect(200).json()["count"], 1);
    class
        .http
        .get(location)
        .send()
        .await
        .problem(Code::NotFound);
}

/// Runs `nap` and waits until it has begun.
pub(crate) async fn nap(
    server: &Server,
    object: &Object,
    ms: u64,
    call: impl Fn(Call) -> Call,
) -> tokio::task::JoinHandle<Reply> {
    let key = oprc_tests::unique("nap");
    let call = call(keyed(object.method("nap").json(&json!({ "ms": ms })), &key));
    let napping = tokio::spawn(call.send());
    server.logged(&["napping", &key]).await;
    napping
}

async fn call_is_pending_behind_a_running_turn(server: Server) {
    let object = fresh(&server, "[class.limits]\nwall_ms = 60000").await;
    let class = &object.class;
    let napping = nap(&server, &object, 5_000, |call| {
        call.header("x-request-timeout-ms", 60_000)
    })
    .await;
    let location = accepted(&later(add(&object, 2)).send().await);
    assert_eq!(read_invocation(class, &location).await["state"], "pending");
    // a wait that is too short returns the state, after its full time
    let begin = Instant::now();
    let reply = class
        .http
        .get(format!("{location}?wait=300ms"))
        .send()
        .await
        .expect(200);
    assert_eq!(reply.json()["state"], "pending", "it waits for its turn");
    assert!(begin.elapsed() >= Duration::from_millis(300));
    // The longest wait outlasts the patience of the test, so only the end of the call can end it in
    // time.
    let longest = format!("{location}?wait={INVOCATION_WAIT_MS_MAX}ms");
    let reply = timeout(PATIENCE, class.http.get(longest).send())
        .await
        .expect("the wait ends when the call is done");
    assert_eq!(reply.expect(200).json()["result"], 2);
    napping.await.unwrap().expect(204);
    // the first call is running, and the next one waits
    let napping = nap(&server, &object, 5_000, later).await.await.unwrap();
    let next = accepted(&later(add(&object, 2)).send().await);
    let napping = accepted(&napping);
    assert_eq!(read_invocation(class, &napping).await["state"], "running");
    assert_eq!(read_invocation(class, &next).await["state"], "pending");
    assert_eq!(decided(class, &next).await["result"], 4);
    assert_eq!(read_invocation(class, &napping).await["state"], "done");
}

async fn invalid_call_is_not_accepted(server: Server) {
    let object = fresh(&server, "[class.limits]\npayload_kib = 4\n").await;
    later(object.method("no-such"))
        .send()
        .await
        .problem(Code::NotFound);
    later(object.class.function("no-such"))
        .send()
        .await
        .problem(Code::NotFound);
    let absent = Class {
        http: object.class.http.clone(),
        name: "NotThere".into(),
    };
    later(absent.object("o").method("add"))
        .send()
        .await
        .problem(Code::NotFound);
    let letters = |bytes: usize| {
        let token = "x".repeat(bytes - "{\"token\":\"\"}".len());
        later(object.method("append").json(&json!({ "token": token })))
    };
    letters(4 * 1024 + 1)
        .send()
        .await
        .problem(Code::PayloadTooLarge);
    // at the limit it is accepted, although the function later fails on the long key
    accepted(&letters(4 * 1024).send().await);
    let query = format!("{}/invoke/value?consistency=stale", object.path());
    later(object.class.http.post(query))
        .send()
        .await
        .problem(Code::Invalid);
}

async fn oversized_result_is_not_stored(server: Server) {
    let object = fresh(&server, "[class.limits]\npayload_kib = 4096\n").await;
    let letters = |bytes: usize| later(object.method("letters").json(&json!({ "bytes": bytes })));
    let location = accepted(&letters(1024 * 1024 + 1).send().await);
    let invocation = decided(&object.class, &location).await;
    assert_eq!(
        (&invocation["state"], invocation.get("result")),
        (&json!("done"), None)
    );
    assert_eq!(invocation["problem"]["code"], "payload-too-large");
    let detail = invocation["problem"]["detail"].as_str().unwrap();
    assert!(
        detail.contains("1048579 bytes") && detail.contains("too large to be stored"),
        "{detail}"
    );
    assert_eq!(
        object.fields().await,
        json!({ "dirty": 1 }),
        "it took effect"
    );
    let location = accepted(&letters(1024 * 1024 - 64).send().await);
    assert_eq!(
        decided(&object.class, &location).await["result"]
            .as_str()
            .unwrap()
            .len(),
        1024 * 1024 - 64
    );
}

async fn cancelled_call_lets_those_behind_it_run(server: Server) {
    let object = fresh(&server, "[class.messages]\nattempts = 100\n").await;
    let class = &object.class;
    let stuck = accepted(&later(object.method("explode")).send().await);
    let queued = accepted(&later(add(&object, 1)).send().await);
    let last = accepted(&later(add(&object, 2)).send().await);
    let pending = eventually("two attempts have failed", || async {
        let invocation = read_invocation(class, &stuck).await;
        (invocation["attempts"].as_u64() >= Some(2)).then_some(invocation)
    })
    .await;
    assert!(
        ["pending", "running"].contains(&pending["state"].as_str().unwrap()),
        "{pending}"
    );
    assert_eq!(pending["problem"]["code"], "trap", "{pending}");
    // one that waits behind another, and the one that all wait for
    for location in [&queued, &stuck, &stuck] {
        let cancelled = class
            .http
            .post(format!("{location}/cancel"))
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(
            (&cancelled["state"], &cancelled["problem"]["code"]),
            (&json!("failed"), &json!("conflict"))
        );
    }
    assert_eq!(decided(class, &last).await["result"], 2);
    assert_eq!(object.fields().await, json!({ "n": 2 }));
    // a finished call keeps its outcome
    let id = last.rsplit('/').next().unwrap();
    assert_eq!(
        server.cli(&["work", "cancel", "--call", id]).await.ok(),
        "done\n"
    );
}
