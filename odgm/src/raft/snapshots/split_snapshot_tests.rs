//! A replica that is behind gets a snapshot from after a split.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftStateMachine as _;
use oprc_mesh::testing::LocalNetwork;
use oprc_types::id::PartitionId;
use oprc_types::wire::Tag;

use super::snapshot_receiver::SnapshotReceiver;
use crate::raft::apply::shared_log_tests::{GROUP, NEW_GROUP, flush, open, value};
use crate::raft::apply::{GroupKind, SnapshotData};
use crate::raft::group::{Group, GroupContext};
use crate::raft::log::log_codec;
use crate::raft::network::RaftRpc;
use crate::raft::rpc::Chunk;
use crate::raft::types::{Command, Membership, RaftEntry};
use crate::records::{
    Change, CommitBatch, GroupPartitions, LogIdRecord, SharedOperation, SplitGroup, VoteRecord,
};
use crate::testing::{TestDataDir, commit, commits_to, pairs};

/// A later leader than the one that has split the group.
const LEADER: VoteRecord = VoteRecord {
    term: 2,
    node: 1,
    committed: true,
};
const SPLIT_INDEX: usize = 3;

/// A log of the partitions 1 and 2. Partition 2 gets an object and moves, and then partition 1 gets
/// one.
fn entries() -> Vec<RaftEntry> {
    let normal = |operation| EntryPayload::Normal(Command::from(operation));
    let create = |partition| {
        let commits = vec![commit(
            "a",
            Tag::default(),
            Change::Merge,
            &[("x", Some("1"))],
        )];
        normal(commits_to(
            partition,
            CommitBatch {
                commits,
                now_ms: 0,
                expiry_lag_ms: 0,
            },
        ))
    };
    let payloads = [
        EntryPayload::Membership(Membership::new_with_defaults(
            vec![BTreeSet::from([LEADER.node])],
            [],
        )),
        normal(SharedOperation::AddPartitions(GroupPartitions {
            numbers: vec![PartitionId(1), PartitionId(2)],
            last_split: None,
        })),
        create(PartitionId(2)),
        normal(SharedOperation::Split(SplitGroup {
            new_group: NEW_GROUP,
            partitions: vec![PartitionId(2)],
        })),
        create(PartitionId(1)),
    ];
    let entry = |(index, payload)| RaftEntry {
        log_id: log_codec::log_id(LogIdRecord { term: 1, index }),
        payload,
    };
    (0..).zip(payloads).map(entry).collect()
}

/// The snapshot of a host that has applied all entries, and has restarted since.
async fn snapshot() -> Chunk {
    let dir = TestDataDir::new();
    let mut log = open(&dir, GROUP);
    for entry in entries() {
        log.apply_or_halt(&entry).unwrap();
    }
    flush(&dir);
    drop(log);
    let dir = dir.crash();
    let offered = open(&dir, GROUP).get_current_snapshot().await.unwrap();
    let SnapshotData::Local(view) = offered.unwrap().snapshot else {
        panic!("the host offers no state")
    };
    Chunk {
        vote: LEADER,
        records: view.read(None, 1 << 20).unwrap(),
        last_split: view.last_split().unwrap(),
        end: Some(view.applied().unwrap()),
        ..Chunk::default()
    }
}

/// A host that stores `stored` without knowing that they are committed, installs the snapshot, and
/// crashes.
async fn replica_after_snapshot(stored: &[RaftEntry]) -> TestDataDir {
    let dir = TestDataDir::new();
    let node = dir.store.node();
    let context = GroupContext {
        node,
        store: dir.store.clone(),
        writer: dir.writer.clone(),
        poison: dir.poison.clone(),
        rpc: RaftRpc::new(
            LocalNetwork::new(0).join(node),
            dir.store.dir().version().clone(),
        ),
        garbage: Arc::default(),
    };
    let kind = GroupKind::SharedLog(dir.store.partitions.clone());
    let group = Group::start(&context, GROUP, kind).await.unwrap();
    let append = AppendEntriesRequest {
        vote: log_codec::vote(VoteRecord { term: 1, ..LEADER }),
        prev_log_id: None,
        entries: stored.to_vec(),
        leader_commit: None,
    };
    group.raft().append_entries(append).await.unwrap().unwrap();
    let receiver = SnapshotReceiver::new(group.state(), &dir.store.partitions);
    receiver
        .receive(group.raft(), LEADER.node, snapshot().await)
        .await
        .unwrap();
    group.shutdown().await;
    dir.crash()
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_has_stored_the_split_keeps_the_moved_partitions() {
    let dir = replica_after_snapshot(&entries()[..=SPLIT_INDEX]).await;
    assert_eq!(value(&dir, PartitionId(1), "a"), pairs(&[("x", "1")]));
    assert_eq!(dir.store.partitions.claimed_by(NEW_GROUP), [PartitionId(2)]);
    assert_eq!(value(&dir, PartitionId(2), "a"), pairs(&[("x", "1")]));
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_without_the_split_leaves_the_moved_partitions_to_the_new_log() {
    let dir = replica_after_snapshot(&entries()[..SPLIT_INDEX]).await;
    assert_eq!(value(&dir, PartitionId(1), "a"), pairs(&[("x", "1")]));
    assert!(!dir.store.partitions.contains(PartitionId(2)));
}
