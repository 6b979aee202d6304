//! Only processes with the mesh secret can connect, whichever side opens the connection.

use crate::common::{exclusive_zenoh, free_endpoint, host, name_of, until_alive, until_received};
use oprc_mesh::testing::{ForeignClient, LinkOptions};
use oprc_mesh::{Mesh, MeshConfig, MeshSecret, PeerNetwork as _, Priority, Router};
use oprc_types::id::NodeId;
use tokio::net::TcpStream;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const OURS: &str = "our:secret-our:secret-our:secret-our:secret";
const THEIRS: &str = "their-secret-their-secret-their-secret";

fn config(endpoint: &str, secret: Option<&str>) -> MeshConfig {
    let secret = secret.map(|text| MeshSecret::parse(text).unwrap());
    MeshConfig {
        connect: vec![endpoint.into()],
        secret,
        ..MeshConfig::default()
    }
}

async fn router(secret: Option<&str>) -> (Router, String) {
    let endpoint = free_endpoint();
    let config = MeshConfig {
        listen: vec![endpoint.clone()],
        connect: Vec::new(),
        ..config("", secret)
    };
    (Router::open(&config).await.unwrap(), endpoint)
}

fn client(credentials: Option<(&str, &str)>) -> LinkOptions {
    let credentials = credentials.map(|(user, password)| (user.to_owned(), password.to_owned()));
    LinkOptions {
        is_client: true,
        credentials,
        ..LinkOptions::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_processes_with_the_secret_can_connect() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router(Some(OURS)).await;
    // they are the first, and retry all the time
    let without_secret = Mesh::open(config(&endpoint, None)).await.unwrap();
    let other_secret = Mesh::open(config(&endpoint, Some(THEIRS))).await.unwrap();

    let (one, _) = host(ONE, config(&endpoint, Some(OURS))).await;
    let (two, at_two) = host(TWO, config(&endpoint, Some(OURS))).await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    let late = Mesh::open(config(&endpoint, Some(OURS))).await.unwrap();
    until_alive(&late, ONE, true).await;
    for outsider in [&without_secret, &other_secret] {
        assert!(outsider.watch_live_nodes().borrow().is_empty());
        assert!(name_of(outsider, ONE).await.is_err());
    }

    // the same applies to other Zenoh programs
    let member = ForeignClient::connect(&endpoint, &client(Some(("oprc", OURS))))
        .await
        .unwrap();
    for credentials in [
        None,
        Some(("oprc", THEIRS)),
        Some(("other", OURS)),
        Some(("oprc", "")),
    ] {
        assert!(
            ForeignClient::connect(&endpoint, &client(credentials))
                .await
                .is_err(),
            "{credentials:?}"
        );
    }
    member.leave().await;
    for mesh in [without_secret, other_secret, one, two, late] {
        mesh.close().await;
    }
    router.close().await;
}

/// Zenoh accepts a limited number of handshakes at a time, and a stranger needs no secret to begin
/// one.
#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_keep_no_member_out() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router(Some(OURS)).await;
    let address = endpoint.strip_prefix("tcp/").unwrap();
    let mut silent = Vec::new();
    for _ in 0..300 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let member = ForeignClient::connect(&endpoint, &client(Some(("oprc", OURS))))
        .await
        .unwrap();
    member.leave().await;
    drop(silent);
    router.close().await;
}

/// A host with a secret connects to the configured router, but not to processes without a secret.
#[tokio::test(flavor = "multi_thread")]
async fn host_with_secret_connects_only_to_others_with_the_secret() {
    let _zenoh = exclusive_zenoh().await;
    let (router, endpoint) = router(None).await;
    let (member, _) = host(ONE, config(&endpoint, Some(OURS))).await;
    let (two, _) = host(TWO, config(&endpoint, None)).await;
    let late = Mesh::open(config(&endpoint, None)).await.unwrap();
    until_alive(&late, TWO, true).await;
    assert!(!late.watch_live_nodes().borrow().contains(&ONE));
    assert!(!member.watch_live_nodes().borrow().contains(&TWO));
    for mesh in [member, two, late] {
        mesh.close().await;
    }
    router.close().await;
}
