//! Snapshots of one replica, installed on another one with a different state.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use futures::FutureExt as _;
use openraft::EntryPayload;
use openraft::storage::{RaftSnapshotBuilder as _, RaftStateMachine as _};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::Tag;

use crate::events::{EventFilter, read_events};
use crate::objects::reader::Reader;
use crate::raft::apply::shared_log_tests::{GROUP, install, receive};
use crate::raft::apply::{EntryApplier, GroupKind, SnapshotData, shared_log_tests};
use crate::raft::log::log_id;
use crate::raft::types::{Command, RaftEntry};
use crate::records::{Change, Commit, CommitBatch, LogIdRecord};
use crate::storage::{DatabaseSnapshot, StateView};
use crate::testing::{TestDataDir, commit, commits_to, fields, pairs};

const PARTITION: PartitionId = PartitionId(1);

fn open(dir: &TestDataDir) -> EntryApplier {
    dir.partition(GROUP, PARTITION);
    shared_log_tests::open(dir, GROUP)
}

async fn apply(machine: &mut EntryApplier, index: u64, commits: Vec<Commit>) {
    let command = Command::from(commits_to(
        PARTITION,
        CommitBatch {
            commits,
            now_ms: 0,
            expiry_lag_ms: 0,
        },
    ));
    let entry = RaftEntry {
        log_id: log_id(LogIdRecord { term: 1, index }),
        payload: EntryPayload::Normal(command),
    };
    machine
        .apply(futures::stream::iter([Ok((entry, None))]))
        .await
        .unwrap();
}

fn create(object: &str, value: &str) -> Vec<Commit> {
    vec![commit(
        object,
        Tag::default(),
        Change::Merge,
        &[("x", Some(value))],
    )]
}

#[tokio::test(flavor = "multi_thread")]
async fn installed_snapshot_replaces_the_state_and_survives_a_crash() {
    let source = TestDataDir::new();
    let target = TestDataDir::new();
    let mut leader = open(&source);
    apply(&mut leader, 1, create("a", "1")).await;
    apply(&mut leader, 2, create("b", "2")).await;
    let built = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    // not part of the snapshot, which was taken before
    apply(&mut leader, 3, create("later", "3")).await;

    let mut follower = open(&target);
    apply(&mut follower, 1, create("stray", "1")).await;
    let neighbour = shared_log_tests::open(&target, GroupId(2));
    drop(neighbour);
    install(built, &target, &mut follower).await;
    let (applied, _) = follower.applied_state().await.unwrap();
    assert_eq!(applied.map(|applied| applied.index), Some(2));

    // the installation must have flushed the state itself
    drop(follower);
    let target = target.crash();
    let reader = Reader::newest(target.partition(GROUP, PARTITION));
    assert_eq!(fields(&reader, "a"), pairs(&[("x", "1")]));
    assert_eq!(fields(&reader, "b"), pairs(&[("x", "2")]));
    for absent in ["stray", "later"] {
        assert_eq!(fields(&reader, absent), pairs(&[]), "{absent}");
    }
    let mut follower = open(&target);
    assert_eq!(
        follower
            .applied_state()
            .await
            .unwrap()
            .0
            .map(|applied| applied.index),
        Some(2)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_installation_leaves_the_old_state() {
    let source = TestDataDir::new();
    let target = TestDataDir::new();
    let mut leader = open(&source);
    apply(&mut leader, 1, create("a", "1")).await;
    let built = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();

    let mut follower = open(&target);
    apply(&mut follower, 1, create("mine", "1")).await;
    let state = target.partition(GROUP, PARTITION);
    // a power failure after all records were copied and flushed, but before the new generation was
    // activated
    let SnapshotData::Local(view) = built.snapshot else {
        panic!("a built snapshot is local")
    };
    let to = receive(&view, &target, 100).await.unwrap().partitions[&PARTITION].space;
    target
        .store
        .state
        .flush_through(target.store.state.sequence())
        .unwrap();
    drop((follower, state));
    let target = target.crash();
    let state = target.partition(GROUP, PARTITION);
    assert_eq!(
        state.keys(&to.class_prefix(ClassId(1)), 10).unwrap(),
        Vec::<Vec<u8>>::new()
    );
    assert_ne!(
        state.new_generation().unwrap(),
        state.new_generation().unwrap()
    );
    let reader = Reader::newest(state);
    assert_eq!(fields(&reader, "mine"), pairs(&[("x", "1")]));
    assert_eq!(fields(&reader, "a"), pairs(&[]));
}

#[tokio::test(flavor = "multi_thread")]
async fn next_snapshot_uses_the_view_of_the_checkpoint() {
    let dir = TestDataDir::new();
    dir.partition(GROUP, PARTITION);
    let state = dir.state(GROUP);
    let mut machine = EntryApplier::open(
        &state,
        GroupKind::SharedLog(dir.store.partitions.clone()),
        &dir.poison,
        &Arc::default(),
    )
    .unwrap();
    apply(&mut machine, 1, create("a", "1")).await;
    let view = Arc::new(DatabaseSnapshot::take(&dir.store.state));
    dir.store
        .state
        .flush_through(dir.store.state.sequence())
        .unwrap();
    apply(&mut machine, 2, create("b", "1")).await;
    state.set_checkpoint(StateView {
        view,
        space: state.space(),
    });
    let mut indexes = Vec::new();
    for _ in 0..2 {
        let built = machine
            .get_snapshot_builder()
            .await
            .build_snapshot()
            .await
            .unwrap();
        indexes.push(built.meta.last_log_id.map(|last| last.index));
    }
    // the first one uses the checkpoint, the second one is flushed by the builder
    assert_eq!(indexes, [Some(1), Some(2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn event_log_continues_after_an_installed_snapshot() {
    let source = TestDataDir::new();
    let target = TestDataDir::new();
    let mut leader = open(&source);
    apply(&mut leader, 1, create("a", "1")).await;
    apply(&mut leader, 2, create("b", "2")).await;
    let built = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    let state = target.partition(GROUP, PARTITION);
    let mut follower = open(&target);
    let mut other_class = state.event_notify.waiter(ClassId(2));
    apply(&mut follower, 1, create("stray", "1")).await;
    assert_eq!(other_class.woken().now_or_never(), None);
    let newest = state.event_notify.follow();
    assert_eq!(*newest.borrow(), 1);
    install(built, &target, &mut follower).await;
    assert_eq!(*newest.borrow(), 2, "waiting readers are notified");
    assert_eq!(other_class.woken().now_or_never(), Some(()));
    apply(&mut follower, 3, create("c", "3")).await;
    let all = EventFilter {
        class: None,
        prefix: "",
        exact: false,
    };
    let page = read_events(&state, all, 0).unwrap();
    let events: Vec<_> = page
        .items
        .iter()
        .map(|event| (event.seq, event.object.as_str()))
        .collect();
    assert_eq!(events, [(1, "a"), (2, "b"), (3, "c")]);
}

/// Checksums and backups read the same records, so they do not depend on what a replica has
/// compacted.
#[test]
fn snapshot_has_only_the_outcomes_that_have_not_expired() {
    use crate::idempotency::stored_tests::{HOUR, call};
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    crate::testing::apply_timed(&state, 1, 0, &[call("old")]);
    crate::testing::apply_timed(&state, 2, 2 * HOUR, &[call("new")]);
    let records = state.view().read(None, usize::MAX).unwrap();
    let has = |id: &[u8]| records.iter().any(|record| record.key.ends_with(id));
    assert!(has(b"new") && !has(b"old"));
}
