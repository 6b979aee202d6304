//! A running server under test, in one process or in two.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use oprc_mesh::testing::ForeignClient;
use tokio::sync::OnceCell;

use crate::failure_output::tail;
use crate::files::link_compiled_code;
use crate::test_dirs::Place;
use crate::waiting::PATIENCE;
use crate::zenoh_client::{SecretFile, ZenohClient};
use crate::{Cli, Http, Ingress, Process, Proxy, eventually, free_port};

/// How the server is divided into processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `oprc up`: everything in one process.
    Embedded,
    /// `oprc host` and `oprc gateway`, joined over loopback TCP.
    Apart,
}

/// A server with its own port and data directory, which outlive its processes. Clones share it.
/// Dropping the last one kills its processes and removes its directory.
#[derive(Clone)]
pub struct Server(Arc<Inner>);

struct Inner {
    kind: Kind,
    dir: Place,
    shares_compiled_code: AtomicBool,
    port: u16,
    mesh_port: u16,
    join_port: AtomicU16,
    health_port: u16,
    /// The port on which the gateway accepts Zenoh queries.
    query_port: u16,
    secret: SecretFile,
    ingress_args: Mutex<Vec<String>>,
    /// The lines of the table `[tuning]`.
    tuning: Mutex<Vec<String>>,
    processes: Mutex<Processes>,
}

/// The processes of a server. An embedded server has only `host`.
#[derive(Default)]
struct Processes {
    host: Option<Process>,
    gateway: Option<Process>,
}

impl Server {
    /// A server without a running process yet.
    ///
    /// # Panics
    /// If there is no directory or port for it.
    pub fn prepare(kind: Kind) -> Self {
        let dir = Place::new();
        let [port, mesh_port, health_port, query_port] = [(); 4].map(|()| free_port());
        let secret = SecretFile::new(dir.path());
        let join_port = AtomicU16::new(mesh_port);
        Self(Arc::new(Inner {
            kind,
            dir,
            shares_compiled_code: AtomicBool::new(true),
            port,
            mesh_port,
            join_port,
            health_port,
            query_port,
            secret,
            ingress_args: Mutex::default(),
            tuning: Mutex::default(),
            processes: Mutex::default(),
        }))
    }

    /// Makes a prepared server compile each component itself. By default, a server that starts
    /// without a data directory shares its compiled code with other tests.
    #[must_use]
    pub fn own_compiled_code(self) -> Self {
        self.0.shares_compiled_code.store(false, Ordering::Relaxed);
        self
    }

    /// More arguments for the gateway (embedded: the one process), from its next start on.
    ///
    /// # Panics
    /// Never.
    pub fn set_ingress_args(&self, args: &[&str]) {
        let args = args.iter().map(|&arg| arg.to_owned()).collect();
        *self.0.ingress_args.lock().expect("no holder panics") = args;
    }

    /// The same, and it accepts Zenoh queries: see [`Self::zenoh_client`].
    ///
    /// # Panics
    /// Never.
    pub fn accept_zenoh_queries(&self) {
        let endpoint = self.query_endpoint();
        let more = ["--mesh-listen".to_owned(), endpoint];
        self.0
            .ingress_args
            .lock()
            .expect("no holder panics")
            .extend(more);
    }

    /// The endpoint for Zenoh clients, after [`Self::accept_zenoh_queries`].
    pub fn query_endpoint(&self) -> String {
        format!("tcp/127.0.0.1:{}", self.0.query_port)
    }

    /// A Zenoh client, after [`Self::accept_zenoh_queries`]. It sends `token` if there is one.
    pub async fn zenoh_client(&self, token: Option<&str>) -> ZenohClient {
        ZenohClient::to(&self.query_endpoint(), &self.0.secret, token).await
    }

    /// A Zenoh client that is connected to the separate host, which answers no queries.
    ///
    /// # Panics
    /// If the host rejects the connection.
    pub async fn stranger_at_host(&self) -> ForeignClient {
        let manner = self.0.secret.link_options(true);
        ForeignClient::connect(&self.mesh_endpoint(), &manner)
            .await
            .expect("the client is accepted")
    }

