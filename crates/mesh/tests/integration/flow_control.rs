//! Congested links lose no message, and frozen peers harm no other link.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use oprc_mesh::{Mesh, MeshConfig, PeerNetwork as _, Priority, Router};
use oprc_types::id::NodeId;
use oprc_types::limits::MIB;

use crate::common::{
    Datagrams, TcpProxy, eventually, exclusive_zenoh, free_endpoint, host, until_alive,
    until_received,
};

const SENDER: NodeId = NodeId(1);

fn listening(endpoint: &str) -> MeshConfig {
    MeshConfig {
        listen: vec![endpoint.into()],
        ..MeshConfig::default()
    }
}

fn connecting(endpoint: &str) -> MeshConfig {
    MeshConfig {
        connect: vec![endpoint.into()],
        ..MeshConfig::default()
    }
}

/// A host that the sender reaches.
struct Peer {
    id: NodeId,
    mesh: Mesh,
    received: Arc<Datagrams>,
}

impl Peer {
    async fn start(id: u64, endpoint: &str, sender: &Mesh) -> Self {
        let id = NodeId(id);
        let (mesh, received) = host(id, connecting(endpoint)).await;
        until_alive(sender, id, true).await;
        until_received(SENDER, sender, id, &received, Priority::Data).await;
        Self { id, mesh, received }
    }

    fn send(&self, sender: &Mesh, message: &Bytes) {
        let sent = sender.send_datagram(self.id, Priority::Data, message.clone());
        sent.unwrap();
    }

    async fn until_last_is(&self, message: &Bytes) {
        let has_arrived = || self.received.of(SENDER, Priority::Data).last() == Some(message);
        eventually("the message arrives", has_arrived).await;
    }
}

/// A message in which a misplaced piece would show.
fn message(bytes: usize) -> Bytes {
    (0..bytes).map(|offset| (offset % 251) as u8).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn link_outlasts_the_loss_of_frozen_peers_with_full_queues() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let (sender, _) = host(SENDER, listening(&endpoint)).await;
    let bad_links = TcpProxy::to(&endpoint).await;
    let healthy = Peer::start(2, &endpoint, &sender).await;
    let frozen = join_all((3..7).map(|id| Peer::start(id, &bad_links.endpoint, &sender))).await;
    let large = message(32 * MIB);

    let freeze = bad_links.freeze().await;
    for peer in &frozen {
        peer.send(&sender, &large);
    }
    let transfer_after_their_loss = async {
        for peer in &frozen {
            until_alive(&sender, peer.id, false).await;
        }
        healthy.send(&sender, &large);
        healthy.until_last_is(&large).await;
    };
    tokio::select! {
        () = transfer_after_their_loss => {}
        () = until_alive(&sender, healthy.id, false) => panic!("the healthy peer is lost too"),
    }

    drop(freeze);
    join_all(frozen.iter().map(|peer| peer.mesh.close())).await;
    tokio::join!(sender.close(), healthy.mesh.close());
}

/// The windows of all streams together exceed Zenoh's queue and the buffers of the socket.
#[tokio::test(flavor = "multi_thread")]
async fn streams_that_overflow_their_link_to_a_router_arrive_whole() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let router = Router::open(&listening(&endpoint)).await.unwrap();
    let link = TcpProxy::to(&endpoint).await;
    let small_buffer = format!("{}#so_sndbuf=65536", link.endpoint);
    let (sender, _) = host(SENDER, connecting(&small_buffer)).await;
    let peers = join_all((2..6).map(|id| Peer::start(id, &endpoint, &sender))).await;
    let large = message(2 * MIB);

    let freeze = link.freeze().await;
    for peer in &peers {
        peer.send(&sender, &large);
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    drop(freeze);

    join_all(peers.iter().map(|peer| peer.until_last_is(&large))).await;
    join_all(peers.iter().map(|peer| peer.mesh.close())).await;
    sender.close().await;
    router.close().await;
}
