//! Zenoh clients can subscribe to events under `oprc/events/<class>/<id>`, and hosts know whether
//! there are subscribers.

use std::time::Duration;

use crate::common::{exclusive_zenoh, free_endpoint, host};
use oprc_mesh::testing::ForeignClient;
use oprc_mesh::{Mesh, MeshConfig};
use oprc_types::events::document;
use oprc_types::id::NodeId;
use oprc_types::wire::Event;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn zenoh_client_receives_events_while_subscribed() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = free_endpoint();
    let listen = MeshConfig {
        listen: vec![endpoint.clone()],
        ..MeshConfig::default()
    };
    let (mesh, _) = host(NodeId(1), listen).await;
    let publisher = mesh.event_publisher().await.unwrap();
    let mut has_subscribers = publisher.watch_subscribers();
    assert!(!*has_subscribers.borrow(), "there are no subscribers yet");
    let mut client = ForeignClient::subscribed(&endpoint, "oprc/events/Counter/*")
        .await
        .unwrap();
    timeout(TIMEOUT, has_subscribers.wait_for(|has| *has))
        .await
        .expect("the host notices the subscriber")
        .unwrap();
    let event = Event {
        seq: 1,
        object: "alice@x".into(),
        ..Event::default()
    };
    publisher.publish("Other", "alice@x", document("X", "Other", &event));
    publisher.publish("Counter", "alice@x", document("X", "Counter", &event));
    let (key, payload) = timeout(TIMEOUT, client.next())
        .await
        .expect("the event arrives")
        .unwrap();
    assert_eq!(key, "oprc/events/Counter/alice%40x");
    assert_eq!(payload, document("X", "Counter", &event));
    client.leave().await;
    timeout(TIMEOUT, has_subscribers.wait_for(|has| !*has))
        .await
        .expect("the host notices that it left")
        .unwrap();
    mesh.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_without_network_has_no_subscribers() {
    let _zenoh = exclusive_zenoh().await;
    let mesh = Mesh::open(MeshConfig {
        node: Some(NodeId(1)),
        ..MeshConfig::default()
    })
    .await
    .unwrap();
    let publisher = mesh.event_publisher().await.unwrap();
    assert!(!*publisher.watch_subscribers().borrow());
    publisher.publish("Counter", "alice", Vec::new());
}
