//! HTTPS at the gateway: client certificates, and certificates that are replaced without a restart.
//! Also what the logs say about failed connections of the mesh.

use std::fs;
use std::path::{Path, PathBuf};

use oprc_tests::{Cli, Kind, Process, Server, embedded, eventually, free_port, run};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// A certificate authority with its certificate in a file.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub(crate) file: PathBuf,
}

/// A certificate and its private key, both as PEM.
pub(crate) struct Identity {
    cert: String,
    key: String,
}

impl Authority {
    pub(crate) fn new(folder: &Path, name: &str) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let file = folder.join(format!("{name}.ca.pem"));
        fs::write(&file, issuer.pem()).unwrap();
        Self { issuer, file }
    }

    /// Issues a certificate for this machine.
    pub(crate) fn issue(&self) -> Identity {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).unwrap();
        Identity {
            cert: params.signed_by(&key, &self.issuer).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }
}

impl Identity {
    /// Appends `count` needless intermediate certificates.
    pub(crate) fn with_intermediates(mut self, count: usize) -> Self {
        self.cert = self.cert.repeat(1 + count);
        self
    }
}

/// The certificate and key files of a gateway.
pub(crate) struct Files {
    cert: PathBuf,
    key: PathBuf,
}

impl Files {
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            cert: folder.join("server.pem"),
            key: folder.join("server.key"),
        }
    }

    pub(crate) fn put(&self, identity: Identity) {
        fs::write(&self.cert, identity.cert).unwrap();
        fs::write(&self.key, identity.key).unwrap();
    }

    pub(crate) fn args(&self) -> [&str; 4] {
        [
            "--tls-cert",
            self.cert.to_str().unwrap(),
            "--tls-key",
            self.key.to_str().unwrap(),
        ]
    }
}

/// Starts the server, and waits until a command with `args` succeeds. The server does not answer
/// plain HTTP.
pub(crate) async fn launch(server: &Server, args: &[&str]) {
    server.start_host();
    if server.kind() == Kind::Apart {
        server.start_gateway();
    }
    eventually("HTTPS is answered", || async {
        let answered = classes(server, args).await;
        (answered.code == 0).then_some(())
    })
    .await;
}

async fn classes(server: &Server, args: &[&str]) -> Cli {
    let url = server.url().replace("http://", "https://");
    let all: Vec<_> = ["class", "ls", "--server", &url]
        .into_iter()
        .chain(args.iter().copied())
        .collect();
    Cli::run(&all, server.scratch(), &[], None).await
}

async fn certificates_are_replaced(kind: Kind) {
    let server = Server::prepare(kind);
    let _logs_on_panic = server.show_logs_on_panic();
    let folder = server.scratch().to_owned();
    let [first, second] = ["first", "second"].map(|name| Authority::new(&folder, name));
    let [by_first, by_second] =
        [&first, &second].map(|authority| ["--ca", authority.file.to_str().unwrap()]);
    let files = Files::new(&folder);
    files.put(first.issue());
    server.set_ingress_args(&files.args());
    launch(&server, &by_first).await;
    // trusting another authority fails, and so does trusting only the system's
    for other in [&by_second[..], &[]] {
        let output = classes(&server, other).await.fails(1);
        assert!(output.contains("cannot reach https://"), "{output}");
    }
    let unknown = classes(&server, &[]).await.fails(1);
    assert!(unknown.contains("--ca or OPRC_CA"), "{unknown}");
    assert!(
        server.http().get("/healthz").try_send().await.is_err(),
        "plain HTTP is not answered"
    );
    // replace one file of the pair, and then both
    let renewed = second.issue();
    fs::write(&files.cert, &renewed.cert).unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    classes(&server, &by_first).await.ok();
    files.put(renewed);
    eventually("the new certificate is served", || async {
        (classes(&server, &by_second).await.code == 0).then_some(())
    })
    .await;
    classes(&server, &by_first).await.fails(1);
}

/// Returns `bytes` after their length of two bytes.
fn vector(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

/// A record with a `ClientHello` for the server `name` (RFC 8446, section 4.1.2; RFC 6066, section
/// 3).
fn client_hello(name: &[u8]) -> Vec<u8> {
    let after = |prefix: &[u8], content: &[u8]| [prefix, &vector(content)].concat();
    let extension = after(&[0, 0], &vector(&after(&[0], name)));
    // version, random bytes, no session, one cipher suite, no compression
    let head = [&[3, 3][..], &[0; 33], &[0, 2, 0x13, 1, 1, 0]].concat();
    after(&[22, 3, 1], &after(&[1, 0], &after(&head, &extension)))
}

#[test]
fn invalid_server_name_of_a_stranger_is_not_logged() {
    run(async {
        let temp = tempfile::tempdir().unwrap();
        let files = Files::new(temp.path());
        files.put(Authority::new(temp.path(), "gateway").issue());
        let address = format!("127.0.0.1:{}", free_port());
        let data = temp.path().join("data");
        let args = [
            "up",
            "--listen",
            &address,
            "--data-dir",
            data.to_str().unwrap(),
        ];
        let args: Vec<_> = args
            .into_iter()
            .chain(files.args())
            .map(str::to_owned)
            .collect();
        let mut server = Process::spawn("up", &args, &temp.path().join("log"));
        let connect = || async { TcpStream::connect(&address).await.ok() };
        for _ in 0..20 {
            let mut stranger = eventually("the gateway listens", connect).await;
            stranger
                .write_all(&client_hello(&[b'!'; 1_000]))
                .await
                .unwrap();
            let _ = stranger.read_to_end(&mut Vec::new()).await;
        }
        server.kill();
        assert!(!server.log().contains("!!!"), "{}", server.log());
    });
}

#[test]
fn client_certificates_can_be_required() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let folder = server.scratch().to_owned();
        let [ours, theirs] = ["ours", "theirs"].map(|name| Authority::new(&folder, name));
        let files = Files::new(&folder);
        files.put(ours.issue());
        let ca = ours.file.to_str().unwrap();
        server.set_ingress_args(&[&files.args()[..], &["--tls-client-ca", ca]].concat());
        let write_pem = |name: &str, identity: Identity| {
            let file = folder.join(name);
            fs::write(&file, identity.cert + &identity.key).unwrap();
            file.to_str().unwrap().to_owned()
        };
        let member = write_pem("member", ours.issue().with_intermediates(10));
        let long_chain = write_pem("long", ours.issue().with_intermediates(11));
        let stranger = write_pem("stranger", theirs.issue());
        launch(&server, &["--ca", ca, "--client-cert", &member]).await;
        classes(&server, &["--ca", ca]).await.fails(1);
        for refused in [&stranger, &long_chain] {
            classes(&server, &["--ca", ca, "--client-cert", refused])
                .await
                .fails(1);
        }
        assert!(
            classes(&server, &["--ca", files.key.to_str().unwrap()])
                .await
                .fails(2)
                .contains("certificate")
        );
    });
}

