//! Serves one connection: TLS handshake, then HTTP/1.1 or HTTP/2, until the client leaves, a timeout expires
//! or the gateway shuts down. After an upgrade to a WebSocket, the connection lasts as long as the socket.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use hyper::body::Incoming;
use hyper::header::UPGRADE;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::auth::Access;
use crate::http::client_address::ConnectionEnds;
use crate::http::counted_io::{ByteCounts, CountedIo};
use crate::http::response::{ApiResponse, BodySource, empty};
use crate::http::upgraded_sessions::UpgradedSessions;
use crate::http::{cors, request_spans};
use crate::response_buffer::{BufferFull, STREAM};
use crate::server::connection_monitor::{ConnectionActivity, ConnectionMonitor};
use crate::server::connection_timeouts::ConnectionAction;
use crate::server::tls::Tls;
use crate::shared_state::GatewayState;

/// Largest request head (request line and headers). A larger one gets 431, or 414 if the request line alone
/// is too long.
pub(crate) const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Headers of a request; one more gets 431. hyper has this limit for HTTP/1.1, but limits only their bytes for HTTP/2. There a
/// header can take one byte on the wire, and about 90 in memory.
const HEADERS_MAX: usize = 100;
/// Concurrent HTTP/2 streams of one connection; further ones are refused.
const STREAMS_MAX: u32 = 256;
/// Streams that a client opened and reset before the gateway accepted them (CVE-2023-44487); one more closes
/// the connection.
const PENDING_RESETS_MAX: usize = 20;
/// Streams that the gateway reset because of protocol errors of the client; one more closes the connection.
const ERROR_RESETS_MAX: usize = 1024;
/// After this many requests with trailers, which are such errors, the connection ends gracefully. It can be that of a proxy, with
/// requests of other clients.
const REJECTED_TRAILERS_MAX: usize = 64;
/// Interval of HTTP/2 pings on a silent connection, and the timeout for their acknowledgement.
const PING_S: u64 = 20;

/// Serves connections; all connections share its settings.
#[derive(Clone)]
pub(crate) struct ConnectionHandler {
    state: Arc<GatewayState>,
    tls: Option<Arc<Tls>>,
    builder: Arc<Builder<TrackedExecutor>>,
    /// Closes every connection at once when cancelled.
    abort: CancellationToken,
}

/// Runs the tasks of HTTP/2 streams in a tracker, so that shutdown waits for them.
#[derive(Clone)]
struct TrackedExecutor {
    tasks: TaskTracker,
    abort: CancellationToken,
}

impl<F: Future<Output: Send + 'static> + Send + 'static> hyper::rt::Executor<F>
    for TrackedExecutor
{
    fn execute(&self, task: F) {
        let (handle, registration) = AbortHandle::new_pair();
        let task = STREAM.scope(handle, Abortable::new(task, registration));
        self.tasks
            .spawn(self.abort.clone().run_until_cancelled_owned(task));
    }
}

