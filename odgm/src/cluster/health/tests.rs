//! The leader of three hosts becomes unhealthy.

#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::process::Command;
use std::sync::{Arc, mpsc};

use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::PartitionId;
use oprc_types::wire::ConditionKind;

use crate::node::Odgm;
use crate::recovery::verification_tests::{Cluster, until};
use crate::storage::log_writer::LogOp;

/// A cluster, one of its partitions, and the leader of that.
async fn start() -> (Cluster, PartitionId, Arc<Odgm>) {
    let cluster = Cluster::with_groups(1, 1).await;
    let partition = cluster.hosts[0].partitions()[0].id();
    cluster.create(partition, "before").await;
    let has_all_voters = |host: &Arc<Odgm>| {
        let groups = host.partitions.running_groups();
        groups.iter().all(|group| group.members().voters.len() == 3)
    };
    until("all hosts vote", || {
        cluster.hosts.iter().all(has_all_voters)
    })
    .await;
    let (leader, _) = cluster.roles(partition).await;
    (cluster, partition, leader)
}

async fn others_take_over(
    cluster: &mut Cluster,
    partition: PartitionId,
    old: &Arc<Odgm>,
    kind: ConditionKind,
) {
    until("the host knows its condition", || old.health().has(kind)).await;
    cluster.hosts.retain(|host| host.node_id() != old.node_id());
    cluster.create(partition, "after").await;
    until("another host leads the catalog", || {
        cluster
            .hosts
            .iter()
            .any(|host| host.catalog_group.is_leader())
    })
    .await;
    cluster.hosts.push(old.clone());
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_log_hangs_is_replaced_and_knows_it() {
    let (mut cluster, partition, old) = start().await;
    let (release, released) = mpsc::channel::<()>();
    let hang = Box::new(move |_| released.recv().unwrap_or_default());
    old.context
        .writer
        .submit(CATALOG_GROUP, LogOp::Append(Vec::new()), hang);
    others_take_over(&mut cluster, partition, &old, ConditionKind::DiskStuck).await;
    until("it leads nothing", || old.leadership().borrow().is_empty()).await;
    drop(release);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_reads_hang_is_replaced_and_knows_it() {
    let (mut cluster, partition, old) = start().await;
    let number = cluster
        .hosts
        .iter()
        .position(|host| Arc::ptr_eq(host, &old));
    let dir = cluster.dirs[number.unwrap()].path();
    let pipe = dir.join("pipe");
    let probed = dir.join("format");
    // A read of an empty pipe waits until its writer is closed.
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let writer = File::options().read(true).write(true).open(&pipe).unwrap();
    fs::rename(pipe, &probed).unwrap();
    others_take_over(&mut cluster, partition, &old, ConditionKind::DiskStuck).await;
    fs::remove_file(probed).unwrap();
    drop(writer);
    until("it recovers", || {
        !old.health().has(ConditionKind::DiskStuck)
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_sends_but_receives_nothing_is_replaced() {
    let (mut cluster, partition, old) = start().await;
    for other in cluster.hosts.iter().filter(|host| !Arc::ptr_eq(host, &old)) {
        cluster.network.cut(other.node_id(), old.node_id());
    }
    others_take_over(&mut cluster, partition, &old, ConditionKind::Isolated).await;
    cluster.network.heal();
    until("it recovers", || !old.health().has(ConditionKind::Isolated)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn catalog_moves_to_the_host_that_reaches_all_others() {
    let (mut cluster, ..) = start().await;
    cluster
        .hosts
        .sort_by_cached_key(|host| !host.catalog_group.is_leader());
    let [old, cut_off, third] = [0, 1, 2].map(|at| cluster.hosts[at].node_id());
    cluster.network.cut(old, cut_off);
    cluster.network.cut(cut_off, old);
    let follows = |host: &Arc<Odgm>| host.catalog_group.leader() == Some(third.0);
    until("all hosts follow the third", || {
        cluster.hosts.iter().all(follows)
    })
    .await;
    let unheard = |at: usize| cluster.hosts[at].unheard_hosts();
    until("only the ends of the link miss each other", || {
        [0, 1, 2].map(unheard) == [vec![cut_off.0], vec![old.0], vec![]]
    })
    .await;
    cluster.stop().await;
}