    /// The mesh secret of this server's processes.
    pub fn secret(&self) -> &SecretFile {
        &self.0.secret
    }

    /// The ids of the running processes.
    pub fn pids(&self) -> Vec<u32> {
        let processes = self.processes();
        let Processes { host, gateway } = &*processes;
        [host, gateway]
            .into_iter()
            .flatten()
            .map(Process::pid)
            .collect()
    }

    /// Starts a server for one test, and waits until it is ready.
    pub async fn start(kind: Kind) -> Self {
        let server = Self::prepare(kind);
        server.launch().await;
        server
    }

    /// Like [`Self::start`], with [`Self::own_compiled_code`].
    pub async fn start_with_own_code(kind: Kind) -> Self {
        let server = Self::prepare(kind).own_compiled_code();
        server.launch().await;
        server
    }

    /// The server of `kind` that is shared by all tests that do not disturb it. It uses no code of
    /// an earlier run, so its guests test the current compiler.
    pub async fn shared(kind: Kind) -> Self {
        static SHARED: [OnceCell<Server>; 2] = [OnceCell::const_new(), OnceCell::const_new()];
        SHARED[kind as usize]
            .get_or_init(|| Self::start_with_own_code(kind))
            .await
            .clone()
    }

    /// Starts the processes that do not run, and waits until the server is ready.
    pub async fn launch(&self) {
        self.start_host();
        if self.0.kind == Kind::Apart {
            self.start_gateway();
        }
        self.ready().await;
    }

    /// Starts the host (embedded: everything) unless it runs.
    pub fn start_host(&self) {
        self.start_host_with(&[]);
    }

    /// Like [`Self::start_host`], with additional environment variables.
    pub fn start_host_with(&self, env: &[(&str, &str)]) {
        let mut processes = self.processes();
        if processes.host.is_none() {
            if self.0.shares_compiled_code.load(Ordering::Relaxed) {
                link_compiled_code(&self.data_dir());
            }
            let mut args = self.host_args();
            if self.0.kind == Kind::Embedded {
                args.extend(self.ingress_args());
            }
            processes.host = Some(Process::spawn_with(
                env,
                "host",
                &args,
                &self.log_path("host"),
            ));
        }
    }

    /// The command line of the host (embedded: of everything).
    pub fn host_args(&self) -> Vec<String> {
        let data = self
            .data_dir()
            .to_str()
            .expect("a temporary path is UTF-8")
            .to_owned();
        let inner = &self.0;
        let mut args: Vec<String> = match inner.kind {
            Kind::Embedded => [
                "up",
                "--listen",
                &format!("127.0.0.1:{}", inner.port),
                "--data-dir",
                &data,
            ]
            .map(str::to_owned)
            .into(),
            Kind::Apart => {
                let health = format!("127.0.0.1:{}", inner.health_port);
                let mesh = self.mesh_endpoint();
                [
                    "host",
                    "--data-dir",
                    &data,
                    "--mesh-listen",
                    &mesh,
                    "--health-listen",
                    &health,
                ]
                .map(str::to_owned)
                .into()
            }
        };
        args.extend(inner.secret.args());
        args
    }

    /// Starts the gateway unless it runs.
    pub fn start_gateway(&self) {
        let mut processes = self.processes();
        if processes.gateway.is_none() {
            let listen = format!("127.0.0.1:{}", self.0.port);
            let join = format!("tcp/127.0.0.1:{}", self.0.join_port.load(Ordering::Relaxed));
            let args = ["gateway", "--listen", &listen, "--join", &join].map(str::to_owned);
            let args = args
                .into_iter()
                .chain(self.0.secret.args())
                .chain(self.ingress_args());
            let args: Vec<_> = args.collect();
            processes.gateway = Some(Process::spawn("gateway", &args, &self.log_path("gateway")));
        }
    }

    /// Puts a proxy between the host and a gateway that is started afterwards.
    pub async fn join_through_proxy(&self) -> Proxy {
        let proxy = Proxy::to(self.0.mesh_port).await;
        self.0.join_port.store(proxy.port, Ordering::Relaxed);
        proxy
    }

