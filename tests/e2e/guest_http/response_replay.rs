//! A turn that got a response and then called another object is finished with this response, and
//! its request is sent once.

use oprc_tests::{
    Call, Class, HttpOrigin, Kind, Object, Server, embedded, eventually, guests, run,
};
use serde_json::{Value, json};

use crate::durable::nested_call_crashes::dies_at;

async fn deploy(server: &Server, origin: &HttpOrigin) -> Class {
    let manifest = format!("[class.allow]\nhttp = {:?}", [origin.url()]);
    Class::deploy(server, "Web", guests::web(), &manifest).await
}

fn post(origin: &HttpOrigin, path: &str) -> Value {
    json!({ "method": "POST", "url": origin.url() + path, "headers": [], "body": "" })
}

/// A call of `from` that sends `wish`, and then calls a method of `to`.
fn fetch_and_call(
    from: &Object,
    wish: &Value,
    patience_ms: u64,
    to: &Object,
    method: &str,
    payload: &Value,
) -> Call {
    let arguments = json!({
        "wish": wish, "patience-ms": patience_ms,
        "class": to.class.name, "id": to.id, "method": method, "payload": payload.to_string(),
    });
    from.method("fetch-and-call")
        .json(&arguments)
        .header("idempotency-key", "k")
}

async fn killed_turn_ends_with_the_first_response(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, &origin).await;
    let a = class.object("a");
    let b = class.object("b");
    // b sends a request of its own. It shows that a's call has left, and gets no response before
    // the kill.
    let payload = json!({ "wish": post(&origin, "/slow-once") });
    let call = fetch_and_call(
        &a,
        &post(&origin, "/count"),
        5_000,
        &b,
        "fetch-and-count",
        &payload,
    );
    let lost = tokio::spawn(call.clone().try_send());
    eventually("a has called b", || async {
        (origin.received("/slow-once").len() == 1).then_some(())
    })
    .await;
    server.kill_host();
    server.launch().await;
    drop(lost.await.unwrap());
    eventually("the turn is finished", || async {
        (a.get().await.status == 200).then_some(())
    })
    .await;
    assert_eq!(call.send().await.expect(200).json(), "200 1");
    assert_eq!(
        origin.received("/count").len(),
        1,
        "the response is recorded"
    );
    assert_eq!(
        (a.fields().await, b.fields().await),
        (json!({ "calls": 1 }), json!({ "before": 1, "calls": 1 }))
    );
}

#[test]
fn replay_takes_the_same_branch_although_the_response_is_faster() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let class = deploy(&server, &origin).await;
        let a = class.object("a");
        let b = class.object("b");
        let payload = json!({ "key": "x", "value": "1" });
        let call = fetch_and_call(&a, &post(&origin, "/slow-once"), 200, &b, "put", &payload);
        dies_at(&server, "after-call:1", async || {
            drop(call.clone().try_send().await);
        })
        .await;
        assert_eq!(call.send().await.expect(200).json(), "late");
        let keys: Vec<_> = origin
            .received("/slow-once")
            .into_iter()
            .map(|request| request.headers["idempotency-key"].clone())
            .collect();
        assert_eq!(
            (keys.len(), &keys[0]),
            (2, &keys[1]),
            "a request without a response is sent again"
        );
    });
}

embedded!(killed_turn_ends_with_the_first_response);
