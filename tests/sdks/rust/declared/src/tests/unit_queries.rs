//! Queries and unique indexes in unit tests.

use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use oprc::{Class, testing};

use super::code;
use crate::booking::Booking;
use crate::item::Item;
use crate::library::{Book, Draft, Writer};

#[test]
fn query_sees_the_writes_of_its_method_and_no_undone_write() {
    let results = ["a", "b", "c"].map(|id| Booking::at(id).book("tosca".to_owned()));
    assert_eq!(results, [Ok(()), Ok(()), Err("sold out".to_owned())]);
    assert_eq!(Booking::functions().ids("tosca"), [["a", "b"], ["a", "b"]]);
    assert_eq!(Booking::at("d").count_around("aida"), [0, 1, 1, 1, 1, 1]);
}

#[test]
fn query_sees_defaults_and_no_deleted_object() {
    testing::set_user("ann");
    for id in ["tea", "rice"] {
        Item::at(id).create(format!("green {id}"));
    }
    Item::at("rice").restock(9);
    assert_eq!(Item::functions().low_stock(5), ["tea"]);
    assert_eq!(Item::functions().named("gre".to_owned()).1, 2);

    testing::with_state("tea", |_: &mut Item| oprc::delete_object());
    assert_eq!(Item::functions().low_stock(10), ["rice"]);
}

#[test]
fn fields_expire_by_the_clock_of_the_test() {
    testing::set_time(std::time::UNIX_EPOCH);
    Booking::at("a").annotate("tosca", "late".to_owned());
    Booking::at("b").book("tosca".to_owned()).unwrap();
    testing::advance(Duration::from_mins(59));
    assert_eq!(Booking::functions().count_notes("late"), 1);
    testing::advance(Duration::from_mins(1));
    assert_eq!(Booking::functions().count_notes("late"), 0);
    assert_eq!(Booking::functions().count_notes(""), 2);
}

#[test]
fn include_reads_another_class() {
    Writer::at("ann").join("Ann".to_owned());
    Book::at("sea").publish(Draft {
        writer: "ann".to_owned(),
        ..Draft::default()
    });
    let renamed = Some("Anna".to_owned());
    let seen = Writer::at("ann").rename("Anna".to_owned());
    assert_eq!(seen, [renamed.clone(), renamed]);
}

#[test]
fn threads_have_their_own_objects() {
    let barrier = Barrier::new(2);
    let book = |id: &str| {
        Booking::at(id).book("tosca".to_owned()).unwrap();
        barrier.wait();
        assert_eq!(Booking::functions().ids("tosca"), [[id], [id]]);
    };
    // The second pair of threads takes over the copies that the first pair has left.
    for ids in [["a", "b"], ["c", "d"]] {
        thread::scope(|scope| {
            for thread in ids.map(|id| scope.spawn(move || book(id))) {
                thread.join().unwrap();
            }
        });
    }
}

#[test]
fn unique_index_refuses_a_second_object() {
    let set_code = |id: &str, code: &str| Booking::try_at(id).set_code(code.to_owned());
    assert_eq!(set_code("a", "x"), Ok(()));
    assert_eq!(code(set_code("b", "x")), "unique-violation");
    assert!(Booking::functions().is_refused("b", "x".to_owned()));
    assert_eq!(Booking::functions().count(""), 1);

    assert_eq!(set_code("a", "y"), Ok(()));
    assert_eq!(set_code("b", "x"), Ok(()));
}

#[test]
fn impossible_id_is_an_error_of_the_call() {
    for id in ["", "..", "a\nb", &"x".repeat(257)] {
        assert_eq!(code(Booking::try_at(id).note()), "invalid");
    }
}

#[test]
#[should_panic(expected = "[[class.index]]\nname = \"by-seats\"\nfields = [\"seats\"]")]
fn missing_index_fails_the_test_also_behind_a_checked_call() {
    let _ = Booking::try_functions().count_without_index(1);
}
