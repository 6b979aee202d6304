//! The workflows and their task. They use the host's interface directly, because an SDK would make
//! each of the simulator's calls slower.

use std::hash::{BuildHasher, RandomState};
use std::hint::black_box;
use std::time::{Duration, UNIX_EPOCH};

use crate::oprc::odgm::messages::Due;
use crate::oprc::odgm::types::Failure;
use crate::oprc::odgm::{context, fields, tasks, workflows};
use crate::{Obstacle, ledger};

/// The simulator makes its second edition by replacing this text in the component.
const EDITION: &str = "ledger-edition-v1";
/// The attempts of a task before its step pauses.
const TASK_ATTEMPTS: u32 = 2;
/// How long an order waits for something that does not come.
const PATIENCE_MS: u64 = 600;
/// Longer than any run, also with a wrong clock.
const YEAR_MS: u64 = 365 * 24 * 3_600_000;

pub fn order(books: &str, obstacle: Obstacle, crashes: u32, is_declined: bool) -> String {
    begin_work("card", 0, is_declined);
    let charge = if wait("card").is_ok() {
        "charged"
    } else {
        "fallback"
    };
    if let Err(failure) = book(books, charge) {
        return format!("unpaid:{}", failure.code);
    }
    let Err(code) = fulfil(books, obstacle, crashes) else {
        return "shipped".into();
    };

    begin_work("repay", 1, false);
    let repaid = wait("repay").and_then(|_| book(books, "refunded"));
    match repaid {
        Ok(_) => format!("refunded:{code}"),
        Err(failure) => format!("not-refunded:{}", failure.code),
    }
}

/// The steps of a paid order. Fails with the code of a step's failure.
fn fulfil(books: &str, obstacle: Obstacle, crashes: u32) -> Result<(), String> {
    let is_second_edition = black_box(EDITION).ends_with('2');
    if is_second_edition && workflows::patched("audit") {
        book(books, "audited").map_err(|failure| failure.code)?;
    }
    let packing = if is_second_edition {
        workflows::renamed("pack", "wrap");
        "wrap"
    } else {
        "pack"
    };
    begin_work(packing, crashes, obstacle == Obstacle::SoldOut);
    workflows::allow_interruption(packing);
    wait(packing).map_err(|failure| failure.code)?;

    let patience_for = |expected| {
        if obstacle == expected {
            PATIENCE_MS
        } else {
            YEAR_MS
        }
    };
    let timeout = patience_for(Obstacle::NoApproval);
    workflows::await_signal("approval", "approve", Some(timeout));
    wait("approval").map_err(|failure| failure.code)?;

    let delay = match obstacle {
        Obstacle::LateCarrier | Obstacle::LostCarrier => YEAR_MS,
        _ => 200,
    };
    let carrier = ledger(format!("{books}-carrier"));
    let arguments = format!(r#"{{"books":"{books}","delay":{delay}}}"#);
    workflows::call("delivery", &carrier, "deliver", arguments.as_bytes());
    workflows::limit("delivery", None, Some(patience_for(Obstacle::LateCarrier)));
    wait("delivery").map(drop).map_err(|failure| failure.code)
}

pub fn deliver(books: &str, delay: u64) {
    workflows::sleep("drive", Due::Delay(delay));
    if wait("drive").is_err() {
        workflows::propagate("drive");
    }
    if book(books, "shipped").is_err() {
        workflows::propagate("shipped");
    }
}

pub fn collect(mut count: u32) -> u32 {
    for round in 0..2 {
        let item = format!("item {round}");
        let nudge = format!("nudge {round}");
        workflows::await_signal(&item, "item", None);
        workflows::await_signal(&nudge, "nudge", None);
        let winner = workflows::next();
        let text = winner.outcome.expect("no client cancels a loop");
        workflows::set_aside(if winner.step == item { &nudge } else { &item });

        if winner.step == item {
            if text == b"stop" {
                return count;
            }
            if workflows::begin_step(&format!("handle {round}")).is_none() {
                append(&text);
                workflows::end_step(&[]);
            }
            count += 1;
        }

        // Signals that arrive now must pass the loser of the race, and outlast this run.
        let rest = format!("rest {round}");
        workflows::sleep(&rest, Due::Delay(150));
        wait(&rest).expect("no client cancels a loop");
    }
    workflows::continue_as_new(format!(r#"{{"count":{count}}}"#).as_bytes());
    unreachable!("the turn has ended")
}

pub fn work(crashes: u32, refuses: bool) -> Result<(), String> {
    std::thread::sleep(Duration::from_millis(100));
    if tasks::current().expect("it runs as a task").attempt <= crashes {
        context::abort(context::AbortKind::Trap, "an accident", "");
    }
    if refuses {
        return Err("sold out".into());
    }
    Ok(())
}

pub fn note(text: &str) {
    append(text.as_bytes());
    if random().is_multiple_of(8) {
        context::abort(context::AbortKind::Trap, "an accident", "");
    }
}

pub fn notes() -> String {
    fields::get_text("notes").unwrap_or_default()
}

fn append(text: &[u8]) {
    fields::set("notes", &[notes().as_bytes(), b" ", text].concat());
}

fn book(books: &str, text: &str) -> Result<Vec<u8>, Failure> {
    begin_booking(books, text);
    wait(text)
}

/// Begins a step with the name `text`. Its arguments contain the time and a random number, so the
/// host notices if a replay gets other ones.
fn begin_booking(books: &str, text: &str) {
    let now = UNIX_EPOCH.elapsed().expect("it is after 1970").as_nanos();
    let arguments = format!(r#"{{"text":"{text}","stamp":"{now} {}"}}"#, random());
    workflows::call(text, &ledger(books.into()), "note", arguments.as_bytes());
}

fn begin_work(step: &str, crashes: u32, refuses: bool) {
    let arguments = format!(r#"{{"crashes":{crashes},"refuses":{refuses}}}"#);
    workflows::run_task(step, "work", arguments.as_bytes());
    workflows::limit(step, Some(TASK_ATTEMPTS), None);
}

/// Waits for the only step that can end.
fn wait(step: &str) -> Result<Vec<u8>, Failure> {
    let ended = workflows::next();
    assert_eq!(ended.step, step);
    ended.outcome
}

fn random() -> u64 {
    RandomState::new().hash_one(())
}
