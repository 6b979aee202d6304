//! A purge deletes what belongs to its class, and nothing else. Afterwards no commit to the class
//! takes effect.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Tag;

use super::*;
use crate::idempotency::stored_tests::short_call;
use crate::messaging::{
    MessageStore as _, MessageTransaction, Messages, QueueDepths, keys as message_keys,
    purge_timers, send,
};
use crate::purge::reads::{locked_objects, timers_of_classes, unpurged_classes};
use crate::records::{
    AppliedRecord, BeginLock, Change, Commit, CommitReply, LockChange, LogIdRecord, Message,
    OutgoingMessage, ReadyKey, Rejection,
};
use crate::testing::{TestDataDir, applied, apply_at, commit, message_entry};

/// Applies a step of a purge as the entry at `index`.
fn purge(state: &Arc<ReplicaState>, index: u64, purge: &PurgeClass) {
    let mut messages = MessageTransaction::new(&**state, state.space().partition(), index, 0);
    purge_timers(&mut messages, purge.class, &purge.timers).unwrap();
    let mut batch = WriteBatch::default();
    put_purge(state, &mut batch, purge).unwrap();
    Messages(state).put(&mut batch, messages);
    let last_applied = Some(LogIdRecord { term: 1, index });
    state
        .write(
            batch,
            &AppliedRecord {
                last_applied,
                ..AppliedRecord::default()
            },
        )
        .unwrap();
}

/// Number of records of a class's objects.
fn records(state: &ReplicaState, class: ClassId) -> usize {
    state
        .keys(&state.space().class_prefix(class), usize::MAX)
        .unwrap()
        .len()
}

fn create(class: ClassId, object: &str) -> Commit {
    Commit {
        class,
        ..commit(object, Tag::default(), Change::Merge, &[("x", Some("1"))])
    }
}

#[test]
fn purged_class_is_empty_and_rejects_commits() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    for (index, class) in (1..).zip([1, 2, 3].map(ClassId)) {
        let tag = applied(&state, index, create(class, "a"));
        let second = commit("a", tag, Change::Replace, &[("x", Some("2"))]);
        applied(&state, index + 10, Commit { class, ..second });
    }
    assert_eq!(unpurged_classes(&state,).unwrap(), [1, 2, 3].map(ClassId));
    let step = PurgeClass {
        class: ClassId(2),
        revision: 9,
        ..PurgeClass::default()
    };
    purge(&state, 20, &step);
    assert_eq!(
        [1, 2, 3].map(|class| records(&state, ClassId(class))),
        [1, 0, 1]
    );
    assert_eq!(
        unpurged_classes(&state,).unwrap(),
        [1, 2, 3].map(ClassId),
        "timers may be left"
    );
    purge(
        &state,
        21,
        &PurgeClass {
            is_last: true,
            ..step.clone()
        },
    );
    assert_eq!(unpurged_classes(&state,).unwrap(), [1, 3].map(ClassId));
    // a turn that began before the purge, and another leader that repeats the purge
    let late = apply_at(
        &state,
        22,
        &[create(ClassId(2), "b"), create(ClassId(3), "b")],
    );
    assert_eq!(
        late[0],
        CommitReply::Rejected(Rejection::Revision { current: 9 })
    );
    assert!(matches!(late[1], CommitReply::Committed(_)));
    purge(&state, 23, &step);
    assert_eq!(
        (
            unpurged_classes(&state,).unwrap(),
            records(&state, ClassId(2))
        ),
        (vec![ClassId(1), ClassId(3)], 0)
    );
}

#[test]
fn packed_outcomes_leave_the_index_and_the_disk() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    applied(&state, 1, short_call("a"));
    let step = PurgeClass {
        class: ClassId(1),
        ..PurgeClass::default()
    };
    purge(&state, 2, &step);

    for state in [state, dir.state(PartitionId(1))] {
        assert!(
            state
                .packs
                .find(state.space(), ClassId(1), "o", "a")
                .is_empty()
        );
    }
}

#[test]
fn object_of_a_turn_that_ends_during_the_purge_is_deleted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let lock_change = LockChange::Begin(BeginLock {
        id: 7,
        ..BeginLock::default()
    });
    let begin = Commit {
        class: ClassId(2),
        lock_change: Some(lock_change),
        ..commit("a", Tag::default(), Change::Keep, &[])
    };
    applied(&state, 1, begin);
    let step = PurgeClass {
        class: ClassId(2),
        revision: 9,
        ..PurgeClass::default()
    };
    purge(&state, 2, &step);
    assert_eq!(
        locked_objects(&state, ClassId(2), 9, usize::MAX).unwrap(),
        ["a"]
    );
    applied(
        &state,
        3,
        Commit {
            lock_change: Some(LockChange::End(7)),
            ..create(ClassId(2), "a")
        },
    );
    assert!(records(&state, ClassId(2)) > 0);
    purge(
        &state,
        4,
        &PurgeClass {
            is_last: true,
            ..step
        },
    );
    assert_eq!(
        (
            records(&state, ClassId(2)),
            unpurged_classes(&state,).unwrap()
        ),
        (0, vec![])
    );
}

