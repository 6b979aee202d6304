//! Processes that are only connected to a router can reach each other. Direct connections are
//! preferred, and clusters on one router are separate.

use std::collections::BTreeSet;

use crate::common::{
    Datagrams, TcpProxy, eventually, exclusive_zenoh, free_endpoint, host, name_of, until_alive,
    until_received,
};
use bytes::Bytes;
use oprc_mesh::{Mesh, MeshConfig, PeerNetwork as _, Priority, Router};
use oprc_types::error::Execution;
use oprc_types::id::NodeId;
use oprc_types::limits::MIB;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

async fn router() -> (Router, String) {
    let endpoint = free_endpoint();
    let config = MeshConfig {
        listen: vec![endpoint.clone()],
        ..MeshConfig::default()
    };
    (Router::open(&config).await.unwrap(), endpoint)
}

fn config(endpoint: &str) -> MeshConfig {
    MeshConfig {
        connect: vec![endpoint.into()],
        ..MeshConfig::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn router_connects_hosts_and_gateways() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router().await;
    let (one, at_one) = host(ONE, config(&endpoint)).await;
    let (two, at_two) = host(TWO, config(&endpoint)).await;
    let gateway = Mesh::open(config(&endpoint)).await.unwrap();
    for (peers, other) in [(&one, TWO), (&two, ONE), (&gateway, ONE), (&gateway, TWO)] {
        until_alive(peers, other, true).await;
        assert_eq!(name_of(peers, other).await.unwrap(), other.to_string());
    }
    for priority in Priority::ALL {
        until_received(ONE, &one, TWO, &at_two, priority).await;
        until_received(TWO, &two, ONE, &at_one, priority).await;
    }
    let large = Bytes::from(vec![7; 5 * 1024 * 1024]);
    one.send_datagram(TWO, Priority::Bulk, large.clone())
        .unwrap();
    eventually("a large datagram arrives", || {
        at_two.of(ONE, Priority::Bulk).last() == Some(&large)
    })
    .await;

    // the router also forwards liveliness
    two.close().await;
    until_alive(&one, TWO, false).await;
    until_alive(&gateway, TWO, false).await;
    assert_eq!(
        name_of(&gateway, TWO).await.unwrap_err().execution(),
        Execution::NotRun
    );
    let (two, at_two) = host(TWO, config(&endpoint)).await;
    until_alive(&one, TWO, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    for mesh in [one, two, gateway] {
        mesh.close().await;
    }
    router.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connected_routers_form_one_mesh() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router().await;
    let other_endpoint = free_endpoint();
    let other_config = MeshConfig {
        listen: vec![other_endpoint.clone()],
        ..config(&endpoint)
    };
    let other = Router::open(&other_config).await.unwrap();
    let (one, _) = host(ONE, config(&endpoint)).await;
    let (two, at_two) = host(TWO, config(&other_endpoint)).await;
    until_alive(&one, TWO, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    for mesh in [one, two] {
        mesh.close().await;
    }
    router.close().await;
    other.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_connection_is_preferred_and_survives_the_router() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router().await;
    let proxy = TcpProxy::to(&endpoint).await;
    // both connect only to the router, and learn of each other from it; one of them accepts
    // connections
    let (one, at_one) = host(
        ONE,
        MeshConfig {
            listen: vec![free_endpoint()],
            ..config(&proxy.endpoint)
        },
    )
    .await;
    let (two, at_two) = host(TWO, config(&proxy.endpoint)).await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    until_direct(&one, &at_two, &proxy).await;

    router.close().await;
    // After a late ping a host uses the router again, so datagrams can be lost until its next ping.
    until_received(ONE, &one, TWO, &at_two, Priority::Bulk).await;
    until_received(TWO, &two, ONE, &at_one, Priority::Bulk).await;
    assert_eq!(name_of(&two, ONE).await.unwrap(), ONE.to_string());
    for mesh in [one, two] {
        mesh.close().await;
    }
}

/// Sends datagrams of 1 MiB until one of them does not pass through the router.
async fn until_direct(one: &Mesh, at_two: &Datagrams, proxy: &TcpProxy) {
    for round in 1..100 {
        let before = proxy.bytes();
        one.send_datagram(TWO, Priority::Data, Bytes::from(vec![1; MIB]))
            .unwrap();
        eventually("it arrives", || at_two.bytes() >= round * MIB).await;
        if proxy.bytes() - before < MIB / 2 {
            return;
        }
        // Zenoh updates its routes up to 100 ms after a new link
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    panic!("all datagrams pass through the router although there is a direct link");
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_on_one_router_are_separate() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router().await;
    let cluster = |name: &str| MeshConfig {
        cluster: name.into(),
        ..config(&endpoint)
    };
    let (red_one, at_red_one) = host(ONE, cluster("red")).await;
    let (red_two, _) = host(TWO, cluster("red")).await;
    let (blue_one, at_blue_one) = host(ONE, cluster("blue")).await;
    let blue = Mesh::open(cluster("blue")).await.unwrap();
    until_alive(&red_one, TWO, true).await;
    until_alive(&blue, ONE, true).await;
    until_received(TWO, &red_two, ONE, &at_red_one, Priority::Data).await;
    // the gateway of `blue` is connected, and would have seen the hosts of `red` by now
    assert_eq!(blue.directory().live_nodes(), BTreeSet::from([ONE]));
    assert_eq!(
        at_blue_one.bytes(),
        0,
        "datagrams of `red` do not reach the node with the same id in `blue`"
    );
    for mesh in [red_one, red_two, blue_one, blue] {
        mesh.close().await;
    }
    router.close().await;
}
