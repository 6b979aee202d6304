//! Only an own error or a timeout fails a step. An accident is retried, and then pauses it.

use oprc_tests::saga::{send, start};
use oprc_tests::{Class, ModelServer};
use serde_json::json;

use super::fixture::{
    DAY_MS, assert_notes, assert_paused, assert_result, assert_undone, failure, listed, notify,
    pair, retry, total,
};

pub(super) async fn check(class: &Class, model: &ModelServer) {
    failed_steps_are_compensated(class).await;
    errors_end_a_workflow_and_keep_its_steps(class).await;
    outage_pauses_a_step_until_a_retry(class, model).await;
    step_can_have_more_attempts_than_its_class(class, model).await;
    uncaught_timeout_is_listed_with_its_steps(class).await;
}

async fn failed_steps_are_compensated(class: &Class) {
    for (mode, code) in [("refuse", "function-error"), ("ok", "timeout")] {
        let (object, peer) = pair(class, code);
        let workflow = start(&object, "checkout", json!([peer.id, mode, 20])).await;
        assert_undone(&object, &peer, &workflow, code).await;
    }
}

async fn errors_end_a_workflow_and_keep_its_steps(class: &Class) {
    for how in ["uncaught", "own"] {
        let object = class.object(how);
        let workflow = start(&object, "wrong", json!([how])).await;
        let problem = failure(class, &workflow, "function-error").await;
        assert_eq!(problem["error"], "refused", "{problem}");
        assert_eq!(total(&object).await, 1, "{how}");
    }
}

/// The class allows two attempts, and `checkout` compensates each failure that it sees.
async fn outage_pauses_a_step_until_a_retry(class: &Class, model: &ModelServer) {
    let (object, peer) = pair(class, "outage");
    let workflow = start(&object, "checkout", json!([peer.id, model.url(), DAY_MS])).await;
    // A dropped request breaks its connection.
    let key = model.request().await.key;
    drop(model.request().await);
    let paused = assert_paused(&object, "trap", &[]).await;
    assert_eq!(paused["step"], "charge");
    assert_eq!(paused["attempts"], 2);
    let invocation = send(|| class.http.get(&workflow)).await.json();
    assert_eq!(invocation["state"], "paused");

    notify(&object, "shipped", "parcel").await;
    retry(&object).await;
    let charge = model.request().await;
    assert_eq!(charge.key, key);
    charge.finish().await;
    assert_result(class, &workflow, "1:0:parcel:v1").await;
    assert_notes(&peer, &["reserve"]).await;
}

async fn step_can_have_more_attempts_than_its_class(class: &Class, model: &ModelServer) {
    let object = class.object("patient");
    let workflow = start(&object, "limited", json!([model.url(), 3, DAY_MS])).await;
    for _ in 0..2 {
        drop(model.request().await);
    }
    let charge = model.request().await;
    let retrying = listed(&object, "step", "charge").await;
    assert_eq!(retrying["problem"]["code"], "trap", "{retrying}");
    charge.finish().await;
    assert_result(class, &workflow, "0").await;
}

async fn uncaught_timeout_is_listed_with_its_steps(class: &Class) {
    let object = class.object("late");
    start(&object, "limited", json!(["bug", 1, 100])).await;
    let failed = listed(&object, "state", "failed").await;
    let detail = failed["problem"]["detail"].to_string();
    assert!(detail.contains("not handled this timeout"), "{failed}");

    let id = failed["id"].as_str().unwrap();
    let path = format!("{}/work/{id}?kind=workflow&object=late", class.path());
    let shown = send(|| class.http.get(&path)).await.json();
    assert_eq!(shown["steps"][0]["name"], "charge", "{shown}");
}
