//! The test kit with tasks, workflows and users. `tests/saga` and `tests/diary` of the project are
//! links to the guests of these names.

use std::path::Path;
use std::time::Duration;

use oprc_sdk::testing::{TestObject, TestServer};
use oprc_sdk::{CallError, Json};

const DAY_MS: u64 = 86_400_000;

#[test]
fn tasks_and_workflows_are_under_the_control_of_the_test() {
    let server = TestServer::start(&[Path::new("tests/saga")]);
    let saga = server.object("Saga");
    saga.call::<()>("begin", ("ok",)).unwrap();
    server.wait_until_idle();
    assert_eq!(saga.call("notes", ()), Ok(["job:ok:done".to_owned()]));
    for (token, event) in ["a", "b"].into_iter().zip(saga.events()) {
        assert_eq!((&*event.topic, event.payload), ("token", token.into()));
        assert_eq!(event.task, Some(("job".to_owned(), 1)));
    }

    let [cancelled, late] = [(); 2].map(|()| saga.start("checkout", ("peer", "ok", DAY_MS)));
    server.wait_until_idle();
    cancelled.cancel();
    assert_eq!(cancelled.result(), Ok("undone:cancelled".to_owned()));
    assert_eq!(late.state(), "running");
    server.advance(Duration::from_millis(DAY_MS));
    assert_eq!(late.state(), "done");
    assert_eq!(late.result(), Ok("undone:timeout".to_owned()));

    let refused = CallError::Method("\"refused\"".to_owned());
    assert_eq!(saga.call::<String>("wrong", ("own",)), Err(refused));
}

#[test]
fn users_get_the_rules_of_production() {
    let server = TestServer::start(&[Path::new("tests/diary")]);
    let [ann, bob, mutating] =
        ["ann", "bob", "mutating"].map(|user| server.as_user(user).object_with_id("Diary", "d"));

    ann.call::<()>("take-over", ()).unwrap();
    assert_denied(&ann, "housekeeping");
    assert_denied(&bob, "take-over");
    assert_denied(&mutating, "take-over");
    let sealing = ann.start("seal", ());
    server.wait_until_idle();
    server.advance(Duration::from_millis(DAY_MS));
    assert_eq!(sealing.result(), Ok(()));

    for (owner, heir, erase) in [(&ann, &bob, false), (&bob, &ann, true)] {
        owner.call::<String>("note", ("private",)).unwrap();
        owner.call::<()>("burn", (erase,)).unwrap();
        heir.call::<()>("take-over", ()).unwrap();
        assert_eq!(heir.call("recall", ()), Ok(String::new()));
    }

    let claims = Json::from_iter([("sub", "cy"), ("email", "cy@example.com")]);
    let known: [String; 2] = server
        .as_user(claims)
        .call("Diary", "who-am-i", ())
        .unwrap();
    assert_eq!(known, ["cy", "cy@example.com"]);
}

#[track_caller]
fn assert_denied(diary: &TestObject<'_>, method: &str) {
    let result = diary.call::<Json>(method, ());
    let is_denied = matches!(&result, Err(CallError::Problem { code, .. }) if code == "denied");
    assert!(is_denied, "{result:?}");
}
