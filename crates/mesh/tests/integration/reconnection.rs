//! The mesh recovers from a link that one end lost and the other kept, and from a slow one.

use std::sync::Arc;
use std::time::Duration;

use crate::common::{
    TcpProxy, eventually, exclusive_zenoh, free_endpoint, host, name_of, until_alive,
    until_received,
};
use futures::future::BoxFuture;
use oprc_mesh::{Mesh, MeshConfig, OperationHandler, PeerNetwork as _, Priority, Router};
use oprc_types::error::Problem;
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, CatalogRead, Op};
use tokio::time::{Instant, sleep, timeout};
use zenoh::session::ZenohId;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// A new session loses the calls in transit.
async fn answers(caller: &Mesh, node: NodeId) -> bool {
    let name = timeout(Duration::from_secs(5), name_of(caller, node)).await;
    name.is_ok_and(|name| name.is_ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_disagree_about_their_link_reconnect() {
    let _zenoh = exclusive_zenoh().await;
    leave_half_open_and_wait(0).await;
}

/// Host two drops the frames of host one until their sequence numbers have caught up. Then its
/// pings succeed again.
#[tokio::test(flavor = "multi_thread")]
async fn link_that_works_in_one_direction_is_repaired() {
    let _zenoh = exclusive_zenoh().await;
    leave_half_open_and_wait(200).await;
}

/// Two hosts have two connections, one opened by each. Both become silent, so that host one notices
/// first and reconnects before host two has lost both. Host two then treats the new connection as
/// an additional one. Meanwhile host one sends `datagrams` with the priority of replies.
async fn leave_half_open_and_wait(datagrams: usize) {
    let folder = tempfile::tempdir().unwrap();
    let without_gossip = folder.path().join("zenoh.json5");
    std::fs::write(
        &without_gossip,
        "{ scouting: { gossip: { enabled: false } } }",
    )
    .unwrap();
    let endpoint_one = free_endpoint();
    let endpoint_two = free_endpoint();
    let from_one = TcpProxy::to(&endpoint_two).await;
    let from_two = TcpProxy::to(&endpoint_one).await;
    let config = |listen: &str, proxy: &TcpProxy| MeshConfig {
        listen: vec![listen.to_owned()],
        connect: vec![proxy.endpoint.clone()],
        zenoh_config: Some(without_gossip.clone()),
        ..MeshConfig::default()
    };
    let (one, at_one) = host(ONE, config(&endpoint_one, &from_one)).await;
    let (two, at_two) = host(TWO, config(&endpoint_two, &from_two)).await;
    eventually("each connected to the other", || {
        from_one.connections() > 0 && from_two.connections() > 0
    })
    .await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    until_received(TWO, &two, ONE, &at_one, Priority::Data).await;

    // host one receives nothing any longer; host two still receives on the connection that it
    // opened
    from_two.silence_to_server();
    from_one.silence_to_server();
    from_one.silence_to_client();

    // The two connections do not expire at the same time. If host one could replace the first
    // before it loses the second, it would never lose host two.
    let no_new_link = from_one.freeze().await;
    until_alive(&one, TWO, false).await;
    drop(no_new_link);

    let send = async {
        for _ in 0..datagrams {
            one.send_datagram(TWO, Priority::Bulk, "x".into()).unwrap();
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::join!(send, sleep(Duration::from_secs(3))); // host two has lost both old connections

    // a host that is alive again can be lost once more while both reconnect, so a single call may
    // fail
    let both_answer = async {
        while !(answers(&one, TWO).await && answers(&two, ONE).await) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_mins(1), both_answer).await.unwrap();
    for mesh in [one, two] {
        mesh.close().await;
    }
}

/// In the tests above, the pings of host two often notice the split first. This peer sends none.
#[tokio::test(flavor = "multi_thread")]
async fn link_to_a_session_that_has_lost_its_token_is_opened_again() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let config = MeshConfig {
        listen: vec![endpoint.clone()],
        ..MeshConfig::default()
    };
    let (one, _) = host(ONE, config).await;
    let config = format!(
        "{{ connect: {{ endpoints: ['{endpoint}'] }}, listen: {{ endpoints: [] }}, scouting: {{ multicast: {{ enabled: false }} }} }}"
    );
    let config = zenoh::Config::from_json5(&config).unwrap();
    let peer = zenoh::open(config).await.unwrap();
    let other_session = async |known: Option<ZenohId>| loop {
        let linked = peer.info().peers_zid().await.next();
        if linked.is_some() && linked != known {
            return linked;
        }
        sleep(Duration::from_millis(20)).await;
    };
    let renewal = async {
        let first = other_session(None).await;
        let liveliness = peer.liveliness();
        let token = liveliness.declare_token(format!("oprc/s/{}", peer.zid()));
        let token = token.await.unwrap();
        sleep(Duration::from_secs(1)).await; // a new link declares its tokens after the handshake
        drop(token);
        other_session(first).await;
    };
    timeout(Duration::from_mins(1), renewal).await.unwrap();
    peer.close().await.unwrap();
    one.close().await;
}

/// Its catalog arrives after the first timeout of a read.
struct SlowHost;

impl OperationHandler for SlowHost {
    fn handle(&self, _op: Op, _deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async {
            sleep(Duration::from_secs(3)).await;
            let mut read = CatalogRead::default();
            read.catalog.revision = 7;
            Ok(Answer::Catalog(read))
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_catalog_reaches_a_gateway() {
    let _zenoh = exclusive_zenoh().await;
    let endpoints = vec![free_endpoint()];
    let slow = Mesh::open(MeshConfig {
        node: Some(ONE),
        listen: endpoints.clone(),
        ..MeshConfig::default()
    });
    let slow = slow.await.unwrap();
    slow.serve(Arc::new(SlowHost)).await.unwrap();
    let gateway = Mesh::open(MeshConfig {
        connect: endpoints,
        ..MeshConfig::default()
    });
    let gateway = gateway.await.unwrap();
    let has_catalog = || gateway.directory().catalog().revision == 7;
    eventually("the gateway has the catalog", has_catalog).await;
    for mesh in [gateway, slow] {
        mesh.close().await;
    }
}

/// The only endpoint that the processes were given belongs to a router that has gone.
#[tokio::test(flavor = "multi_thread")]
async fn processes_find_the_hosts_that_they_have_known() {
    let _zenoh = exclusive_zenoh().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("peers");
    let joining = MeshConfig {
        connect: vec![free_endpoint()],
        ..MeshConfig::default()
    };
    let router = MeshConfig {
        listen: joining.connect.clone(),
        ..MeshConfig::default()
    };
    let router = Router::open(&router).await.unwrap();
    let config = |address_file| MeshConfig {
        listen: vec![free_endpoint()],
        address_file,
        ..joining.clone()
    };
    let of_one = config(Some(file.clone()));
    let of_two = config(None);
    let gateway = Mesh::open(joining.clone()).await.unwrap();
    let (one, _) = host(ONE, of_one.clone()).await;
    let (two, _) = host(TWO, of_two.clone()).await;
    eventually("host one has stored an address", || file.exists()).await;
    router.close().await;
    until_alive(&gateway, TWO, true).await;
    tokio::join!(one.close(), two.close());
    until_alive(&gateway, TWO, false).await;

    let (two, _) = host(TWO, of_two).await;
    let (one, _) = host(ONE, of_one).await;
    until_alive(&one, TWO, true).await;
    until_alive(&gateway, TWO, true).await;
    tokio::join!(gateway.close(), one.close(), two.close());
}
