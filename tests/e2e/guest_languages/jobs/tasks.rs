//! Tasks and replies, and the idempotency keys of tasks.

use oprc_tests::saga::{call, outcome, send, start};
use oprc_tests::{Class, ModelServer};
use serde_json::json;

use super::fixture::{DAY_MS, assert_notes, assert_result, pair, tokens, watch};

pub(super) async fn check(class: &Class, model: &ModelServer) {
    tasks_and_requests_get_one_reply(class).await;
    task_streams_until_it_ends_or_is_cancelled(class, model).await;
    key_belongs_to_its_request(class, model).await;
    task_has_its_own_id_in_all_attempts(class).await;
}

async fn tasks_and_requests_get_one_reply(class: &Class) {
    let (object, peer) = pair(class, "replies");
    let mut expected = Vec::new();
    for (method, arguments, reply) in [
        ("begin", json!(["ok"]), "job:ok:done"),
        ("begin", json!(["refuse"]), "job:function-error:refused"),
        ("begin", json!(["flaky"]), "job:ok:attempt 2"),
        // The manifest does not allow this origin, so each attempt traps.
        ("begin", json!(["http://127.0.0.1:1"]), "job:trap"),
        ("ask", json!([peer.id, "hi"]), "ask:ok:hi"),
        ("ask", json!([peer.id, "bad"]), "ask:function-error:refused"),
    ] {
        call(&object, method, arguments).await;
        expected.push(reply);
        assert_notes(&object, &expected).await;
    }
    assert_notes(&peer, &["hi"]).await;
    let path = format!("{}/work?state=dead-letter", class.path());
    let dead_letters = send(|| class.http.get(&path)).await.json();
    assert_eq!(dead_letters["items"], json!([]));
}

async fn task_streams_until_it_ends_or_is_cancelled(class: &Class, model: &ModelServer) {
    let object = class.object("stream");
    let mut events = watch(&object).await;
    call(&object, "begin", json!([model.url()])).await;
    let mut request = model.request().await;
    for line in ["one", "två"] {
        request.send(line).await;
        assert_eq!(tokens(&mut events, 1).await, [line]);
    }
    call(&object, "note", json!(["free"])).await;
    request.finish().await;
    assert_notes(&object, &["free", "job:ok:2"]).await;

    call(&object, "begin", json!([model.url()])).await;
    let request = model.request().await;
    call(&object, "stop", json!([])).await;
    request.closed().await;
    assert_notes(&object, &["free", "job:ok:2", "job:cancelled"]).await;
}

async fn key_belongs_to_its_request(class: &Class, model: &ModelServer) {
    let mode = format!("pay {}", model.url());
    let workflow = start(&class.object("payer"), "limited", json!([mode, 2, DAY_MS])).await;
    let mut keys = Vec::new();
    for _ in 0..4 {
        let payment = model.request().await;
        keys.push(payment.key.clone());
        payment.finish().await;
    }
    assert_result(class, &workflow, "paid").await;

    let [ann, bob, bob_again, ann_again]: [String; 4] = keys.try_into().unwrap();
    assert_ne!(ann, bob);
    assert_eq!((ann, bob), (ann_again, bob_again));
}

async fn task_has_its_own_id_in_all_attempts(class: &Class) {
    let mut ids = Vec::new();
    for name in ["first-id", "second-id"] {
        let object = class.object(name);
        let workflow = start(&object, "limited", json!(["id", 2, DAY_MS])).await;
        let id = outcome(class, &workflow).await["result"].take();
        let of_attempts = tokens(&mut watch(&object).await, 2).await;
        assert_eq!(json!(of_attempts), json!([id, id]));
        ids.push(id);
    }
    assert_ne!(ids[0], ids[1]);
}
