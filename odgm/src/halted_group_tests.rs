//! An entry that this build cannot decode or apply halts its group, also after a restart. The other
//! partitions serve.

use oprc_types::id::{GroupId, PartitionId};
use tokio::sync::oneshot;

use super::*;
use crate::catalog::records::CatalogEntry;
use crate::disaster_recovery::SurvivingHost;
use crate::raft::Command;
use crate::storage::StoredEntry;
use crate::storage::log_writer::{CheckpointLimits, LogOp, LogWriter};

/// Kinds of log entries. No build has written the second one.
const BLANK: u8 = 0;
const UNKNOWN: u8 = 200;

/// Writes an entry to the log of a group while the host does not run: after the last entry, or in
/// its place.
async fn write_entry(dir: &std::path::Path, group: GroupId, kind: u8, replaces_last: bool) {
    let poison = Poison::new();
    let store = Store::open(&OdgmConfig::new(dir), &poison).unwrap();
    let never = CheckpointLimits {
        bytes: u64::MAX,
        entries: u64::MAX,
    };
    let writer = LogWriter::start(store.log.clone(), poison, never).unwrap();
    let last = store.log.extent(group).unwrap().last.unwrap();
    let index = last.index + u64::from(!replaces_last);
    let mut bytes = last.bytes[..10].to_vec();
    bytes[1] = kind;
    writer
        .write(
            group,
            LogOp::Append(vec![StoredEntry {
                index,
                bytes: bytes.into(),
            }]),
        )
        .await
        .unwrap();
    writer.stop();
}

async fn wait_until_halted(odgm: &Odgm, group: GroupId) {
    let mut halted = odgm.context.poison.watch_halted();
    halted
        .wait_for(|halted| halted.contains_key(&group))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn entry_of_an_unknown_kind_halts_its_group_until_a_build_knows_it() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let partitions: Vec<PartitionId> = odgm
        .partitions()
        .iter()
        .map(|partition| partition.id())
        .collect();
    let halted = partitions[0];
    let group = odgm.partition(halted).unwrap().raft().id();
    commit_up_to(&odgm.partition(halted).unwrap(), "a", 3).await;
    odgm.shutdown().await;
    drop(odgm);
    write_entry(temp.path(), group, UNKNOWN, false).await;

    for start in 1..=2 {
        let odgm = open(temp.path(), u64::MAX).await;
        let problem = odgm.halted(halted).unwrap();
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::Unavailable, Execution::NotRun)
        );
        let detail = &problem.detail;
        assert!(
            detail.contains(&format!("group {halted}")) && detail.contains("kind 200"),
            "{detail}"
        );
        assert_eq!(odgm.halted_groups().len(), 1);
        assert!(odgm.partition(halted).is_none() && odgm.poisoned().borrow().is_none());
        for partition_id in &partitions[1..] {
            commit_up_to(&odgm.partition(*partition_id).unwrap(), "a", start).await;
        }
        odgm.shutdown().await;
    }

    write_entry(temp.path(), group, BLANK, true).await;
    let odgm = open(temp.path(), u64::MAX).await;
    assert!(odgm.halted_groups().is_empty());
    let partition = odgm.partition(halted).unwrap();
    assert_eq!(fields(&partition.reader(), "a"), pairs(&[("value", "3")]));
    commit_up_to(&partition, "a", 4).await;
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_with_a_halted_group_can_continue_alone() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let group = odgm.partitions()[0].raft().id();
    odgm.shutdown().await;
    let copy = copy_dir(temp.path());
    write_entry(copy.path(), group, UNKNOWN, false).await;

    let host = SurvivingHost::open(OdgmConfig::new(copy.path()))
        .await
        .unwrap();
    assert_eq!(host.lost_partitions(), 0);
    host.discard_other_hosts().await.unwrap();
    let odgm = open(copy.path(), u64::MAX).await;
    assert!(odgm.halted_groups().into_keys().eq([group]));
    let partitions = odgm.partitions();
    assert_eq!(
        partitions
            .iter()
            .filter(|it| it.leader_term().is_ok())
            .count(),
        15
    );
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entry_that_cannot_be_applied_halts_its_group_and_ends_its_callers() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path(), u64::MAX).await;
    let partitions = odgm.partitions();
    let partition = &partitions[0];
    commit_up_to(partition, "a", 1).await;
    let applied_index = |partition: &Partition| {
        partition
            .raft()
            .state()
            .applied()
            .unwrap()
            .last_applied
            .unwrap()
            .index
    };
    let applied = applied_index(partition);
    let late = set(partition, "b", Tag::default(), 1);
    // A partition's state machine does not know commands of the catalog.
    let change = CatalogEntry::default();
    let (sender, outcome) = oneshot::channel();
    let done = move |result| drop(sender.send(result));
    partition
        .raft()
        .propose(Command::Catalog(change.into()), done)
        .await
        .unwrap();
    assert!(outcome.await.is_err(), "the outcome is unknown");

    wait_until_halted(&odgm, partition.raft().id()).await;
    let problem = partition.commit(late).await.unwrap_err();
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Unavailable, Execution::NotRun)
    );
    assert!(
        problem.detail.contains(&format!("entry {}", applied + 1)),
        "{problem}"
    );
    assert_eq!(
        partition.leader_term().unwrap_err().kind(),
        Code::Unavailable
    );
    assert!(!partition.raft().is_leader());
    commit_up_to(&partitions[1], "a", 1).await;
    assert!(odgm.poisoned().borrow().is_none());
    odgm.shutdown().await;
    drop((partitions, odgm));

    let odgm = open(temp.path(), u64::MAX).await;
    let partitions = odgm.partitions();
    wait_until_halted(&odgm, partitions[0].raft().id()).await;
    assert_eq!(
        applied_index(&partitions[0]),
        applied,
        "no entry is skipped"
    );
    commit_up_to(&partitions[1], "a", 2).await;
    odgm.shutdown().await;
}
