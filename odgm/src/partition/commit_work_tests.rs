//! The work that commits count with, and the shares that they use.

#![allow(clippy::unwrap_used)]

use std::slice::from_ref;

use oprc_types::catalog::ClassSettings;
use oprc_types::limits::OBJECT_ID_BYTES_MAX;
use oprc_types::wire::FieldWrite;

use super::*;
use crate::partition::work_shares::TEAM_QUEUED_BYTES_MAX;
use crate::state_machine::holds::BeginHold;
use crate::state_machine::messaging::{
    OutgoingMessage, ReadyKey, SettleAction, SettleMessage, send,
};
use crate::testing::{TestDataDir, applied, commit, message_entry};

/// A commit that uses this much of the share of its team.
fn sized(class: u64, bytes: usize) -> CommitRecord {
    let mut commit = CommitRecord {
        class,
        writes: vec![FieldWrite::default()],
        ..commit("o", Tag::default(), Change::Merge, &[])
    };
    // The lengths in the encoding grow with the value.
    let mut value_bytes = bytes;
    while commit.bytes() + overhead_bytes(from_ref(&commit)) != bytes {
        commit.writes[0].value = Some(vec![0; value_bytes].into());
        value_bytes -= 1;
    }
    commit
}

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
    let work = CommitWork {
        state: &group,
        shares: &WorkShares::default(),
    };
    let counted_timers = |second: CommitRecord| {
        let commits = [CommitRecord::default(), second];
        work.bytes(&commits, &mut Vec::new()).unwrap() as u64 / HALF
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
        hold: Some(HoldChange::End(1)),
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
    let shares = &WorkShares::default();
    CommitWork { state, shares }
        .bytes(from_ref(commit), &mut Vec::new())
        .unwrap()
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
    let ready = group.ready_entries(ReadyKey::default(), 3).unwrap();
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
    assert_eq!(counted(0, SettleAction::Consumed, false), 0);
    assert_eq!(counted(0, SettleAction::Retry, false), 0);
    assert!(counted(0, SettleAction::Dead, true) > BYTES);
    assert!(counted(0, SettleAction::Forward, false) > BYTES);
    assert!(counted(1, SettleAction::Consumed, false) > BYTES);
    assert!(counted(1, SettleAction::Retry, true) > BYTES);
    assert_eq!(counted(2, SettleAction::Dead, true), 0);
}

#[test]
fn commit_counts_with_the_held_turn_of_its_object() {
    const BYTES: usize = SMALL_COMMIT_BYTES_MAX + 1;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let with_hold = |hold| CommitRecord {
        hold,
        ..commit("o", Tag::default(), Change::Keep, &[])
    };
    let begin = BeginHold {
        id: 1,
        turn: vec![0; BYTES].into(),
        ..BeginHold::default()
    };
    applied(&group, 1, with_hold(Some(HoldChange::Begin(begin))));
    let beside = CommitRecord {
        ignores_version: true,
        ..with_hold(None)
    };
    let end = with_hold(Some(HoldChange::End(1)));
    assert_eq!(work_bytes(&group, &beside), 0);
    assert_eq!(work_bytes(&group, &end), BYTES);
}

#[test]
fn classes_of_a_team_have_one_share_of_the_queue() {
    let dir = TestDataDir::new();
    let work = CommitWork {
        state: &dir.group(1),
        shares: &WorkShares::default(),
    };
    let admit = |commit: &CommitRecord, team: Option<&str>| {
        let team = team.and_then(|team| ClassSettings::of_team(team).team());
        work.admit(from_ref(commit), &[], team)
            .now_or_never()
            .map(Result::unwrap)
    };
    let red = Some("Red*");
    let half = TEAM_QUEUED_BYTES_MAX / 2;
    let first = admit(&sized(1, half), red).unwrap();
    assert!(admit(&sized(2, half + 1), red).is_none());
    let second = admit(&sized(2, half), red).unwrap();
    assert!(admit(&sized(3, SMALL_COMMIT_BYTES_MAX), red).is_some());
    assert!(admit(&sized(3, SMALL_COMMIT_BYTES_MAX + 1), red).is_none());
    let sending = CommitRecord {
        sends: vec![OutgoingMessage::default(); 8],
        ..sized(3, 1_000)
    };
    assert!(admit(&sending, red).is_none());
    assert!(admit(&sending, Some("Blue*")).is_some() && admit(&sending, None).is_some());
    let with_keys = CommitRecord {
        writes: vec![FieldWrite::default(); SMALL_COMMIT_BYTES_MAX / ITEM_OVERHEAD_BYTES],
        ..CommitRecord::default()
    };
    let small = [sized(3, SMALL_COMMIT_BYTES_MAX)];
    let team = ClassSettings::of_team("Red*").team();
    let both = [CommitRecord::default(), with_keys];
    assert!(
        work.admit(&both, &[], team).now_or_never().is_none(),
        "each key has a cost"
    );
    let with_part = work.admit(&small, &[(work, &small)], team).now_or_never();
    assert!(with_part.is_none(), "parts in other partitions count too");
    drop((first, second));
    assert!(
        admit(&sized(3, 2 * half + 1), red).is_some(),
        "a single commit may have more"
    );
}

