//! Serves an HTTP/2 connection with h2. Each request runs in a task of its own.
//!
//! hyper's server is deliberately not used. It hides flow control, so unread frames would stay in h2, where no limit counts their
//! memory: see [`OpenBodies`].

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use h2::server::{Builder, Connection, SendResponse};
use h2::{Ping, PingPong, Reason, RecvStream};
use hyper::header::CONTENT_LENGTH;
use hyper::{Request, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::http::counted_io::{ByteCounts, CountedIo};
use crate::http::request::http2_body::OpenBodies;
use crate::http::request::incoming_body::IncomingBody;
use crate::response_buffer::STREAM;
use crate::server::connection_pacer::FramePacer;
use crate::server::http2_frame_allowance::FrameAllowance;
use crate::server::http2_response;
use crate::server::http2_retained_streams::{RetainedStreams, TrackedBytes};
use crate::server::http2_send_places::ConnectionPlaces;
use crate::server::responder::{HEAD_BYTES_MAX, Responder};

/// Headers of a request; one more gets 431, as from hyper for HTTP/1.1. Our copy of h2 drops all further ones.
const HEADERS_MAX: usize = h2::FIELDS_KEPT_MAX - 1;
/// Concurrent streams of one connection; further ones are refused.
const STREAMS_MAX: u32 = 256;
/// Streams that a client opened and reset before the gateway accepted them (CVE-2023-44487); one more closes
/// the connection.
const PENDING_RESETS_MAX: usize = 20;
/// Streams that the gateway reset because of protocol errors of the client; one more closes the connection.
const ERROR_RESETS_MAX: usize = 1024;
/// Closed streams that h2 may keep: see [`RetainedStreams`]. One more closes the connection.
const RETAINED_STREAMS_MAX: usize = 1024;
/// Above this number, the client gets GOAWAY and finishes its requests. It can still cancel its open streams, and as many in transit.
const RETAINED_STREAMS_GOAWAY: usize = RETAINED_STREAMS_MAX - 2 * STREAMS_MAX as usize;
/// Unread data of all requests of a connection. One request can use all of it.
const WINDOW_BYTES: u32 = 1024 * 1024;
/// A stream takes no further piece of its response while this much waits in its queue.
const SEND_QUEUE_BYTES: usize = 400 * 1024;
/// Interval of pings on a silent connection, and the timeout for their acknowledgement.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// Starts the requests of one connection.
pub(super) struct Http2Server {
    pub(super) responder: Responder,
    pub(super) send_places: ConnectionPlaces,
    /// Gets the tasks of the streams, so that shutdown waits for them.
    pub(super) tasks: TaskTracker,
    /// Ends these tasks at once when cancelled.
    pub(super) abort: CancellationToken,
}

impl Http2Server {
    /// Serves the connection until it ends. After `close` was cancelled, it accepts no further requests.
    ///
    /// # Errors
    /// The socket has failed, or the client has violated the protocol or a limit.
    pub(super) async fn serve(
        self,
        stream: CountedIo<impl AsyncRead + AsyncWrite + Unpin>,
        close: &CancellationToken,
    ) -> Result<(), h2::Error> {
        let byte_counts = stream.counts().clone();
        let mut connection = builder().handshake(stream).await?;
        let mut bodies = OpenBodies::default();
        let mut retained = RetainedStreams::new(byte_counts.clone());
        let mut allowance = FrameAllowance::new(byte_counts.clone());
        let mut pacer = FramePacer::new(byte_counts.clone(), self.responder.pacing());
        let mut silence = pin!(silence(connection.ping_pong(), &byte_counts));
        let mut is_closing = false;
        loop {
            tokio::select! {
                biased;
                () = close.cancelled(), if !is_closing => {
                    is_closing = true;
                    connection.graceful_shutdown();
                }
                result = poll_fn(|cx| pacer.run_batch(cx, |cx| {
                    self.poll_connection(&mut connection, &mut bodies, &mut retained, &mut allowance, close, cx)
                })) => return result,
                () = &mut silence => {
                    tracing::debug!("connection closed: the client does not answer pings");
                    return Ok(());
                }
            }
        }
    }

    /// Reads and writes frames. Afterwards, h2 has no part of a request left.
    fn poll_connection(
        &self,
        connection: &mut Connection<impl AsyncRead + AsyncWrite + Unpin, TrackedBytes>,
        bodies: &mut OpenBodies,
        retained: &mut RetainedStreams,
        allowance: &mut FrameAllowance,
        close: &CancellationToken,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), h2::Error>> {
        loop {
            let polled = connection.poll_accept(cx);
            let retained_streams = retained.estimate();
            if retained_streams > RETAINED_STREAMS_MAX {
                // without GOAWAY, which would wait for a client that does not read
                return Poll::Ready(Err(Reason::ENHANCE_YOUR_CALM.into()));
            }
            if retained_streams > RETAINED_STREAMS_GOAWAY {
                close.cancel();
            }
            let Poll::Ready(accepted) = polled else {
                break;
            };
            let Some((request, stream)) = accepted.transpose()? else {
                return Poll::Ready(Ok(()));
            };
            allowance.add_request();
            self.start(request, stream, bodies, retained);
        }
        if allowance.is_exceeded() {
            return Poll::Ready(Err(Reason::ENHANCE_YOUR_CALM.into()));
        }
        bodies.receive();
        Poll::Pending
    }

    fn start(
        &self,
        request: Request<RecvStream>,
        stream: SendResponse<TrackedBytes>,
        bodies: &mut OpenBodies,
        retained: &RetainedStreams,
    ) {
        // not in a task, which would keep the headers while it waits for a worker
        if request.headers().len() > HEADERS_MAX {
            return http2_response::reject(stream, StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE);
        }
        let (head, body) = request.into_parts();
        let (body, receive_guard) = if body.is_end_stream() {
            (IncomingBody::Empty, None)
        } else {
            let length = head.headers.get(CONTENT_LENGTH);
            let declared_bytes = length.and_then(|length| length.to_str().ok()?.parse().ok());
            let (body, guard) = bodies.add(body, declared_bytes);
            (IncomingBody::Http2(body), Some(guard))
        };
        // boxed, so that the large future of the handler is freed while the response waits for the client
        let request = Request::from_parts(head, body);
        let response = Box::pin(self.responder.clone().respond(request));
        let tracker = retained.track_response();
        let places = self.send_places.for_stream();
        let task = async move {
            let _receive_guard = receive_guard;
            http2_response::send(stream, response, tracker, places).await;
        };
        let (handle, registration) = AbortHandle::new_pair();
        let task = STREAM.scope(handle, Abortable::new(task, registration));
        self.tasks
            .spawn(self.abort.clone().run_until_cancelled_owned(task));
    }
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_send_buffer_size(SEND_QUEUE_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(Some(ERROR_RESETS_MAX));
    builder
}

/// Returns when a silent client does not acknowledge a ping. Its machine may be gone, and an event stream would stay open for ever.
async fn silence(pings: Option<PingPong>, byte_counts: &ByteCounts) {
    let Some(mut pings) = pings else {
        return std::future::pending().await;
    };
    loop {
        let read_before = byte_counts.read();
        sleep(PING_INTERVAL).await;
        if byte_counts.read() == read_before {
            let pong = timeout(PING_INTERVAL, pings.ping(Ping::opaque())).await;
            if !matches!(pong, Ok(Ok(_))) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bytes::Bytes;

    use super::*;

    /// Sends a request with this many headers, and returns how many the server gets.
    async fn received_headers(count: usize) -> Result<usize, h2::Error> {
        let (client, server) = tokio::io::duplex(HEAD_BYTES_MAX);
        let (mut sender, connection) = h2::client::handshake(client).await?;
        let mut request = Request::get("http://gateway/").body(()).unwrap();
        for _ in 0..count {
            request.headers_mut().append("a", "".parse().unwrap());
        }
        let _response = sender.send_request(request, true)?;
        tokio::spawn(connection);
        let mut server = builder().handshake::<_, Bytes>(server).await?;
        let accepted = timeout(Duration::from_mins(1), server.accept()).await;
        Ok(accepted.unwrap().unwrap()?.0.headers().len())
    }

    /// Names with the same hash make each further header slow.
    #[tokio::test]
    async fn decoder_keeps_only_one_header_beyond_the_limit() {
        assert_eq!(received_headers(1_000).await.unwrap(), HEADERS_MAX + 1);
    }

    #[tokio::test]
    async fn frame_with_more_fields_than_a_valid_head_ends_the_connection() {
        let error = received_headers(HEAD_BYTES_MAX / 32).await.unwrap_err();
        assert!(error.is_go_away(), "{error}");
    }
}
