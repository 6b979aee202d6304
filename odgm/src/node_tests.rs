//! The object grid of one host as a whole: purged logs, crashes and failing disks. These tests need
//! access to internals.

#![allow(clippy::unwrap_used)]

use std::io;
use std::time::Duration;

use futures::FutureExt as _;
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::{FieldWrite, PeerOperation, SendState, Tag};

use super::*;
use crate::catalog::records::{CatalogCommand, MembersReport, SplitGroupCommand};
use crate::config::OdgmConfig;
use crate::partition::group_command::run_command;
use crate::raft::Command;
use crate::records::{
    AcceptMessages, BeginLock, Change, Commit, CommitReply, LockChange, Message, SharedOperation,
    SplitGroup,
};
use crate::storage::failure_latch::Poison;
use crate::storage::{ReplicaState, Store};
use crate::testing::{copy_dir, fields, id, pairs};

/// Opens a host with a group for each partition.
async fn open(dir: &std::path::Path, checkpoint_entries: u64) -> Arc<Odgm> {
    let config = OdgmConfig {
        checkpoint_entries,
        groups: 16,
        ..OdgmConfig::new(dir)
    };
    // The aborted tasks of an earlier host keep the directory locked until the runtime has dropped
    // them.
    for _ in 0..1_000 {
        match Odgm::open(config.clone()).await {
            Err(OdgmError::Locked { .. }) => tokio::time::sleep(Duration::from_millis(10)).await,
            opened => return opened.unwrap(),
        }
    }
    panic!("the data directory stays locked");
}

fn set(partition: &Partition, object: &str, base: Tag, value: u64) -> Commit {
    let value = Some(value.to_string().into());
    Commit {
        term: partition.leader_term().unwrap(),
        class: ClassId(1),
        revision: 1,
        object: object.into(),
        base,
        change: Change::Merge as i32,
        writes: vec![FieldWrite {
            key: "value".into(),
            value,
        }],
        ..Commit::default()
    }
}

