//! The files that `docs/operate/operating.md` lets a reader copy work together: the settings, the
//! commands of the units, and Caddy with its file.
//!
//! The test changes only their paths, their ports and the name of the API, and lets Caddy be its
//! own authority. `scripts/check-packages` has systemd check the rest of the units.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use oprc_tests::grpc::{Grpc, call};
use oprc_tests::jwt_issuer::{JwtIssuer, claims, key_set};
use oprc_tests::{
    Class, Cli, Events, Http, PATIENCE, Process, eventually, free_port, guests, oprc,
    require_program, root, run, write_secret,
};
use oprc_types::error::Code;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::streams::web_sockets::Socket;

const SITE: &str = "app.example.com";
/// Takes the place of `api.example.com`, so that all clients of the tests can reach it.
const API: &str = "127.0.0.1";
/// The address of clients, which is not that of the proxy.
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 7));

#[test]
#[ignore = "needs Caddy"]
fn files_for_one_machine_give_tls_sign_in_and_backups() {
    require_program("caddy", &["version"]);
    run(async {
        let mut machine = Machine::start().await;
        let api = machine.client(API, "http/1.1").await;
        let operator = api.with_key(&machine.root_key());
        let manifest = "allow.methods = ['create', 'whoami']";
        let rooms = Class::deploy(&operator, "Room", guests::private_room(), manifest).await;
        let web = Class {
            http: operator,
            name: "Web".to_owned(),
        };
        let deployed = web.redeploy(guests::web(), "http.public = ['/*']").await;
        deployed.expect(201);

        let anonymous = api.get("/api/v1/classes").send().await;
        anonymous.problem(Code::Unauthenticated);
        site_knows_its_url_and_its_client(&mut machine).await;
        page_calls_as_its_user(&mut machine, &rooms).await;
        events_arrive_while_their_stream_is_open(&rooms).await;
        commands_and_grpc_reach_the_api(&mut machine, &rooms).await;
        backups_restore_a_lost_disk(&mut machine, &web).await;
        log_of_the_proxy_has_no_token(&mut machine).await;
    });
}

async fn site_knows_its_url_and_its_client(machine: &mut Machine) {
    let redirect = Http::to(machine.plain_port).get("/a").host(SITE);
    let redirect = redirect.send().await.expect(308);
    let location = redirect.header("location").unwrap();
    assert!(location.starts_with(&format!("https://{SITE}")));

    let site = machine.client(SITE, "http/1.1").await;
    let echo = site.get("/echo").host(SITE).send().await.expect(200);
    assert_eq!(echo.header("x-scheme"), Some("Some(Scheme::Https)"));
    assert_eq!(echo.header("x-authority"), Some(SITE));

    let forged = site.get("/headers").header("x-forwarded-for", "192.0.2.1");
    let seen = forged.host(SITE).send().await.expect(200);
    let seen = String::from_utf8_lossy(&seen.body);
    let expected = format!("x-forwarded-for: {CLIENT}\n");
    assert!(seen.contains(&expected), "{seen}");
}

async fn page_calls_as_its_user(machine: &mut Machine, rooms: &Class) {
    let mut claims = claims("ann", "", 3_600);
    claims["iss"] = "https://login.example.com".into();
    claims["aud"] = "app".into();
    claims["groups"] = "g".repeat(20_000).into();
    let protocols = format!("oprc.v1, oprc.bearer.{}", machine.issuer.sign(&claims));
    let headers = [
        ("host", SITE),
        ("origin", &format!("https://{SITE}")),
        ("sec-websocket-protocol", &protocols),
    ];
    let site = machine.client(SITE, "http/1.1").await;
    let mut socket = Socket::try_open(&site, &headers).await.unwrap();

    for (method, user) in [("create", json!(null)), ("whoami", json!("ann"))] {
        let call = json!({ "class": rooms.name, "object": "r", "method": method });
        socket.send(&json!({ "id": "1", "call": call })).await;
        let reply = socket.next().await;
        assert_eq!((reply.get("error"), &reply["result"][0]), (None, &user));
    }
}

async fn events_arrive_while_their_stream_is_open(rooms: &Class) {
    let room = rooms.object("r");
    let path = format!("/classes/{}/objects/r/events", rooms.name);
    let mut events = Events::watch(&rooms.http, &path, None).await;
    for text in ["one", "two"] {
        room.invoke("post", json!([text])).await.expect(200);
        assert_eq!(events.event().await["version"], room.version().await);
    }
}