#[test]
fn only_timers_of_the_class_are_deleted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    message_entry(&state, 1, 1_000, |messages| {
        for n in 0..10 {
            let message = Message {
                from_class: "S".into(),
                from_object: format!("s{n}"),
                class: "R".into(),
                object: "r".into(),
                method: "m".into(),
                ..Message::default()
            };
            let outgoing = OutgoingMessage {
                message,
                to_partition: PartitionId(1),
                due_ms: 9_000,
                key: Some("k".into()),
            };
            send(messages, ClassId(1 + n % 2), &outgoing).unwrap();
        }
    });
    let search = |classes: &[ClassId], from, items, bytes| {
        let classes: BTreeSet<ClassId> = classes.iter().copied().collect();
        timers_of_classes(&state, &classes, from, items, bytes).unwrap()
    };
    let both = search(&[1, 2].map(ClassId), ReadyKey::default(), 99, usize::MAX).found;
    assert_eq!([both[&ClassId(1)].len(), both[&ClassId(2)].len()], [5, 5]);
    let mut found = Vec::new();
    let mut next = Some(ReadyKey::default());
    while let Some(from) = next {
        let scan = search(&[ClassId(2)], from, 3, usize::MAX);
        assert!(scan.found.values().flatten().count() <= 3);
        found.extend(scan.found.into_values().flatten());
        next = scan.next;
    }
    assert_eq!(found, both[&ClassId(2)]);
    let first = search(&[ClassId(2)], ReadyKey::default(), 99, 1);
    assert!(
        first.found.is_empty(),
        "a timer of class 1 uses up the size"
    );
    let second = search(&[ClassId(2)], first.next.unwrap(), 99, 1);
    assert_eq!(second.found[&ClassId(2)], found[..1]);
    let all = state
        .scan(
            &Vec::from(message_keys::TIMER),
            &Vec::from(message_keys::TIMER),
            99,
        )
        .unwrap();
    let all: Vec<ReadyKey> = all
        .iter()
        .filter_map(|(key, _)| message_keys::parse_at(key).ok())
        .collect();
    let step = PurgeClass {
        class: ClassId(2),
        revision: 9,
        timers: all,
        is_last: true,
        ..PurgeClass::default()
    };
    purge(&state, 2, &step);
    assert_eq!(
        QueueDepths::count(Messages(&state), 99, 0).unwrap().timers,
        5,
        "those of class 1 remain"
    );
    let left = search(&[ClassId(2)], ReadyKey::default(), 99, usize::MAX);
    assert!(left.found.is_empty());
}

#[test]
fn purged_class_counts_until_its_objects_and_due_timers_are_gone() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    for class in [1, 2] {
        applied(&state, class, create(ClassId(class), "a"));
    }
    message_entry(&state, 3, 1_000, |messages| {
        send(
            messages,
            ClassId(2),
            &OutgoingMessage::expiry("C", "a", PartitionId(1), 9_000),
        )
        .unwrap();
    });
    let counted = || [1, 2, 3].map(|class| !state.usage().of(ClassId(class)).is_zero());
    assert_eq!(counted(), [true, true, false]);
    let step = |class, is_last| PurgeClass {
        class,
        revision: 9,
        is_last,
        ..PurgeClass::default()
    };
    purge(&state, 4, &step(ClassId(1), false));
    purge(&state, 5, &step(ClassId(2), true));
    assert_eq!(counted(), [false, true, false]);
    let timer = Messages(&state).first_timer(ReadyKey::default()..ReadyKey::END);
    let timers = vec![timer.unwrap().unwrap()];
    purge(
        &state,
        6,
        &PurgeClass {
            timers,
            ..step(ClassId(2), true)
        },
    );
    assert_eq!(counted(), [false; 3]);
}

#[test]
fn class_with_only_a_schedule_is_found() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    for (class, name) in [(2, "a"), (2, "b"), (300, "a")] {
        let key = message_keys::SCHEDULE.class(ClassId(class)).raw(name);
        let key = state.space().message_record(&key);
        state.db.db.put(key, [8, 1]).unwrap();
    }
    assert_eq!(unpurged_classes(&state,).unwrap(), [2, 300].map(ClassId));
}

#[test]
fn object_locks_of_one_entry_have_a_limited_size_with_their_timers() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    for (id, object) in (1..).zip(["a", "b", "c"]) {
        let lock_change = Some(LockChange::Begin(BeginLock {
            id,
            turn: vec![0; 100].into(),
            ..BeginLock::default()
        }));
        let unchanged = commit(object, Tag::default(), Change::Keep, &[]);
        applied(
            &state,
            id,
            Commit {
                lock_change,
                ..unchanged
            },
        );
    }
    let count = |bytes| locked_objects(&state, ClassId(1), 9, bytes).unwrap().len();
    assert_eq!([300, 299, 1].map(count), [3, 2, 1]);
    message_entry(&state, 4, 1_000, |messages| {
        send(
            messages,
            ClassId(1),
            &OutgoingMessage::expiry("C", "c", PartitionId(1), 9_000),
        )
        .unwrap();
    });
    assert_eq!(count(300), 2);
}
