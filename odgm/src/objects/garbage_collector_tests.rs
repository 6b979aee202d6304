//! Garbage is deleted in batches, and nothing else is deleted.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::limits::MIB;
use oprc_types::wire::Tag;

use super::*;
use crate::objects::reader::Reader;
use crate::records::{AppliedRecord, Change, SMALL_BYTES_MAX};
use crate::storage::key_layout::KeySpace;
use crate::storage::read_meter::skipped_keys;
use crate::testing::{TestDataDir, applied, commit, fields, pairs};

/// Number of records of a class's objects.
fn records(state: &ReplicaState, class: ClassId) -> usize {
    state
        .keys(&state.space().class_prefix(class), usize::MAX)
        .unwrap()
        .len()
}

/// Runs one round. Returns whether more may be left.
fn collect_once(state: &ReplicaState) -> bool {
    collect(state).unwrap()
}

/// Stores an orphan whose fields have these sizes.
fn put_orphan(state: &ReplicaState, class: ClassId, object: &str, sizes: &[usize]) {
    let space = state.space();
    let mut batch = WriteBatch::default();
    batch.put(space.orphan(class, object, 1), []);
    for (number, bytes) in sizes.iter().enumerate() {
        let key = space.field(class, object, 1, &number.to_string());
        batch.put(key, vec![0_u8; *bytes]);
    }
    state.db().write(batch).unwrap();
}

/// Sizes of fields that leave a quarter of a MiB of a batch.
fn almost_a_batch() -> Vec<usize> {
    let mut sizes = vec![MIB; BATCH_BYTES as usize / MIB];
    sizes[0] -= MIB / 4;
    sizes
}

#[test]
fn batch_ends_by_its_records_or_by_the_bytes_that_it_has_read() {
    let dir = TestDataDir::new();
    let large = almost_a_batch();
    let cases = [
        (1, vec![1; BATCH_RECORDS - 4], 0),
        (2, vec![1; BATCH_RECORDS - 3], 1),
        (3, large[1..].to_vec(), 0),
        (4, large, 1),
    ];
    for (id, sizes, left) in cases {
        let state = dir.state(PartitionId(id));
        put_orphan(&state, ClassId(1), "a", &sizes);
        put_orphan(&state, ClassId(1), "b", &[MIB / 2]);
        put_orphan(&state, ClassId(1), "c", &[1]);
        collect_once(&state);
        assert_eq!(records(&state, ClassId(1)), left, "case {id}");
    }
}

#[test]
fn orphan_with_more_bytes_than_a_batch_is_deleted_as_one_range() {
    let dir = TestDataDir::new();
    for (id, extra) in [(1, vec![]), (2, vec![MIB / 2]), (3, vec![MIB; 4])] {
        let state = dir.state(PartitionId(id));
        let mut sizes = almost_a_batch();
        sizes.extend(&extra);
        put_orphan(&state, ClassId(1), "a", &sizes);
        let before = bytes_read();
        collect_once(&state);
        assert!(bytes_read() - before < BATCH_BYTES + 2 * MIB_U64);
        let range = state.db.dense_deletions.take();
        assert_eq!(range.is_none(), extra.is_empty(), "case {id}");
        assert_eq!(records(&state, ClassId(1)), 0);
    }
}

#[test]
fn only_orphaned_fields_are_deleted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let old = "v".repeat(SMALL_BYTES_MAX);
    let writes: Vec<_> = ["f1", "f2", "f3", "f4", "f5"]
        .map(|key| (key, Some(&*old)))
        .to_vec();
    let mut tag = applied(
        &state,
        1,
        commit("a", Tag::default(), Change::Merge, &writes),
    );
    tag = applied(
        &state,
        2,
        commit("a", tag, Change::Replace, &[("f1", Some("new"))]),
    );
    let deleted = applied(
        &state,
        3,
        commit("b", Tag::default(), Change::Merge, &writes),
    );
    applied(&state, 4, commit("b", deleted, Change::Delete, &[]));
    assert_eq!(records(&state, ClassId(1)), 1 + 5 + 5);

    assert!(!collect_once(&state));
    assert_eq!(records(&state, ClassId(1)), 1);
    assert!(
        state
            .keys(&state.space().orphans_prefix(), 1)
            .unwrap()
            .is_empty()
    );
    let reader = Reader::newest(state);
    assert_eq!(fields(&reader, "a"), pairs(&[("f1", "new")]));
    assert_eq!(tag.version, 2);
}

#[test]
fn fields_of_a_large_object_are_deleted_as_one_range() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let keys: Vec<_> = (0..RANGE_FIELDS_MIN).map(|n| format!("f{n}")).collect();
    let writes: Vec<_> = keys.iter().map(|key| (&**key, Some("old"))).collect();
    let tag = applied(
        &state,
        1,
        commit("a", Tag::default(), Change::Merge, &writes),
    );
    applied(
        &state,
        2,
        commit("a", tag, Change::Replace, &[("f1", Some("new"))]),
    );
    let skipped_before = skipped_keys();
    while collect_once(&state) {}
    let skipped = skipped_keys() - skipped_before;
    assert!(skipped < 10, "stepped over {skipped} deleted keys");
    assert!(state.db.dense_deletions.take().is_some());
    assert_eq!(records(&state, ClassId(1)), 1);
    assert!(
        state
            .keys(&state.space().orphans_prefix(), 1)
            .unwrap()
            .is_empty()
    );
    assert_eq!(fields(&Reader::newest(state), "a"), pairs(&[("f1", "new")]));
}

#[test]
fn many_deleted_markers_are_compacted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let prefix = state.space().class_orphans_prefix(ClassId(1));
    let mut batch = WriteBatch::default();
    for number in 0..=SKIPPED_KEYS_MAX {
        batch.delete([&prefix[..], &number.to_be_bytes()].concat());
    }
    state.db().write(batch).unwrap();
    assert!(!collect_once(&state));
    assert!(state.db.dense_deletions.take().unwrap().contains(&prefix));
}

#[test]
fn state_that_a_snapshot_has_replaced_is_deleted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    applied(
        &state,
        1,
        commit("a", Tag::default(), Change::Merge, &[("x", Some("1"))]),
    );
    let replaced = state.space();
    let current = state.new_generation().unwrap();
    state
        .activate(
            current,
            &AppliedRecord {
                ..AppliedRecord::default()
            },
        )
        .unwrap();
    // A part of the next snapshot.
    let next = KeySpace {
        generation: current.generation + 1,
        ..current
    };
    let mut batch = WriteBatch::default();
    batch.put(next.head(ClassId(1), "a"), []);
    state.db().write(batch).unwrap();
    let records = || {
        [replaced, next].map(|space| {
            state
                .keys(&space.class_prefix(ClassId(1)), 9)
                .unwrap()
                .len()
        })
    };
    assert_eq!(records(), [1, 1]);
    collect_once(&state);
    assert_eq!(records(), [0, 1]);
}

#[tokio::test]
async fn collector_runs_when_notified_and_stops_when_cancelled() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let garbage = Arc::new(Notify::new());
    let stop = CancellationToken::new();
    let states = {
        let state = state.clone();
        move || vec![state.clone()]
    };
    let running = tokio::spawn(run(garbage.clone(), states, stop.clone()));
    let tag = applied(
        &state,
        1,
        commit("a", Tag::default(), Change::Merge, &[("x", Some("1"))]),
    );
    applied(&state, 2, commit("a", tag, Change::Delete, &[]));
    garbage.notify_one();
    while records(&state, ClassId(1)) > 0 {
        tokio::task::yield_now().await;
    }
    stop.cancel();
    running.await.unwrap();
}
