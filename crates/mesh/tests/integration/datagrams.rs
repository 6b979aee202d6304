//! Datagrams behave alike over a real link and on the network for tests. They keep their order per
//! priority, have any size, and none is lost without a fault. Those to the sending host arrive at
//! once.

use std::sync::Arc;

use crate::common::{
    Datagrams, NamedHost, eventually, exclusive_zenoh, free_endpoint, host, name_of, until_alive,
};
use bytes::Bytes;
use oprc_mesh::testing::LocalNetwork;
use oprc_mesh::{MeshConfig, MeshError, PeerNetwork, Priority};
use oprc_types::error::{Code, Execution};
use oprc_types::id::NodeId;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

async fn contract(
    one: &dyn PeerNetwork,
    at_one: &Datagrams,
    two: &dyn PeerNetwork,
    at_two: &Datagrams,
) {
    until_alive(one, TWO, true).await;
    until_alive(two, ONE, true).await;
    // few urgent ones, because they are dropped when a link is congested
    for (priority, count) in [
        (Priority::Urgent, 5),
        (Priority::Data, 2_000),
        (Priority::Bulk, 200),
    ] {
        for (from, to, peers, received) in [(ONE, TWO, one, at_two), (TWO, ONE, two, at_one)] {
            let messages: Vec<_> = (0..count)
                .map(|n: u32| Bytes::from(n.to_be_bytes().to_vec()))
                .collect();
            for message in &messages {
                peers.send_datagram(to, priority, message.clone()).unwrap();
            }
            eventually("all arrive", || {
                received.of(from, priority).len() >= messages.len()
            })
            .await;
            assert_eq!(
                received.of(from, priority),
                messages,
                "{priority:?} from {from}"
            );
        }
    }
    let large = Bytes::from(vec![7; 3 * 1024 * 1024]);
    one.send_datagram(TWO, Priority::Bulk, large.clone())
        .unwrap();
    eventually("a large datagram arrives", || {
        at_two.of(ONE, Priority::Bulk).last() == Some(&large)
    })
    .await;

    one.send_datagram(ONE, Priority::Data, Bytes::from_static(b"to myself"))
        .unwrap();
    assert_eq!(
        at_one.of(ONE, Priority::Data),
        ["to myself"],
        "before `send_datagram` returns"
    );
    one.send_datagram(NodeId(99), Priority::Data, Bytes::from_static(b"to nobody"))
        .unwrap();

    assert_eq!(name_of(one, TWO).await.unwrap(), TWO.to_string());
    assert_eq!(name_of(one, ONE).await.unwrap(), ONE.to_string());
    let unknown = name_of(one, NodeId(99)).await.unwrap_err();
    assert_eq!(
        (unknown.kind(), unknown.execution()),
        (Code::Unavailable, Execution::NotRun)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn datagrams_over_a_link() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let listen = MeshConfig {
        listen: vec![endpoint.clone()],
        ..MeshConfig::default()
    };
    let (one, at_one) = host(ONE, listen).await;
    let connect = MeshConfig {
        connect: vec![endpoint],
        ..MeshConfig::default()
    };
    let (two, at_two) = host(TWO, connect).await;
    contract(&one, &at_one, &two, &at_two).await;
    one.close().await;
    assert!(matches!(
        one.send_datagram(TWO, Priority::Data, Bytes::new()),
        Err(MeshError::Closed)
    ));
    until_alive(&two, ONE, false).await;
    two.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn datagrams_on_the_network_for_tests() {
    let network = LocalNetwork::new(1);
    let one = network.join(ONE);
    let two = network.join(TWO);
    let at_one = Arc::<Datagrams>::default();
    let at_two = Arc::<Datagrams>::default();
    for (peers, received) in [(&one, &at_one), (&two, &at_two)] {
        peers.receive_datagrams(received.clone());
        peers.serve(Arc::new(NamedHost(peers.node().to_string())));
    }
    contract(&*one, &at_one, &*two, &at_two).await;
    network.leave(ONE);
    assert!(matches!(
        one.send_datagram(TWO, Priority::Data, Bytes::new()),
        Err(MeshError::Closed)
    ));
    until_alive(&*two, ONE, false).await;
}
