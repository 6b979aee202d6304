//! The bare HTTP handler that the server is compared with: axum, returning the request body. It runs in
//! another process, like the server, so that both have the cost of communication between processes.

use std::net::SocketAddr;
use std::process::Stdio;

use axum::Router;
use axum::routing::post;
use axum::serve::ListenerExt as _;
use bytes::Bytes;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use crate::bench::endpoint::Endpoint;
use crate::bench::load::Target;
use crate::client::OCTETS;
use crate::failure::Failure;
use crate::output;
use crate::standard_input;

/// The running handler. It exits when its standard input closes, so also when this process is killed.
pub(super) struct BareHandler {
    child: Child,
    address: SocketAddr,
}

impl BareHandler {
    /// Starts the handler from this binary and waits until it listens.
    pub(super) async fn start() -> Result<Self, Failure> {
        let failed =
            |source: std::io::Error| Failure::operation("starting the bare handler", source);
        let program = std::env::current_exe().map_err(failed)?;
        let mut child = Command::new(program)
            .arg("bare-echo")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(failed)?;
        let mut line = String::new();
        if let Some(stdout) = child.stdout.as_mut() {
            BufReader::new(stdout)
                .read_line(&mut line)
                .await
                .map_err(failed)?;
        }
        let address = line.trim().parse();
        let address = address.map_err(|_| {
            Failure::Bench(format!(
                "the bare handler printed {line:?} instead of its address"
            ))
        })?;
        Ok(Self { child, address })
    }

    /// Requests to the handler with this body.
    pub(super) fn target(&self, body: &[u8]) -> Target {
        let request = Endpoint::new(self.address).request("POST", "/echo", OCTETS, body);
        Target::new(self.address, vec![request])
    }

    /// The id of its process.
    pub(super) fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    /// Stops the handler.
    pub(super) async fn stop(mut self) {
        drop(self.child.stdin.take());
        // an error means that the process has exited
        let _ = self.child.wait().await;
    }
}

/// `oprc bare-echo`: prints its address and serves until standard input closes.
pub(crate) async fn serve() -> Result<(), Failure> {
    let failed = |source: std::io::Error| Failure::operation("running the bare handler", source);
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.map_err(failed)?;
    output::line(&listener.local_addr().map_err(failed)?.to_string())?;
    let routes = Router::new().route("/echo", post(async |body: Bytes| body));
    let listener = listener.tap_io(|stream| {
        // otherwise small responses wait for acknowledgements; an error only makes the connection slower
        let _ = stream.set_nodelay(true);
    });
    tokio::select! {
        served = axum::serve(listener, routes) => served.map_err(failed),
        ended = standard_input::end() => ended,
    }
}