    /// Waits until `/readyz` of each process says so. A gateway alone is not enough: it is ready
    /// while its host still elects leaders, and for a moment after the host has gone.
    ///
    /// # Panics
    /// If a process ends, or time runs out.
    pub async fn ready(&self) {
        if self.0.kind == Kind::Apart {
            self.wait_for_readyz(&self.health()).await;
        }
        self.wait_for_readyz(&self.http()).await;
    }

    async fn wait_for_readyz(&self, http: &Http) {
        eventually("/readyz answers 200", || async {
            self.assert_running();
            let reply = http.get("/readyz").try_send().await.ok()?;
            (reply.status == 200).then_some(())
        })
        .await;
    }

    fn assert_running(&self) {
        let mut processes = self.processes();
        let Processes { host, gateway } = &mut *processes;
        for process in [host, gateway].into_iter().flatten() {
            if let Some(status) = process.status() {
                panic!("a process ended: {status}\n{}", tail(&process.log()));
            }
        }
    }

    /// SIGKILL to the host (embedded: to everything).
    pub fn kill_host(&self) {
        // dropping kills and waits
        self.processes().host = None;
    }

    /// Sends a signal to the host, by its name.
    ///
    /// # Panics
    /// If it does not run.
    pub fn signal_host(&self, signal: &str) {
        self.processes()
            .host
            .as_ref()
            .expect("the host runs")
            .signal(signal);
    }

    /// Resident memory of the gateway (embedded: of the one process), in KiB.
    ///
    /// # Panics
    /// If it does not run, or `/proc` is missing.
    pub fn ingress_kib(&self) -> u64 {
        let processes = self.processes();
        let ingress = if self.0.kind == Kind::Embedded {
            &processes.host
        } else {
            &processes.gateway
        };
        let pid = ingress.as_ref().expect("it runs").pid();
        let status =
            std::fs::read_to_string(format!("/proc/{pid}/status")).expect("/proc has the process");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        line.and_then(|line| line.split_whitespace().next()?.parse().ok())
            .expect("it says how much")
    }

    /// SIGKILL to the gateway.
    pub fn kill_gateway(&self) {
        self.processes().gateway = None;
    }

    /// SIGTERM to the gateway and then to the host; waits for their ends, and returns the host's.
    ///
    /// # Panics
    /// If one does not end.
    pub async fn stop(&self) -> ExitStatus {
        let gateway = self.processes().gateway.take();
        if let Some(mut gateway) = gateway {
            gateway.terminate();
            let status = gateway.ended(PATIENCE).await;
            assert!(
                status.success(),
                "the gateway ended with {status}\n{}",
                tail(&gateway.log())
            );
        }
        let mut host = self.take_host();
        host.terminate();
        host.ended(PATIENCE).await
    }

    /// Stops an embedded server and starts it again, with a clock that is ahead by this time.
    ///
    /// # Panics
    /// If it does not stop or start.
    pub async fn restart_ahead(&self, time: Duration) {
        assert!(self.stop().await.success(), "it stops in order");
        let offset_ms = time.as_millis().to_string();
        self.start_host_with(&[("OPRC_TEST_CLOCK_OFFSET_MS", &offset_ms)]);
        self.ready().await;
    }

    /// Hands the host's process over to the caller.
    ///
    /// # Panics
    /// If it does not run.
    pub fn take_host(&self) -> Process {
        self.processes().host.take().expect("the host runs")
    }

    /// Hands the gateway's process over to the caller; embedded, the one process.
    ///
    /// # Panics
    /// If it does not run.
    pub fn take_gateway(&self) -> Process {
        match self.0.kind {
            Kind::Embedded => self.take_host(),
            Kind::Apart => self.processes().gateway.take().expect("the gateway runs"),
        }
    }

    /// A client of this server.
    pub fn http(&self) -> Http {
        Http::to(self.0.port)
    }

    /// A client of the host's health port, which exists only with [`Kind::Apart`].
    pub fn health(&self) -> Http {
        Http::to(self.0.health_port)
    }

    /// Runs a client command against this server, in an empty environment.
    pub async fn cli(&self, args: &[&str]) -> Cli {
        self.cli_with(args, &[], None).await
    }

