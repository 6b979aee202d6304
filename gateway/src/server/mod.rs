//! The gateway as a process component: binds its address, serves the router with hyper, and drains
//! at shutdown.

mod backpressure;
mod connection;
mod first_issuer;
mod http2_idle;
mod sites;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum_server::tls_rustls::RustlsAcceptor;
use axum_server::{Handle, Server};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hyper_util::rt::TokioTimer;
use oprc_mesh::{Mesh, MeshError, QueryServer};
use oprc_types::id::ClassName;
use oprc_types::limits::{KIB, MIB};
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::timeout;
use tower::service_fn;

use self::backpressure::AcceptPacer;
use self::connection::Acceptor;
use self::first_issuer::record_first_issuer;
use crate::auth::{Access, Authenticator, IssuerKeysError, report_unconfirmed_keys};
use crate::config::GatewayConfig;
use crate::config::sites::SiteAddress;
use crate::layers::Layers;
use crate::state::GatewayState;
use crate::tls::{Tls, TlsError};
use crate::{routes, zenoh_api};

/// Connections that wait in the operating system, which can have a lower limit
/// (`net.core.somaxconn` on Linux).
const BACKLOG_MAX: u32 = 4_096;
/// Largest request head (request line and headers). A larger one gets 431.
const HEAD_BYTES_MAX: usize = 96 * KIB;
/// Concurrent requests of an HTTP/2 connection.
const STREAMS_MAX: u32 = 256;
/// Bytes that an HTTP/2 client may send ahead, for one request and for all together.
const WINDOW_BYTES: u32 = MIB as u32;
/// Largest frame that an HTTP/2 client may send. The connection reads a frame with as few system
/// calls as possible, but frames of the default size of 16 KiB take two each.
const FRAME_BYTES_MAX: u32 = 128 * KIB as u32;
/// Interval of HTTP/2 pings, and the time for the answer.
const PING_INTERVAL: Duration = Duration::from_secs(20);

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

/// A socket on which the gateway listens.
struct Port {
    listener: TcpListener,
    address: SocketAddr,
    /// See [`Acceptor::site`].
    site: Option<ClassName>,
    /// Ends its connections.
    handle: Handle<SocketAddr>,
}

impl Port {
    fn bind(listen: SocketAddr, site: Option<ClassName>) -> Result<Self, GatewayError> {
        let listen_error = |source| GatewayError::Listen { listen, source };
        let listener = bind_listener(listen).map_err(listen_error)?;
        Ok(Self {
            address: listener.local_addr().map_err(listen_error)?,
            listener,
            site,
            handle: Handle::new(),
        })
    }
}

/// A gateway that listens; [`Gateway::run`] serves its connections.
pub struct Gateway {
    ports: Vec<Port>,
    local_addr: SocketAddr,
    state: Arc<GatewayState>,
    tls: Option<Arc<Tls>>,
    queries: QueryServer,
}

