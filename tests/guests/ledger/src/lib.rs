//! The class of the simulator. `wit/world.wit` describes each function.

mod flows;

use oprc::odgm::messages::{self, Due, Options};
use oprc::odgm::objects::{self, Error, ObjectRef};
use oprc::odgm::{fields, workflows};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:ledger/ledger", generate_all });

const TIMED_OUT: i64 = -1;
const DISK_FULL: i64 = -2;

struct Ledger;

impl Guest for Ledger {
    fn get() -> i64 {
        fields::get("balance").map_or(0, number)
    }

    fn add(amount: i64) -> i64 {
        fields::increment("balance", amount)
    }

    fn transfer(to: String, amount: i64) -> i64 {
        if let Err(error) = objects::invoke(&ledger(to), "add", &arguments(amount)) {
            return failure(&error);
        }
        Self::add(-amount);
        amount
    }

    fn transfer_atomically(to: String, amount: i64) -> i64 {
        Self::transfer(to, amount)
    }

    fn transfer_later(to: String, amount: i64, delay: u64) -> i64 {
        let due = if delay == 0 {
            Due::Now
        } else {
            Due::Delay(delay)
        };
        messages::send(
            &ledger(to),
            "add",
            &arguments(amount),
            &Options { due, key: None },
        );
        Self::add(-amount);
        amount
    }

    fn total(ids: Vec<String>) -> i64 {
        let balance = |id| objects::invoke(&ledger(id), "get", &[]).map(number);
        let total: Result<i64, Error> = ids.into_iter().map(balance).sum();
        total.unwrap_or_else(|error| failure(&error))
    }

    fn order(books: String, obstacle: Obstacle, crashes: u32, declined: bool) -> String {
        flows::order(&books, obstacle, crashes, declined)
    }

    fn deliver(books: String, delay: u64) {
        flows::deliver(&books, delay);
    }

    fn collect(count: u32) -> u32 {
        flows::collect(count)
    }

    fn work(crashes: u32, refuses: bool) -> Result<(), String> {
        flows::work(crashes, refuses)
    }

    fn signal(name: String, text: String) {
        workflows::signal(&name, text.as_bytes(), None);
    }

    fn cancel() {
        workflows::cancel(None);
    }

    fn note(text: String, _stamp: String) {
        flows::note(&text);
    }

    fn notes() -> String {
        flows::notes()
    }
}

fn failure(error: &Error) -> i64 {
    match error {
        Error::Problem(problem) if problem.code == "call-timeout" => TIMED_OUT,
        Error::Problem(problem) if problem.code == "disk-full" => DISK_FULL,
        _ => panic!("no fault explains this error: {error:?}"),
    }
}

fn ledger(id: String) -> ObjectRef {
    ObjectRef {
        class: "Ledger".into(),
        id,
    }
}

fn arguments(amount: i64) -> Vec<u8> {
    format!(r#"{{"amount":{amount}}}"#).into_bytes()
}

fn number(text: Vec<u8>) -> i64 {
    String::from_utf8(text)
        .expect("text")
        .parse()
        .expect("a number")
}

export!(Ledger);