impl ConnectionHandler {
    pub(crate) fn new(
        state: Arc<GatewayState>,
        tls: Option<Arc<Tls>>,
        tasks: TaskTracker,
        abort: CancellationToken,
    ) -> Self {
        let mut builder = Builder::new(TrackedExecutor {
            tasks,
            abort: abort.clone(),
        });
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS_MAX)
            .max_header_list_size(HEAD_BYTES_MAX as u32)
            .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
            .max_local_error_reset_streams(ERROR_RESETS_MAX)
            .keep_alive_interval(Duration::from_secs(PING_S))
            .keep_alive_timeout(Duration::from_secs(PING_S));
        // `connection_timeouts` limits the time for a head: hyper's timeout would include the time between
        // requests
        builder
            .http1()
            .max_buf_size(HEAD_BYTES_MAX)
            .header_read_timeout(None);
        Self {
            state,
            tls,
            builder: Arc::new(builder),
            abort,
        }
    }

    /// Serves a connection until it is closed.
    pub(crate) async fn serve(self, stream: TcpStream) {
        let ends = match stream
            .set_nodelay(true)
            .and_then(|()| ConnectionEnds::of(&stream))
        {
            Ok(ends) => ends,
            Err(error) => return tracing::debug!(%error, "connection closed before it was served"),
        };
        match self.tls.clone() {
            None => self.serve_http(stream, ends).await,
            Some(tls) => {
                let accepted = self
                    .state
                    .shutdown
                    .clone()
                    .run_until_cancelled_owned(tls.accept(stream))
                    .await;
                if let Some(Some(stream)) = accepted {
                    self.serve_http(stream, ends).await;
                }
            }
        }
    }

    async fn serve_http(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        ends: ConnectionEnds,
    ) {
        let Self {
            state,
            builder,
            abort,
            ..
        } = self;
        let byte_counts = Arc::new(ByteCounts::default());
        let activity = Arc::new(ConnectionActivity::new(
            byte_counts.clone(),
            &state.admission.response_memory,
        ));
        let mut monitor = ConnectionMonitor::new(&state, activity.clone());
        let upgraded = UpgradedSessions::new(abort.clone(), byte_counts.clone());
        let service = service_fn(|mut request: Request<Incoming>| {
            if request.headers().contains_key(UPGRADE) {
                request.extensions_mut().insert(upgraded.clone());
            }
            let state = state.clone();
            let activity = activity.clone();
            // frees the headers before the task of the stream waits for a worker
            let request = Some(request).filter(|request| request.headers().len() <= HEADERS_MAX);
            async move {
                match request {
                    Some(request) => respond(&state, activity, ends, request).await,
                    None => Ok(empty(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE)),
                }
            }
        });
        let stream = TokioIo::new(CountedIo::new(stream, byte_counts.clone()));
        let mut connection = pin!(builder.serve_connection_with_upgrades(stream, service));
        // needs no waker: the number changes only when the connection is polled, just before
        let has_many_trailers = |_: &mut Context<'_>| {
            if byte_counts.rejected_trailers() >= REJECTED_TRAILERS_MAX {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        };
        let mut closing = false;
        loop {
            tokio::select! {
                biased;
                result = connection.as_mut() => {
                    if let Err(error) = result {
                        tracing::debug!(%error, "connection failed");
                    }
                    drop(monitor); // otherwise it could take the place of an idle connection in the queue for eviction
                    return upgraded.ended().await;
                }
                () = abort.cancelled() => return,
                () = state.shutdown.cancelled(), if !closing => {
                    closing = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = poll_fn(has_many_trailers), if !closing => {
                    closing = true;
                    connection.as_mut().graceful_shutdown();
                }
                action = monitor.next_action() => match action {
                    ConnectionAction::Keep => {}
                    ConnectionAction::Close if closing => {}
                    ConnectionAction::Close => {
                        closing = true;
                        connection.as_mut().graceful_shutdown();
                    }
                    ConnectionAction::Abort(reason) => {
                        return tracing::debug!(reason, "connection aborted");
                    }
                },
            }
        }
    }
}

/// Handles one request, and marks the connection as active until the response is complete.
///
/// # Errors
/// [`BufferFull`] without memory for the head of the response. hyper then resets the stream, or closes an HTTP/1.1 connection.
async fn respond(
    state: &Arc<GatewayState>,
    activity: Arc<ConnectionActivity>,
    ends: ConnectionEnds,
    request: Request<Incoming>,
) -> Result<ApiResponse, BufferFull> {
    let guard = activity.begin_request();
    let handler = |request| request_spans::handle_traced(state, &ends, request);
    let mut response = cors::apply(state.cors.as_ref(), request, handler).await;
    let content = response.body_mut();
    content.count_in(guard.buffer().clone());
    if !matches!(state.config.access, Access::Open) {
        content.count_unauthenticated();
    }
    match content.source_mut() {
        BodySource::Events(stream) => stream.keep(guard),
        BodySource::Handler(body) => body.keep(guard),
        // a gRPC stream may be endless: it counts as activity only when the client reads a message
        BodySource::Rpc(rpc) => {
            let activity = guard.activity().clone();
            rpc.on_frame(move || drop(activity.clone().begin_request()));
        }
        BodySource::Whole(..) => {}
    }
    let (mut head, content) = response.into_parts();
    content.count_headers(&mut head.headers)?;
    Ok(ApiResponse::from_parts(head, content))
}
