//! Queries that see the changes of their own method, and unique indexes.

use std::path::Path;
use std::time::Duration;

use oprc::testing::{TestServer, unique_id};

use crate::booking::Booking;

#[test]
fn third_booking_finds_the_show_sold_out() {
    let (server, show) = (TestServer::shared(), unique_id());
    let ids = ["a", "b", "c"].map(|seat| format!("{show}-{seat}"));
    let results = (ids.each_ref()).map(|id| server.at::<Booking>(id).book(show.clone()));
    assert_eq!(results, [Ok(()), Ok(()), Err("sold out".to_owned())]);

    let [all, paged] = server.functions::<Booking>().ids(&show);
    assert_eq!((&all[..], &paged[..]), (&ids[..2], &ids[..2]));
}

#[test]
fn helpers_callees_and_steps_see_the_changes() {
    let (server, show) = (TestServer::shared(), unique_id());
    let counts = server.at::<Booking>(unique_id()).count_around(&show);
    assert_eq!(counts, [0, 1, 1, 1, 1, 1]);
    let booking = server.workflow::<Booking>(unique_id()).book_in_step(&show);
    assert_eq!(booking.result(), Ok(2));
}

#[test]
fn query_leaves_lazy_fields_maps_and_expiries_intact() {
    // of its own, because the test moves the clock
    let server = TestServer::start(&[Path::new(".")]);
    let large = "x".repeat(70_000);
    let [first, second] = ["a", "b"].map(|id| server.at::<Booking>(id));
    let seen = first.annotate("one", large.clone());
    assert!(seen == (large.clone(), Some(1), String::new()));
    assert!(first.annotate("one", "new".to_owned()) == ("new".to_owned(), Some(2), large));

    second.annotate("two", "only".to_owned());
    assert_eq!([first.note(), second.note()], ["new", "only"]);
    server.advance(Duration::from_hours(2));
    assert_eq!([first.note(), second.note()], ["", ""]);
}

#[test]
fn query_that_cannot_see_a_change_fails_the_method() {
    let (server, id, show) = (TestServer::shared(), unique_id(), unique_id());
    let booking = server.try_at::<Booking>(&id);
    assert_eq!(booking.count_unseen(&show, false), Ok(0));
    let error = booking.count_unseen(&show, true).unwrap_err().to_string();
    assert!(error.contains("oprc::with_changes"), "{error}");
    assert_eq!(server.functions::<Booking>().count(&show), 0);

    let error = booking.cancel_and_count().unwrap_err().to_string();
    assert!(error.contains("before `delete_object`"), "{error}");
}

#[test]
fn caller_recognizes_a_unique_violation() {
    let (functions, code) = (TestServer::shared().functions::<Booking>(), unique_id());
    assert!(!functions.is_refused(&unique_id(), code.clone()));
    assert!(functions.is_refused(&unique_id(), code));
}
