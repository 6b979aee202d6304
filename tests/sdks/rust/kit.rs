//! The test kit with tasks and workflows. `tests/saga` of the project is a link to the guest of
//! that name.

use std::path::Path;
use std::time::Duration;

use oprc_sdk::CallError;
use oprc_sdk::testing::TestServer;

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
