//! The gateway as a process component: binds its address, accepts connections and drains them at shutdown.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::{Mesh, MeshError, QueryServer};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::auth::{Access, Authenticator, IssuerKeysError, report_unconfirmed_keys};
use crate::config::GatewayConfig;
use crate::server::connection::ConnectionHandler;
use crate::server::eviction::acquire_permit;
use crate::server::tls::{Tls, TlsError};
use crate::shared_state::GatewayState;
use crate::zenoh_api;

/// Pause after a failed accept. The usual cause is a lack of file descriptors, which resolves itself.
const ACCEPT_PAUSE_MS: u64 = 50;
/// Connections that wait in the operating system, which can have a lower limit (`net.core.somaxconn` on Linux).
const BACKLOG_MAX: u32 = 4_096;

/// Why a gateway cannot start.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    /// The address cannot be bound.
    #[error("listening on {listen}: {source}")]
    Listen {
        /// The configured address.
        listen: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The API on the mesh cannot be declared.
    #[error(transparent)]
    Mesh(#[from] MeshError),
    /// The TLS files cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The keys of the JWT issuer cannot be used.
    #[error(transparent)]
    Jwt(#[from] IssuerKeysError),
}

/// A gateway that listens; [`Gateway::run`] serves its connections.
pub struct Gateway {
    listener: TcpListener,
    local_addr: SocketAddr,
    state: Arc<GatewayState>,
    tls: Option<Arc<Tls>>,
    queries: QueryServer,
}

impl Gateway {
    /// Binds the address and starts to answer queries on the mesh. Connections wait in the backlog of the
    /// operating system until [`Gateway::run`].
    ///
    /// # Errors
    /// [`GatewayError`].
    pub async fn bind(config: GatewayConfig, mesh: Mesh) -> Result<Self, GatewayError> {
        let tls = config.tls.clone().map(Tls::load).transpose()?.map(Arc::new);
        let authenticator = Authenticator::new(config.access.clone())?;
        let listen = config.listen;
        let listen_error = |source| GatewayError::Listen { listen, source };
        let listener = bind_listener(listen).map_err(listen_error)?;
        let local_addr = listener.local_addr().map_err(listen_error)?;
        let state = Arc::new(GatewayState::new(config, authenticator, mesh));
        let queries = zenoh_api::serve(&state).await?;
        Ok(Self {
            listener,
            local_addr,
            state,
            tls,
            queries,
        })
    }

    /// The address that the gateway listens on, with its actual port.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Serves until `shutdown` completes. Then the gateway accepts no more connections, waits up to
    /// [`GatewayConfig::drain_ms`] for the requests in progress, and closes the remaining connections.
    pub async fn run(self, shutdown: impl Future<Output = ()> + Send + 'static) {
        let Self {
            listener,
            state,
            tls,
            queries,
            ..
        } = self;
        let tasks = TaskTracker::new();
        let abort = CancellationToken::new();
        if let Some(tls) = tls.clone() {
            let reload = tls.reload_on_change(state.metrics.reloads.clone());
            tokio::spawn(state.shutdown.clone().run_until_cancelled_owned(reload));
        }
        if let Some(refresh) = state.authenticator.refresh_keys() {
            tasks.spawn(state.shutdown.clone().run_until_cancelled_owned(refresh));
        }
        if matches!(state.config.access, Access::Keys { .. }) {
            let report = report_unconfirmed_keys(state.mesh.clone());
            tasks.spawn(state.shutdown.clone().run_until_cancelled_owned(report));
        }
        let handler = ConnectionHandler::new(state.clone(), tls, tasks.clone(), abort.clone());
        tokio::select! {
            () = shutdown => {}
            () = accept_connections(&listener, &state, &tasks, handler) => {}
        }
        drop(listener);
        queries.stop();
        state.shutdown.cancel();
        tasks.close();
        state.background_tasks.close();
        state.hubs.tasks.close();
        let drained = async {
            tasks.wait().await;
            queries.drained().await;
            state.background_tasks.wait().await;
            state.hubs.tasks.wait().await;
        };
        if timeout(Duration::from_millis(state.config.drain_ms), drained)
            .await
            .is_err()
        {
            tracing::warn!(
                connections = tasks.len(),
                "drain timeout expired: aborting the requests in progress"
            );
            abort.cancel();
            queries.abort();
            tasks.wait().await;
        }
    }
}

/// Accepts connections forever, within the configured maximum and the spare places. Beyond them, a new connection evicts an
/// unauthenticated or idle one. If there is none, it waits, and later ones stay in the backlog of the operating system.
async fn accept_connections(
    listener: &TcpListener,
    state: &GatewayState,
    tasks: &TaskTracker,
    handler: ConnectionHandler,
) {
    let permits = Arc::new(Semaphore::new(
        state.config.sockets_max().min(Semaphore::MAX_PERMITS),
    ));
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let Some(permit) = acquire_permit(&permits, state).await else {
                    return;
                }; // never closed
                tasks.spawn(serve(handler.clone(), stream, peer, permit));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
            }
        }
    }
}

/// As [`TcpListener::bind`], whose backlog has only 128 places.
fn bind_listener(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?; // a restart must not wait for the connections of the previous process
    socket.bind(address)?;
    socket.listen(BACKLOG_MAX)
}

async fn serve(
    handler: ConnectionHandler,
    stream: TcpStream,
    peer: SocketAddr,
    permit: OwnedSemaphorePermit,
) {
    handler.serve(stream, peer).await;
    drop(permit);
}
