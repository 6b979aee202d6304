//! Links over QUIC, with mutual TLS. The certificates come from the mesh secret, or from
//! `--zenoh-config`.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::common::{
    eventually, exclusive_zenoh, free_endpoint, host, name_of, until_alive, until_received,
};
use bytes::Bytes;
use futures::future::join_all;
use oprc_mesh::{Mesh, MeshConfig, MeshSecret, PeerNetwork as _, Priority, Router};
use oprc_types::id::NodeId;
use oprc_types::limits::MIB;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tokio::net::UdpSocket;
use tokio::time::timeout;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

fn quic_endpoint() -> String {
    free_endpoint().replace("tcp/", "quic/")
}

/// A process with the secret of the mesh.
fn member(listen: &[&str], connect: &[&str]) -> MeshConfig {
    let owned = |endpoints: &[&str]| endpoints.iter().map(|&one| one.to_owned()).collect();
    MeshConfig {
        listen: owned(listen),
        connect: owned(connect),
        secret: Some(MeshSecret::parse(&"a".repeat(32)).unwrap()),
        ..MeshConfig::default()
    }
}

/// Asserts that `outsider` cannot connect to host one at `endpoint`, although a member that begins
/// later can.
async fn assert_refused(outsider: MeshConfig, endpoint: &str) {
    let outsider = Mesh::open(outsider).await.unwrap();
    let late = Mesh::open(member(&[], &[endpoint])).await.unwrap();
    until_alive(&late, ONE, true).await;
    late.close().await;
    assert!(outsider.watch_live_nodes().borrow().is_empty());
    assert!(name_of(&outsider, ONE).await.is_err());
    outsider.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_secret_is_refused() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = quic_endpoint();
    let (one, _) = host(ONE, member(&[&endpoint], &[])).await;
    let outsider = MeshConfig {
        secret: Some(MeshSecret::parse(&"b".repeat(32)).unwrap()),
        ..member(&[], &[&endpoint])
    };
    assert_refused(outsider, &endpoint).await;
    one.close().await;
}

/// All of 127.0.0.0/8 reaches a wildcard listener, but only 127.0.0.1 is an address of an
/// interface.
#[tokio::test(flavor = "multi_thread")]
async fn listener_is_accepted_only_by_its_addresses_and_names() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = quic_endpoint();
    let at = |address| endpoint.replace("127.0.0.1", address);
    let config = MeshConfig {
        names: vec!["127.0.0.2".into()],
        ..member(&[&at("0.0.0.0")], &[])
    };
    let (one, _) = host(ONE, config).await;
    for known in ["127.0.0.1", "127.0.0.2"] {
        assert_refused(member(&[], &[&at("127.0.0.3")]), &at(known)).await;
    }
    one.close().await;
}

