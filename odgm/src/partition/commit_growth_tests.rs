//! Each exemption from the need for space, at its limit and past it.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::wire::{Emitted, FieldWrite, Invoked, Tag, TurnEffects};

use super::*;
use crate::records::{BeginLock, NewInputs, OutgoingMessage, ReplaceTurn};
use crate::testing::commit;
use crate::{CommitOutcome, ReleasedCall, SettleMessage};

const EXISTING: Tag = Tag {
    incarnation: 1,
    version: 1,
};
const DATA: Option<Growth> = Some(Growth::Data);
const DELETION: Option<Growth> = Some(Growth::Deletion);

/// The value that `make` builds from a text, and for which `size` returns `bytes`.
fn sized<T>(bytes: usize, make: impl Fn(String) -> T, size: impl Fn(&T) -> usize) -> T {
    let mut values = (0..=bytes).rev().map(|length| make("x".repeat(length)));
    values.find(|value| size(value) == bytes).unwrap()
}

fn problem(bytes: usize) -> Problem {
    let make = |error| Problem {
        error,
        ..Problem::new(Code::FunctionError, "")
    };
    sized(bytes, make, Problem::encoded_len)
}

fn result(bytes: usize) -> StoredResult {
    let make = |text: String| {
        StoredResult::Invoked(Invoked {
            payload: Some(text.into()),
            ..Invoked::default()
        })
    };
    sized(bytes, make, StoredResult::encoded_len)
}

fn unchanged() -> Commit {
    commit("o", EXISTING, Change::Keep, &[])
}

fn deletion() -> Commit {
    commit("o", EXISTING, Change::Delete, &[])
}

fn end() -> Commit {
    Commit {
        lock_change: Some(LockChange::End(1)),
        ..unchanged()
    }
}

fn settling(action: SettleAction, problem: Option<Problem>) -> Commit {
    let settle = SettleMessage {
        action: action as i32,
        problem,
        ..SettleMessage::default()
    };
    Commit {
        settle: Some(Box::new(settle)),
        ..unchanged()
    }
}

fn storing(mut commit: Commit, result: StoredResult) -> Commit {
    commit.outcome = Some(CommitOutcome {
        result: Some(result),
        ..CommitOutcome::default()
    });
    commit
}

fn sending(mut commit: Commit, bytes: usize) -> Commit {
    let make = |text: String| {
        let mut sent = OutgoingMessage::default();
        sent.message.payload = text.into();
        vec![sent]
    };
    commit.sends = sized(bytes, make, |sends| list_bytes(sends));
    commit
}

#[test]
fn anything_new_is_data() {
    let emitting = Commit {
        emitted: vec![Emitted::default()],
        ..deletion()
    };
    let released = Commit {
        released: Some(Box::default()),
        ..unchanged()
    };
    for commit in [
        commit("o", EXISTING, Change::Merge, &[("k", Some(""))]),
        commit("o", Tag::default(), Change::Merge, &[]),
        sending(unchanged(), 10),
        sending(commit("o", Tag::default(), Change::Delete, &[]), 10),
        emitting,
        released,
    ] {
        assert_eq!(growth(&commit), DATA, "{commit:?}");
    }
}

#[test]
fn large_deletion_needs_space_for_its_entry() {
    let cancelling = |name| Commit {
        cancels: vec![name],
        ..unchanged()
    };
    let growth_at = |bytes| growth(&sized(bytes, cancelling, Commit::encoded_len));
    assert_eq!(growth_at(DELETION_BYTES_MAX), None);
    assert_eq!(growth_at(DELETION_BYTES_MAX + 1), DATA);
}

#[test]
fn outcomes_and_messages_need_space_unless_a_record_ends() {
    let fields = commit("o", EXISTING, Change::Merge, &[("k", None)]);
    assert_eq!(growth(&fields), None);
    assert_eq!(growth(&storing(fields, result(10))), DELETION);
    assert_eq!(growth(&sending(deletion(), 10)), DELETION);
    assert_eq!(growth(&sending(deletion(), DELETION_BYTES_MAX)), DATA);
    assert_eq!(growth(&storing(unchanged(), result(10))), DATA);
    let retry = settling(SettleAction::Retry, None);
    assert_eq!(growth(&storing(retry, result(10))), DATA);
}

#[test]
fn stored_problem_is_data_until_its_texts_are_omitted() {
    for action in [
        SettleAction::Dead,
        SettleAction::Retry,
        SettleAction::Postpone,
    ] {
        let mut small = settling(action, Some(problem(SMALL_PROBLEM_BYTES_MAX)));
        assert_eq!(growth(&small), None);
        assert!(!omit_details(&mut small));
        let mut large = settling(action, Some(problem(SMALL_PROBLEM_BYTES_MAX + 1)));
        assert_eq!(growth(&large), DATA);
        assert!(omit_details(&mut large));
        assert_eq!(growth(&large), None);
        let stored = large.settle.unwrap().problem.unwrap();
        assert_eq!(stored.kind(), Code::FunctionError);
    }
}