/// Commits until the object has version `to`.
async fn commit_up_to(partition: &Partition, object: &str, to: u64) {
    let mut base = partition
        .reader()
        .head(ClassId(1), &id(object))
        .unwrap()
        .map(|head| head.tag)
        .unwrap_or_default();
    while base.version < to {
        match partition
            .commit(set(partition, object, base, base.version + 1))
            .await
            .unwrap()
        {
            CommitReply::Committed(Some(tag)) => base = tag,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "merge: takes seconds of processor time"]
async fn crash_after_a_purge_loses_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), 300).await;
    let partitions = odgm.partitions();
    // Enough entries for a purge, and then some more, which the next start must replay.
    for (round, to) in [(0, 1_400), (1, 1_410)] {
        futures::future::join_all(
            partitions
                .iter()
                .map(|partition| commit_up_to(partition, "a", to)),
        )
        .await;
        let purged = |partition: &Arc<Partition>| partition.raft().purged();
        while round == 0
            && partitions
                .iter()
                .any(|partition| purged(partition).is_none())
        {
            tokio::task::yield_now().await;
        }
    }
    let image = copy_dir(temp.path());
    odgm.shutdown().await;

    let odgm = open(image.path(), 300).await;
    for partition in odgm.partitions() {
        let reader = partition.reader();
        assert_eq!(fields(&reader, "a"), pairs(&[("value", "1410")]));
        assert_eq!(
            reader
                .head(ClassId(1), &id("a"))
                .unwrap()
                .unwrap()
                .tag
                .version,
            1_410
        );
        commit_up_to(&partition, "a", 1_411).await;
    }
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_rejects_a_large_end_of_a_lock_unless_it_was_prepared() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let partition = odgm.partitions().remove(0);
    let partition_id = partition.id();
    let begin = Commit {
        change: Change::Keep as i32,
        writes: Vec::new(),
        lock_change: Some(LockChange::Begin(BeginLock {
            id: 7,
            ..BeginLock::default()
        })),
        ..set(&partition, "a", Tag::default(), 0)
    };
    partition.commit(begin).await.unwrap();
    odgm.shutdown().await;
    drop(partition);
    drop(odgm);

    let config = OdgmConfig {
        disk_reserve_bytes: Some(u64::MAX),
        ..OdgmConfig::new(temp.path())
    };
    let odgm = Odgm::open(config).await.unwrap();
    let mut partitions = odgm.partitions().into_iter();
    let partition = partitions.find(|found| found.id() == partition_id).unwrap();
    let mut end = set(&partition, "a", Tag::default(), 0);
    end.lock_change = Some(LockChange::End(7));
    end.writes[0].value = Some(vec![0; 8 * 1024].into());
    let problem = partition.commit(end.clone()).await.unwrap_err();
    assert_eq!(problem.kind(), Code::DiskFull);
    assert!(
        partition
            .object_lock(ClassId(1), &id("a"))
            .unwrap()
            .is_some()
    );
    let pending = partition.submit_prepared(end, Vec::new()).await.unwrap();
    let reply = pending.reply().await.unwrap();
    assert!(
        matches!(reply, CommitReply::Committed(Some(_))),
        "{reply:?}"
    );
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_without_space_gives_disk_full_until_the_host_restarts() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let partitions = odgm.partitions();
    let first = &partitions[0];
    let second = &partitions[1];
    commit_up_to(first, "a", 1).await;
    let next = set(first, "b", Tag::default(), 1);
    let other = set(second, "b", Tag::default(), 1);
    odgm.context
        .writer
        .fail_next(io::Error::other("No space left on device"));
    let problem = first.commit(next.clone()).await.unwrap_err();
    assert_eq!(
        (problem.kind(), problem.execution),
        (Code::DiskFull, Execution::Unknown as i32)
    );
    let reason = odgm
        .poisoned()
        .wait_for(Option::is_some)
        .await
        .unwrap()
        .clone()
        .unwrap();
    // The disk would accept these writes again.
    for (partition, commit) in [(first, next), (second, other)] {
        let problem = partition.commit(commit).await.unwrap_err();
        assert_eq!(
            (problem.kind(), problem.execution),
            (Code::DiskFull, Execution::NotRun as i32)
        );
        assert!(problem.detail.contains(&reason), "{problem}");
        assert_eq!(partition.leader_term().unwrap_err().kind(), Code::DiskFull);
    }
    assert!(matches!(odgm.failed().await, OdgmError::Restart { .. }));
    odgm.shutdown().await;

    // A restart reads what is on the disk.
    drop((partitions, odgm));
    let odgm = open(temp.path(), u64::MAX).await;
    assert_eq!(
        fields(&odgm.partitions()[0].reader(), "a"),
        pairs(&[("value", "1")])
    );
    commit_up_to(&odgm.partitions()[0], "b", 1).await;
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_shutdown_commits_are_rejected_and_no_entry_needs_replay() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let partition = odgm.partitions()[0].clone();
    commit_up_to(&partition, "a", 5).await;
    let late = set(&partition, "b", Tag::default(), 1);
    odgm.shutdown().await;
    let problem = partition.commit(late).await.unwrap_err();
    assert_eq!(
        (problem.kind(), problem.execution),
        (Code::Unavailable, Execution::NotRun as i32)
    );
    assert_eq!(partition.leader_term().unwrap_err().kind(), Code::NotLeader);
    let image = copy_dir(temp.path());
    let config = OdgmConfig::new(image.path());
    let state = Store::open(&config, &Poison::new()).unwrap().state;
    let replica = ReplicaState::open(&state, partition.raft().id()).unwrap();
    assert!(replica.applied().unwrap().last_applied.unwrap().index >= 5);
}

/// A change of the catalog that arrives when the partitions have stopped must not start them again.
#[tokio::test(flavor = "multi_thread")]
async fn catalog_change_during_the_shutdown_starts_no_partition() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    odgm.shutdown().await;
    odgm.partitions.reconcile().await.unwrap();
    assert!(odgm.partitions().is_empty());
}

