//! Each scenario runs as a unit test and on a server, with the same assertions.

use std::path::Path;
use std::time::Duration;

use super::code;
use crate::item::{Item, Refusal};
use crate::notebook::Notebook;
use crate::seat::Seat;

const MINUTE: Duration = Duration::from_mins(1);

/// Declares two tests. In the body, `at!`, `try_at!` and `advance!` use the place of the test, and
/// `user!` changes who calls: without an id, a visitor.
macro_rules! in_both {
    ($name:ident, $body:block) => {
        mod $name {
            #![allow(unused_assignments, unused_macros, unused_mut)]
            use super::*;

            #[test]
            fn in_memory() {
                macro_rules! at {
                    ($class:ty, $id:expr) => {
                        <$class as oprc::Class>::at($id)
                    };
                }
                macro_rules! try_at {
                    ($class:ty, $id:expr) => {
                        <$class as oprc::Class>::try_at($id)
                    };
                }
                macro_rules! functions {
                    ($class:ty) => {
                        <$class as oprc::Class>::functions()
                    };
                }
                macro_rules! user {
                    ($id:expr) => {
                        oprc::testing::set_user($id)
                    };
                    () => {
                        oprc::testing::set_visitor()
                    };
                }
                macro_rules! advance {
                    ($time:expr) => {
                        oprc::testing::advance($time)
                    };
                }
                $body
            }

            #[test]
            fn on_a_server() {
                // of its own, because the scenario moves the clock
                let server = oprc::testing::TestServer::start(&[Path::new(".")]);
                let mut client = server.clone();
                macro_rules! at {
                    ($class:ty, $id:expr) => {
                        client.at::<$class>($id)
                    };
                }
                macro_rules! try_at {
                    ($class:ty, $id:expr) => {
                        client.try_at::<$class>($id)
                    };
                }
                macro_rules! functions {
                    ($class:ty) => {
                        client.functions::<$class>()
                    };
                }
                macro_rules! user {
                    ($id:expr) => {
                        client = server.as_user($id)
                    };
                    () => {
                        client = server.as_visitor()
                    };
                }
                macro_rules! advance {
                    ($time:expr) => {
                        server.advance($time)
                    };
                }
                $body
            }
        }
    };
}

in_both!(users_reserve_and_substitute, {
    user!("ann");
    for (item, count) in [("tea", 3), ("coffee", 2)] {
        at!(Item, item).create(item.to_owned());
        at!(Item, item).restock(count);
    }
    at!(Item, "tea").add_keeper("bob".to_owned());
    assert_eq!(code(try_at!(Item, "tea").expire("o1")), "denied");

    user!("eve");
    assert_eq!(code(try_at!(Item, "tea").restock(1)), "denied");
    let note = Some("for Eve".to_owned());
    let reserved = at!(Item, "tea").reserve("o1", 2, note).unwrap();
    assert_eq!(
        at!(Item, "tea").reserve("o2", 2, None),
        Err(Refusal::TooFew(1))
    );

    user!("bob");
    assert_eq!(
        at!(Item, "tea").substitute("o1", "milk"),
        Err(Refusal::TooFew(0))
    );
    assert_eq!(at!(Item, "tea").view()["held"], oprc::json!([reserved]));
    at!(Item, "tea").substitute("o1", "coffee").unwrap();
    assert_eq!(
        at!(Item, "coffee").view()["held"][0]["gift_note"],
        "for Eve"
    );

    advance!(15 * MINUTE);
    let on_hand = ["tea", "coffee"].map(|item| at!(Item, item).view()["on_hand"].clone());
    assert_eq!(on_hand, [3, 2]);
});

in_both!(authorize_decides_about_visitors_and_calls_as_the_caller, {
    for (user, item) in [("ann", "tea"), ("bob", "milk")] {
        user!(user);
        at!(Item, item).create(item.to_owned());
    }
    let items = ["tea", "milk"].map(str::to_owned).to_vec();
    assert_eq!(functions!(Item).restock_all(items), 1);
    assert!(!functions!(Item).restock_one("tea".to_owned()));

    user!();
    assert_eq!(at!(Item, "tea").view()["on_hand"], 0);
    assert_eq!(at!(Item, "milk").view()["on_hand"], 1);
    assert_eq!(code(try_at!(Item, "nothing").view()), "denied");
    assert_eq!(code(try_at!(Item, "tea").restock(1)), "unauthenticated");
});

