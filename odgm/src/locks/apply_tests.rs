//! Which commits a lock permits, and what its end does.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::id::ClassId;
use oprc_types::wire::Tag;

use super::object_locks::{LOCK_BYTES_MAX, LOCKS_MAX};
use crate::records::{
    BeginLock, Change, Commit, CommitOutcome, CommitReply, LockChange, NewInputs, ObjectLock,
    ReadyKey, Rejection, ReplaceTurn, SettleMessage, StoredResult,
};
use crate::state_machine::test_model::Model;
use crate::testing::commit;

const ABSENT: Tag = Tag {
    incarnation: 0,
    version: 0,
};
const MESSAGE: ReadyKey = ReadyKey {
    at_ms: 1,
    index: 1,
    nth: 1,
};

fn lock_change(base: Tag, change: LockChange) -> Commit {
    Commit {
        invocation: "holder".into(),
        lock_change: Some(change),
        ..commit("a", base, Change::Keep, &[])
    }
}

fn begin(id: u64) -> LockChange {
    LockChange::Begin(BeginLock {
        id,
        message: None,
        turn: "turn".into(),
        inputs: "first".into(),
        outcome: None,
    })
}

fn outcome_of(invocation: &str) -> Commit {
    let result = Some(StoredResult::TooLarge(1));
    Commit {
        invocation: invocation.into(),
        outcome: Some(CommitOutcome {
            retention_ms: 100,
            result,
            ..CommitOutcome::default()
        }),
        ignores_version: true,
        ..commit("a", ABSENT, Change::Keep, &[])
    }
}

fn rejected(reply: &[CommitReply]) -> Option<Rejection> {
    match reply {
        [CommitReply::Rejected(rejection)] => Some(*rejection),
        _ => None,
    }
}

#[test]
fn locked_object_is_changed_only_by_its_holder() {
    let mut model = Model::default();
    model.apply(
        &[commit("a", ABSENT, Change::Merge, &[("x", Some("1"))])],
        1,
    );
    let base = model.tag("a");
    assert_eq!(
        model.apply(&[lock_change(base, begin(7))], 2),
        [CommitReply::Committed(Some(base))]
    );
    let inputs = NewInputs {
        id: 7,
        inputs: "second".into(),
    };
    model.apply(&[lock_change(base, LockChange::AddInputs(inputs))], 3);
    let stored: Vec<Bytes> = model.inputs.values().cloned().map(Bytes::from).collect();
    assert_eq!(stored, ["first", "second"]);
    let locked = model.clone();
    for change in [
        Change::Merge,
        Change::Replace,
        Change::Delete,
        Change::Recreate,
        Change::Keep,
    ] {
        assert_eq!(
            rejected(&model.apply(&[commit("a", base, change, &[])], 4)),
            Some(Rejection::Locked)
        );
    }
    assert_eq!(
        rejected(&model.apply(&[lock_change(base, begin(8))], 4)),
        Some(Rejection::Locked)
    );
    assert_eq!(
        rejected(&model.apply(&[lock_change(base, LockChange::End(8))], 4)),
        Some(Rejection::LockEnded)
    );
    assert_eq!(model, locked);
    model.apply(&[commit("b", ABSENT, Change::Merge, &[])], 5); // another object
    let end = Commit {
        lock_change: Some(LockChange::End(7)),
        ..commit("a", base, Change::Merge, &[("x", Some("2"))])
    };
    assert!(matches!(
        model.apply(std::slice::from_ref(&end), 6)[..],
        [CommitReply::Committed(_)]
    ));
    assert!(model.locks.is_empty() && model.inputs.is_empty());
    assert_eq!(model.tag("a").version, base.version + 1);
    assert_eq!(
        rejected(&model.apply(&[end], 7)),
        Some(Rejection::LockEnded)
    );
}

#[test]
fn lock_is_seen_by_later_commits_of_its_entry() {
    let mut model = Model::default();
    let write = commit("a", ABSENT, Change::Merge, &[]);
    let end = Commit {
        lock_change: Some(LockChange::End(7)),
        ..write.clone()
    };
    let replies = model.apply(
        &[lock_change(ABSENT, begin(7)), write.clone(), end, write],
        1,
    );
    assert_eq!(replies[1], CommitReply::Rejected(Rejection::Locked));
    assert!(
        matches!(replies[2], CommitReply::Committed(Some(_))),
        "{replies:?}"
    );
    assert!(matches!(
        replies[3],
        CommitReply::Rejected(Rejection::Base { .. })
    ));
    assert!(model.locks.is_empty());
}

