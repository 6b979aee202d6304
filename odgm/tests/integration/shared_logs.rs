//! Partitions that share a group, and move to new ones while clients write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::hosts::{TIMEOUT, start, stop};
use crate::common::{id, write};
use futures::future::join_all;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{
    Change, Commit, CommitOutcome, CommitReply, JoinConfig, Odgm, OdgmConfig, Partition,
};
use oprc_types::catalog::CatalogView;
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::wire::{AuditedOperation, Consistency, SplitGroup, Tag};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

pub(crate) fn config(dir: &Path, joining: JoinConfig) -> OdgmConfig {
    OdgmConfig {
        joining,
        ..OdgmConfig::new(dir)
    }
}

/// Three hosts whose partitions share one group, and their directories.
async fn three_hosts(network: &LocalNetwork) -> (Vec<Arc<Odgm>>, Vec<TempDir>) {
    hosts_with_groups(network, 1).await
}

/// Three hosts and their directories. With 0 groups, each partition has its own.
pub(crate) async fn hosts_with_groups(
    network: &LocalNetwork,
    groups: u32,
) -> (Vec<Arc<Odgm>>, Vec<TempDir>) {
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let started = dirs.iter().map(|dir| {
        start(
            network,
            OdgmConfig {
                groups,
                ..config(dir.path(), JoinConfig::Expect(3))
            },
        )
    });
    let hosts = join_all(started).await;
    for ready in join_all(hosts.iter().map(|host| timeout(TIMEOUT, host.ready()))).await {
        ready.unwrap().unwrap();
    }
    (hosts, dirs)
}

pub(crate) async fn wait_for(
    host: &Odgm,
    what: &str,
    condition: impl Fn(&CatalogView) -> bool,
) -> Arc<CatalogView> {
    let mut views = host.catalog().watch();
    let Ok(view) = timeout(TIMEOUT, views.wait_for(|view| condition(view))).await else {
        panic!(
            "timed out: {what}; the catalog is {:#?}",
            host.catalog().view()
        );
    };
    view.unwrap().clone()
}

pub(crate) fn groups(view: &CatalogView) -> BTreeSet<GroupId> {
    view.partitions().map(|info| info.group).collect()
}

/// Whether no partition moves, neither between hosts nor between groups.
pub(crate) fn is_settled(view: &CatalogView) -> bool {
    !view.grids.is_empty()
        && view
            .partitions()
            .all(|info| info.is_settled() && !info.is_changing_group())
}

/// Splits a group, and waits until the partitions have moved.
pub(crate) async fn split(hosts: &[Arc<Odgm>], group: GroupId) {
    let view = wait_for(&hosts[0], "settled", is_settled).await;
    let before = groups(&view).len();
    let partitions = view.partitions().filter(|info| info.group == group).count() as u64;
    hosts[1]
        .catalog()
        .split_group(
            SplitGroup { group, partitions },
            &AuditedOperation::default(),
        )
        .await
        .unwrap();
    wait_for(&hosts[0], "the log is split", |view| {
        is_settled(view) && groups(view).len() == before + 1
    })
    .await;
}

/// Increments the version of one object in each partition until it is stopped. Each increment has
/// an id, and is repeated under this id until it has an outcome.
pub(crate) struct Writers {
    stop: Arc<AtomicBool>,
    /// The number of increments of each partition's object.
    tasks: BTreeMap<PartitionId, JoinHandle<u64>>,
}

impl Writers {
    pub(crate) fn start(hosts: &[Arc<Odgm>]) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let view = hosts[0].catalog().view();
        let write = |partition: PartitionId| {
            let hosts = hosts.to_vec();
            let stop = stop.clone();
            tokio::spawn(async move {
                let mut count = 0;
                while !stop.load(Ordering::Relaxed) {
                    increment(&hosts, partition, count + 1).await;
                    count += 1;
                }
                count
            })
        };
        let tasks = view
            .partitions()
            .map(|info| (info.id, write(info.id)))
            .collect();
        Self { stop, tasks }
    }

    /// Stops, and checks that each increment took effect once.
    pub(crate) async fn finish(self, hosts: &[Arc<Odgm>]) {
        self.stop.store(true, Ordering::Relaxed);
        for (partition, task) in self.tasks {
            let count = timeout(TIMEOUT, task).await.unwrap().unwrap();
            assert!(count > 0, "partition {partition} has accepted nothing");
            increment(hosts, partition, count + 1).await;
            let leader = leader(hosts, partition).await;
            let head = leader
                .reader()
                .head(ClassId(1), &id("counter"))
                .unwrap()
                .unwrap();
            assert_eq!(head.tag.version, count + 1, "partition {partition}");
        }
    }
}

async fn leader(hosts: &[Arc<Odgm>], partition: PartitionId) -> Arc<Partition> {
    crate::common::hosts::leader(hosts, partition).await
}