/// As if the leader before this one had proposed the split. The old group must not serve what the
/// new one changes.
#[tokio::test(flavor = "multi_thread")]
async fn partition_that_has_left_its_log_is_not_served_there() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = Odgm::open(OdgmConfig::new(temp.path())).await.unwrap();
    let partitions = odgm.partitions();
    let stays = &partitions[0];
    let leaves = &partitions[1];
    assert!(stays.leader_term().is_ok() && leaves.leader_term().is_ok());
    let split = SplitGroup {
        new_group: GroupId(1 << 20),
        partitions: vec![leaves.id()],
    };
    run_command(leaves.raft(), SharedOperation::Split(split).into())
        .await
        .unwrap();
    assert_eq!(leaves.leader_term().unwrap_err().kind(), Code::NotLeader);
    assert!(stays.leader_term().is_ok());
    odgm.shutdown().await;
}

/// The state from after the split would replace the entries that the new group may need for its
/// majority.
#[tokio::test(flavor = "multi_thread")]
async fn quarantined_replica_gets_no_state_until_a_split_has_ended() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = Odgm::open(OdgmConfig::new(temp.path())).await.unwrap();
    // Without its background tasks, the host does not carry out the split.
    odgm.stop.cancel();
    let group = odgm.partitions()[0].raft().clone();
    let change_catalog = async |command: CatalogCommand| {
        odgm.catalog().run(command).await.unwrap();
    };
    // Each transfer begins with an empty entry.
    let request_begins_transfer = async || {
        let applied = || group.state().applied().unwrap().last_applied;
        let before = applied();
        let request = PeerRequest {
            from: 2,
            operation: Some(PeerOperation::SendState(SendState { group: group.id() })),
            ..PeerRequest::default()
        };
        let deadline = Instant::now() + Duration::from_mins(1);
        odgm.handle_peer_request(request, deadline).await.unwrap();
        applied() != before
    };
    run_command(&group, Command::Noop).await.unwrap();

    change_catalog(CatalogCommand::SplitGroup(SplitGroupCommand {
        group: group.id(),
        partitions: 16,
        moved: Vec::new(),
    }))
    .await;
    assert!(!request_begins_transfer().await);
    let view = odgm.catalog().view();
    change_catalog(CatalogCommand::ReportMembers(MembersReport {
        group: view.partitions().last().unwrap().next_group.unwrap(),
        members: vec![odgm.node_id().0],
        placed: 0,
    }))
    .await;
    assert!(request_begins_transfer().await);
    odgm.shutdown().await;
}

#[cfg(test)]
#[path = "halted_group_tests.rs"]
mod halted_group_tests;

#[tokio::test(flavor = "multi_thread")]
async fn delivered_batch_outlasts_its_caller_and_is_proposed_once() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let partition = odgm.partitions().remove(0);
    let message = Message {
        class: "R".into(),
        object: "r".into(),
        ..Message::default()
    };
    let accept = |count, trimmed| {
        partition.accept_messages(AcceptMessages {
            from_partition: PartitionId(999),
            first: 1,
            messages: vec![message.clone(); count],
            trimmed,
        })
    };
    let rpc = partition.raft().rpc();
    let paused = rpc.pause_proposals().await;
    assert_eq!(accept(0, 0).await.unwrap(), 0);
    assert!(accept(2, 0).now_or_never().is_none());
    // This would raise the mark to 3 if it did not wait for the first batch.
    assert!(accept(3, 0).now_or_never().is_none());
    drop(paused);
    assert_eq!(accept(0, 0).await.unwrap(), 2);

    let paused = rpc.pause_proposals().await;
    assert_eq!(accept(2, 2).await.unwrap(), 2, "needs no entry");
    drop(paused);
    assert_eq!(accept(3, 0).await.unwrap(), 3);
    assert_eq!(accept(3, 4).await.unwrap(), 4);
    odgm.shutdown().await;
}
