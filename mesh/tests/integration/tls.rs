//! Mutual TLS with certificates from `--zenoh-config` or from the mesh secret. Only processes with a certificate of the
//! mesh's authority can connect.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::common::{free_endpoint, host, name_of, until_alive, until_received};
use futures::future::join_all;
use oprc_mesh::{Mesh, MeshConfig, MeshSecret, PeerNetwork as _, Priority, Router};
use oprc_types::id::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, DnValue, IsCa,
    KeyPair,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::{self, AlertDescription, ServerConfig};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// A certificate authority, whose certificate is in `folder`.
fn authority(folder: &Path, name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    fs::write(folder.join(format!("{name}.pem")), issuer.pem()).unwrap();
    issuer
}

/// A Zenoh configuration for mutual TLS that trusts `trusted`. With `issuer`, the process has a certificate.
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
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ours = authority(folder, "ours");
    let theirs = authority(folder, "theirs");
    let endpoint = free_endpoint().replace("tcp/127.0.0.1", "tls/localhost");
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

    let with_intermediates = |name: &str, count: usize| {
        let settings = settings(folder, name, "ours", Some(&ours));
        let file = folder.join(format!("{name}.cert.pem"));
        fs::write(&file, fs::read(&file).unwrap().repeat(1 + count)).unwrap();
        config(settings)
    };
    let long_chain = Mesh::open(with_intermediates("long", 11)).await.unwrap();

    let (one, _) = host(ONE, with_intermediates("one", 10)).await;
    let (two, at_two) = host(TWO, config(settings(folder, "two", "ours", Some(&ours)))).await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    assert_eq!(name_of(&two, ONE).await.unwrap(), ONE.to_string());

    // the others have retried all the time; a later process with a certificate connects and they do not
    let late = Mesh::open(config(settings(folder, "late", "ours", Some(&ours))))
        .await
        .unwrap();
    until_alive(&late, ONE, true).await;
    for outsider in [&without_certificate, &other_authority, &long_chain] {
        assert!(outsider.watch_live_nodes().borrow().is_empty());
        assert!(name_of(outsider, ONE).await.is_err());
    }
    for mesh in [
        without_certificate,
        other_authority,
        long_chain,
        one,
        two,
        late,
    ] {
        mesh.close().await;
    }
    router.close().await;
}

