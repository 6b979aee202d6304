//! Short histories that the checker must accept or reject.

use super::*;

pub(super) const START: State = State {
    value: 0,
    version: 0,
};

fn done(value: i64, version: u64) -> Outcome {
    Outcome::Done(Seen::all(State { value, version }))
}

pub(super) fn value(value: i64) -> Outcome {
    Outcome::Done(Seen {
        value: Some(value),
        version: None,
    })
}

pub(super) fn op(invoked: u64, completed: u64, action: Action, outcome: Outcome) -> Operation {
    Operation {
        client: 0,
        invoked,
        completed,
        action,
        outcome,
    }
}

#[track_caller]
fn accepts(operations: &[Operation]) {
    check(START, operations).unwrap_or_else(|violation| panic!("{violation}"));
}

#[track_caller]
fn rejects(operations: &[Operation]) -> String {
    let violation = check(START, operations).expect_err("this history has no explanation");
    assert!(violation.is_certain);
    violation.to_string()
}

use Action::{Add, CompareAndSet, Read};
use Outcome::{Failed, Mismatch, Unknown};

#[test]
fn history_without_effects_is_accepted() {
    accepts(&[]);
    accepts(&[op(0, 1, Add(1), Failed), op(2, 3, Read, done(0, 0))]);
}

#[test]
fn concurrent_operations_are_accepted_in_either_order() {
    for (seen, version) in [(0, 0), (1, 1)] {
        accepts(&[
            op(0, 10, Add(1), done(1, 1)),
            op(5, 6, Read, done(seen, version)),
        ]);
    }
}

#[test]
fn stale_read_is_rejected() {
    let text = rejects(&[op(0, 1, Add(1), done(1, 1)), op(2, 3, Read, done(0, 0))]);
    assert!(
        text.contains("1 of 2 are explained and lead to 1 at version 1"),
        "{text}"
    );
    assert!(text.contains("client  0: read -> 0 at version 0"), "{text}");
    rejects(&[op(0, 1, Add(1), value(1)), op(2, 3, Read, value(0))]);
}

#[test]
fn lost_update_is_rejected() {
    // both responses show the first version
    rejects(&[op(0, 10, Add(1), done(1, 1)), op(5, 12, Add(1), done(1, 1))]);
    rejects(&[
        op(0, 1, Add(1), value(1)),
        op(2, 3, Add(1), value(2)),
        op(4, 5, Read, value(1)),
    ]);
}

#[test]
fn doubled_increment_is_rejected() {
    rejects(&[op(0, 1, Add(1), done(1, 1)), op(2, 3, Read, done(2, 2))]);
    rejects(&[op(0, 1, Add(1), value(2))]);
}

#[test]
fn value_that_was_never_written_is_rejected() {
    rejects(&[op(0, 10, Add(1), done(1, 1)), op(5, 6, Read, done(7, 1))]);
    rejects(&[
        op(
            0,
            9,
            CompareAndSet {
                version: 0,
                value: 5,
            },
            Unknown,
        ),
        op(10, 11, Read, value(6)),
    ]);
}

#[test]
fn reads_that_go_back_are_rejected() {
    // the write is pending all the time; the first read shows it, the later one does not
    rejects(&[
        op(0, 10, Add(1), done(1, 1)),
        op(1, 2, Read, done(1, 1)),
        op(3, 4, Read, done(0, 0)),
    ]);
}

#[test]
fn read_of_a_later_write_is_rejected() {
    rejects(&[op(0, 1, Read, done(1, 1)), op(2, 3, Add(1), done(1, 1))]);
}

#[test]
fn unknown_outcome_takes_effect_late_or_never() {
    let unknown = op(0, 1, Add(1), Unknown);
    accepts(&[unknown]);
    accepts(&[unknown, op(2, 3, Read, done(0, 0))]);
    accepts(&[
        unknown,
        op(2, 3, Read, done(0, 0)),
        op(4, 5, Read, done(1, 1)),
    ]);
    // but not undone, not twice, and not before it was invoked
    rejects(&[
        unknown,
        op(2, 3, Read, done(1, 1)),
        op(4, 5, Read, done(0, 0)),
    ]);
    rejects(&[unknown, op(2, 3, Read, done(2, 2))]);
    rejects(&[op(0, 1, Read, done(1, 1)), op(2, 3, Add(1), Unknown)]);
}

#[test]
fn failed_operation_has_no_effect() {
    rejects(&[op(0, 1, Add(1), Failed), op(2, 3, Read, done(1, 1))]);
}

#[test]
fn compare_and_set() {
    let set = |version, value| CompareAndSet { version, value };
    accepts(&[
        op(0, 1, set(0, 9), done(9, 1)),
        op(2, 3, set(0, 8), Mismatch),
        op(4, 5, Add(1), done(10, 2)),
    ]);
    // both succeeded on the same version
    rejects(&[
        op(0, 10, set(0, 9), done(9, 1)),
        op(0, 10, set(0, 8), done(8, 1)),
    ]);
    // the write was rejected for its version, although no other write had changed it
    rejects(&[op(0, 1, set(0, 9), Mismatch)]);
    // a compare-and-set with an unknown outcome can succeed only on its expected version
    accepts(&[op(0, 1, set(0, 9), Unknown), op(2, 3, Read, done(9, 1))]);
    rejects(&[
        op(0, 1, Add(1), done(1, 1)),
        op(2, 3, set(0, 9), Unknown),
        op(4, 5, Read, done(9, 2)),
    ]);
}

/// A stale read may return any state up to its response, but no later or invented one.
#[test]
fn stale_reads() {
    let history = History::default();
    let add = history.invoke(0, "o", Add(1));
    add.end(done(1, 1));
    history
        .invoke(1, "o", Read)
        .at_any_time_before()
        .end(done(0, 0));
    history.check(START);
    let ahead = history.clone();
    history
        .invoke(1, "o", Read)
        .at_any_time_before()
        .end(done(2, 2));
    ahead.invoke(0, "o", Add(1)).end(done(2, 2));
    let refused = std::panic::catch_unwind(|| history.check(START)).unwrap_err();
    let text = refused.downcast::<String>().unwrap();
    let file = text.rsplit("the whole history: ").next().unwrap();
    assert_eq!(
        std::fs::read_to_string(file).unwrap().lines().count(),
        4,
        "{text}"
    );
    std::fs::remove_file(file).unwrap();
}

#[test]
fn dropped_operation_has_an_unknown_outcome() {
    let history = History::default();
    drop(history.invoke(0, "o", Add(1)));
    assert_eq!(
        (history.len(), history.count(|outcome| *outcome == Unknown)),
        (1, 1)
    );
    history.invoke(0, "o", Read).end(done(1, 1));
    history.check(START);
}