in_both!(fields_are_stored_as_the_method_leaves_them, {
    let book = at!(Notebook, "a");
    assert_ne!(book.code(), book.code());
    book.write("x", Some("one")).unwrap();
    assert_eq!(book.code(), book.code());
    book.write("y", Some("bad")).unwrap_err();
    assert_eq!(book.contents(), r#"{"x": "one"} [1] ["x"] | {} [] []"#);

    book.shelve();
    book.write("z", Some("two")).unwrap();
    assert_eq!(
        book.contents(),
        r#"{"z": "two"} [1] ["z"] | {"x": "one"} [1] ["x"]"#
    );
    book.write("z", None).unwrap();
    book.shelve();
    assert_eq!(book.contents(), r#"{} [1] ["x"] | {} [1, 2] ["z", "z"]"#);
    book.reset();
    assert_eq!(book.contents(), "{} [] [] | {} [] []");

    // more entries than a page has
    let keys: Vec<_> = (100..350).map(|number| format!("k{number}")).collect();
    assert_eq!(book.edit(&keys, "", ""), keys);
    let added = ["k24", "k2455", "k25"].map(str::to_owned);
    let listed = book.edit(&added, "k241", "k24").join(" ");
    assert_eq!(
        listed,
        "k24 k240 k242 k243 k244 k245 k2455 k246 k247 k248 k249"
    );

    assert_eq!(code(try_at!(Notebook, "a").lap(None)), "trap");
    assert_eq!((book.lap(Some(9.5)), book.lap(None)), (0, 1));

    assert_eq!(book.log(8.0), 8.0);
    assert!((book.score(100.0) - 4.605).abs() < 0.001);
    assert_eq!(code(try_at!(Notebook, "a").divide(0.0)), "trap");
    assert!(try_at!(Notebook, "a").emit_in_read().is_err());
    book.write("x", Some("one")).unwrap();
    assert_eq!((book.log(0.0), book.burn(), book.log(0.0)), (8.0, 1, 0.0));
});

in_both!(private_method_is_not_for_clients, {
    #[oprc::interface(name = "Notebook")]
    trait Forger {
        fn indexed(&mut self, change: oprc::Json);
    }

    let forged = try_at!(Forger, "index").indexed(oprc::Json::Null);
    assert_eq!(code(forged), "denied");
});

in_both!(arguments_are_matched_by_name, {
    #[oprc::interface(name = "Notebook")]
    trait Reversed {
        fn write(&mut self, text: &str, key: &str) -> Result<(), String>;
        fn log(&mut self, misnamed: f64) -> f64;
    }

    at!(Reversed, "a").write("one", "x").unwrap();
    assert!(at!(Notebook, "a").contents().starts_with(r#"{"x": "one"}"#));
    assert_eq!(code(try_at!(Reversed, "a").log(1.0)), "invalid");
});

in_both!(timers_messages_and_calls_follow_their_turns, {
    let book = at!(Notebook, "a");
    assert!(!book.drop_plan());
    book.plan(1.0);
    assert!(book.drop_plan());
    book.plan(2.0);
    book.plan(4.0);
    assert_eq!(
        (book.sign_in("one"), book.sign_in("two").is_some()),
        (None, true)
    );
    advance!(MINUTE / 2);
    assert_eq!(book.log(0.0), 0.0);
    advance!(MINUTE);
    assert_eq!((book.log(0.0), book.drop_plan()), (4.0, false));
    assert_eq!(book.sign_in("three"), None);
    book.stay_signed_in("four");
    advance!(2 * MINUTE);
    assert_eq!(book.sign_in("five").as_deref(), Some("four"));

    book.plan(1.0);
    book.burn();
    book.log_and_fail("b").unwrap_err();
    book.log_and_fail_as_one("c").unwrap_err();
    advance!(2 * MINUTE);
    assert_eq!(
        ["a", "b", "c"].map(|id| at!(Notebook, id).log(0.0)),
        [0.0, 1.0, 0.0]
    );
    assert!(book.call_itself().contains("reentrant-call"));
});

in_both!(seat_keeps_its_sale_and_its_computed_defaults, {
    at!(Seat, "sold").hold("ann");
    at!(Seat, "sold").sell("ann");
    at!(Seat, "held").hold("ann");
    at!(Seat, "held").rename(Some(true));
    assert_eq!(code(try_at!(Seat, "held").swap("bob")), "trap");

    at!(Seat, "old").store_old_receipts();
    let receipts = at!(Seat, "old").receipts();
    assert_eq!(receipts.len(), 4);
    assert!(receipts.iter().all(|(id, at)| *id != 0 && *at != 0));

    advance!(2 * MINUTE);
    assert_eq!(at!(Seat, "sold").buyer().unwrap(), "ann");
    assert_eq!(at!(Seat, "held").buyer(), None);
    assert_eq!(at!(Seat, "old").receipts(), receipts);
});