#[test]
fn invalid_tls_files_are_reported_at_start() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let files = Files::new(server.scratch());
        let identity = Authority::new(server.scratch(), "a").issue();
        files.put(Identity {
            key: "no key".to_owned(),
            ..identity
        });
        let all: Vec<_> = ["up", "--listen", "127.0.0.1:0"]
            .into_iter()
            .chain(files.args())
            .collect();
        let output = Cli::run(&all, server.scratch(), &[], None).await.fails(1);
        assert!(
            output.contains("server.key") && output.contains("private key"),
            "{output}"
        );
        let alone = Cli::run(&["up", "--tls-cert", "x"], server.scratch(), &[], None)
            .await
            .fails(2);
        assert!(alone.contains("--tls-key"), "{alone}");
    });
}

#[test]
fn client_certificates_require_a_mesh_secret() {
    run(async {
        let temp = tempfile::tempdir().unwrap();
        let settings = json!({ "transport": { "link": { "tls": { "enable_mtls": true } } } });
        fs::write(temp.path().join("mesh.json5"), settings.to_string()).unwrap();
        for role in ["up", "gateway --join quic/127.0.0.1:1"] {
            let line = format!(
                "{role} --zenoh-config mesh.json5 --tls-cert a.pem --tls-key a.key --tls-client-ca ca.pem"
            );
            let args: Vec<_> = line.split(' ').collect();
            let error = Cli::run(&args, temp.path(), &[], None).await.fails(2);
            assert!(
                error.contains("--tls-client-ca") && error.contains("--mesh-secret-file"),
                "{error}"
            );
        }
    });
}

embedded!(certificates_are_replaced);

#[test]
fn mesh_logs_explain_a_refused_secret() {
    run(async {
        let temp = tempfile::tempdir().unwrap();
        let spawn = |name: String, line: String| {
            let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
            Process::spawn(&name, &args, &temp.path().join(&name))
        };
        let tcp = format!("tcp/127.0.0.1:{}", free_port());
        let quic = format!("quic/127.0.0.1:{}", free_port());
        let secret = |letter: &str| {
            let file = temp.path().join(letter);
            oprc_tests::write_secret(&file, &letter.repeat(32));
            format!("--mesh-secret-file {}", file.display())
        };
        let line = format!("router --mesh-listen {tcp},{quic} {}", secret("a"));
        let _router = spawn("router".into(), line);
        let other = secret("b");
        let refused = "probably refused the mesh secret";
        let cases = [
            (format!("{tcp} {other}"), "it refuses this process"),
            (format!("{tcp} {other}"), refused),
            (tcp, refused),
            (format!("{quic} {other}"), "a certificate is refused"),
        ];
        let mut gateways = Vec::new();
        for (number, (join, text)) in cases.into_iter().enumerate() {
            let line = format!("gateway --listen 127.0.0.1:0 --join {join}");
            gateways.push((spawn(format!("gateway{number}"), line), text));
        }
        for (gateway, text) in gateways {
            eventually(text, || async {
                gateway.log().contains(text).then_some(())
            })
            .await;
            let log = gateway.log();
            assert!(!log.contains("Scouting delay"), "{log}");
        }
    });
}

/// The port is in use, so the router ends after it has logged its start.
#[test]
fn log_warns_of_an_unencrypted_mesh_and_has_no_secret() {
    const SECRET: &str = "0123456789abcdef-secret-of-the-mesh";
    /// How each key or certificate begins in Zenoh's settings.
    const PEM_IN_BASE64: &str = "LS0tLS1CRUdJTi";
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let _taken_for_quic = std::net::UdpSocket::bind(("127.0.0.1", port)).unwrap();
        for (protocol, warns) in [("tcp", true), ("quic", false)] {
            let listen = format!("{protocol}/0.0.0.0:{port}");
            let args = ["router", "--log", "trace", "--mesh-listen", &listen];
            let env = [("OPRC_MESH_SECRET", SECRET)];
            let log = Cli::run(&args, folder.path(), &env, None).await.fails(1);
            assert!(log.contains("DEBUG zenoh"), "{log}");
            assert!(
                !log.contains(SECRET) && !log.contains(PEM_IN_BASE64),
                "{log}"
            );
            assert_eq!(log.contains("the mesh is not encrypted"), warns, "{log}");
        }
    });
}
