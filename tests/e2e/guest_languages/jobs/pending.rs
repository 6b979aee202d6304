//! No signal and no step is dropped silently.

use oprc_tests::saga::start;
use oprc_tests::{Class, ModelServer};
use serde_json::json;

use super::fixture::{
    DAY_MS, assert_notes, assert_paused, assert_refused, assert_result, listed, notify, pair,
    total, waits_for,
};

pub(super) async fn check(class: &Class, model: &ModelServer) {
    early_signal_is_kept(class, model).await;
    loser_of_a_race_takes_no_signal(class).await;
    approval_between_two_races_arrives(class).await;
    loop_handles_each_signal_once(class).await;
    step_that_nothing_awaits_is_an_error(class).await;
    abandoned_step_and_sibling_of_a_failure_are_no_error(class).await;
}

async fn early_signal_is_kept(class: &Class, model: &ModelServer) {
    let (object, peer) = pair(class, "early");
    notify(&object, "shipped", "before the workflow").await;
    let workflow = start(&object, "checkout", json!([peer.id, model.url(), DAY_MS])).await;
    let charge = model.request().await;
    notify(&object, "shipped", "first").await;
    notify(&object, "shipped", "second").await;
    charge.finish().await;
    assert_result(class, &workflow, "1:0:first:v1").await;
    assert_eq!(total(&object).await, 2);
    assert_notes(&peer, &["reserve"]).await;
}

async fn loser_of_a_race_takes_no_signal(class: &Class) {
    for winner in ["left", "right"] {
        let (object, peer) = pair(class, winner);
        let workflow = start(&object, "fan", json!([peer.id])).await;
        notify(&object, winner, "first").await;
        notify(&object, "left", "second").await;
        assert_result(class, &workflow, "a,b,first,second").await;
        assert_notes(&peer, &["a", "b"]).await;
    }
}

async fn approval_between_two_races_arrives(class: &Class) {
    for how in ["fresh", "reused", "native"] {
        let object = class.object(how);
        let workflow = start(&object, "approval", json!([how])).await;
        notify(&object, "remind", "").await;
        waits_for(&object, "resume 0").await;
        notify(&object, "approve", "yes").await;
        notify(&object, "resume", "").await;
        assert_result(class, &workflow, "1:yes").await;
    }
}

/// All jobs wait before the first round takes one, so it has to pass on the others.
async fn loop_handles_each_signal_once(class: &Class) {
    const JOBS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    for how in ["new", "message"] {
        let object = class.object(how);
        let workflow = start(&object, "rounds", json!([how, 3])).await;
        let first = listed(&object, "step", "go").await;
        for job in JOBS {
            notify(&object, "job", job).await;
        }
        for _ in 0..3 {
            notify(&object, "go", "").await;
        }

        let result = match how {
            "new" => first["id"].as_str().unwrap(),
            _ => "handed over",
        };
        assert_result(class, &workflow, result).await;
        assert_notes(&object, &JOBS).await;
    }
}

async fn step_that_nothing_awaits_is_an_error(class: &Class) {
    let words = ["`mail`", "abandon"];
    assert_refused(class, "unawaited", &words).await;

    let object = class.object("forgotten");
    start(&object, "wrong", json!(["forgotten"])).await;
    waits_for(&object, "go").await;
    notify(&object, "go", "").await;
    assert_paused(&object, "invalid", &words).await;
}

async fn abandoned_step_and_sibling_of_a_failure_are_no_error(class: &Class) {
    let object = class.object("left-over");
    let workflow = start(&object, "wrong", json!(["abandoned"])).await;
    assert_result(class, &workflow, "abandoned").await;
    let workflow = start(&object, "siblings", json!([])).await;
    assert_result(class, &workflow, "function-error").await;
}
