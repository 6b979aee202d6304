//! A call has the same result within a process and over a real Zenoh link.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use oprc_mesh::cluster_client::ClusterClient;
use oprc_mesh::{Mesh, MeshConfig, OperationHandler};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::{
    Answer, CatalogRead, Leadership, ListVersions, NodeStatus, Op, ReadField, ReadStatus,
};
use tokio::sync::Barrier;
use tokio::time::Instant;

use crate::common::{exclusive_zenoh, free_endpoint};

const NODE: NodeId = NodeId(7);
const LEADERSHIP: Leadership = Leadership {
    partition: PartitionId(3),
    term: 5,
    node: NODE.0,
};

/// Answers reads of its status and catalog, rejects reads of fields, and never answers other
/// operations.
#[derive(Default)]
struct Host {
    /// Number of operations without an answer.
    unanswered: AtomicUsize,
    catalog_reads: AtomicUsize,
}

impl OperationHandler for Host {
    fn handle(&self, op: Op, _deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async move {
            if matches!(op, Op::ReadCatalog(_)) {
                self.catalog_reads.fetch_add(1, Ordering::SeqCst);
                tokio::task::yield_now().await; // so that reads can overlap
            }
            match op {
                Op::ReadStatus(_) => Ok(Answer::Status(NodeStatus {
                    version: "fine".into(),
                    ..Default::default()
                })),
                Op::ReadField(read) => {
                    Err(Problem::new(Code::NotFound, "no such field").on("get", read.key))
                }
                Op::ReadCatalog(_) => Ok(Answer::Catalog(CatalogRead {
                    catalog: CatalogView {
                        revision: 9,
                        ..Default::default()
                    },
                    leaderships: vec![LEADERSHIP],
                    ..CatalogRead::default()
                })),
                _ => {
                    self.unanswered.fetch_add(1, Ordering::SeqCst);
                    std::future::pending().await
                }
            }
        })
    }
}

fn soon(ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(ms)
}

async fn host(listen: &str) -> Mesh {
    host_with(listen, Arc::new(Host::default())).await
}

async fn host_with(listen: &str, handler: Arc<dyn OperationHandler>) -> Mesh {
    let config = MeshConfig {
        node: Some(NODE),
        listen: vec![listen.into()],
        ..MeshConfig::default()
    };
    let mesh = Mesh::open(config).await.unwrap();
    mesh.serve(handler).await.unwrap();
    mesh
}

async fn gateway(connect: &str) -> Mesh {
    Mesh::open(MeshConfig {
        connect: vec![connect.into()],
        ..MeshConfig::default()
    })
    .await
    .unwrap()
}

async fn until_node_is(mesh: &Mesh, alive: bool) {
    let mut nodes = mesh.directory().watch_live_nodes();
    let wait = nodes.wait_for(|nodes| nodes.contains(&NODE) == alive);
    tokio::time::timeout(Duration::from_mins(1), wait)
        .await
        .expect("liveliness")
        .unwrap();
}

