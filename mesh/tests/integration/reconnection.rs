//! The mesh recovers from a link that one end lost and the other kept.

use std::time::Duration;

use crate::common::{
    TcpProxy, eventually, free_endpoint, host, name_of, until_alive, until_received,
};
use oprc_mesh::{MeshConfig, Priority};
use oprc_types::id::NodeId;
use tokio::time::{sleep, timeout};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// Two hosts have two connections, one opened by each. Both become silent, so that host one notices first and
/// reconnects before host two has lost both. Host two then treats the new connection as an additional one.
#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_disagree_about_their_link_reconnect() {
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

    // host one receives nothing any longer; host two still receives on the connection that it opened
    let silence = async {
        from_two.silence_to_server();
        sleep(Duration::from_millis(500)).await;
        from_one.silence_to_server();
        from_one.silence_to_client();
        sleep(Duration::from_millis(1_300)).await;
        from_two.silence_to_client();
    };
    // watched from the start: on a busy machine host two can be lost and back before the last pause ends
    tokio::join!(until_alive(&one, TWO, false), silence);
    sleep(Duration::from_secs(3)).await; // host two has lost both old connections

    // a host that is alive again can be lost once more while both reconnect, so a single call may fail
    let both_answer = async {
        while name_of(&one, TWO).await.is_err() || name_of(&two, ONE).await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_mins(1), both_answer).await.unwrap();
    for mesh in [one, two] {
        mesh.close().await;
    }
}
