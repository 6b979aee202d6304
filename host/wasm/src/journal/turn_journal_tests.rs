//! A later run of a turn gets the inputs of the earlier ones, within limits.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::journal::OptionalBytes;

const SEED: [u8; 32] = [7; 32];

fn answer(text: &'static str) -> Answer {
    Answer::Returned(Bytes::from_static(text.as_bytes()))
}

/// Asks a question, and records the answer if there is none.
fn ask(journal: &Journal, question: &str, live: &'static str) -> Result<Answer, Problem> {
    match journal.ask(&[question.as_bytes()])? {
        Asked::Recorded(answer) => Ok(answer),
        Asked::New(question) => {
            journal.record(question, answer(live))?;
            Ok(answer(live))
        }
    }
}

#[test]
fn later_run_gets_the_inputs_of_the_first_one_and_then_new_ones() {
    let first = Journal::new(SEED);
    let times = [5, 5, 9].map(|now| first.read_clock(Clock::Wall, || now));
    assert_eq!(ask(&first, "a", "1").unwrap(), answer("1"));
    let stored = [first.take_new().unwrap()];
    assert_eq!(first.take_new(), None);
    let second = Journal::replay(SEED, &stored).unwrap();
    assert!(!second.is_repeated());
    assert_eq!(
        [100, 101, 102].map(|now| second.read_clock(Clock::Wall, || now)),
        times
    );
    assert_eq!(ask(&second, "a", "other").unwrap(), answer("1"));
    assert!(second.is_repeated());
    assert_eq!(second.take_new(), None, "these inputs are stored already");
    assert_eq!(second.read_clock(Clock::Wall, || 200), 200);
    assert_eq!(ask(&second, "b", "2").unwrap(), answer("2"));
    assert!(second.take_new().is_some());
}

#[test]
fn effect_alone_needs_no_entry_and_is_stored_with_the_next_input() {
    let journal = Journal::new(SEED);
    journal.effects().begin("C/a.m", "1");
    let mut stored = vec![journal.take_first()];
    journal.effects().begin("C/b.m", "2");
    assert_eq!(journal.take_new(), None);
    assert_eq!(stored_effects(&stored).read().items.len(), 1);
    journal.read_clock(Clock::Wall, || 5);
    stored.extend(journal.take_new());
    assert_eq!(
        stored_effects(&stored).read().items,
        journal.effects().read().items
    );
}

#[test]
fn later_run_reads_the_configuration_of_the_first_one() {
    let entries = |name: &str| {
        vec![ConfigEntry {
            name: name.into(),
            ..ConfigEntry::default()
        }]
    };
    for first_entries in [entries("old"), Vec::new()] {
        let first = Journal::new(SEED);
        assert_eq!(first.read_config(&first_entries), first_entries);
        let stored = [first.take_new().unwrap()];
        assert_eq!(first.take_new(), None);
        let second = Journal::replay(SEED, &stored).unwrap();
        assert!(second.is_repeated(), "a run may read it or not");
        assert_eq!(second.read_config(&entries("new")), first_entries);
        assert_eq!(second.take_new(), None);
    }
}

#[test]
fn another_question_in_the_same_place_ends_the_run() {
    let first = Journal::new(SEED);
    ask(&first, "a", "1").unwrap();
    let second = Journal::replay(SEED, &[first.take_new().unwrap()]).unwrap();
    assert_eq!(
        ask(&second, "b", "1").unwrap_err().kind(),
        Code::NondeterministicReplay
    );
}

#[test]
fn answers_are_found_by_number_although_they_arrived_in_another_order() {
    let first = Journal::new(SEED);
    let [Asked::New(slow), Asked::New(fast)] =
        [b"a", b"b"].map(|question| first.ask(&[question]).unwrap())
    else {
        panic!("nothing is recorded")
    };
    first.record(fast, answer("fast")).unwrap();
    let stored = [first.take_new().unwrap()];
    drop(slow); // its answer never arrived
    let second = Journal::replay(SEED, &stored).unwrap();
    assert_eq!(ask(&second, "a", "late").unwrap(), answer("late"));
    assert_eq!(ask(&second, "b", "x").unwrap(), answer("fast"));
}