#[test]
fn next_turn_locks_the_object_in_the_entry_that_ends_the_lock() {
    let mut model = Model::default();
    model.apply(&[commit("a", ABSENT, Change::Merge, &[])], 1);
    let base = model.tag("a");
    model.apply(&[lock_change(base, begin(7))], 2);
    let end = Commit {
        lock_change: Some(LockChange::End(7)),
        ..commit("a", base, Change::Merge, &[])
    };
    let next = Tag {
        version: base.version + 1,
        ..base
    };
    let begin = Commit {
        invocation: "next".into(),
        ..lock_change(next, begin(8))
    };
    let replies = model.apply(&[end, begin], 3);
    assert_eq!(
        replies,
        [
            CommitReply::Committed(Some(next)),
            CommitReply::Committed(Some(next))
        ]
    );
    assert_eq!(
        model.locks.values().map(|lock| lock.id).collect::<Vec<_>>(),
        [8]
    );
    assert_eq!(model.inputs.len(), 1);
    // If the first turn does not end, the next one cannot begin.
    let late = Commit {
        invocation: "late".into(),
        ..lock_change(next, LockChange::End(7))
    };
    assert_eq!(
        rejected(&model.apply(&[late], 4)),
        Some(Rejection::LockEnded)
    );
}

#[test]
fn turn_is_finished_by_the_code_that_began_it() {
    let mut model = Model::default();
    model.apply(&[lock_change(ABSENT, begin(7))], 1);
    model.apply(
        &[Commit {
            revision: 9,
            ..commit("b", ABSENT, Change::Merge, &[])
        }],
        2,
    );
    let end = Commit {
        lock_change: Some(LockChange::End(7)),
        ..commit("a", ABSENT, Change::Merge, &[])
    };
    assert!(matches!(
        model.apply(&[end], 3)[..],
        [CommitReply::Committed(_)]
    ));
    assert!(matches!(
        rejected(&model.apply(&[lock_change(model.tag("a"), begin(8))], 4)),
        Some(Rejection::Revision { .. })
    ));
}

#[test]
fn object_lock_is_replaced_and_keeps_its_inputs() {
    let mut model = Model::default();
    model.apply(&[lock_change(ABSENT, begin(7))], 1);
    let replace = |id| {
        LockChange::Replace(ReplaceTurn {
            id,
            turn: "newer code".into(),
        })
    };
    assert_eq!(
        rejected(&model.apply(&[lock_change(ABSENT, replace(8))], 2)),
        Some(Rejection::LockEnded)
    );
    let before = model.locks.values().next().unwrap().clone();
    assert!(matches!(
        model.apply(&[lock_change(ABSENT, replace(7))], 3)[..],
        [CommitReply::Committed(_)]
    ));
    let after = model.locks.values().next().unwrap();
    assert_eq!(
        (after.turn.as_ref(), after.bytes - before.bytes),
        (&b"newer code"[..], 6)
    );
    assert_eq!(
        (after.inputs, after.begun_ms),
        (before.inputs, before.begun_ms)
    );
}

#[test]
fn call_is_cancelled_unless_it_took_effect_or_has_locked_the_object() {
    let mut model = Model::default();
    model.apply(&[lock_change(ABSENT, begin(7))], 1);
    // The outcome of another call, which waits for the object, can be decided meanwhile.
    assert!(matches!(
        model.apply(&[outcome_of("waiting")], 2)[..],
        [CommitReply::Committed(_)]
    ));
    assert_eq!(
        rejected(&model.apply(&[outcome_of("holder")], 3)),
        Some(Rejection::Locked)
    );
    model.apply(&[lock_change(ABSENT, LockChange::End(7))], 4);
    // A call that was cancelled cannot lock the object.
    let late = Commit {
        invocation: "waiting".into(),
        ..lock_change(ABSENT, begin(8))
    };
    assert!(matches!(
        model.apply(&[late], 5)[..],
        [CommitReply::Duplicate(_)]
    ));
    assert!(model.locks.is_empty());
}

#[test]
fn message_of_an_object_lock_is_settled_by_that_turn_only() {
    let mut model = Model::default();
    let lock = ObjectLock {
        id: 7,
        message: Some(MESSAGE),
        ..ObjectLock::default()
    };
    model.locks.insert((ClassId(1), "a".into()), lock);
    let settle = Commit {
        settle: Some(Box::new(SettleMessage {
            key: MESSAGE,
            ..SettleMessage::default()
        })),
        ..commit("", ABSENT, Change::Keep, &[])
    };
    assert_eq!(
        rejected(&model.apply(std::slice::from_ref(&settle), 1)),
        Some(Rejection::Locked)
    );
    let end = Commit {
        object: "a".into(),
        lock_change: Some(LockChange::End(7)),
        ..settle
    };
    assert_eq!(
        rejected(&model.apply(&[end], 2)),
        Some(Rejection::Settled),
        "this model has no messages"
    );
}

