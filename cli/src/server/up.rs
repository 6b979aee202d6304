//! `oprc up`: a host and a gateway in one process, alone or as a member of a cluster.

use std::fmt::Write as _;
use std::future::Future;
use std::io::{ErrorKind, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_gateway::GatewayConfig;
use oprc_odgm::Odgm;
use oprc_types::id::ClassName;
use tokio_util::sync::CancellationToken;

use super::flags::UpArgs;
use super::node::{Node, NodeConfig};
use super::raft_threads::RaftThreads;
use super::shutdown::serve;
use super::signals::Signals;
use super::version::VERSION;
use super::{authentication, mesh_config, roles};
use crate::client::DEFAULT_SERVER;
use crate::failure::{Result, during};
use crate::settings::tuning::Tuning;

/// The kernel releases the port of a killed process within milliseconds, or later if it had much
/// memory.
const PORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A server that accepts requests.
pub(crate) struct StartedServer {
    pub(crate) url: String,
    /// The class and the URL of each `--site`.
    pub(crate) sites: Vec<(ClassName, String)>,
    pub(crate) data_dir: PathBuf,
    /// The file with the root key; `None` without authentication.
    pub(crate) root_key_file: Option<PathBuf>,
    pub(crate) odgm: Arc<Odgm>,
}

/// `oprc up`.
pub(crate) fn run(args: UpArgs, tuning: Tuning) -> impl Future<Output = Result<()>> {
    run_until(args, tuning, CancellationToken::new(), announce)
}

/// Runs the server until a signal arrives or the caller cancels `stop`, which is also cancelled
/// when the server begins to drain. Calls `on_ready` when it accepts requests.
///
/// # Errors
/// The server cannot start, or it fails later.
pub(crate) async fn run_until(
    args: UpArgs,
    tuning: Tuning,
    stop: CancellationToken,
    on_ready: impl FnOnce(&StartedServer),
) -> Result<()> {
    let data_dir = args.node.data_dir.clone();
    let config = NodeConfig::new(args.node, &args.gateway.mesh.links, &tuning)?;
    let args = args.gateway;
    authentication::check(&args.access, args.listen)?;
    let mut signals = Signals::listen()?;
    let mesh = mesh_config::of_gateway(args.mesh, args.mesh_listen, args.access.auth, &args.tls)?;
    let tls = args.tls.files()?;
    let limits = args.requests.config(tuning.gateway)?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    check_port(args.listen).await?;
    let is_isolated =
        mesh.listen.is_empty() && mesh.connect.is_empty() && mesh.zenoh_config.is_none();
    let threads = if is_isolated {
        RaftThreads::of_requests()
    } else {
        RaftThreads::start()?
    };
    let node = Node::start(config, mesh, threads);
    let Some(node) = Node::join(node, &mut signals).await? else {
        return Ok(());
    };
    let started = async {
        // the data directory exists and is locked by now, so the root key can be created in it
        let access =
            authentication::access(&args.access, args.listen, Some(&data_dir), tuning.jwt)?;
        let config = GatewayConfig {
            listen: args.listen,
            access,
            tls,
            metric_sources: node.sources(),
            ..limits
        };
        roles::bind(config, node.mesh.clone()).await
    };
    let gateway = match started.await {
        Ok(gateway) => gateway,
        Err(failure) => {
            node.close().await;
            return Err(failure);
        }
    };
    on_ready(&StartedServer {
        url: format!("{scheme}://{}", gateway.local_addr()),
        sites: gateway.site_urls(),
        root_key_file: authentication::root_key_file(&args.access, Some(&data_dir)),
        data_dir,
        odgm: node.odgm.clone(),
    });
    let serving = gateway.run(stop.clone().cancelled_owned());
    let failed = node.failed();
    serve(&mut signals, stop, serving, failed, node.close()).await
}

/// Fails if another process listens on the address, before a data directory is created. A server
/// that was killed just before has [`PORT_TIMEOUT`] to release it.
async fn check_port(listen: SocketAddr) -> Result<()> {
    let deadline = Instant::now() + PORT_TIMEOUT;
    loop {
        match TcpListener::bind(listen) {
            Ok(_) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => return Err(during(&format!("cannot listen on {listen}"))(error)),
        }
    }
}

/// Prints on standard output that the server is ready, and the next commands to try.
fn announce(server: &StartedServer) {
    let absolute = |path: &Path| absolute(path).unwrap_or_else(|_| path.to_owned());
    let url = &server.url;
    let data_dir = absolute(&server.data_dir).display().to_string();
    let mut text = format!("oprc {VERSION} is ready on {url}, data in {data_dir}\n");
    // writing to a String cannot fail
    for (class, url) in &server.sites {
        let _ = writeln!(text, "The site of {class} is on {url}");
    }
    if url != DEFAULT_SERVER {
        let _ = writeln!(text, "For client commands: export OPRC_SERVER={url}");
    }
    if let Some(file) = &server.root_key_file {
        let file = absolute(file).display().to_string();
        let _ = writeln!(text, "For client commands: export OPRC_KEY_FILE={file}");
    }
    text.push_str(
        "Next: `oprc new` creates a class, `oprc deploy` deploys it. Ctrl-C stops the server.\n",
    );
    // the server runs without a reader of its output, too
    let _ = std::io::stdout().lock().write_all(text.as_bytes());
}