async fn increment(hosts: &[Arc<Odgm>], partition: PartitionId, nth: u64) {
    let end = Instant::now() + TIMEOUT;
    loop {
        let leader = leader(hosts, partition).await;
        // It may have lost the leadership since.
        if let Ok(term) = leader.leader_term() {
            let head = leader.reader().head(ClassId(1), &id("counter")).unwrap();
            let commit = increment_of(term, head.map(|head| head.tag).unwrap_or_default(), nth);
            if let Ok(CommitReply::Committed(_) | CommitReply::Duplicate(_)) =
                leader.commit(commit).await
            {
                return;
            }
        }
        assert!(
            Instant::now() < end,
            "timed out: partition {partition} accepts no commit"
        );
        sleep(Duration::from_millis(5)).await;
    }
}

fn increment_of(term: u64, base: Tag, nth: u64) -> Commit {
    Commit {
        term,
        class: ClassId(1),
        revision: 1,
        object: "counter".into(),
        base,
        change: Change::Merge as i32,
        writes: vec![write("nth", Some(&nth.to_string()))],
        invocation: nth.to_string(),
        outcome: Some(CommitOutcome {
            retention_ms: 600_000,
            ..CommitOutcome::default()
        }),
        ..Commit::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_get_logs_of_their_own_while_clients_write() {
    let network = LocalNetwork::new(1);
    let (hosts, _dirs) = three_hosts(&network).await;
    let view = wait_for(&hosts[0], "settled", is_settled).await;
    assert_eq!((groups(&view).len(), view.partitions().count()), (1, 16));
    let writers = Writers::start(&hosts);
    while groups(&hosts[0].catalog().view()).len() < 16 {
        let view = wait_for(&hosts[0], "settled", is_settled).await;
        split(&hosts, shared_log(&view).unwrap()).await;
    }
    writers.finish(&hosts).await;
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn query_reads_only_the_partitions_of_one_log() {
    let network = LocalNetwork::new(3);
    let (hosts, _dirs) = three_hosts(&network).await;
    let view = wait_for(&hosts[0], "settled", is_settled).await;
    split(&hosts, shared_log(&view).unwrap()).await;
    let view = hosts[0].catalog().view();
    let first = view.partitions().next().unwrap();
    let same_group: Vec<PartitionId> = view
        .partitions()
        .filter(|info| info.group == first.group)
        .map(|info| info.id)
        .collect();
    assert_eq!(same_group.len(), 8);
    // The partitions that a host reads together with the first one, once it has both groups.
    let read_by = |host: &Odgm, consistency| -> Option<Vec<PartitionId>> {
        let all = host.partitions();
        let [first, others @ ..] = &all[..] else {
            return None;
        };
        let reader = first.query_reader(ClassId(1), others, consistency);
        let partitions = all.iter().map(|partition| partition.id());
        (all.len() == 16).then(|| {
            partitions
                .filter(|partition_id| reader.includes(*partition_id))
                .collect()
        })
    };
    let end = Instant::now() + TIMEOUT;
    loop {
        let hosts_with = |consistency, partitions: &[PartitionId]| {
            let reads = hosts.iter().filter_map(|host| read_by(host, consistency));
            reads.filter(|read| read == partitions).count()
        };
        // Only the leader adds partitions to a read that is not stale.
        let found = [
            hosts_with(Consistency::Stale, &same_group),
            hosts_with(Consistency::Lease, &same_group),
            hosts_with(Consistency::Lease, &same_group[..1]),
        ];
        if found == [3, 1, 2] {
            break;
        }
        assert!(Instant::now() < end, "timed out: {found:?}");
        sleep(Duration::from_millis(5)).await;
    }
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}

/// A group that several partitions share.
fn shared_log(view: &CatalogView) -> Option<GroupId> {
    let users = |group: GroupId| view.partitions().filter(|info| info.group == group).count();
    groups(view).into_iter().find(|group| users(*group) > 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn split_is_completed_although_the_leader_of_the_log_fails() {
    let network = LocalNetwork::new(2);
    let (mut hosts, dirs) = three_hosts(&network).await;
    let view = wait_for(&hosts[0], "settled", is_settled).await;
    let first = view.partitions().next().unwrap();
    let split = SplitGroup {
        group: first.group,
        partitions: 16,
    };
    let number = leader(&hosts, first.id).await;
    let leads = |host: &Arc<Odgm>| {
        host.partition(first.id)
            .is_some_and(|partition| Arc::ptr_eq(&partition, &number))
    };
    let leading = hosts.iter().position(leads).unwrap();
    drop(number);
    // `hosts` and `dirs` have the same order.
    let failed = hosts.remove(leading);
    let writers = Writers::start(&hosts);
    hosts[0]
        .catalog()
        .split_group(split, &AuditedOperation::default())
        .await
        .unwrap();
    // The failed host may have proposed the split, and applied it.
    stop(&network, failed).await;
    wait_for(&hosts[0], "the log is split", |view| {
        is_settled(view) && groups(view).len() == 2
    })
    .await;
    let back = start(&network, config(dirs[leading].path(), JoinConfig::Join)).await;
    timeout(TIMEOUT, back.ready()).await.unwrap().unwrap();
    writers.finish(&hosts).await;
    let end = Instant::now() + TIMEOUT;
    while back.partitions().len() < 16 {
        assert!(
            Instant::now() < end,
            "the returned host has no replica of some partitions"
        );
        sleep(Duration::from_millis(20)).await;
    }
    hosts.push(back);
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}
