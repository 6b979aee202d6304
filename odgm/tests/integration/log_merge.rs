//! Logs are merged while clients write, and while hosts fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig};
use oprc_types::wire::{AuditedOperation, MergeLogs, ReplicaStatus};
use tokio::time::{sleep, timeout};

use crate::common::hosts::{TIMEOUT, leader, set, start, stop};
use crate::common::{fields, tag};
use crate::shared_logs::{Writers, config, hosts_with_logs, is_settled, logs, split, wait_for};

/// Begins to merge the first `count` logs. Returns the number of logs after the merge.
async fn begin_merge(host: &Odgm, count: usize) -> usize {
    let before = logs(&*wait_for(host, "settled", is_settled).await);
    let merge = MergeLogs {
        logs: before.iter().copied().take(count).collect(),
    };
    host.catalog()
        .merge_logs(merge, &AuditedOperation::default())
        .await
        .unwrap();
    before.len() + 1 - count
}

async fn wait_for_logs(hosts: &[Arc<Odgm>], count: usize) {
    for host in hosts {
        wait_for(host, "the logs are merged", |view| {
            is_settled(view) && logs(view).len() == count
        })
        .await;
    }
}

/// The status of the leader of each partition.
async fn positions(hosts: &[Arc<Odgm>]) -> BTreeMap<u64, ReplicaStatus> {
    let mut positions = BTreeMap::new();
    for info in hosts[0].catalog().view().partitions() {
        positions.insert(info.group, leader(hosts, info.group).await.status());
    }
    positions
}

/// Waits until a host has the same counters as the leaders.
async fn wait_for_counters(hosts: &[Arc<Odgm>], host: &Odgm) {
    for info in hosts[0].catalog().view().partitions() {
        let expected = tag(&leader(hosts, info.group).await.reader(), "counter");
        let own = || {
            host.partition(info.group)
                .map(|own| tag(&own.reader(), "counter"))
        };
        until("the host has the counter", || own() == Some(expected)).await;
    }
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let holds = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(TIMEOUT, holds).await.is_ok(), "timed out: {what}");
}

#[tokio::test(flavor = "multi_thread")]
async fn own_and_shared_logs_are_merged_and_split_again_while_clients_write() {
    let network = LocalNetwork::new(4);
    let (hosts, _dirs) = hosts_with_logs(&network, 0).await;
    wait_for_logs(&hosts, 16).await;
    let writers = Writers::start(&hosts);
    wait_for_logs(&hosts, begin_merge(&hosts[1], 8).await).await;
    let before = positions(&hosts).await;
    wait_for_logs(&hosts, begin_merge(&hosts[2], 9).await).await;
    for (partition, after) in positions(&hosts).await {
        let before = &before[&partition];
        assert!(
            after.term > before.term && after.applied_index > before.applied_index,
            "{before:?}, {after:?}"
        );
    }
    split(&hosts, *logs(&hosts[0].catalog().view()).first().unwrap()).await;
    wait_for_logs(&hosts, begin_merge(&hosts[0], 2).await).await;
    writers.finish(&hosts).await;
    for host in &hosts {
        wait_for_counters(&hosts, host).await;
    }
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_that_was_away_during_the_merge_gets_the_new_log() {
    let network = LocalNetwork::new(5);
    let (mut hosts, dirs) = hosts_with_logs(&network, 0).await;
    wait_for_logs(&hosts, 16).await;
    // The host leaves with a shared log and with own logs.
    wait_for_logs(&hosts, begin_merge(&hosts[0], 14).await).await;
    for partition in [1, 16] {
        set(&hosts, partition, "before").await;
    }
    stop(&network, hosts.remove(2)).await;
    wait_for_logs(&hosts, begin_merge(&hosts[0], 3).await).await;
    for partition in [1, 16] {
        set(&hosts, partition, "merged").await;
    }
    let back = start(&network, config(dirs[2].path(), JoinConfig::Join)).await;
    timeout(TIMEOUT, back.ready()).await.unwrap().unwrap();
    // From now on, nothing is committed without the host that has returned.
    stop(&network, std::mem::replace(&mut hosts[1], back)).await;
    set(&hosts, 2, "returned").await;
    for partition in [1, 16] {
        let value = || {
            Some(
                fields(&hosts[1].partition(partition)?.reader(), "a")
                    .pop()?
                    .1,
            )
        };
        until("the host has the object", || {
            value().as_deref() == Some("merged")
        })
        .await;
    }
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn merge_is_completed_although_the_leader_of_a_log_fails() {
    let network = LocalNetwork::new(6);
    let (mut hosts, dirs) = hosts_with_logs(&network, 3).await;
    wait_for_logs(&hosts, 3).await;
    let leads = |host: &Arc<Odgm>| {
        host.partition(1)
            .is_some_and(|partition| partition.leader_term().is_ok())
    };
    drop(leader(&hosts, 1).await);
    // `hosts` and `dirs` have the same order.
    let leading = hosts.iter().position(leads).unwrap_or(0);
    let failed = hosts.remove(leading);
    let writers = Writers::start(&hosts);
    begin_merge(&failed, 3).await;
    // The failed host may have closed its log, and reported that.
    stop(&network, failed).await;
    wait_for_logs(&hosts, 1).await;
    let back = start(&network, config(dirs[leading].path(), JoinConfig::Join)).await;
    timeout(TIMEOUT, back.ready()).await.unwrap().unwrap();
    hosts.push(back);
    writers.finish(&hosts).await;
    wait_for_counters(&hosts, &hosts[2]).await;
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn merge_that_times_out_is_cancelled_and_can_be_repeated() {
    let network = LocalNetwork::new(7);
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let start_host = |index: usize| {
        let config = OdgmConfig {
            logs: 2,
            // Shorter than a majority waits for the other hosts. So no merge ends while a host is away.
            merge_timeout: Duration::from_millis(700),
            ..config(dirs[index].path(), JoinConfig::Expect(3))
        };
        async {
            let host = start(&network, config).await;
            timeout(TIMEOUT, host.ready()).await.unwrap().unwrap();
            host
        }
    };
    let mut hosts = join_all((0..3).map(start_host)).await;
    wait_for_logs(&hosts, 2).await;
    let before = logs(&hosts[0].catalog().view());
    stop(&network, hosts.remove(2)).await;
    for partition in [1, 16] {
        set(&hosts, partition, "before").await;
    }
    let writers = Writers::start(&hosts);
    begin_merge(&hosts[0], 2).await;
    let cancelled = wait_for(&hosts[0], "the merge is cancelled", is_settled).await;
    assert_eq!(logs(&cancelled), before);
    writers.finish(&hosts).await;

    hosts.push(start_host(2).await);
    wait_for_counters(&hosts, &hosts[2]).await;
    // On a loaded machine, further attempts can time out.
    let merged = async {
        while logs(&*wait_for(&hosts[0], "settled", is_settled).await) == before {
            begin_merge(&hosts[0], 2).await;
        }
    };
    timeout(TIMEOUT, merged).await.unwrap();
    set(&hosts, 16, "merged").await;
    join_all(hosts.into_iter().map(|host| stop(&network, host))).await;
}