async fn commands_and_grpc_reach_the_api(machine: &mut Machine, rooms: &Class) {
    let server = format!("https://{API}:{}", machine.https_port);
    let authority = machine.authority();
    let key = machine.root_key();
    let env = [
        ("OPRC_SERVER", server.as_str()),
        ("OPRC_CA", &authority),
        ("OPRC_KEY", &key),
    ];
    let listed = Cli::run(&["class", "ls"], machine.files.dir.path(), &env, None).await;
    assert!(listed.ok().contains(&rooms.name));

    // The refusal is the gateway's, with its details.
    let grpc = Grpc::to(&machine.client(API, "h2").await).await;
    let refusal = grpc.invoke(call(rooms, Some("r"), "notes", &json!([])));
    let refusal = refusal.await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::Unauthenticated, "{refusal}");
    assert!(!refusal.details().is_empty(), "{refusal}");
}

/// The object is written after the backup, so only the archive has it.
async fn backups_restore_a_lost_disk(machine: &mut Machine, web: &Class) {
    let files = &machine.files;
    for line in files.commands("oprc-backup.service") {
        files.run(&line).await;
    }
    let object = web.object("late");
    object.put(&json!({ "n": 7 })).send().await.ok();
    let archiver = files.spawn("archiver", &files.commands("oprc-archive.service")[0]);
    let time = eventually("the archive has a restore point", || async {
        let log = archiver.log();
        let (time, _) = log.split_once("archived up to ")?.1.split_once('\n')?;
        Some(time.to_owned())
    })
    .await;
    drop(archiver);

    machine.server.kill();
    let data = files.path("data");
    fs::remove_dir_all(&data).unwrap();
    let restore = format!("oprc backup restore $BACKUPS --at {time} --data-dir {data}");
    files.run(&restore).await;

    // The proxy keeps this request until the server listens.
    let api = machine.client(API, "http/1.1").await;
    let (probe, ()) = tokio::join!(api.get("/healthz").send(), async {
        machine.server.restart_with(&[]);
    });
    probe.expect(200);
    machine.ready().await;
    let web = web.through(&api.with_key(&machine.root_key()));
    assert_eq!(web.object("late").fields().await["n"], 7);
}

/// gRPC does not wait for a restart, so its failure is logged at once.
async fn log_of_the_proxy_has_no_token(machine: &mut Machine) {
    machine.server.kill();
    let api = machine.client(API, "http/1.1").await;
    let request = api.post("/failing").body("application/grpc", "");
    let request = request.header("oprc-authorization", "Bearer swordfish");
    request.send().await.expect(502);

    let log = eventually("the proxy logs the failure", || async {
        Some(machine.proxy.log()).filter(|log| log.contains("/failing"))
    });
    assert!(!log.await.contains("swordfish"));
}

/// The services of the page, in a folder of their own.
struct Machine {
    server: Process,
    proxy: Process,
    issuer: JwtIssuer,
    tunnels: JoinSet<()>,
    plain_port: u16,
    https_port: u16,
    files: Files,
}

/// Where the files of `packaging/systemd` are installed.
struct Files {
    dir: TempDir,
    /// In place of 8080.
    port: u16,
}

