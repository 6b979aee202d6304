//! A group that three partitions share: its entries, its split, and its snapshots.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::RaftStateMachine as _;
use oprc_types::id::{GroupId, PartitionId};
use oprc_types::wire::Tag;
use tokio_util::sync::CancellationToken;

use super::entry_applier::{EntryApplier, GroupKind};
use super::snapshot::{Snapshot, SnapshotData, SnapshotTarget};
use super::state_checksum;
use crate::objects::reader::Reader;
use crate::raft::log::{log_codec, log_id};
use crate::raft::snapshots::SnapshotReceiver;
use crate::raft::types::{Command, Membership, RaftEntry, Reply};
use crate::records::{
    Change, CommitBatch, CommitReply, GroupPartitions, LogIdRecord, PartitionCommits, Rejection,
    SharedCommits, SharedOperation, SplitGroup,
};
use crate::storage::StateView;
use crate::testing::{TestDataDir, commit, fields, pairs};

pub(crate) const GROUP: GroupId = GroupId(8);
pub(crate) const NEW_GROUP: GroupId = GroupId(9);

pub(crate) fn open(dir: &TestDataDir, group: GroupId) -> EntryApplier {
    let kind = GroupKind::SharedLog(dir.store.partitions.clone());
    EntryApplier::open(&dir.state(group), kind, &dir.poison, &Arc::default()).unwrap()
}

fn apply(
    machine: &mut EntryApplier,
    index: u64,
    payload: EntryPayload<Command, Membership>,
) -> Reply {
    let entry = RaftEntry {
        log_id: log_id(LogIdRecord { term: 1, index }),
        payload,
    };
    machine.apply_or_halt(&entry).unwrap()
}

pub(super) fn run(machine: &mut EntryApplier, index: u64, operation: SharedOperation) -> Reply {
    apply(
        machine,
        index,
        EntryPayload::Normal(Command::from(operation)),
    )
}

/// One entry that creates an object in each of the partitions.
pub(crate) fn create(
    machine: &mut EntryApplier,
    index: u64,
    partitions: &[PartitionId],
    object: &str,
) -> Vec<CommitReply> {
    let commits = |partition: &PartitionId| {
        let value = format!("{object} of {partition}");
        let commits = vec![commit(
            object,
            Tag::default(),
            Change::Merge,
            &[("x", Some(&value))],
        )];
        PartitionCommits {
            partition: *partition,
            batch: CommitBatch {
                commits,
                now_ms: 0,
                expiry_lag_ms: 0,
            },
            commands: Vec::new(),
        }
    };
    let partitions = partitions.iter().map(commits).collect();
    match run(
        machine,
        index,
        SharedOperation::Commits(SharedCommits {
            partitions,
            ..SharedCommits::default()
        }),
    ) {
        Reply::Commits(replies) => replies.commits,
        other => panic!("{other:?}"),
    }
}

/// A group with the partitions 1, 2 and 3, which have the object `a`. Its last entry is the third
/// one.
pub(super) fn three_partitions(dir: &TestDataDir) -> EntryApplier {
    let mut log = open(dir, GROUP);
    let members = Membership::new_with_defaults(vec![BTreeSet::from([1])], []);
    apply(&mut log, 1, EntryPayload::Membership(members));
    run(
        &mut log,
        2,
        SharedOperation::AddPartitions(GroupPartitions {
            numbers: vec![PartitionId(1), PartitionId(2), PartitionId(3)],
            last_split: None,
        }),
    );
    let replies = create(&mut log, 3, &[1, 2, 3].map(PartitionId), "a");
    assert!(
        replies
            .iter()
            .all(|reply| matches!(reply, CommitReply::Committed(Some(_)))),
        "{replies:?}"
    );
    log
}

pub(crate) fn split(log: &mut EntryApplier, index: u64, partitions: &[PartitionId]) {
    let split = SplitGroup {
        new_group: NEW_GROUP,
        partitions: partitions.to_vec(),
    };
    run(log, index, SharedOperation::Split(split));
}

pub(crate) fn numbers(log: &EntryApplier) -> Vec<PartitionId> {
    log.watch_partitions().borrow().keys().copied().collect()
}