/// Each connection sends and receives at the same time. Both change the TLS session, so without a lock the process crashes.
#[tokio::test(flavor = "multi_thread")]
async fn many_messages_in_both_directions() {
    const CALLERS: usize = 64;
    const CALLS: usize = 200;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ours = authority(folder, "ours");
    let endpoint = free_endpoint().replace("tcp/127.0.0.1", "tls/localhost");
    let config = |name| MeshConfig {
        zenoh_config: Some(settings(folder, name, "ours", Some(&ours))),
        ..MeshConfig::default()
    };
    let (one, _) = host(
        ONE,
        MeshConfig {
            listen: vec![endpoint.clone()],
            ..config("one")
        },
    )
    .await;
    let (two, _) = host(
        TWO,
        MeshConfig {
            connect: vec![endpoint],
            ..config("two")
        },
    )
    .await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    let call_often = async |from: &Mesh, to: NodeId| {
        for _ in 0..CALLS {
            assert_eq!(name_of(from, to).await.unwrap(), to.to_string());
        }
    };
    join_all(
        (0..CALLERS).map(|_| async { tokio::join!(call_often(&one, TWO), call_often(&two, ONE)) }),
    )
    .await;
    for mesh in [one, two] {
        mesh.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_handshakes_keep_no_member_out() {
    let folder = tempfile::tempdir().unwrap();
    let ours = authority(folder.path(), "ours");
    let zenoh_config = Some(settings(folder.path(), "all", "ours", Some(&ours)));
    let address = free_endpoint().replace("tcp/127.0.0.1", "localhost");
    let endpoints = vec![format!("tls/{address}")];
    let router_config = MeshConfig {
        listen: endpoints.clone(),
        zenoh_config: zenoh_config.clone(),
        ..MeshConfig::default()
    };
    let router = Router::open(&router_config).await.unwrap();
    let fail_handshakes = async |count| {
        for _ in 0..count {
            drop(TcpStream::connect(&address).await.unwrap());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    fail_handshakes(200).await;
    let config = MeshConfig {
        connect: endpoints,
        zenoh_config,
        ..MeshConfig::default()
    };
    let join = async {
        let (one, _) = host(ONE, config.clone()).await;
        let (two, _) = host(TWO, config).await;
        until_alive(&one, TWO, true).await;
        [one, two]
    };
    let members = tokio::select! {
        members = join => members,
        () = fail_handshakes(10_000) => panic!("the members are kept out"),
    };
    for mesh in members {
        mesh.close().await;
    }
    router.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oldest_silent_connection_is_closed_for_a_new_one() {
    const HANDSHAKES_MAX: usize = 256;
    let folder = tempfile::tempdir().unwrap();
    let ours = authority(folder.path(), "ours");
    let address = free_endpoint().replace("tcp/", "");
    // No handshake times out during the test.
    let config = MeshConfig {
        listen: vec![format!("tls/{address}#tls_handshake_timeout_ms=600000")],
        zenoh_config: Some(settings(folder.path(), "router", "ours", Some(&ours))),
        ..MeshConfig::default()
    };
    let router = Router::open(&config).await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..=HANDSHAKES_MAX {
        silent.push(TcpStream::connect(&address).await.unwrap());
    }
    let end = timeout(Duration::from_mins(1), silent[0].peek(&mut [0])).await;
    assert_eq!(end.expect("the oldest connection is closed").unwrap(), 0);
    let is_open = |stream: &&TcpStream| stream.try_read(&mut [0]).is_err();
    assert_eq!(silent.iter().filter(is_open).count(), HANDSHAKES_MAX);
    router.close().await;
}

/// A server whose certificate names an authority of the web as its issuer, and has a false signature.
fn server_of_public_authority() -> TlsAcceptor {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name = DistinguishedName::new();
    for (kind, text) in [
        (DnType::CountryName, "US"),
        (DnType::OrganizationName, "Internet Security Research Group"),
        (DnType::CommonName, "ISRG Root X2"),
    ] {
        let value = DnValue::PrintableString(text.try_into().unwrap());
        params.distinguished_name.push(kind, value);
    }
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["127.0.0.1".into()]).unwrap();
    let chain = vec![params.signed_by(&key, &issuer).unwrap().into()];
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key.serialize_der().try_into().unwrap());
    Arc::new(config.unwrap()).into()
}

/// A member that trusted the authorities of the web would complain about the signature instead.
#[tokio::test(flavor = "multi_thread")]
async fn member_with_its_own_authority_knows_no_public_one() {
    let folder = tempfile::tempdir().unwrap();
    let ours = authority(folder.path(), "ours");
    let config = MeshConfig {
        zenoh_config: Some(settings(folder.path(), "member", "ours", Some(&ours))),
        ..MeshConfig::default()
    };
    assert_eq!(alert_of(config).await, AlertDescription::UnknownCA);
    assert_eq!(
        alert_of(with_secret('a')).await,
        AlertDescription::UnknownCA
    );
}

/// Lets a member connect to [`server_of_public_authority`], and returns why it ends the handshake.
async fn alert_of(mut config: MeshConfig) -> AlertDescription {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    config.connect = vec![format!("tls/{}", listener.local_addr().unwrap())];
    let server = server_of_public_authority();
    let alert = async {
        // Some connections only check that the port is open.
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let error = server.accept(stream).await.unwrap_err();
            if let Ok(rustls::Error::AlertReceived(alert)) = error.downcast() {
                return alert;
            }
        }
    };
    let (alert, member) = tokio::join!(timeout(Duration::from_mins(1), alert), Mesh::open(config));
    drop(listener);
    member.unwrap().close().await;
    alert.unwrap()
}

fn with_secret(letter: char) -> MeshConfig {
    MeshConfig {
        secret: Some(MeshSecret::parse(&letter.to_string().repeat(32)).unwrap()),
        ..MeshConfig::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_enough_for_mutual_tls() {
    let [first, second] = [(); 2].map(|()| free_endpoint().replace("tcp/", "tls/"));
    let joining = |letter| MeshConfig {
        connect: vec![first.replace("127.0.0.1", "localhost")],
        ..with_secret(letter)
    };
    let router_config = MeshConfig {
        listen: vec![first.clone()],
        ..with_secret('a')
    };
    let router = Router::open(&router_config).await.unwrap();
    let other_secret = Mesh::open(joining('b')).await.unwrap();
    let listening = MeshConfig {
        listen: vec![second],
        ..joining('a')
    };
    let (one, _) = host(ONE, listening).await;
    let (two, at_two) = host(TWO, joining('a')).await;
    until_alive(&one, TWO, true).await;
    until_alive(&two, ONE, true).await;
    until_received(ONE, &one, TWO, &at_two, Priority::Data).await;
    assert!(other_secret.watch_live_nodes().borrow().is_empty());
    assert!(name_of(&other_secret, ONE).await.is_err());
    for mesh in [other_secret, one, two] {
        mesh.close().await;
    }
    router.close().await;
}
