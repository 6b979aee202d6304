//! The deadline of a call applies while it runs, waits for its object, or is in transit. A call
//! whose deadline expires in the queue never runs.

use std::time::Duration;

use oprc_tests::{Class, Object, Server, both, embedded, guests};
use oprc_types::error::Code;
use oprc_types::limits::DEADLINE_MS_DEFAULT;
use serde_json::json;

both!(
    while_running,
    while_waiting,
    disconnect_drops_a_waiting_call
);
embedded!(long_turn_has_its_time, malformed);

async fn sleepy(server: &Server) -> Object {
    Class::deploy(
        server,
        "Sleepy",
        guests::prober(),
        "[class.limits]\nwall_ms = 60000",
    )
    .await
    .object("o")
}

async fn while_running(server: Server) {
    let object = sleepy(&server).await;
    // Without the deadline, only the wall time limit would end this nap, with another code.
    let nap = object
        .method("nap")
        .json(&json!({ "ms": 3_600_000 }))
        .header("x-request-timeout-ms", 300);
    nap.send().await.problem(Code::Deadline);
    // The turn has ended: it wrote nothing, and the object is free before the wall time limit would
    // free it.
    object.get().await.problem(Code::NotFound);
    let add = object
        .method("add")
        .json(&json!({ "by": 1 }))
        .header("x-request-timeout-ms", 45_000);
    assert_eq!(add.send().await.expect(200).version(), 1);
}

async fn while_waiting(server: Server) {
    let object = sleepy(&server).await;
    let nap = tokio::spawn({
        let nap = object
            .method("nap")
            .json(&json!({ "ms": 6000 }))
            .header("x-request-timeout-ms", 60_000);
        async move { nap.send().await.expect(204) }
    });
    server
        .logged(&["napping for 6000 ms", &object.class.name])
        .await;
    let calls = [
        object.method("add").json(&json!({ "by": 1 })),
        object.patch(&json!({ "n": 1 })),
        object.field("PUT", "n").octets("1"),
        object.delete(),
    ];
    let calls = calls.map(|call| call.header("x-request-timeout-ms", 300).send());
    for refused in futures::future::join_all(calls).await {
        refused.problem(Code::Deadline);
    }
    assert!(
        !nap.is_finished(),
        "they did not wait for the turn before them"
    );
    nap.await.unwrap();
    // turns run in order, so the expired calls would have run before this one
    let seen = object
        .invoke(
            "run",
            json!([[{ "scan": ["", "", 10] }, { "set": ["end", "1"] }]]),
        )
        .await
        .expect(200);
    assert_eq!(
        (seen.json(), seen.version()),
        (json!(["dirty=1", "ok"]), 2),
        "none of them ran afterwards"
    );
}

/// A waiting call is dropped when its client disconnects.
async fn disconnect_drops_a_waiting_call(server: Server) {
    let object = sleepy(&server).await;
    let nap = tokio::spawn({
        let nap = object
            .method("nap")
            .json(&json!({ "ms": 6000 }))
            .header("x-request-timeout-ms", 60_000);
        async move { nap.send().await.expect(204) }
    });
    server
        .logged(&["napping for 6000 ms", &object.class.name])
        .await;
    let waiting = object.method("append").json(&json!({ "token": "hung-up" }));
    let hung_up = tokio::time::timeout(Duration::from_millis(300), waiting.try_send()).await;
    assert!(hung_up.is_err(), "it waited: {hung_up:?}");
    nap.await.unwrap();
    let seen = object
        .invoke("run", json!([[{ "get": "t/hung-up" }]]))
        .await
        .expect(200)
        .json();
    assert_eq!(seen, json!(["none"]));
}

/// Without a deadline from its client, a call may take longer than the default one, if its class
/// allows that.
async fn long_turn_has_its_time(server: Server) {
    let object = sleepy(&server).await;
    object
        .invoke("nap", json!({ "ms": DEADLINE_MS_DEFAULT + 500 }))
        .await
        .expect(204);
}

async fn malformed(server: Server) {
    let object = sleepy(&server).await;
    for bad in [
        "",
        "x",
        "-1",
        "1.5",
        "1s",
        "0",
        "120001",
        "99999999999999999999",
    ] {
        let call = object
            .method("add")
            .json(&json!({ "by": 1 }))
            .header("x-request-timeout-ms", bad);
        call.send().await.problem(Code::Invalid);
        let get = object
            .class
            .http
            .get(object.path())
            .header("x-request-timeout-ms", bad);
        get.send().await.problem(Code::Invalid);
    }
    object.get().await.problem(Code::NotFound);
}
