//! Three hosts split a log by a load that the test reports.

use std::time::Duration;

use oprc_types::catalog::PartitionInfo;

use super::*;
use crate::cluster::load_statistics::ProcessorLoad;
use crate::node::Odgm;
use crate::recovery::verification_tests::{Cluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn busy_host_splits_its_log_and_an_idle_one_becomes_the_preferred_leader() {
    let cluster = Cluster::with_logs(41, 1).await;
    let catalog = cluster.hosts[0].catalog.clone();
    until("all hosts know that the cluster is settled", || {
        let mut views = cluster.hosts.iter().map(|host| host.catalog.view());
        views.all(|view| !view.grids.is_empty() && view.partitions().all(PartitionInfo::is_settled))
    })
    .await;
    let view = catalog.view();
    let hosts = view.partitions().next().unwrap().desired_nodes.clone();
    let busy = cluster
        .hosts
        .iter()
        .find(|host| host.node_id().0 == hosts[0])
        .unwrap();
    let monitor = |host: &Odgm| LoadMonitor {
        me: host.node_id(),
        partitions: host.partitions.clone(),
        catalog: host.catalog.clone(),
        rpc: host.context.rpc.clone(),
        live_hosts: watch::channel(BTreeSet::new()).1,
        split_log_bytes: Some(u64::MAX),
    };
    // From any leader, because the preferred one may take over only after half a minute.
    let mut led = LedLogs::new();
    until("all replicas have the whole log", || {
        let monitors = cluster.hosts.iter().map(|host| monitor(host));
        led = monitors.flat_map(|monitor| monitor.led_logs()).collect();
        led.get(&view.partitions().next().unwrap().log)
            .is_some_and(|log| {
                let has_all = |node: &u64| log.progress.get(node) == Some(&log.last_index);
                log.members.voters.len() == 3
                    && log.members.committed
                    && !log.members.joint
                    && log.last_index > 0
                    && hosts.iter().all(has_all)
            })
    })
    .await;
    let load = ClusterLoad {
        own: ProcessorLoad {
            machine_percent: 100,
            process_percent: 100,
        },
        machines: BTreeMap::from([(hosts[1], 100), (hosts[2], 0)]),
        commits: view.partitions().map(|info| (info.group, 1_000)).collect(),
        since_last_split: Duration::MAX,
    };
    monitor(busy).split_busy_log(&led, &load).await;
    until("half of the partitions have moved", || {
        let view = catalog.view();
        let moved = view
            .partitions()
            .filter(|info| info.next_log == 0 && info.desired_nodes[0] == hosts[2]);
        view.logs().len() == 2 && moved.count() == 8
    })
    .await;
    cluster.stop().await;
}