/// The value of an object in a partition; empty if there is no such object.
pub(crate) fn value(
    dir: &TestDataDir,
    partition: PartitionId,
    object: &str,
) -> Vec<(String, String)> {
    fields(
        &Reader::newest(dir.store.partitions.state(partition).unwrap()),
        object,
    )
}

pub(crate) fn flush(dir: &TestDataDir) {
    dir.store
        .state
        .flush_through(dir.store.state.sequence())
        .unwrap();
}

#[tokio::test]
async fn one_entry_commits_to_all_partitions_and_their_states_are_separate() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    create(&mut log, 4, &[PartitionId(2)], "b");
    for partition in (1..=3).map(PartitionId) {
        assert_eq!(
            value(&dir, partition, "a"),
            pairs(&[("x", &format!("a of {partition}"))])
        );
        assert_eq!(
            value(&dir, partition, "b").is_empty(),
            partition != PartitionId(2)
        );
    }
    run(
        &mut log,
        5,
        SharedOperation::AddPartitions(GroupPartitions {
            numbers: vec![PartitionId(4)],
            last_split: None,
        }),
    );
    assert_eq!(
        numbers(&log),
        [1, 2, 3].map(PartitionId),
        "only a new log gets partitions"
    );
}

#[tokio::test]
async fn split_passes_partitions_to_a_log_that_continues_the_numbers() {
    let dir = TestDataDir::new();
    let mut old = three_partitions(&dir);
    split(&mut old, 4, &[2, 3].map(PartitionId));
    assert_eq!(numbers(&old), [PartitionId(1)]);
    let [kept, moved] = create(&mut old, 5, &[1, 2].map(PartitionId), "b")
        .try_into()
        .unwrap();
    assert!(matches!(kept, CommitReply::Committed(_)));
    assert!(
        matches!(moved, CommitReply::Rejected(Rejection::Term { .. })),
        "{moved:?}"
    );

    let mut new = open(&dir, NEW_GROUP);
    assert_eq!(numbers(&new), [2, 3].map(PartitionId));
    assert_eq!(
        new.applied_state().await.unwrap().0,
        Some(log_id(LogIdRecord { term: 1, index: 4 }))
    );
    create(&mut new, 5, &[2, 3].map(PartitionId), "b");
    assert_eq!(value(&dir, PartitionId(2), "a"), pairs(&[("x", "a of 2")]));
    assert_eq!(value(&dir, PartitionId(2), "b"), pairs(&[("x", "b of 2")]));
}

#[tokio::test]
async fn split_that_is_not_possible_changes_nothing() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    for (index, partitions) in (4..).zip([&[][..], &[1, 2, 3], &[3, 4], &[3, 2]]) {
        let partitions: Vec<_> = partitions.iter().copied().map(PartitionId).collect();
        split(&mut log, index, &partitions);
        assert_eq!(numbers(&log), [1, 2, 3].map(PartitionId), "{partitions:?}");
    }
    let joint = Membership::new_with_defaults(vec![BTreeSet::from([1]), BTreeSet::from([2])], []);
    apply(&mut log, 8, EntryPayload::Membership(joint));
    split(&mut log, 9, &[PartitionId(3)]);
    assert_eq!(
        numbers(&log),
        [1, 2, 3].map(PartitionId),
        "the members are changing"
    );
    assert!(!dir.store.state.contains(NEW_GROUP.into()).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_undoes_a_split_as_a_whole_until_it_is_durable() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    flush(&dir);
    split(&mut log, 4, &[PartitionId(3)]);
    drop(log);
    let dir = dir.crash();
    let mut log = open(&dir, GROUP);
    assert_eq!(
        (numbers(&log), dir.store.partitions.claimed_by(NEW_GROUP)),
        (
            vec![PartitionId(1), PartitionId(2), PartitionId(3)],
            Vec::new()
        )
    );
    assert!(!dir.store.state.contains(NEW_GROUP.into()).unwrap());
    split(&mut log, 4, &[PartitionId(3)]);
    flush(&dir);
    drop(log);
    let dir = dir.crash();
    assert_eq!(
        (numbers(&open(&dir, GROUP)), numbers(&open(&dir, NEW_GROUP))),
        (vec![PartitionId(1), PartitionId(2)], vec![PartitionId(3)])
    );
    assert_eq!(value(&dir, PartitionId(3), "a"), pairs(&[("x", "a of 3")]));
}

