//! Only processes with the mesh secret can connect, whichever side opens the connection.

use std::time::Duration;

use crate::common::{free_endpoint, host, name_of, until_alive, until_received};
use oprc_mesh::testing::{ForeignClient, LinkOptions};
use oprc_mesh::{Mesh, MeshConfig, MeshSecret, PeerNetwork as _, Priority, Router};
use oprc_types::id::NodeId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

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

/// Zenoh accepts a limited number of handshakes at a time, and a stranger needs no secret to begin one.
#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_keep_no_member_out() {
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

/// With `SO_LINGER`, each of these connections would block a thread of the router for seconds. See `vendor/zenoh-link-tcp`.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn strangers_that_acknowledge_nothing_keep_no_member_out() {
    use socket2::{SockFilter, SockRef};
    /// `BPF_RET | BPF_K`: keeps no byte of a packet.
    const DROP_PACKET: SockFilter = SockFilter::new(0x06, 0, 0, 0);
    const INVALID_MESSAGE: [u8; 3] = [1, 0, 0xff];

    let (router, endpoint) = router(Some(OURS)).await;
    let address = endpoint.strip_prefix("tcp/").unwrap();
    let mut strangers = Vec::new();
    for _ in 0..100 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let socket = SockRef::from(&stream);
        socket.attach_filter(&[DROP_PACKET]).unwrap();
        stream.write_all(&INVALID_MESSAGE).await.unwrap();
        strangers.push(stream);
    }
    let member = ForeignClient::connect(&endpoint, &client(Some(("oprc", OURS))))
        .await
        .unwrap();
    member.leave().await;
    drop(strangers);
    router.close().await;
}

/// A host with a secret connects to the configured router, but not to processes without a secret.
#[tokio::test(flavor = "multi_thread")]
async fn host_with_secret_connects_only_to_others_with_the_secret() {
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

/// Reads a message of a handshake, after its length. Empty at the end of the connection.
async fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let mut message = vec![0; stream.read_u16_le().await.unwrap_or(0).into()];
    stream.read_exact(&mut message).await.unwrap();
    message
}

/// Sends a message of a handshake, and returns the answer.
async fn exchange(stream: &mut TcpStream, message: &[u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).unwrap().to_le_bytes();
    let framed = [&length, message].concat();
    stream.write_all(&framed).await.unwrap();
    receive(stream).await
}

/// The decoding of a large message would delay the links of members. See `vendor/zenoh-link-tcp`.
#[tokio::test(flavor = "multi_thread")]
async fn handshake_message_can_have_2_kib() {
    let (router, endpoint) = router(Some(OURS)).await;
    let announce = async |bytes: u16| {
        let address = endpoint.strip_prefix("tcp/").unwrap();
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_u16_le(bytes).await.unwrap();
        stream
    };
    // if only the timeout of the handshake closed both, it would close the older one first
    let at_limit = announce(2_048).await;
    sleep(Duration::from_millis(200)).await;
    let mut past_limit = announce(2_049).await;
    past_limit.read_to_end(&mut Vec::new()).await.unwrap();
    let error = at_limit.try_read(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock);
    router.close().await;
}

/// The cookie in an `InitAck`. Its length has one byte here.
fn cookie(init_ack: &[u8]) -> &[u8] {
    let id_bytes = usize::from(init_ack[2] >> 4) + 1;
    let size_bytes = if init_ack[0] & 0x40 == 0 { 0 } else { 3 };
    let (length, rest) = init_ack[3 + id_bytes + size_bytes..].split_first().unwrap();
    &rest[..usize::from(*length)]
}

/// Zenoh keeps its challenge in an encrypted cookie. See `vendor/zenoh-crypto`.
#[tokio::test(flavor = "multi_thread")]
async fn recorded_handshake_does_not_replace_the_secret() {
    const OPEN_ACK: u8 = 0x22;
    /// The length of the ciphertext, and the two blocks with the client's id and the nonce of the cookie.
    const BEFORE_CHALLENGE: usize = 33;
    let is_accepted = |answer: &[u8]| answer.first().is_some_and(|kind| kind & 0x3f == OPEN_ACK);
    let (router, endpoint) = router(Some(OURS)).await;
    let connect = || TcpStream::connect(endpoint.strip_prefix("tcp/").unwrap());

    let tap = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tapped = format!("tcp/{}", tap.local_addr().unwrap());
    let record = async {
        let (mut member, init_syn) = loop {
            let (mut member, _) = tap.accept().await.unwrap();
            let first = receive(&mut member).await;
            if !first.is_empty() {
                break (member, first); // The others only check that the port is open.
            }
        };
        let mut server = connect().await.unwrap();
        let init_ack = exchange(&mut server, &init_syn).await;
        let open_syn = exchange(&mut member, &init_ack).await;
        assert!(is_accepted(&exchange(&mut server, &open_syn).await));
        (init_syn, init_ack, open_syn)
    };
    let (recorded, member) = tokio::join!(
        timeout(Duration::from_mins(1), record),
        Mesh::open(config(&tapped, Some(OURS)))
    );
    let (mut init_syn, init_ack, mut open_syn) = recorded.unwrap();
    drop(tap);
    member.unwrap().close().await;

    init_syn[3] ^= 1; // another id
    let mut attacker = connect().await.unwrap();
    let new_ack = exchange(&mut attacker, &init_syn).await;
    let recorded = cookie(&init_ack);
    let mut places = open_syn.windows(recorded.len());
    let start = places.position(|bytes| bytes == recorded).unwrap();
    open_syn[start..][..BEFORE_CHALLENGE].copy_from_slice(&cookie(&new_ack)[..BEFORE_CHALLENGE]);
    assert!(!is_accepted(&exchange(&mut attacker, &open_syn).await));
    router.close().await;
}
