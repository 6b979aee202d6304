//! Bounds the operations of the state database for reads and commits. These counts do not depend on
//! the machine.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Tag;

use super::reader::Reader;
use crate::records::{Change, Commit, CommitOutcome};
use crate::testing::{TestDataDir, applied, apply_at, commit, fields, id, pairs};

/// The puts, deletes and gets of `run`.
fn operations<T>(dir: &TestDataDir, run: impl FnOnce() -> T) -> [u64; 3] {
    let before = dir.store.state.operations();
    run();
    let after = dir.store.state.operations();
    [0, 1, 2].map(|kind| after[kind].1 - before[kind].1)
}

/// The commit of a call that changes a counter. Its outcome expires at once.
fn increment(object: &str, base: Tag) -> Commit {
    let value = (1_000 + base.version).to_string();
    Commit {
        invocation: value.clone(),
        outcome: Some(CommitOutcome::default()),
        ..commit(object, base, Change::Merge, &[("value", Some(&value))])
    }
}

#[test]
fn read_is_one_get_and_then_none() {
    let dir = TestDataDir::new();
    applied(
        &dir.state(PartitionId(1)),
        1,
        increment("a", Tag::default()),
    );
    let restarted = dir.state(PartitionId(1));
    let read = || {
        let reader = Reader::object_snapshot(&restarted, ClassId(1), &id("a")).unwrap();
        assert_eq!(fields(&reader, "a"), pairs(&[("value", "1000")]));
        let snapshots = dir
            .store
            .state
            .db
            .property_int_value("rocksdb.num-snapshots");
        assert_eq!(snapshots.unwrap(), Some(0));
    };
    assert_eq!(operations(&dir, read), [0, 0, 1]);
    assert_eq!(operations(&dir, read), [0, 0, 0]);
}

#[test]
fn entry_has_one_put_for_each_object_and_no_lookup() {
    /// The events, the outcomes, the applied index, and at most the clock.
    const PUTS_OF_ENTRY: u64 = 4;
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let mut tags = [(1, "a"), (2, "b"), (3, "c")]
        .map(|(index, object)| applied(&state, index, increment(object, Tag::default())));
    for index in 4..50 {
        // The first object changes twice.
        let commits = [(0, "a"), (1, "b"), (2, "c"), (0, "a")].map(|(nth, object)| {
            let commit = increment(object, tags[nth]);
            tags[nth].version += 1;
            commit
        });
        let [puts, deletes, gets] = operations(&dir, || apply_at(&state, index, &commits));
        let objects = 3;
        assert!((1..=PUTS_OF_ENTRY).contains(&(puts - objects)), "{puts}");
        assert_eq!(deletes, 0);
        // The test itself reads the bounds of the event log.
        assert!(gets <= 1, "{gets}");
    }
}

#[test]
fn small_object_leaves_no_garbage() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let mut tag = Tag::default();
    for (index, change) in (1..).zip([Change::Merge, Change::Replace, Change::Delete]) {
        tag = applied(&state, index, commit("a", tag, change, &[("x", Some("1"))]));
    }
    for prefix in [
        state.space().class_prefix(ClassId(1)),
        state.space().orphans_prefix(),
    ] {
        assert_eq!(state.db().newest().prefix(prefix).keys().count(), 0);
    }
}