async fn check_results(mesh: &Mesh) {
    let status = mesh
        .call(NODE, Op::ReadStatus(ReadStatus {}), soon(30_000))
        .await
        .unwrap();
    assert!(matches!(status, Answer::Status(status) if status.version == "fine"));

    let read = ReadField {
        class: "C".into(),
        object: "o".into(),
        key: "k".into(),
        ..ReadField::default()
    };
    let problem = mesh
        .call(NODE, Op::ReadField(read), soon(30_000))
        .await
        .unwrap_err();
    assert_eq!(
        (problem.kind(), problem.subject.as_str()),
        (Code::NotFound, "k")
    );

    let never = mesh
        .call(NODE, Op::ListVersions(ListVersions::default()), soon(50))
        .await
        .unwrap_err();
    assert_eq!(
        (never.kind(), never.execution()),
        (Code::Deadline, Execution::Unknown)
    );

    let unknown = mesh
        .call(NodeId(99), Op::ReadStatus(ReadStatus {}), soon(30_000))
        .await
        .unwrap_err();
    assert_eq!(
        (unknown.kind(), unknown.execution()),
        (Code::Unavailable, Execution::NotRun)
    );

    assert!(
        mesh.ping(NODE, soon(30_000)).await,
        "the host answers a ping"
    );
    assert!(
        !mesh.ping(NodeId(99), soon(300)).await,
        "an unknown host does not"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn results_are_equal_in_process_and_over_a_link() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let host = host(&endpoint).await;
    check_results(&host).await;

    let gateway = gateway(&endpoint).await;
    until_node_is(&gateway, true).await;
    check_results(&gateway).await;
    gateway.close().await;
    host.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_learns_catalog_and_leaders() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let host = host(&endpoint).await;
    let gateway = gateway(&endpoint).await;
    let mut view = gateway.directory().watch_catalog();
    let known = view.wait_for(|view| view.revision == 9);
    tokio::time::timeout(Duration::from_mins(1), known)
        .await
        .expect("the catalog")
        .unwrap();
    assert_eq!(gateway.directory().leader(LEADERSHIP.partition), Some(NODE));

    // leaders are announced
    host.announce_leader(Leadership {
        partition: PartitionId(4),
        term: 1,
        node: NODE.0,
    });
    let arrived = async {
        while gateway.directory().leader(PartitionId(4)).is_none() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), arrived)
        .await
        .expect("the announcement");
    gateway.close().await;
    host.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_waits_for_a_revision_share_one_read() {
    let _zenoh = exclusive_zenoh().await;
    let handler = Arc::new(Host::default());
    let host = host_with(&free_endpoint(), handler.clone()).await;
    let client = ClusterClient::new(host.clone());
    let waits = (0..20).map(|_| client.wait_for_revision(9, Some(NODE), soon(60_000)));
    assert_eq!(join_all(waits).await, [true; 20]);
    assert_eq!(handler.catalog_reads.load(Ordering::SeqCst), 1);
    host.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_host_is_found_again() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let gateway = gateway(&endpoint).await;
    for _ in 0..10 {
        let host = host(&endpoint).await;
        until_node_is(&gateway, true).await;
        until_leader_is(&gateway, Some(NODE)).await;
        host.close().await;
        until_node_is(&gateway, false).await;
        until_leader_is(&gateway, None).await;
    }
    gateway.close().await;
}

async fn until_leader_is(mesh: &Mesh, leader: Option<NodeId>) {
    let known = async {
        while mesh.directory().leader(LEADERSHIP.partition) != leader {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), known)
        .await
        .expect("the leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_host_fails_its_calls_before_their_deadline() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let handler = Arc::new(Host::default());
    let host = host_with(&endpoint, handler.clone()).await;
    let gateway = gateway(&endpoint).await;
    until_node_is(&gateway, true).await;
    let calling = {
        let gateway = gateway.clone();
        tokio::spawn(async move {
            gateway
                .call(
                    NODE,
                    Op::ListVersions(ListVersions::default()),
                    soon(120_000),
                )
                .await
        })
    };
    let call_arrived = async {
        while handler.unanswered.load(Ordering::SeqCst) == 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), call_arrived)
        .await
        .expect("the call arrives");
    host.close().await;
    let lost = tokio::time::timeout(Duration::from_mins(1), calling)
        .await
        .expect("the call fails without waiting for its deadline");
    assert_eq!(lost.unwrap().unwrap_err().execution(), Execution::Unknown);
    until_node_is(&gateway, false).await;
    gateway.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_process_with_the_id_of_a_running_host_finds_it() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let host = host(&endpoint).await;
    let join_as = |node| {
        Mesh::open(MeshConfig {
            node: Some(node),
            connect: vec![endpoint.clone()],
            ..MeshConfig::default()
        })
    };
    let other = join_as(NodeId(8)).await.unwrap();
    let copy = join_as(NODE).await.unwrap();
    let found = async { while !copy.is_id_in_use().await {} };
    tokio::time::timeout(Duration::from_mins(1), found)
        .await
        .expect("the copy finds the running host");
    assert!(!other.is_id_in_use().await);
    host.close().await;
    assert!(!copy.is_id_in_use().await);
    copy.close().await;
    other.close().await;
}

/// Answers with a large status, when the test has reached the barrier too.
struct WaitingHost(Barrier);

impl OperationHandler for WaitingHost {
    fn handle(&self, op: Op, _deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async move {
            if !matches!(op, Op::ReadStatus(_)) {
                return Err(Problem::new(Code::NotFound, "only the status is known"));
            }
            self.0.wait().await;
            Ok(Answer::Status(NodeStatus {
                version: "x".repeat(500_000),
                ..Default::default()
            }))
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn last_reply_of_a_stopping_host_arrives() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let handler = Arc::new(WaitingHost(Barrier::new(2)));
    let host = host_with(&endpoint, handler.clone()).await;
    let gateway = gateway(&endpoint).await;
    until_node_is(&gateway, true).await;
    let call = gateway.call(NODE, Op::ReadStatus(ReadStatus {}), soon(60_000));
    let stop = async {
        handler.0.wait().await;
        host.close().await;
    };
    let (reply, ()) = tokio::join!(call, stop);
    assert_eq!(reply.err(), None);
    gateway.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_messages_are_ignored() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let host = host(&endpoint).await;
    let gateway = gateway(&endpoint).await;
    until_node_is(&gateway, true).await;
    let mut config = zenoh::Config::default();
    for (key, value) in [
        ("scouting/multicast/enabled", "false"),
        ("listen/endpoints", "[]"),
        ("connect/endpoints", &format!("[{endpoint:?}]")),
    ] {
        config.insert_json5(key, value).unwrap();
    }
    let client = zenoh::open(config).await.unwrap();
    for key in [
        "oprc/n/0000000000000007/call",
        "oprc/n/zzz/leads",
        "oprc/n/0000000000000007/d",
        "oprc/n/zzz/catalog",
        "oprc/n/0000000000000007/catalog",
    ] {
        client.put(key, vec![0xff; 64]).await.unwrap();
        client.put(key, Vec::new()).await.unwrap();
    }
    client.close().await.unwrap();
    check_results(&gateway).await;
    gateway.close().await;
    host.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_with_different_names_are_separate() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let host = host(&endpoint).await;
    let config = MeshConfig {
        connect: vec![endpoint.clone()],
        cluster: "other".into(),
        ..MeshConfig::default()
    };
    let other_cluster = Mesh::open(config).await.unwrap();
    // another gateway of the host's cluster sees it, so the host is reachable
    let same_cluster = gateway(&endpoint).await;
    until_node_is(&same_cluster, true).await;
    assert!(other_cluster.directory().live_nodes().is_empty());
    for mesh in [other_cluster, same_cluster, host] {
        mesh.close().await;
    }
}
