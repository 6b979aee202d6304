//! What a gateway learns of a cluster whose hosts are out of its reach, or have just started.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use oprc_mesh::cluster_client::{ClusterClient, ClusterRequest, Idempotency, Target};
use oprc_mesh::{Mesh, MeshConfig, OperationHandler};
use oprc_types::catalog::{CatalogView, Grid, Node, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::{Answer, CatalogRead, Leadership, NodeStatus, Op, ReadStatus};
use tokio::time::Instant;

use crate::common::{eventually, exclusive_zenoh, free_endpoint, soon};

const LEADER: Leadership = Leadership {
    partition: PartitionId(7),
    term: 1,
    node: 2,
};

/// One of the three members of a cluster with one partition. Only the leader serves.
struct Member {
    leads: bool,
    is_catching_up: AtomicBool,
    is_available: AtomicBool,
}

impl OperationHandler for Member {
    fn handle(&self, op: Op, _deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let partition = PartitionInfo {
            id: LEADER.partition,
            current_nodes: vec![1, 2, 3],
            ..PartitionInfo::default()
        };
        let catalog = CatalogView {
            revision: 1,
            nodes: (1..=3)
                .map(|id| Node {
                    id,
                    ..Node::default()
                })
                .collect(),
            grids: vec![Grid {
                partitions: vec![partition],
                ..Grid::default()
            }],
            ..CatalogView::default()
        };
        Box::pin(std::future::ready(match op {
            Op::ReadCatalog(_) => Ok(Answer::Catalog(CatalogRead {
                catalog,
                leaderships: self.leads.then_some(LEADER).into_iter().collect(),
                is_catching_up: self.is_catching_up.load(Ordering::SeqCst),
                ..CatalogRead::default()
            })),
            _ if self.leads => Ok(Answer::Status(NodeStatus::default())),
            _ => Err(Problem::new(Code::NotLeader, "a follower")),
        }))
    }

    fn is_available(&self) -> bool {
        self.is_available.load(Ordering::SeqCst)
    }
}

/// Starts a host that has not caught up. Only host 1 listens, so the other processes have no links
/// to each other.
async fn member(id: u64, endpoint: &str) -> (Mesh, Arc<Member>) {
    let mut config = MeshConfig {
        node: Some(NodeId(id)),
        ..MeshConfig::default()
    };
    let endpoints = if id == 1 {
        &mut config.listen
    } else {
        &mut config.connect
    };
    endpoints.push(endpoint.into());
    let mesh = Mesh::open(config).await.unwrap();
    let member = Arc::new(Member {
        leads: id == LEADER.node,
        is_catching_up: true.into(),
        is_available: true.into(),
    });
    mesh.serve(member.clone()).await.unwrap();
    (mesh, member)
}

async fn gateway(endpoint: &str) -> (Mesh, ClusterClient) {
    let config = MeshConfig {
        connect: vec![endpoint.into()],
        ..MeshConfig::default()
    };
    let mesh = Mesh::open(config).await.unwrap();
    (mesh.clone(), ClusterClient::new(mesh))
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_has_no_catalog_until_a_host_has_caught_up() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let (host, state) = member(1, &endpoint).await;
    let (gateway, client) = gateway(&endpoint).await;
    let directory = gateway.directory();
    eventually("the host has answered", || {
        directory.last_known_catalog().revision == 1
    })
    .await;
    let problem = client.load_catalog(soon(30_000)).await.unwrap_err();
    assert_eq!(problem.kind(), Code::Unavailable);
    assert_eq!(directory.catalog().revision, 0);
    state.is_catching_up.store(false, Ordering::SeqCst);
    eventually("the gateway has the catalog", || {
        directory.catalog().revision == 1
    })
    .await;
    tokio::join!(gateway.close(), host.close());
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_calls_the_leader_through_a_follower_or_is_cut_off() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let (follower, state) = member(1, &endpoint).await;
    state.is_catching_up.store(false, Ordering::SeqCst);
    let (gateway, client) = gateway(&endpoint).await;
    let directory = gateway.directory();
    eventually("one host is no majority", || gateway.is_cut_off()).await;
    let (leader, _) = member(LEADER.node, &endpoint).await;
    eventually("there is a detour", || !gateway.is_cut_off()).await;
    let request = |_: &CatalogView| ClusterRequest {
        op: Op::ReadStatus(ReadStatus {}),
        idempotency: Idempotency::None,
    };
    client
        .call(Target::Partition(LEADER.partition), soon(30_000), request)
        .await
        .unwrap();
    assert!(!directory.is_alive(NodeId(LEADER.node)));
    leader.close().await;
    eventually("the detour has ended", || gateway.is_cut_off()).await;
    tokio::join!(gateway.close(), follower.close());
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_host_is_no_part_of_a_majority_for_itself_or_others() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let (sick, state) = member(1, &endpoint).await;
    let (healthy, _) = member(2, &endpoint).await;
    for is_available in [false, true] {
        state.is_available.store(is_available, Ordering::SeqCst);
        for mesh in [&sick, &healthy] {
            eventually("the process knows whether there is a majority", || {
                mesh.directory().live_nodes().len() == 2 && mesh.is_cut_off() != is_available
            })
            .await;
        }
    }
    tokio::join!(sick.close(), healthy.close());
}