#[test]
fn large_result_needs_space_until_it_is_omitted() {
    let consumed = settling(SettleAction::Consumed, None);
    for (ending, expected) in [(consumed, DATA), (deletion(), DELETION)] {
        let small = storing(ending.clone(), result(SMALL_RESULT_BYTES_MAX));
        assert_eq!(growth(&small), None);
        let failure = StoredResult::Failed(problem(KIB));
        for result in [result(SMALL_RESULT_BYTES_MAX + 1), failure] {
            let mut large = storing(ending.clone(), result);
            assert_eq!(growth(&large), expected);
            assert!(omit_details(&mut large));
            assert_eq!(growth(&large), None);
        }
    }
}

#[test]
fn result_is_kept_for_a_calling_turn_and_if_no_record_ends() {
    let mut nested = storing(end(), result(2 * LOCK_END_BYTES_MAX));
    nested.outcome.as_mut().unwrap().is_nested = true;
    assert!(!omit_details(&mut nested));
    assert!(!omit_details(&mut storing(unchanged(), result(KIB))));
}

#[test]
fn large_cancellation_needs_space() {
    let failure = |detail| StoredResult::Failed(Problem::new(Code::Conflict, detail));
    let growth_at = |bytes| {
        growth(&Commit {
            ignores_version: true,
            ..storing(
                unchanged(),
                sized(bytes, failure, StoredResult::encoded_len),
            )
        })
    };
    assert_eq!(growth_at(CANCELLATION_BYTES_MAX), None);
    assert_eq!(growth_at(CANCELLATION_BYTES_MAX + 1), DATA);
}

#[test]
fn each_step_of_an_object_lock_needs_space() {
    let steps = [
        LockChange::Begin(BeginLock::default()),
        LockChange::AddInputs(NewInputs::default()),
        LockChange::Replace(ReplaceTurn::default()),
    ];
    let growths = steps.map(|step| {
        growth(&Commit {
            lock_change: Some(step),
            ..unchanged()
        })
    });
    assert_eq!(growths, [DATA, DATA, DATA]);
}

/// Ends of a lock that add this many bytes: as a value, an event, a message, a result and a
/// problem.
fn ends_adding(bytes: usize) -> [Commit; 5] {
    let write = |text: String| {
        vec![FieldWrite {
            key: "k".into(),
            value: Some(text.into()),
        }]
    };
    let mut writes = sized(bytes, write, |writes| list_bytes(writes));
    // A deletion adds nothing.
    writes.push(FieldWrite::default());
    let event = |topic| {
        vec![Emitted {
            topic,
            ..Emitted::default()
        }]
    };
    let emitted = sized(bytes, event, |events| list_bytes(events));
    let settle = settling(SettleAction::Dead, Some(problem(bytes))).settle;
    [
        Commit { writes, ..end() },
        Commit { emitted, ..end() },
        sending(end(), bytes),
        storing(end(), result(bytes)),
        Commit { settle, ..end() },
    ]
}

#[test]
fn large_end_of_a_lock_needs_space() {
    let growths = |bytes| ends_adding(bytes).map(|end| growth(&end));
    assert_eq!(growths(LOCK_END_BYTES_MAX), [None; 5]);
    assert_eq!(growths(LOCK_END_BYTES_MAX + 1), [DATA; 5]);
    let omitted = ends_adding(LOCK_END_BYTES_MAX + 1).map(|mut end| {
        omit_details(&mut end);
        growth(&end)
    });
    assert_eq!(omitted, [DATA, DATA, DATA, None, None]);
}

#[test]
fn dead_letter_of_a_released_call_is_limited() {
    let call = |text: String| {
        let mut released = ReleasedCall::default();
        released.call.payload = Bytes::from(text);
        Box::new(released)
    };
    let growth_at = |bytes| {
        let released = sized(bytes, call, |released| released.call.encoded_len());
        growth(&Commit {
            released: Some(released),
            ..end()
        })
    };
    assert_eq!(growth_at(RELEASE_BYTES_MAX), None);
    assert_eq!(growth_at(RELEASE_BYTES_MAX + 1), DATA);
}

#[test]
fn release_without_space_keeps_only_small_triggers() {
    let large = problem(2 * LOCK_END_BYTES_MAX);
    let mut of_message = Commit {
        lock_change: end().lock_change,
        ..settling(SettleAction::Dead, Some(large.clone()))
    };
    of_message.settle.as_mut().unwrap().effects = Some(TurnEffects::default());
    let mut of_call = end();
    of_call.released.get_or_insert_default().problem = large;
    for release in [of_message, of_call] {
        for (bytes, kept) in [(LOCK_END_BYTES_MAX, 1), (LOCK_END_BYTES_MAX + 1, 0)] {
            let mut release = sending(release.clone(), bytes);
            assert!(omit_details(&mut release));
            assert_eq!(growth(&release), None);
            assert_eq!(release.sends.len(), kept);
        }
    }
}

#[test]
fn turn_with_refused_messages_keeps_the_others_without_space() {
    let mut commit = sending(end(), LOCK_END_BYTES_MAX + 1);
    commit.released.get_or_insert_default().problem = Problem::new(Code::Denied, "refused");
    omit_details(&mut commit);
    assert_eq!(commit.sends.len(), 1);
    assert_eq!(growth(&commit), DATA);
}