#[test]
fn tiny_answers_take_no_more_memory_than_they_count() {
    // One past a power of two, so that a vector has the most spare capacity.
    const ANSWERS: usize = 4_097;
    const ALLOCATOR_BYTES: usize = 16;
    let first = Journal::new(SEED);
    for _ in 0..ANSWERS {
        let Asked::New(question) = first.ask(&[b"q"]).unwrap() else {
            panic!("an answer is recorded")
        };
        let absent = Answer::Field(OptionalBytes::default());
        first.record(question, absent).unwrap();
    }
    let counted = first.bytes();
    let used = {
        let new = &first.inputs.lock().new;
        let contents: usize = new.iter().map(Bytes::len).sum();
        contents + ANSWERS * ALLOCATOR_BYTES + new.capacity() * size_of_val(&new[0])
    };
    assert!(used <= counted, "{used} of {counted}");

    let stored = [first.take_first()];
    let second = Journal::replay(SEED, &stored).unwrap();
    assert_eq!(second.bytes(), counted, "a replay must fit too");
    let recorded = &second.inputs.lock().recorded;
    let used = stored[0].len() + recorded.capacity() * size_of_val(&recorded[0]);
    assert!(used <= counted, "replay: {used} of {counted}");
}

#[test]
fn answer_of_a_later_run_is_found_before_those_of_an_earlier_one() {
    let first = Journal::new(SEED);
    first.ask(&[b"a"]).unwrap(); // its answer never arrived
    ask(&first, "b", "2").unwrap();
    let mut stored = vec![first.take_first()];
    let second = Journal::replay(SEED, &stored).unwrap();
    ask(&second, "a", "1").unwrap();
    stored.extend(second.take_new());
    let third = Journal::replay(SEED, &stored).unwrap();
    assert_eq!(ask(&third, "a", "x").unwrap(), answer("1"));
    assert_eq!(ask(&third, "b", "x").unwrap(), answer("2"));
    assert!(third.is_repeated());
}

#[test]
fn answers_of_a_turn_are_limited_over_all_its_runs() {
    let large = || Answer::Returned(vec![0; TURN_ANSWERS_BYTES_MAX / 4].into());
    let record = |journal: &Journal| {
        let Asked::New(question) = journal.ask(&[b"q"]).unwrap() else {
            panic!("an answer is recorded")
        };
        journal.record(question, large())
    };
    let first = Journal::new(SEED);
    record(&first).unwrap();
    record(&first).unwrap();
    let second = Journal::replay(SEED, &[first.take_new().unwrap()]).unwrap();
    for _ in 0..2 {
        assert!(matches!(second.ask(&[b"q"]).unwrap(), Asked::Recorded(_)));
    }
    record(&second).unwrap();
    assert_eq!(
        record(&second).unwrap_err().kind(),
        Code::WriteLimit,
        "the overhead counts too"
    );
    assert!(second.bytes() > TURN_ANSWERS_BYTES_MAX);
}

#[test]
fn loop_that_waits_for_a_clock_records_few_readings() {
    let journal = Journal::new(SEED);
    let mut now = 0;
    for _ in 0..1_000_000 {
        now += 100; // nanoseconds
        journal.read_clock(Clock::Wall, || now);
    }
    let stored = journal.take_new().unwrap();
    assert!(stored.len() < 32 * 1024, "{} bytes", stored.len());
    let again = Journal::replay(SEED, &[stored]).unwrap();
    let last = (0..1_000_000)
        .map(|_| again.read_clock(Clock::Wall, || u64::MAX))
        .last();
    assert!(last.is_some_and(|last| last <= now && now - last < 10_000_000));
}
