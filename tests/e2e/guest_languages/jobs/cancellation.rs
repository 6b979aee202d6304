//! A cancellation interrupts waiting and never work, also in children.

use oprc_tests::saga::{call, notes, send, start};
use oprc_tests::{Class, ModelServer, eventually};
use serde_json::json;

use super::fixture::{
    DAY_MS, assert_notes, assert_result, assert_undone, failure, pair, waits_for,
};

pub(super) async fn check(class: &Class, model: &ModelServer) {
    order_is_charged_and_shipped_or_neither(class, model).await;
    cancellation_is_compensated(class, model).await;
    child_compensates_before_its_parent_goes_on(class).await;
    refund_is_retried_after_a_cancellation(class, model).await;
    deletion_waits_for_the_compensation(class).await;
}

/// How an order ships, the answers to its requests, and its steps. An answer `stop` never comes.
/// The order is cancelled during each request among the first ones in turn, up to the number.
const ORDERS: [(&str, &str, usize, &str); 6] = [
    ("at once", "yes yes yes", 3, "card,ship,unlock"),
    ("at once", "no yes yes yes", 4, "fallback,ship,unlock"),
    (
        "at once",
        "no yes no yes yes yes",
        6,
        "fallback,function-error,refund,release,unlock",
    ),
    (
        "waits",
        "yes yes yes yes",
        1,
        "card,cancelled,refund,release,unlock",
    ),
    (
        "waits",
        "no yes yes yes yes",
        2,
        "fallback,cancelled,refund,release,unlock",
    ),
    (
        "interruptible",
        "no yes stop yes yes yes",
        3,
        "fallback,cancelled,refund,release,unlock",
    ),
];

async fn order_is_charged_and_shipped_or_neither(class: &Class, model: &ModelServer) {
    for (row, (how, answers, cancellations, steps)) in ORDERS.into_iter().enumerate() {
        for cancelled_at in 0..cancellations {
            let object = class.object(format!("order-{row}-{cancelled_at}"));
            let workflow = start(&object, "order", json!([model.url(), how])).await;
            for (at, answer) in answers.split(' ').enumerate() {
                // An interruptible step that begins after the cancellation sends nothing.
                if answer == "stop" && at > cancelled_at {
                    continue;
                }
                let mut request = model.request().await;
                if at == cancelled_at {
                    send(|| class.http.post(format!("{workflow}/cancel"))).await;
                }
                if answer == "stop" {
                    request.closed().await;
                } else {
                    request.send(answer).await;
                    request.finish().await;
                }
            }

            assert_result(class, &workflow, steps).await;
            let path = format!("{}/work?state=done&object={}", class.path(), object.id);
            let listed = send(|| class.http.get(&path)).await.json();
            let is_too_late = !steps.contains("cancelled");
            assert_eq!(
                listed["items"][0]["cancelled_too_late"], is_too_late,
                "{listed}"
            );
        }
    }
}

async fn cancellation_is_compensated(class: &Class, model: &ModelServer) {
    let (object, peer) = pair(class, "by-client");
    let workflow = start(&object, "checkout", json!([peer.id, model.url(), DAY_MS])).await;
    let charge = model.request().await;
    send(|| class.http.post(format!("{workflow}/cancel"))).await;
    charge.finish().await;
    assert_undone(&object, &peer, &workflow, "cancelled").await;

    let (object, peer) = pair(class, "by-method");
    let workflow = start(&object, "checkout", json!([peer.id, "ok", DAY_MS])).await;
    waits_for(&object, "shipped").await;
    let invocation = send(|| class.http.get(&workflow)).await.json();
    assert_eq!(invocation["state"], "running");
    call(&object, "give-up", json!([])).await;
    assert_undone(&object, &peer, &workflow, "cancelled").await;

    // This workflow does not catch the cancellation.
    let workflow = start(&object, "relay", json!([peer.id])).await;
    waits_for(&object, "s1").await;
    call(&object, "give-up", json!([])).await;
    failure(class, &workflow, "conflict").await;
}

async fn child_compensates_before_its_parent_goes_on(class: &Class) {
    let (object, child) = pair(class, "parent");
    let workflow = start(&object, "parent", json!([child.id])).await;
    waits_for(&child, "shipped").await;
    call(&object, "give-up", json!([])).await;

    // The child catches its cancellation and returns, so its step keeps that result.
    assert_result(class, &workflow, "undone:cancelled").await;
    assert_eq!(notes(&object, 0).await, json!(["reserve", "release"]));
    assert_eq!(notes(&child, 0).await, json!(["undone"]));
}

async fn refund_is_retried_after_a_cancellation(class: &Class, model: &ModelServer) {
    for how in ["caught", "explicit"] {
        let object = class.object(how);
        let workflow = start(&object, "refund", json!([model.url(), how])).await;
        let first_attempt = model.request().await;
        send(|| class.http.post(format!("{workflow}/cancel"))).await;
        drop(first_attempt);
        model.request().await.finish().await;

        // The cancellation fails the wait that follows the refund.
        failure(class, &workflow, "conflict").await;
        assert_notes(&object, &["refunded"]).await;
    }
}

async fn deletion_waits_for_the_compensation(class: &Class) {
    let (object, peer) = pair(class, "deleted");
    start(&object, "checkout", json!([peer.id, "ok", DAY_MS])).await;
    waits_for(&object, "shipped").await;
    send(|| object.delete()).await.expect(202);
    eventually("the object is deleted", || async {
        (class.http.get(object.path()).send().await.status == 404).then_some(())
    })
    .await;
    assert_eq!(notes(&peer, 0).await, json!(["reserve", "release"]));
}
