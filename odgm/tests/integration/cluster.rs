//! Several hosts in one process found a cluster, join it, move partitions, drain and fail.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::hosts::{TIMEOUT, leader, set, start, stop};
use crate::common::{DeployOne as _, fields, operation, revision};
use futures::future::join_all;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig, OdgmError};
use oprc_types::catalog::{CatalogView, NodeState, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::{Greeting, PeerOperation, PeerRequest};
use tempfile::TempDir;
use tokio::time::{Instant, timeout};

fn config(dir: &Path, joining: JoinConfig) -> OdgmConfig {
    let replace_after = Duration::from_secs(3);
    OdgmConfig {
        joining,
        replace_after,
        moves_max: 4,
        // With many groups, four hosts can have the same number of replicas.
        groups: 16,
        ..OdgmConfig::new(dir)
    }
}

async fn ready(odgm: &Odgm) -> Result<(), OdgmError> {
    timeout(TIMEOUT, odgm.ready()).await.unwrap()
}

/// Three hosts that have founded a cluster together, and their directories.
async fn three_hosts(network: &LocalNetwork) -> (Vec<Arc<Odgm>>, Vec<TempDir>) {
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let started = dirs
        .iter()
        .map(|dir| start(network, config(dir.path(), JoinConfig::Expect(3))));
    let hosts = join_all(started).await;
    for ready in join_all(hosts.iter().map(|host| ready(host))).await {
        ready.unwrap();
    }
    (hosts, dirs)
}

/// Waits until a host's copy of the catalog fulfils a condition.
async fn wait_for(
    host: &Odgm,
    what: &str,
    mut condition: impl FnMut(&CatalogView) -> bool,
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

/// Whether every partition has its replicas where it should.
fn settled(view: &CatalogView) -> bool {
    !view.grids.is_empty() && view.partitions().all(PartitionInfo::is_settled)
}

async fn stop_all(network: &LocalNetwork, hosts: Vec<Arc<Odgm>>) {
    join_all(hosts.into_iter().map(|host| stop(network, host))).await;
}

/// Number of partitions with a replica on a host.
fn replicas(view: &CatalogView, node: NodeId) -> usize {
    view.partitions()
        .filter(|info| info.may_have_replica(node))
        .count()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_hosts_found_one_cluster() {
    let network = LocalNetwork::new(1);
    let (hosts, _dirs) = three_hosts(&network).await;
    let view = wait_for(&hosts[0], "settled", settled).await;
    let founding = view.founding.unwrap();
    assert_eq!(
        (founding.expect, founding.replicas, view.nodes.len()),
        (3, 3, 3)
    );
    for host in &hosts {
        let own = wait_for(host, "the same catalog", settled).await;
        assert_eq!(own.founding, Some(founding));
        let has_all = async {
            while host.partitions().len() < 16 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, has_all).await.unwrap();
    }
    for info in view.partitions() {
        set(&hosts, info.id, "1").await;
    }
    // any host can deploy a class, and its own copy of the catalog has the class when the call
    // returns
    for (host, name) in hosts.iter().zip(["A", "B", "C"]) {
        let deployed = host
            .catalog()
            .deploy(revision(name, "one"), &operation())
            .await
            .unwrap();
        assert_eq!(host.catalog().view().class(name), Some(&deployed.class));
    }
    for host in &hosts {
        wait_for(host, "all classes", |view| view.classes.len() == 3).await;
    }
    stop_all(&network, hosts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_survives_a_restart_of_all_hosts() {
    let network = LocalNetwork::new(2);
    let (hosts, dirs) = three_hosts(&network).await;
    let before = wait_for(&hosts[0], "settled", settled).await;
    let partition_id = before.partitions().next().unwrap().id;
    set(&hosts, partition_id, "kept").await;
    stop_all(&network, hosts).await;
    let started = dirs
        .iter()
        .map(|dir| start(&network, config(dir.path(), JoinConfig::Expect(3))));
    let hosts = join_all(started).await;
    for ready in join_all(hosts.iter().map(|host| ready(host))).await {
        ready.unwrap();
    }
    let after = wait_for(&hosts[1], "settled", settled).await;
    assert_eq!(after.founding, before.founding);
    let partition = leader(&hosts, partition_id).await;
    assert_eq!(
        fields(&partition.reader(), "a"),
        [("value".to_owned(), "kept".to_owned())]
    );
    stop_all(&network, hosts).await;
}

/// These hosts fetch no components, so the second one never becomes a voter.
#[tokio::test(flavor = "multi_thread")]
async fn drained_host_is_not_removed_while_it_votes_for_the_catalog() {
    let network = LocalNetwork::new(4);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = start(&network, config(dirs[0].path(), JoinConfig::Alone)).await;
    ready(&first).await.unwrap();
    let catalog = first.catalog();
    let voter = first.node_id();
    catalog
        .deploy(revision("A", "one"), &operation())
        .await
        .unwrap();
    let second = start(&network, config(dirs[1].path(), JoinConfig::Join)).await;
    ready(&second).await.unwrap();
    let change = async |state| catalog.set_node_state(voter, state, &operation()).await;
    change(NodeState::Draining).await.unwrap();
    wait_for(&first, "drained", |view| replicas(view, voter) == 0).await;
    let problem = change(NodeState::Removed).await.unwrap_err();
    assert!(problem.detail.contains("still a voter"), "{problem}");
    stop_all(&network, vec![first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_host_grows_to_four_and_a_drained_host_keeps_no_data() {
    let network = LocalNetwork::new(3);
    let dirs: Vec<_> = (0..4).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(&network, config(dirs[0].path(), JoinConfig::Alone)).await;
    ready(&first).await.unwrap();
    let mut hosts = vec![first];
    let partitions: Vec<PartitionId> = hosts[0]
        .catalog()
        .view()
        .partitions()
        .map(|info| info.id)
        .collect();
    for partition_id in &partitions {
        set(&hosts, *partition_id, "from the first").await;
    }
    for dir in &dirs[1..] {
        let host = start(&network, config(dir.path(), JoinConfig::Join)).await;
        ready(&host).await.unwrap();
        hosts.push(host);
    }
    let full = |view: &CatalogView| {
        settled(view) && view.partitions().all(|info| info.desired_nodes.len() == 3)
    };
    let level = |view: &CatalogView| {
        full(view)
            && view
                .nodes
                .iter()
                .all(|node| replicas(view, NodeId(node.id)) == 12)
    };
    wait_for(
        &hosts[0],
        "three replicas of each partition, evenly distributed",
        level,
    )
    .await;
    let gone = hosts[0].node_id();
    hosts[1]
        .catalog()
        .set_node_state(gone, NodeState::Draining, &operation())
        .await
        .unwrap();
    let refused = hosts[2]
        .catalog()
        .set_node_state(gone, NodeState::Removed, &operation())
        .await;
    if let Err(problem) = refused {
        assert_eq!(problem.kind(), Code::Conflict, "{problem}");
    }
    wait_for(&hosts[1], "drained", |view| {
        full(view) && replicas(view, gone) == 0
    })
    .await;
    // the host destroys its replicas when the groups confirm that it has left them
    let end = Instant::now() + TIMEOUT;
    while !hosts[0].partitions().is_empty() {
        assert!(
            Instant::now() < end,
            "the drained host still runs partitions"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    hosts[1]
        .catalog()
        .set_node_state(gone, NodeState::Removed, &operation())
        .await
        .unwrap();
    for partition_id in partitions {
        let partition = leader(&hosts[1..], partition_id).await;
        assert_eq!(
            fields(&partition.reader(), "a"),
            [("value".to_owned(), "from the first".to_owned())]
        );
    }
    timeout(TIMEOUT, hosts[0].removed()).await.unwrap();
    let removed = hosts.remove(0);
    stop(&network, removed).await;
    // a removed host cannot join again
    let back = start(&network, config(dirs[0].path(), JoinConfig::Join)).await;
    let error = ready(&back).await.unwrap_err();
    assert!(error.to_string().contains("removed"), "{error}");
    hosts.push(back);
    stop_all(&network, hosts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_host_is_replaced_and_gets_replicas_again_after_its_return() {
    let network = LocalNetwork::new(4);
    let (mut hosts, mut dirs) = three_hosts(&network).await;
    dirs.push(tempfile::tempdir().unwrap());
    let fourth = start(&network, config(dirs[3].path(), JoinConfig::Join)).await;
    ready(&fourth).await.unwrap();
    hosts.push(fourth);
    let level = |view: &CatalogView| {
        settled(view)
            && view
                .nodes
                .iter()
                .all(|node| replicas(view, NodeId(node.id)) == 12)
    };
    let view = wait_for(&hosts[3], "replicas are evenly distributed", level).await;
    let partition = view.partitions().next().unwrap().id;
    set(&hosts, partition, "before").await;

    let dead = hosts.remove(0);
    let id = dead.node_id();
    stop(&network, dead).await;
    let without = |view: &CatalogView| {
        view.node(id)
            .is_some_and(|node| node.state() == NodeState::Down)
            && settled(view)
            && replicas(view, id) == 0
    };
    wait_for(&hosts[0], "the dead host is replaced", without).await;
    set(&hosts, partition, "while it was away").await;

    let back = start(&network, config(dirs[0].path(), JoinConfig::Expect(3))).await;
    ready(&back).await.unwrap();
    hosts.insert(0, back);
    wait_for(&hosts[0], "the returned host has replicas again", level).await;
    assert_eq!(
        fields(&leader(&hosts, partition).await.reader(), "a"),
        [("value".to_owned(), "while it was away".to_owned())]
    );
    stop_all(&network, hosts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_of_another_cluster_is_rejected_with_the_reason() {
    let network = LocalNetwork::new(5);
    let dirs: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let other = Odgm::open(OdgmConfig::new(dirs[1].path())).await.unwrap();
    let cluster = other.catalog().view().founding.unwrap().cluster;
    other.shutdown().await;
    drop(other);
    let host = start(&network, config(dirs[0].path(), JoinConfig::Alone)).await;
    ready(&host).await.unwrap();
    let stranger = start(&network, config(dirs[1].path(), JoinConfig::Join)).await;
    let question = PeerRequest {
        from: stranger.node_id().0,
        cluster,
        start: None,
        writes_at_start: None,
        operation: Some(PeerOperation::Hello(Greeting::default())),
    };
    let refused = host
        .handle_peer_request(question, Instant::now() + TIMEOUT)
        .await
        .unwrap_err();
    assert_eq!(refused.kind(), Code::Denied);
    assert!(
        refused.detail.contains(&format!("{cluster:016x}")),
        "{refused}"
    );
    let error = ready(&stranger).await.unwrap_err().to_string();
    assert!(
        error.contains(&format!("belongs to the cluster {cluster:016x}")),
        "{error}"
    );
    stop_all(&network, vec![host, stranger]).await;
}
