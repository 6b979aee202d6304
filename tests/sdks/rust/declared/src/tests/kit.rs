//! The test kit with the tasks, workflows and users of other projects. `tests/saga` and
//! `tests/diary` are links to the guests of these names.

use std::path::Path;
use std::time::Duration;

use oprc::testing::TestServer;
use oprc::{User, json};

use super::code;

const DAY_MS: u64 = 86_400_000;

#[oprc::interface]
trait Saga {
    fn begin(&mut self, mode: &str);
    fn notes(&self) -> Vec<String>;
    #[workflow]
    fn checkout(&mut self, peer: &str, mode: &str, patience: u64) -> String;
    #[workflow]
    fn wrong(&mut self, how: &str) -> Result<String, String>;
}

#[oprc::interface]
trait Diary {
    fn take_over(&mut self);
    fn housekeeping(&mut self);
    fn note(&mut self, text: &str) -> String;
    fn recall(&self) -> String;
    fn burn(&mut self, erase: bool);
    #[workflow]
    fn seal(&mut self);
    fn who_am_i() -> [String; 2];
}

#[test]
fn tasks_and_workflows_are_under_the_control_of_the_test() {
    let server = TestServer::start(&[Path::new("tests/saga")]);
    server.at::<Saga>("s").begin("ok");
    server.wait_until_idle();
    assert_eq!(server.at::<Saga>("s").notes(), ["job:ok:done"]);
    for (token, event) in ["a", "b"].into_iter().zip(server.events::<Saga>("s")) {
        assert_eq!((&*event.topic, event.payload), ("token", token.into()));
        assert_eq!(event.task, Some(("job".to_owned(), 1)));
    }

    let workflows = server.workflow::<Saga>("s");
    let [cancelled, late] = [(); 2].map(|()| workflows.checkout("peer", "ok", DAY_MS));
    server.wait_until_idle();
    cancelled.cancel();
    assert_eq!(cancelled.result(), Ok("undone:cancelled".to_owned()));
    assert_eq!(late.state(), "running");
    server.advance(Duration::from_millis(DAY_MS));
    assert_eq!(late.state(), "done");
    assert_eq!(late.result(), Ok("undone:timeout".to_owned()));

    assert_eq!(
        workflows.wrong("own").result(),
        Ok(Err("refused".to_owned()))
    );
}

#[test]
fn users_get_the_rules_of_production() {
    let server = TestServer::start(&[Path::new("tests/diary")]);
    let [ann, bob, mutating] = ["ann", "bob", "mutating"].map(|user| server.as_user(user));

    assert_eq!(code(mutating.try_at::<Diary>("d").take_over()), "denied");
    ann.at::<Diary>("d").take_over();
    assert_eq!(code(ann.try_at::<Diary>("d").housekeeping()), "denied");
    assert_eq!(code(bob.try_at::<Diary>("d").take_over()), "denied");
    let sealing = ann.workflow::<Diary>("d").seal();
    server.wait_until_idle();
    server.advance(Duration::from_millis(DAY_MS));
    assert_eq!(sealing.result(), Ok(()));

    for (owner, heir, erase) in [(&ann, &bob, false), (&bob, &ann, true)] {
        let [owner, heir] = [owner, heir].map(|user| user.at::<Diary>("d"));
        owner.note("private");
        owner.burn(erase);
        heir.take_over();
        assert_eq!(heir.recall(), "");
    }

    let cy = server.as_user(User {
        id: "cy".to_owned(),
        claims: json!({ "email": "cy@example.com" }),
    });
    assert_eq!(cy.functions::<Diary>().who_am_i(), ["cy", "cy@example.com"]);
}
