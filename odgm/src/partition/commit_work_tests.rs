//! The work that commits count with.

#![allow(clippy::unwrap_used)]

use std::slice::from_ref;

use super::*;
use crate::locks::apply::BeginLock;
use crate::messaging::Messages;
use crate::messaging::apply::{OutgoingMessage, ReadyKey, SettleAction, SettleMessage, send};
use crate::testing::{TestDataDir, applied, commit, message_entry};

fn timer(name: &str, payload_bytes: u64) -> OutgoingMessage {
    let mut timer = OutgoingMessage {
        due_ms: 9_000,
        key: Some(name.to_owned()),
        ..OutgoingMessage::default()
    };
    timer.message.from_object = "o".into();
    timer.message.payload = vec![0; payload_bytes as usize].into();
    timer
}

#[test]
fn commit_counts_with_the_timers_that_it_removes() {
    const HALF: u64 = LOOKED_UP_BYTES_MAX / 2;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    message_entry(&group, 1, 1_000, |messages| {
        for name in ["a", "b", "c", "d"] {
            send(messages, 1, &timer(name, HALF)).unwrap();
        }
    });
    let work = CommitWork { state: &group };
    let counted_timers = |second: CommitRecord| {
        let commits = [CommitRecord::default(), second];
        work.bytes(&commits).unwrap() as u64 / HALF
    };
    let changing = |change| commit("o", Tag::default(), change, &[]);
    let cancelling = |names: &[&str]| CommitRecord {
        cancels: names.iter().map(|name| (*name).to_owned()).collect(),
        ..changing(Change::Keep)
    };
    let setting = |name| CommitRecord {
        sends: vec![timer(name, 0)],
        ..changing(Change::Keep)
    };
    let end = CommitRecord {
        hold: Some(LockChange::End(1)),
        ..changing(Change::Keep)
    };
    let commits = [
        changing(Change::Merge),
        setting("new"),
        setting("a"),
        cancelling(&["a", "b"]),
        cancelling(&["a", "b", "c"]),
        changing(Change::Delete),
        end,
    ];
    assert_eq!(commits.map(counted_timers), [0, 0, 1, 2, 4, 4, 4]);
}

fn work_bytes(state: &Arc<GroupState>, commit: &CommitRecord) -> usize {
    CommitWork { state }.bytes(from_ref(commit)).unwrap()
}

#[test]
fn commit_counts_with_the_old_values_that_it_shrinks() {
    const HALF: usize = LOOKED_UP_BYTES_MAX as usize / 2;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let large = "v".repeat(HALF);
    let keys = ["a", "b", "c", "d"];
    let filling = keys.map(|key| (key, Some(large.as_str())));
    let tag = applied(
        &group,
        1,
        commit("o", Tag::default(), Change::Merge, &filling),
    );
    let counted = |change, writes: &[_]| work_bytes(&group, &commit("o", tag, change, writes));
    assert_eq!(counted(Change::Merge, &[("a", None), ("new", None)]), HALF);
    assert_eq!(counted(Change::Replace, &[("a", Some("1"))]), HALF - 1);
    assert_eq!(
        counted(Change::Merge, &keys.map(|key| (key, None))),
        3 * HALF
    );
    assert_eq!(counted(Change::Merge, &filling), 0);
    assert_eq!(counted(Change::Recreate, &[("a", Some("1"))]), 0);
    let shrinking = |by: usize| counted(Change::Merge, &[("a", Some(&large[by..]))]);
    assert_eq!(shrinking(SMALL_COMMIT_BYTES_MAX), 0);
    assert_eq!(
        shrinking(SMALL_COMMIT_BYTES_MAX + 1),
        SMALL_COMMIT_BYTES_MAX + 1
    );
}

#[test]
fn settlement_counts_with_the_message_that_replicas_read() {
    const BYTES: usize = 100_000;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    message_entry(&group, 1, 1_000, |messages| {
        // A message without a sender class is in the queue of asynchronous calls.
        for (from_class, bytes) in [("S", BYTES), ("", BYTES), ("T", 10)] {
            let mut outgoing = OutgoingMessage {
                to_group: 1,
                ..OutgoingMessage::default()
            };
            outgoing.message.class = "R".into();
            outgoing.message.from_class = from_class.into();
            outgoing.message.payload = vec![0; bytes].into();
            send(messages, 1, &outgoing).unwrap();
        }
    });
    let ready = Messages(&group)
        .ready_entries(ReadyKey::default()..ReadyKey::END, 3)
        .unwrap();
    let counted = |nth: usize, action: SettleAction, has_problem: bool| {
        let settle = Some(SettleMessage {
            key: ready[nth].key,
            action: action as i32,
            problem: has_problem.then(Default::default),
            ..SettleMessage::default()
        });
        work_bytes(
            &group,
            &CommitRecord {
                settle,
                ..CommitRecord::default()
            },
        )
    };
    assert!(counted(0, SettleAction::Consumed, false) > BYTES);
    assert_eq!(counted(0, SettleAction::Retry, false), 0);
    assert!(counted(0, SettleAction::Dead, true) > BYTES);
    assert!(counted(0, SettleAction::Forward, false) > BYTES);
    assert!(counted(1, SettleAction::Consumed, false) > BYTES);
    assert!(counted(1, SettleAction::Retry, true) > BYTES);
    assert_eq!(counted(2, SettleAction::Dead, true), 0);
}

#[test]
fn commit_counts_with_the_object_lock_of_its_object() {
    const BYTES: usize = SMALL_COMMIT_BYTES_MAX + 1;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let with_lock = |hold| CommitRecord {
        hold,
        ..commit("o", Tag::default(), Change::Keep, &[])
    };
    let begin = BeginLock {
        id: 1,
        turn: vec![0; BYTES].into(),
        ..BeginLock::default()
    };
    applied(&group, 1, with_lock(Some(LockChange::Begin(begin))));
    let beside = CommitRecord {
        ignores_version: true,
        ..with_lock(None)
    };
    let end = with_lock(Some(LockChange::End(1)));
    assert_eq!(work_bytes(&group, &beside), 0);
    assert_eq!(work_bytes(&group, &end), BYTES);
}
