//! The states of a backup fit together, although hosts take them while partitions exchange
//! messages.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::hosts::{TIMEOUT, leader, start, stop};
use crate::common::messages::{outgoing, run_until, sending, with};
use crate::common::{DeployOne as _, committed, fields, open, operation, revision, write};
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{Commit, JoinConfig, Odgm, OdgmConfig, OdgmError, Partition, RestoredCluster};
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::{
    BackupRequest, BackupStep, BackupStepResult, KeepStates, KeptState, PauseCommits, ReadPiece,
};
use tokio::time::{Instant, sleep};

/// Partitions that send messages to each other.
const PARTITIONS: usize = 4;
/// Logs of the cluster, besides the catalog's.
const GROUPS: u32 = 2;

/// Sends messages 0, 1 and so on from an object to one in each of the partitions until it is
/// stopped. The object has their number.
async fn send(
    hosts: Vec<Arc<Odgm>>,
    partitions: Vec<PartitionId>,
    sender: usize,
    stop: Arc<AtomicBool>,
) {
    let partition = leader(&hosts, partitions[sender]).await;
    let from = format!("s{sender}");
    for count in 0_u64.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let message = |(to, partition_id): (usize, &PartitionId)| {
            outgoing(&from, &format!("r{to}"), *partition_id, &count.to_string())
        };
        let messages = sending(partitions.iter().enumerate().map(message).collect());
        let writes = vec![write("sent", Some(&(count + 1).to_string()))];
        committed(
            &partition,
            Commit {
                writes,
                ..with(&partition, &from, messages)
            },
        )
        .await;
    }
}

/// The number of messages that an object has sent to each partition.
fn sent(partition: &Partition, sender: usize) -> usize {
    fields(&partition.reader(), &format!("s{sender}"))
        .first()
        .map_or(0, |(_, sent)| sent.parse().unwrap())
}

async fn step(host: &Odgm, step: BackupStep) -> Result<BackupStepResult, Problem> {
    Ok(host
        .back_up(BackupRequest {
            backup: 1,
            step: Some(step),
        })
        .await?
        .result
        .unwrap())
}

/// Takes the states of all groups, with their pieces. Tries again while a group changes its leader.
async fn back_up(hosts: &[Arc<Odgm>]) -> Vec<(KeptState, Vec<Bytes>)> {
    let end = Instant::now() + TIMEOUT;
    let kept = loop {
        join_all(
            hosts
                .iter()
                .map(|host| step(host, BackupStep::Pause(PauseCommits {}))),
        )
        .await;
        let kept = hosts
            .iter()
            .map(|host| step(host, BackupStep::KeepStates(KeepStates {})));
        let kept = try_join_all(kept).await.unwrap_or_default();
        let states = |result: &BackupStepResult| match result {
            BackupStepResult::Kept(kept) => kept.groups.clone(),
            other => panic!("{other:?}"),
        };
        let kept: Vec<Vec<KeptState>> = kept.iter().map(states).collect();
        if kept.iter().map(Vec::len).sum::<usize>() == 1 + GROUPS as usize {
            break kept;
        }
        assert!(Instant::now() < end, "a log has no leader: {kept:?}");
        sleep(Duration::from_millis(20)).await;
    };
    let mut states = Vec::new();
    for (host, groups) in hosts.iter().zip(kept) {
        for state in groups {
            states.push((state, read_pieces(host, state.group).await));
        }
    }
    states
}

async fn read_pieces(host: &Odgm, group: GroupId) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    let mut after = Bytes::new();
    loop {
        let read = ReadPiece {
            group,
            after,
            known: Bytes::new(),
        };
        let result = step(host, BackupStep::ReadPiece(read)).await.unwrap();
        let BackupStepResult::Piece(piece) = result else {
            panic!("{result:?}")
        };
        if piece.last_key.is_empty() {
            return pieces;
        }
        after = piece.last_key;
        pieces.push(piece.records);
    }
}

async fn restore(dir: &Path, states: Vec<(KeptState, Vec<Bytes>)>) {
    let cluster = RestoredCluster::begin(OdgmConfig::new(dir), Duration::ZERO)
        .await
        .unwrap();
    for (state, pieces) in states {
        let mut log = cluster.begin_group(state.group).await.unwrap();
        for piece in pieces {
            log.add(piece).await.unwrap();
        }
        log.finish(state.term, state.index).await.unwrap();
    }
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "merge: takes seconds of processor time"]
async fn no_message_is_lost_or_repeated_by_a_restore() {
    let network = LocalNetwork::new(31);
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let config = |dir: &Path| OdgmConfig {
        joining: JoinConfig::Expect(3),
        groups: GROUPS,
        ..OdgmConfig::new(dir)
    };
    let hosts = join_all(dirs.iter().map(|dir| start(&network, config(dir.path())))).await;
    try_join_all(hosts.iter().map(|host| host.ready()))
        .await
        .unwrap();
    // The senders are objects of class 1. A restore purges the objects of classes that the catalog
    // does not have.
    let catalog = hosts[0].catalog();
    let deployed = catalog.deploy(revision("S", "one"), &operation()).await;
    assert_eq!(deployed.unwrap().class.id, ClassId(1));
    let view = catalog.view();
    let partitions: Vec<PartitionId> = view
        .partitions()
        .map(|info| info.id)
        .step_by(16 / PARTITIONS)
        .collect();
    let over = Arc::<AtomicBool>::default();
    let senders =
        (0..PARTITIONS).map(|sender| send(hosts.clone(), partitions.clone(), sender, over.clone()));
    let senders: Vec<_> = senders.map(tokio::spawn).collect();
    let end = Instant::now() + TIMEOUT;
    for (sender, partition) in partitions.iter().enumerate() {
        while sent(leader(&hosts, *partition).await.as_ref(), sender) < 20 {
            assert!(Instant::now() < end, "s{sender} sends no messages");
            sleep(Duration::from_millis(5)).await;
        }
    }
    let states = back_up(&hosts).await;
    over.store(true, Ordering::Relaxed);
    for sender in senders {
        sender.await.unwrap();
    }
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;

    let dir = tempfile::tempdir().unwrap();
    restore(dir.path(), states).await;
    let host = [open(dir.path()).await];
    let mut expected: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (sender, partition) in partitions.iter().enumerate() {
        let count = sent(leader(&host, *partition).await.as_ref(), sender);
        assert!(count > 0, "s{sender} had sent messages before the backup");
        for receiver in 0..PARTITIONS {
            let messages = (0..count).map(|number| number.to_string()).collect();
            expected.insert(format!("s{sender}>r{receiver}"), messages);
        }
    }
    let mut received = BTreeMap::new();
    run_until(&host, expected.values().map(Vec::len).sum(), &mut received).await;
    assert_eq!(received, expected);
    let [host] = host;
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_needs_an_empty_directory() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).await.shutdown().await;
    let begun = RestoredCluster::begin(OdgmConfig::new(dir.path()), Duration::ZERO).await;
    let error = begun.err().unwrap();
    assert!(matches!(error, OdgmError::NotEmpty { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_can_be_read_after_another_one_has_begun() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    for backup in [1, 2] {
        for step in [
            BackupStep::Pause(PauseCommits {}),
            BackupStep::KeepStates(KeepStates {}),
        ] {
            let step = Some(step);
            host.back_up(BackupRequest { backup, step }).await.unwrap();
        }
    }
    assert!(!read_pieces(&host, CATALOG_GROUP).await.is_empty());
    host.shutdown().await;
}