#[test]
fn tiny_fields_count_with_the_id_of_their_object_in_entry_and_share() {
    const FIELD_BYTES: usize = ITEM_OVERHEAD_BYTES + OBJECT_ID_BYTES_MAX;
    let dir = TestDataDir::new();
    let work = CommitWork {
        state: &dir.group(1),
        shares: &WorkShares::default(),
    };
    let id = "x".repeat(OBJECT_ID_BYTES_MAX);
    let with_fields = |count| CommitRecord {
        writes: vec![FieldWrite::default(); count],
        ..commit(&id, Tag::default(), Change::Merge, &[])
    };
    let patch = [with_fields(380)];
    let part = [with_fields(20)];
    let without_team = work.admit(&patch, &[(work, &part)], None).now_or_never();
    assert_eq!(without_team.unwrap().unwrap().0, 400 * FIELD_BYTES);

    let team = ClassSettings::of_team("Red*").team();
    let admit = || work.admit(&patch, &[], team).now_or_never();
    let queued: Vec<_> = std::iter::from_fn(admit).take(100).collect();
    assert_eq!(queued.len(), TEAM_QUEUED_BYTES_MAX / (380 * FIELD_BYTES));
}

#[test]
fn commit_counts_with_the_deleted_timers_that_replicas_step_over() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let leave_deleted = |prefix: Vec<u8>, count: u32| {
        let mut batch = rocksdb::WriteBatch::default();
        for number in 0..count {
            let key = [&prefix[..], &number.to_be_bytes()].concat();
            batch.delete(group.space().message_record(&key));
        }
        group.db().write(batch).unwrap();
    };
    let delete = commit("o", Tag::default(), Change::Delete, &[]);
    let end = CommitRecord {
        hold: Some(HoldChange::End(1)),
        ..commit("o", Tag::default(), Change::Keep, &[])
    };
    let counted = || [&delete, &end].map(|commit| work_bytes(&group, commit));
    leave_deleted(message_keys::timer_names_prefix(1, "o"), 10);
    assert_eq!(counted(), [0, 0]);
    leave_deleted(message_keys::timer_names_prefix(1, "o"), 1_000);
    assert_eq!(counted(), [64_000, 0]);
    leave_deleted(message_keys::parked_timers_prefix(1, "o"), 40_000);
    assert_eq!(counted(), [64_000, TEAM_QUEUED_BYTES_MAX + 1]);
}

#[test]
fn commit_counts_with_the_large_blocks_of_its_absent_keys() {
    const BYTES: usize = 200_000;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let large = "v".repeat(BYTES);
    // Deleted keys pass the filter of their file, like one in a hundred other absent keys.
    let absent = ["a", "c", "e", "g", "i"].map(|key| (key, None));
    let filling = ["b", "d", "f", "h", "j"].map(|key| (key, Some(large.as_str())));
    let created = commit("o", Tag::default(), Change::Merge, &filling);
    let tag = applied(&group, 1, created);
    let tag = applied(&group, 2, commit("o", tag, Change::Merge, &absent));
    let counted = || work_bytes(&group, &commit("o", tag, Change::Merge, &absent));
    assert_eq!(counted(), 0, "the write buffer has no blocks");
    group.db().flush_through(group.db().sequence()).unwrap();
    let bytes = counted();
    assert!((2 * BYTES..5 * BYTES).contains(&bytes), "{bytes}");
}