/// The holder was told that the timer exists. Without it, the commit that ends the lock would be
/// rejected forever.
#[test]
fn timer_of_a_locked_object_is_not_cancelled_from_outside() {
    let cancel = Commit {
        cancels: vec!["timer".into()],
        ignores_version: true,
        ..commit("a", ABSENT, Change::Keep, &[])
    };
    let cancel = std::slice::from_ref(&cancel);
    let mut model = Model::default();
    let no_timer = Some(Rejection::Base { current: ABSENT });
    assert_eq!(
        rejected(&model.apply(cancel, 1)),
        no_timer,
        "this model has no timers"
    );
    model.apply(&[lock_change(ABSENT, begin(7))], 1);
    assert_eq!(rejected(&model.apply(cancel, 1)), Some(Rejection::Locked));
}

/// Class 1 has locked an object, and uses `bytes` of the capacity for that.
fn insert_lock(model: &mut Model, bytes: u64) {
    model.locks.insert(
        (ClassId(1), "large".into()),
        ObjectLock {
            id: 1,
            bytes,
            ..ObjectLock::default()
        },
    );
}

fn begin_in(class: ClassId, object: &str) -> Commit {
    Commit {
        class,
        object: object.into(),
        ..lock_change(ABSENT, begin(7))
    }
}

#[test]
fn class_at_its_quota_begins_no_lock_and_others_do() {
    let mut model = Model::default();
    insert_lock(&mut model, LOCK_BYTES_MAX / 2 - 1);
    // The second commit sees the lock of the first one.
    let replies = model.apply(
        &[
            begin_in(ClassId(1), "a"),
            begin_in(ClassId(1), "b"),
            begin_in(ClassId(2), "a"),
        ],
        1,
    );
    assert!(
        matches!(replies[0], CommitReply::Committed(_)),
        "{replies:?}"
    );
    assert_eq!(replies[1], CommitReply::Rejected(Rejection::TooManyLocks));
    assert!(
        matches!(replies[2], CommitReply::Committed(_)),
        "{replies:?}"
    );
    // A turn that has locked its object already goes on, and its end frees capacity.
    let more = LockChange::AddInputs(NewInputs {
        id: 1,
        inputs: "more".into(),
    });
    for change in [more, LockChange::End(1)] {
        let commit = Commit {
            object: "large".into(),
            ..lock_change(ABSENT, change)
        };
        assert!(matches!(
            model.apply(&[commit], 1)[..],
            [CommitReply::Committed(_)]
        ));
    }
    assert!(matches!(
        model.apply(&[begin_in(ClassId(1), "b")], 1)[..],
        [CommitReply::Committed(_)]
    ));
}

#[test]
fn number_of_object_locks_of_a_class_is_limited() {
    let mut model = Model::default();
    for n in 1..LOCKS_MAX / 2 {
        model
            .locks
            .insert((ClassId(1), n.to_string()), ObjectLock::default());
    }
    let replies = model.apply(
        &[
            begin_in(ClassId(1), "a"),
            begin_in(ClassId(1), "b"),
            begin_in(ClassId(2), "a"),
        ],
        1,
    );
    assert!(
        matches!(replies[0], CommitReply::Committed(_)),
        "{replies:?}"
    );
    assert_eq!(replies[1], CommitReply::Rejected(Rejection::TooManyLocks));
    assert!(
        matches!(replies[2], CommitReply::Committed(_)),
        "{replies:?}"
    );
}

/// The objects of a transaction in one partition are locked by commits that take effect together.
#[test]
fn commits_of_a_part_begin_all_their_locks_or_none() {
    let commits = [
        begin_in(ClassId(2), "a"),
        begin_in(ClassId(1), "b"),
        begin_in(ClassId(2), "c"),
    ];
    let mut model = Model::default();
    insert_lock(&mut model, LOCK_BYTES_MAX / 2);
    let replies = [model.apply_together(&commits, 1)];
    assert_eq!(rejected(&replies), Some(Rejection::TooManyLocks));
    assert_eq!(model.locks.len(), 1);
    insert_lock(&mut model, LOCK_BYTES_MAX / 2 - 1);
    assert!(matches!(
        model.apply_together(&commits, 1),
        CommitReply::Committed(_)
    ));
    assert_eq!(model.locks.len(), 4);
}
