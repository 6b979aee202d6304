//! What only a unit test has, and what it refuses.

use std::time::{Duration, UNIX_EPOCH};

use oprc::{Class, Due, context, testing};

use crate::item::Item;
use crate::notebook::Notebook;

#[oprc::interface]
trait Elsewhere {
    fn ping(&mut self);
}

#[test]
fn clock_moves_only_with_the_test() {
    testing::set_time(UNIX_EPOCH);
    testing::advance(Duration::from_secs(5));
    assert_eq!(context::now(), UNIX_EPOCH + Duration::from_secs(5));
}

#[test]
fn plain_struct_needs_no_host() {
    let mut book = Notebook::default();
    book.write("x", Some("one")).unwrap();
    assert_eq!(book.contents(), r#"{"x": "one"} [1] ["x"] | {} [] []"#);
}

#[test]
#[should_panic(expected = "call it through its class")]
fn plain_struct_has_no_timers() {
    Notebook::default().drop_plan();
}

#[test]
#[should_panic(expected = "cannot call Elsewhere, which is no class of this crate")]
fn class_of_another_project_is_refused() {
    let _ = Elsewhere::try_at("a").ping();
}

#[test]
#[should_panic(expected = "cannot run the workflow Item.replenish")]
fn workflow_is_refused_when_it_would_run() {
    testing::with_state("tea", |_: &mut Item| {
        Item::message("tea", Due::Now).replenish(1)
    });
    testing::advance(Duration::ZERO);
}

#[test]
#[should_panic(expected = "has changed further objects before it failed")]
fn failure_that_ends_a_transaction_on_a_server_is_refused() {
    Notebook::at("a").ignore_failure("b", "c");
}

#[test]
#[should_panic(expected = "`oprc::testing::set_config`")]
fn configuration_that_is_not_set_is_refused() {
    oprc::config("LIMIT");
}