impl Gateway {
    /// Binds the address and starts to answer queries on the mesh. Connections wait in the backlog
    /// of the operating system until [`Gateway::run`].
    ///
    /// # Errors
    /// [`GatewayError`].
    pub async fn bind(config: GatewayConfig, mesh: Mesh) -> Result<Self, GatewayError> {
        let tls = config.tls.clone().map(Tls::load).transpose()?.map(Arc::new);
        let authenticator = Authenticator::new(config.access.clone())?;
        let api = Port::bind(config.listen, None)?;
        let local_addr = api.address;
        let mut ports = vec![api];
        for site in config.sites.all() {
            if let SiteAddress::Port(port) = site.address {
                let listen = SocketAddr::new(local_addr.ip(), port);
                ports.push(Port::bind(listen, Some(site.class.clone()))?);
            }
        }

        let state = Arc::new(GatewayState::new(config, authenticator, mesh));
        let queries = zenoh_api::serve(&state).await?;
        Ok(Self {
            ports,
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

    /// The class and the URL of each configured site, with its actual port.
    pub fn site_urls(&self) -> Vec<(ClassName, String)> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let mut urls = Vec::new();
        for site in self.state.config.sites.all() {
            if let SiteAddress::Host(name) = &site.address {
                let port = self.local_addr.port();
                urls.push((site.class.clone(), format!("{scheme}://{name}:{port}")));
            }
        }
        for port in &self.ports {
            if let Some(class) = &port.site {
                urls.push((class.clone(), format!("{scheme}://{}", port.address)));
            }
        }
        urls
    }

    /// Serves until `shutdown` completes. Then the gateway accepts no more connections, waits up to
    /// [`GatewayConfig::drain_ms`] for the requests in progress, and closes the remaining
    /// connections.
    pub async fn run(self, shutdown: impl Future<Output = ()> + Send + 'static) {
        let Self {
            ports,
            state,
            tls,
            queries,
            ..
        } = self;
        spawn_background_tasks(&state, tls.as_ref());
        let (router, layers) = routes::router(&state);
        let handles: Vec<_> = ports.iter().map(|port| port.handle.clone()).collect();
        let mut serving: FuturesUnordered<_> = ports
            .into_iter()
            .map(|port| serve(port, router.clone(), layers.clone(), tls.as_deref()))
            .collect();
        tokio::select! {
            () = shutdown => {}
            _ = serving.next() => return,
        }

        queries.stop();
        state.shutdown.cancel();
        for handle in &handles {
            handle.graceful_shutdown(None);
        }
        state.tasks.close();
        let drained = async {
            serving.collect::<()>().await;
            queries.drained().await;
            state.tasks.wait().await;
        };
        if timeout(Duration::from_millis(state.config.drain_ms), drained)
            .await
            .is_err()
        {
            let connections = state.limits.connections.in_use();
            tracing::warn!(
                connections,
                "drain timeout expired: aborting the requests in progress"
            );
            for handle in &handles {
                handle.shutdown();
            }
            state.abort.cancel();
            queries.abort();
            state.tasks.wait().await;
        }
    }
}

/// Starts the tasks that keep certificates, keys and connections up to date until the shutdown.
fn spawn_background_tasks(state: &Arc<GatewayState>, tls: Option<&Arc<Tls>>) {
    let reports = state.connections.clone().report(state.mesh.clone());
    let mut tasks = vec![reports.boxed()];
    if let Some(tls) = tls {
        tasks.push(
            tls.clone()
                .reload_on_change(state.metrics.reloads.clone())
                .boxed(),
        );
    }
    tasks.extend(state.authenticator.refresh_keys().map(FutureExt::boxed));
    if matches!(state.config.access, Access::Keys { .. }) {
        tasks.push(report_unconfirmed_keys(state.mesh.clone()).boxed());
        tasks.push(record_first_issuer(state.clone()).boxed());
    }
    let until_shutdown = state
        .shutdown
        .clone()
        .run_until_cancelled_owned(join_all(tasks));
    state.spawn(until_shutdown.map(drop));
}

/// Serves the connections of a port until its handle has ended them all.
async fn serve(port: Port, router: Router, layers: Arc<Layers>, tls: Option<&Tls>) {
    let Port {
        listener,
        site,
        handle,
        ..
    } = port;
    let state = &layers.state;
    let first_request = Duration::from_millis(state.config.header_ms);
    let mut server = Server::from_listener(listener)
        .handle(handle)
        .first_request_timeout(first_request);
    server
        .http_builder()
        .http1()
        .timer(TokioTimer::new())
        // this time begins when the previous response ends
        .header_read_timeout(Duration::from_millis(state.config.idle_ms))
        .max_buf_size(HEAD_BYTES_MAX)
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL);
    let router: Router = router.with_state(()); // builds the routes once, not for each request
    let mut pacer = AcceptPacer::default();
    // The server accepts the next connection only when it has the service for this one.
    let app = service_fn(move |_: SocketAddr| {
        let router = router.clone();
        pacer.pace().map(|()| Ok::<_, Infallible>(router))
    });
    let acceptor = Acceptor { layers, site };
    let result = match tls {
        None => server.acceptor(acceptor).serve(app).await,
        Some(tls) => {
            let acceptor = RustlsAcceptor::new(tls.config.clone()).acceptor(acceptor);
            server.acceptor(acceptor).serve(app).await
        }
    };
    if let Err(error) = result {
        tracing::error!(%error, "the gateway cannot serve connections");
    }
}

/// As [`TcpListener::bind`], whose backlog has only 128 slots.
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