/// A host forwards nothing, so two and three reach each other only by the endpoints that they have
/// announced.
#[tokio::test(flavor = "multi_thread")]
async fn gossip_forms_a_full_mesh() {
    let _zenoh = exclusive_zenoh().await;
    let first = quic_endpoint();
    let by_name = quic_endpoint().replace("127.0.0.1", "localhost");
    let (one, _) = host(ONE, member(&[&first], &[])).await;
    let (two, _) = host(TWO, member(&[&by_name], &[&first])).await;
    let (three, _) = host(THREE, member(&[&quic_endpoint()], &[&first])).await;
    let gateway = Mesh::open(member(&[], &[&first])).await.unwrap();
    for (from, to) in [
        (&two, THREE),
        (&three, TWO),
        (&gateway, TWO),
        (&gateway, THREE),
    ] {
        until_alive(from, to, true).await;
        assert_eq!(name_of(from, to).await.unwrap(), to.to_string());
    }
    join_all([&one, &two, &three, &gateway].map(Mesh::close)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_messages_and_calls_pass_in_both_directions() {
    const ROUNDS: u8 = 8;
    const CALLERS: usize = 64;
    let _zenoh = exclusive_zenoh().await;
    let endpoint = quic_endpoint();
    let (one, at_one) = host(ONE, member(&[&endpoint], &[])).await;
    let (two, at_two) = host(TWO, member(&[], &[&endpoint])).await;
    let send = async |mesh: &Mesh, from, to, received| {
        until_alive(mesh, to, true).await;
        until_received(from, mesh, to, received, Priority::Data).await;
        for round in 0..ROUNDS {
            let large = Bytes::from(vec![round; 4 * MIB]);
            mesh.send_datagram(to, Priority::Data, large.clone())
                .unwrap();
            for name in join_all((0..CALLERS).map(|_| name_of(mesh, to))).await {
                assert_eq!(name.unwrap(), to.to_string());
            }
            let has_arrived = || received.of(from, Priority::Data).last() == Some(&large);
            eventually("the large message arrives", has_arrived).await;
        }
    };
    tokio::join!(send(&one, ONE, TWO, &at_two), send(&two, TWO, ONE, &at_one));
    tokio::join!(one.close(), two.close());
}

#[tokio::test(flavor = "multi_thread")]
async fn last_message_of_a_stopping_host_arrives() {
    let _zenoh = exclusive_zenoh().await;
    let endpoint = quic_endpoint();
    let (one, _) = host(ONE, member(&[&endpoint], &[])).await;
    let (two, at_two) = host(TWO, member(&[], &[&endpoint])).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    // more than the first window of the congestion control, so it needs several round trips
    let last = Bytes::from(vec![7; 32 * 1024]);
    one.send_datagram(TWO, Priority::Data, last.clone())
        .unwrap();
    one.close().await;
    let has_arrived = || at_two.of(ONE, Priority::Data).last() == Some(&last);
    eventually("the last message arrives", has_arrived).await;
    two.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_endpoint_is_rejected_with_advice() {
    let _zenoh = exclusive_zenoh().await;
    let opened = Mesh::open(member(&[], &["tls/127.0.0.1:1"])).await;
    let error = opened.err().unwrap().to_string();
    assert!(error.contains("use quic/"), "{error}");
}

/// Whether a datagram belongs to a handshake: it has QUIC's version 1, unlike a probe.
fn is_handshake(datagram: &[u8]) -> bool {
    datagram[1..5] == [0, 0, 0, 1]
}

/// Otherwise a crash of the gateway could leave an unfinished handshake at every host.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_dials_other_endpoints_only_after_its_first_attempt() {
    let _zenoh = exclusive_zenoh().await;
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let stalled = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let endpoint = |socket: &UdpSocket| format!("quic/{}", socket.local_addr().unwrap());
    let config = member(&[], &[&endpoint(&silent), &endpoint(&stalled)]);
    let gateway = tokio::spawn(Mesh::open(config));

    let mut unanswered = 0;
    let answer_only_probes = async {
        let mut datagram = [0; 8];
        loop {
            let (_, sender) = stalled.recv_from(&mut datagram).await.unwrap();
            if is_handshake(&datagram) {
                unanswered += 1;
            } else {
                stalled.send_to(&datagram, sender).await.unwrap();
            }
        }
    };
    let other_is_dialed = async {
        let mut datagram = [0; 8];
        while !is_handshake(&datagram) {
            silent.recv(&mut datagram).await.unwrap();
        }
    };
    tokio::select! {
        biased;
        () = answer_only_probes => {}
        dialed = timeout(Duration::from_mins(1), other_is_dialed) => dialed.unwrap(),
    }
    assert!(
        unanswered > 1,
        "the first attempt repeats its packet, and is closed"
    );
    gateway.await.unwrap().unwrap().close().await;
}

/// A certificate authority, whose certificate is in `folder`.
fn authority(folder: &Path, name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    fs::write(folder.join(format!("{name}.pem")), issuer.pem()).unwrap();
    issuer
}

/// A Zenoh configuration for mutual TLS that trusts `trusted`. With `issuer`, the process has a
/// certificate.
fn settings(
    folder: &Path,
    name: &str,
    trusted: &str,
    issuer: Option<&CertifiedIssuer<'static, KeyPair>>,
) -> PathBuf {
    let path = |file: &str| folder.join(file).display().to_string();
    let mut tls = format!(
        "root_ca_certificate: '{}', enable_mtls: true",
        path(&format!("{trusted}.pem"))
    );
    if let Some(issuer) = issuer {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).unwrap();
        let certificate = params.signed_by(&key, issuer).unwrap();
        let cert = path(&format!("{name}.cert.pem"));
        let private = path(&format!("{name}.key.pem"));
        fs::write(&cert, certificate.pem()).unwrap();
        fs::write(&private, key.serialize_pem()).unwrap();
        for side in ["listen", "connect"] {
            write!(
                tls,
                ", {side}_private_key: '{private}', {side}_certificate: '{cert}'"
            )
            .unwrap();
        }
    }
    let file = folder.join(format!("{name}.json5"));
    fs::write(
        &file,
        format!("{{ transport: {{ link: {{ tls: {{ {tls} }} }} }} }}"),
    )
    .unwrap();
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn only_processes_with_a_trusted_certificate_can_connect() {
    let _zenoh = exclusive_zenoh().await;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ours = authority(folder, "ours");
    let theirs = authority(folder, "theirs");
    let endpoint = quic_endpoint();
    let config = |zenoh_config| MeshConfig {
        connect: vec![endpoint.clone()],
        zenoh_config: Some(zenoh_config),
        ..MeshConfig::default()
    };

    let router_config = MeshConfig {
        listen: vec![endpoint.clone()],
        zenoh_config: Some(settings(folder, "router", "ours", Some(&ours))),
        ..MeshConfig::default()
    };
    let router = Router::open(&router_config).await.unwrap();
    // one without a certificate, and one with a certificate of another authority
    let without_certificate = Mesh::open(config(settings(folder, "nobody", "ours", None)))
        .await
        .unwrap();
    let other_authority = Mesh::open(config(settings(folder, "stranger", "ours", Some(&theirs))))
        .await
        .unwrap();

    let (one, _) = host(ONE, config(settings(folder, "one", "ours", Some(&ours)))).await;
    let (two, at_two) = host(TWO, config(settings(folder, "two", "ours", Some(&ours)))).await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    assert_eq!(name_of(&two, ONE).await.unwrap(), ONE.to_string());

    // the others have retried all the time; a later process with a certificate connects and they do
    // not
    let late = Mesh::open(config(settings(folder, "late", "ours", Some(&ours))))
        .await
        .unwrap();
    until_alive(&late, ONE, true).await;
    for outsider in [&without_certificate, &other_authority] {
        assert!(outsider.watch_live_nodes().borrow().is_empty());
        assert!(name_of(outsider, ONE).await.is_err());
    }
    for mesh in [without_certificate, other_authority, one, two, late] {
        mesh.close().await;
    }
    router.close().await;
}