impl Files {
    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dir.path().display())
    }

    /// The text of a file, with the paths and the addresses of this test.
    fn read(&self, name: &str) -> String {
        let text = fs::read_to_string(root().join("packaging").join(name)).unwrap();
        text.replace("/etc/oprc/", &self.path(""))
            .replace("/var/lib/oprc", &self.path("data"))
            .replace("s3://my-bucket/oprc", &self.path("backups"))
            .replace(":8080", &format!(":{}", self.port))
            .replace("api.example.com", API)
    }

    /// The commands of a unit.
    fn commands(&self, unit: &str) -> Vec<String> {
        let text = self.read(&format!("systemd/{unit}")).replace("%i", "up");
        let commands = text.lines().filter_map(|it| it.strip_prefix("ExecStart="));
        commands.map(str::to_owned).collect()
    }

    /// Starts a command line of `oprc`, with the variables of the backups if it is one of theirs.
    fn spawn(&self, name: &str, line: &str) -> Process {
        let arguments = line.strip_prefix("oprc ").unwrap();
        let variables = if arguments.starts_with("backup") {
            let server = format!("OPRC_SERVER=http://127.0.0.1:{}", self.port);
            self.read("systemd/backup.env") + &server
        } else {
            // In place of the discovery of the issuer's keys.
            format!("OPRC_JWT_JWKS={}", self.path("jwks.json"))
        };
        let script = format!(
            "set -a\n{variables}\nexec '{}' {arguments}",
            oprc().display()
        );
        let args = ["-c".to_owned(), script];
        Process::spawn_as(None, &[], name, Path::new("sh"), &args, &self.log(name))
    }

    async fn run(&self, line: &str) {
        let mut process = self.spawn("command", line);
        let status = process.ended(PATIENCE).await;
        assert!(status.success(), "{line}: {}", process.log());
    }

    fn spawn_proxy(&self, plain_port: u16, https_port: u16) -> Process {
        let options = format!(
            "admin off\nlocal_certs\nskip_install_trust\ndefault_bind 127.0.0.1\n\
             http_port {plain_port}\nhttps_port {https_port}"
        );
        let text = self.read("caddy/Caddyfile");
        assert_eq!(text.matches("admin off").count(), 1);
        let file = self.path("Caddyfile");
        fs::write(&file, text.replace("admin off", &options)).unwrap();

        let home = self.path("");
        let env = [("XDG_DATA_HOME", &*home), ("XDG_CONFIG_HOME", &*home)];
        let args = ["run", "--config", &file].map(str::to_owned);
        let log = self.log("caddy");
        Process::spawn_as(None, &env, "caddy", Path::new("caddy"), &args, &log)
    }

    fn log(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.log")).into()
    }
}

impl Machine {
    async fn start() -> Self {
        let [port, plain_port, https_port] = [(); 3].map(|()| free_port());
        let dir = tempfile::tempdir().unwrap();
        let files = Files { dir, port };
        let issuer = JwtIssuer::new("one");
        fs::write(files.path("jwks.json"), key_set(&[&issuer]).to_string()).unwrap();
        fs::write(files.path("oprc.toml"), files.read("systemd/oprc.toml")).unwrap();
        write_secret(Path::new(&files.path("secrets-key")), &"5a".repeat(32));

        let machine = Self {
            server: files.spawn("server", &files.commands("oprc@.service")[0]),
            proxy: files.spawn_proxy(plain_port, https_port),
            issuer,
            tunnels: JoinSet::new(),
            plain_port,
            https_port,
            files,
        };
        machine.ready().await;
        machine
    }

    async fn ready(&self) {
        eventually("the server is ready", || async {
            let reply = Http::to(self.files.port).get("/readyz").try_send().await;
            (reply.ok()?.status == 200).then_some(())
        })
        .await;
    }

    fn root_key(&self) -> String {
        let key = fs::read_to_string(self.files.path("data/root-key")).unwrap();
        key.trim().to_owned()
    }

    fn authority(&self) -> String {
        self.files.path("caddy/pki/authorities/local/root.crt")
    }

    /// A client whose connections reach the proxy from [`CLIENT`], with TLS. They check that the
    /// certificate has the `name`, and offer only this `protocol`.
    async fn client(&mut self, name: &'static str, protocol: &str) -> Http {
        let port = self.https_port;
        let connector = eventually("the proxy has a certificate", || async {
            let connector = connector(&self.authority(), protocol)?;
            connect(&connector, name, port).await.ok()?;
            Some(connector)
        })
        .await;

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let http = Http::at(listener.local_addr().unwrap());
        self.tunnels.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut plain, _)) = listener.accept().await {
                let mut tls = connect(&connector, name, port).await.unwrap();
                connections.spawn(async move { copy_bidirectional(&mut plain, &mut tls).await });
            }
        });
        http
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("oprc:\n{}\nCaddy:\n{}", self.server.log(), self.proxy.log());
        }
    }
}

/// `None` until the file of the `authority` exists.
fn connector(authority: &str, protocol: &str) -> Option<TlsConnector> {
    let mut roots = RootCertStore::empty();
    let certificate = CertificateDer::from_pem_file(authority).ok()?;
    roots.add(certificate).unwrap();
    #[expect(deprecated, reason = "the provider of oprc itself")]
    let provider = Arc::new(ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    Some(Arc::new(config).into())
}

async fn connect(
    connector: &TlsConnector,
    name: &'static str,
    port: u16,
) -> io::Result<TlsStream<TcpStream>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(CLIENT, 0))?;
    let stream = socket.connect((Ipv4Addr::LOCALHOST, port).into()).await?;
    connector.connect(name.try_into().unwrap(), stream).await
}