    /// Like [`Self::cli`], with environment variables and standard input.
    pub async fn cli_with(&self, args: &[&str], env: &[(&str, &str)], stdin: Option<&Path>) -> Cli {
        let url = self.url();
        let mut all = vec![("OPRC_SERVER", url.as_str())];
        all.extend_from_slice(env);
        Cli::run(args, self.0.dir.path(), &all, stdin).await
    }

    /// The value of `--server` for clients.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.0.port)
    }

    /// The mesh endpoint that gateways join.
    pub fn mesh_endpoint(&self) -> String {
        format!("tcp/127.0.0.1:{}", self.0.mesh_port)
    }

    /// The kind of this server.
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Where the host keeps its data.
    pub fn data_dir(&self) -> PathBuf {
        self.0.dir.path().join("data")
    }

    /// A directory for the test's own files, in which client commands run.
    pub fn scratch(&self) -> &Path {
        self.0.dir.path()
    }

    /// The output of the separate gateway, over all its restarts.
    pub fn gateway_log(&self) -> String {
        std::fs::read_to_string(self.log_path("gateway")).unwrap_or_default()
    }

    /// The output of the host, over all its restarts.
    pub fn host_log(&self) -> String {
        std::fs::read_to_string(self.log_path("host")).unwrap_or_default()
    }

    /// Waits until a line of the host's log holds all of `parts`, and returns it.
    pub async fn logged(&self, parts: &[&str]) -> String {
        eventually(&format!("a log line with {parts:?}"), || async {
            let log = self.host_log();
            log.lines()
                .find(|line| parts.iter().all(|part| line.contains(part)))
                .map(str::to_owned)
        })
        .await
    }

    /// Returns a guard that prints the tails of the logs if the test panics.
    pub fn show_logs_on_panic(&self) -> impl Drop + use<> {
        ShowLogs(
            self.clone(),
            [self.log_bytes("host"), self.log_bytes("gateway")],
        )
    }

    /// Sets a key of `[tuning]` for the process with the gateway, from its next start on.
    ///
    /// # Panics
    /// Never.
    pub fn tune(&self, key: &str, value: &str) {
        let mut lines = self.0.tuning.lock().expect("no holder panics");
        lines.push(format!("{key} = {value:?}"));
    }

    fn ingress_args(&self) -> Vec<String> {
        let mut args = self
            .0
            .ingress_args
            .lock()
            .expect("no holder panics")
            .clone();
        let tuning = self.0.tuning.lock().expect("no holder panics").join("\n");
        if !tuning.is_empty() {
            let file = self.scratch().join("tuning.toml");
            std::fs::write(&file, format!("[tuning]\n{tuning}")).expect("the file is written");
            args.extend(["--config".to_owned(), file.display().to_string()]);
        }
        args
    }

    fn log_bytes(&self, name: &str) -> u64 {
        std::fs::metadata(self.log_path(name)).map_or(0, |about| about.len())
    }

    fn log_path(&self, name: &str) -> PathBuf {
        self.0.dir.path().join(format!("{name}.log"))
    }

    fn processes(&self) -> MutexGuard<'_, Processes> {
        // a test that panics with the lock leaves the processes consistent
        self.0
            .processes
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl Ingress for Server {
    fn http(&self) -> Http {
        Http::to(self.0.port)
    }
}

/// With the sizes of the logs when the test began: earlier lines belong to other tests.
struct ShowLogs(Server, [u64; 2]);

impl Drop for ShowLogs {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (name, begin) in ["host", "gateway"].into_iter().zip(self.1) {
                let path = self.0.log_path(name);
                if let Ok(log) = std::fs::read(&path) {
                    let log = String::from_utf8_lossy(log.get(begin as usize..).unwrap_or(&log))
                        .into_owned();
                    eprintln!("---- end of {} ----\n{}\n----", path.display(), tail(&log));
                }
            }
        }
    }
}

/// How long a process may take to stop. Its drain is shorter than its longest call.
pub const STOP_PATIENCE: Duration = Duration::from_secs(30);