/// Stores a state of the group on another host, in pieces of this size. Does not install it.
pub(crate) async fn receive(
    view: &StateView,
    to: &TestDataDir,
    piece_bytes: usize,
) -> Result<SnapshotTarget, String> {
    let state = to.state(GROUP);
    let receiver = SnapshotReceiver::new(&state, &to.store.partitions);
    let mut target = receiver.new_generation().await.unwrap();
    let mut after = None;
    loop {
        let records = view.read(after.as_deref(), piece_bytes).unwrap();
        let Some(last) = records.last() else { break };
        after = Some(last.key.clone());
        target = receiver
            .store(target, records)
            .await
            .map_err(|error| error.to_string())?;
    }
    Ok(target)
}

/// Installs a snapshot that another host has built.
pub(crate) async fn install(built: Snapshot, to: &TestDataDir, log: &mut EntryApplier) {
    let SnapshotData::Local(view) = built.snapshot else {
        panic!("a built snapshot is local")
    };
    let received = SnapshotData::Received(receive(&view, to, 1 << 20).await.unwrap());
    log.install_snapshot(&built.meta, received).await.unwrap();
}

/// Copies the state of a group to another host, in small pieces.
async fn send(from: &TestDataDir, to: &TestDataDir, log: &mut EntryApplier) -> Result<(), String> {
    let view = from.state(GROUP).view();
    let target = receive(&view, to, 100).await?;
    let meta = view.meta().unwrap();
    log.install_snapshot(&meta, SnapshotData::Received(target))
        .await
        .map_err(|error| error.to_string())
}

pub(crate) async fn checksum(dir: &TestDataDir) -> u64 {
    let view = dir.state(GROUP).view();
    state_checksum::compute(view, CancellationToken::new())
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_contains_the_partitions_that_use_the_log() {
    let source = TestDataDir::new();
    let target = TestDataDir::new();
    let mut leader = three_partitions(&source);
    let mut follower = three_partitions(&target);
    create(&mut leader, 4, &[1, 2].map(PartitionId), "b");
    create(&mut follower, 4, &[PartitionId(3)], "stray");
    send(&source, &target, &mut follower).await.unwrap();
    assert_eq!(checksum(&source).await, checksum(&target).await);
    assert_eq!(
        value(&target, PartitionId(2), "b"),
        pairs(&[("x", "b of 2")])
    );
    assert_eq!(value(&target, PartitionId(3), "stray"), pairs(&[]));

    split(&mut leader, 5, &[PartitionId(3)]);
    send(&source, &target, &mut follower).await.unwrap();
    assert_eq!(numbers(&follower), [1, 2].map(PartitionId));
    assert!(
        !target.store.partitions.contains(PartitionId(3)),
        "its new log sends it"
    );
    assert_eq!(checksum(&source).await, checksum(&target).await);
    create(&mut follower, 6, &[PartitionId(1)], "c");
    drop(follower);
    let target = target.crash();
    assert_eq!(numbers(&open(&target, GROUP)), [1, 2].map(PartitionId));
    assert_eq!(
        value(&target, PartitionId(1), "b"),
        pairs(&[("x", "b of 1")])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_snapshot_does_not_replace_a_partition_of_a_newer_log() {
    let source = TestDataDir::new();
    let target = TestDataDir::new();
    drop(three_partitions(&source));
    assert!(
        target.store.partitions.claim(NEW_GROUP, &[PartitionId(3)]),
        "this host has a replica of the new log only"
    );
    let mut follower = open(&target, GROUP);
    let error = send(&source, &target, &mut follower).await.unwrap_err();
    assert!(
        error.contains("another group on this host has one of the partitions [3]"),
        "{error}"
    );
    assert_eq!(
        target.store.partitions.claimed_by(NEW_GROUP),
        [PartitionId(3)]
    );
}

#[test]
fn applied_record_of_a_new_log_is_like_that_of_a_snapshot() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    split(&mut log, 4, &[PartitionId(3)]);
    let applied = dir.state(NEW_GROUP).applied().unwrap();
    assert!(
        applied.from_snapshot,
        "otherwise its start would miss the log before it"
    );
    assert_eq!(
        log_codec::applied(&applied)
            .1
            .membership()
            .voter_ids()
            .collect::<Vec<_>>(),
        [1]
    );
}
