//! Serves one connection: TLS handshake, then HTTP/1.1 or HTTP/2, until the client leaves, a timeout expires
//! or the gateway shuts down. After an upgrade to a WebSocket, the connection lasts as long as the socket.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use hyper::Request;
use hyper::body::Incoming;
use hyper::header::UPGRADE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::http::client_address::ConnectionEnds;
use crate::http::connection_places::PlaceClaim;
use crate::http::counted_io::{ByteCounts, CountedIo};
use crate::http::request::incoming_body::IncomingBody;
use crate::http::upgraded_sessions::UpgradedSessions;
use crate::server::connection_monitor::{ConnectionActivity, ConnectionMonitor};
use crate::server::connection_timeouts::ConnectionAction;
use crate::server::eviction::evicted;
use crate::server::http2::Http2Server;
use crate::server::http2_send_places::ConnectionPlaces;
use crate::server::responder::{HEAD_BYTES_MAX, Responder};
#[cfg(target_os = "linux")]
use crate::server::send_queue;
use crate::server::tls::Tls;
use crate::shared_state::GatewayState;

/// Serves connections; all connections share its settings.
#[derive(Clone)]
pub(crate) struct ConnectionHandler {
    state: Arc<GatewayState>,
    tls: Option<Arc<Tls>>,
    /// Gets the tasks of HTTP/2 streams.
    tasks: TaskTracker,
    /// Closes every connection at once when cancelled.
    abort: CancellationToken,
}

impl ConnectionHandler {
    pub(crate) fn new(
        state: Arc<GatewayState>,
        tls: Option<Arc<Tls>>,
        tasks: TaskTracker,
        abort: CancellationToken,
    ) -> Self {
        Self {
            state,
            tls,
            tasks,
            abort,
        }
    }

    /// Serves a connection until it is closed.
    pub(crate) async fn serve(self, stream: TcpStream, peer: SocketAddr) {
        let state = self.state.clone();
        let guard = state.connection_places.open();
        tokio::select! {
            biased;
            reason = evicted(&state, peer, &guard.0) => {
                tracing::debug!(reason, "connection aborted");
            }
            () = self.serve_socket(stream, guard.0.clone()) => {}
        }
    }

    async fn serve_socket(self, stream: TcpStream, claim: Arc<PlaceClaim>) {
        // a sandbox can lack these options, and must still serve
        #[cfg(target_os = "linux")]
        if let Err(error) = send_queue::limit(&stream, self.state.config.bytes_per_s_min) {
            tracing::debug!(%error, "cannot limit the send queue");
        }
        let ends = match stream
            .set_nodelay(true)
            .and_then(|()| ConnectionEnds::of(&stream))
        {
            Ok(ends) => ends,
            Err(error) => return tracing::debug!(%error, "connection closed before it was served"),
        };
        match self.tls.clone() {
            None => self.serve_http(stream, ends, claim).await,
            Some(tls) => {
                let accepted = self
                    .state
                    .shutdown
                    .clone()
                    .run_until_cancelled_owned(tls.accept(stream))
                    .await;
                if let Some(Some(stream)) = accepted {
                    self.serve_http(stream, ends, claim).await;
                }
            }
        }
    }

    async fn serve_http(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        ends: ConnectionEnds,
        claim: Arc<PlaceClaim>,
    ) {
        let byte_counts = Arc::new(ByteCounts::default());
        let activity = Arc::new(ConnectionActivity::new(
            byte_counts.clone(),
            &self.state.admission.response_memory,
        ));
        let mut monitor = ConnectionMonitor::new(&self.state, &claim, activity.clone());
        let upgraded = UpgradedSessions::new(
            self.abort.clone(),
            claim.lost().clone(),
            byte_counts.clone(),
        );
        let responder = Responder {
            state: self.state.clone(),
            activity,
            ends,
            claim: claim.clone(),
            outcomes: Arc::default(),
        };
        let stream = CountedIo::new(stream, byte_counts);
        let close = self.state.shutdown.child_token();
        let mut connection = pin!(self.serve_requests(stream, responder, &upgraded, &close));
        loop {
            tokio::select! {
                biased;
                result = &mut connection => {
                    if let Err(error) = result {
                        tracing::debug!(%error, "connection failed");
                    }
                    drop(monitor); // otherwise it could take the place of an idle connection in the queue for eviction
                    return upgraded.ended().await;
                }
                () = self.abort.cancelled() => return,
                () = claim.lost().cancelled(), if !close.is_cancelled() => close.cancel(),
                action = monitor.next_action() => match action {
                    ConnectionAction::Keep => {}
                    ConnectionAction::Close => close.cancel(),
                    ConnectionAction::Abort(reason) => {
                        return tracing::debug!(reason, "connection aborted");
                    }
                },
            }
        }
    }

    /// Serves requests in the version of HTTP that the client uses. After `close` was cancelled, it only finishes those in progress.
    async fn serve_requests(
        &self,
        mut stream: CountedIo<impl AsyncRead + AsyncWrite + Unpin + Send + 'static>,
        responder: Responder,
        upgraded: &UpgradedSessions,
        close: &CancellationToken,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let Some(is_http2) = close.run_until_cancelled(stream.detect_http2()).await else {
            return Ok(());
        };
        if !is_http2? {
            return Ok(serve_http1(stream, responder, upgraded, close).await?);
        }
        let server = Http2Server {
            responder,
            send_places: ConnectionPlaces::new(),
            tasks: self.tasks.clone(),
            abort: self.abort.clone(),
        };
        Ok(Box::pin(server.serve(stream, close)).await?)
    }
}

async fn serve_http1(
    stream: CountedIo<impl AsyncRead + AsyncWrite + Unpin + Send + 'static>,
    responder: Responder,
    upgraded: &UpgradedSessions,
    close: &CancellationToken,
) -> hyper::Result<()> {
    let pacing = responder.pacing().map(Mutex::new); // hyper calls the service through a shared reference
    let byte_counts = stream.counts().clone();
    let service = service_fn(|mut request: Request<Incoming>| {
        // After a response that leaves the body unread, hyper starts the next request without a flush. Its buffer for heads
        // has no limit.
        if byte_counts.is_write_blocked() {
            close.cancel();
        }
        if request.headers().contains_key(UPGRADE) {
            request.extensions_mut().insert(upgraded.clone());
        }
        let pacer = pacing
            .as_ref()
            .and_then(|pacing| pacing.lock().start_request());
        let responder = responder.clone();
        async move {
            if let Some(pacer) = pacer {
                // otherwise the wait would count as idle time, or as a slow head
                let _active = responder.activity.clone().begin_request();
                pacer.wait_for_request().await;
            }
            responder.respond(request.map(IncomingBody::Http1)).await
        }
    });
    // `connection_timeouts` limits the time for a head: hyper's timeout would include the time between requests
    let connection = http1::Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        .header_read_timeout(None)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection.with_upgrades());
    tokio::select! {
        biased;
        result = &mut connection => return result,
        () = close.cancelled() => connection.as_mut().graceful_shutdown(),
    }
    connection.await
}
