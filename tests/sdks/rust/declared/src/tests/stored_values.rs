//! The expiry of plain fields.

use std::time::Duration;

use oprc::{Class, testing};

use super::code;
use crate::seat::Seat;

/// Holds the seat, runs `write`, and returns the buyer after the end of the hold.
fn buyer_after(write: impl FnOnce()) -> Option<String> {
    Seat::at("a").hold("ann");
    write();
    testing::advance(Duration::from_mins(2));
    Seat::at("a").buyer()
}

#[test]
fn assignment_ends_the_expiry_also_with_an_equal_value() {
    assert_eq!(buyer_after(|| Seat::at("a").sell("bob")).unwrap(), "bob");
    assert_eq!(buyer_after(|| Seat::at("a").sell("ann")).unwrap(), "ann");
}

#[test]
fn change_in_place_keeps_or_ends_the_expiry_as_the_method_says() {
    assert_eq!(buyer_after(|| Seat::at("a").rename(Some(true))), None);
    let buyer = buyer_after(|| Seat::at("a").rename(Some(false)));
    assert_eq!(buyer.unwrap(), "ann!");
}

#[test]
fn ambiguous_write_fails_and_stores_nothing() {
    Seat::at("a").hold("ann");
    let error = Seat::try_at("a").rename(None).unwrap_err().to_string();
    assert!(error.contains("FIELDS.ticket.keep_expiry()"), "{error}");
    assert_eq!(code(Seat::try_at("a").swap("bob")), "trap");
    assert_eq!(Seat::at("a").buyer().unwrap(), "ann");
}

#[test]
fn counter_keeps_its_expiry() {
    Seat::at("a").hold("ann");
    assert_eq!([Seat::at("a").view(), Seat::at("a").view()], [2, 3]);
    testing::advance(Duration::from_mins(2));
    assert_eq!(Seat::at("a").view(), 1);
}
