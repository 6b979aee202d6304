//! Sends one response on an HTTP/2 stream, as fast as the client's flow control allows.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use bytes::{Buf as _, Bytes};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use hyper::header::{CONTENT_LENGTH, DATE, HeaderValue};
use hyper::{HeaderMap, Response, StatusCode};

use crate::http::response::{ApiResponse, ResponseContent, empty};
use crate::response_buffer::BufferFull;
use crate::server::http2_retained_streams::{ResponseTracker, TrackedBytes};

/// Headers that HTTP/2 forbids (RFC 9113, section 8.2.2).
const CONNECTION_HEADERS: [&str; 6] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Waits for `response` and sends it. Drops it as soon as the client resets the stream, which cancels the request.
pub(super) async fn send(
    mut stream: SendResponse<TrackedBytes>,
    response: impl Future<Output = Result<ApiResponse, BufferFull>> + Unpin,
    tracker: Arc<ResponseTracker>,
) {
    if let Err(error) = try_send(&mut stream, response, &tracker).await {
        tracing::debug!(%error, "stream failed");
        stream.send_reset(Reason::INTERNAL_ERROR); // does nothing if the client has reset it
    }
}

/// Sends a response without a body at once.
pub(super) fn reject(mut stream: SendResponse<TrackedBytes>, status: StatusCode) {
    let mut response = empty(status);
    complete_headers(response.headers_mut(), &ResponseContent::default());
    let _ = stream.send_response(response.map(drop), true); // fails if the client has reset the stream
}

async fn try_send(
    stream: &mut SendResponse<TrackedBytes>,
    response: impl Future<Output = Result<ApiResponse, BufferFull>> + Unpin,
    tracker: &Arc<ResponseTracker>,
) -> Result<(), h2::Error> {
    let response = tokio::select! {
        biased;
        response = response => response.map_err(|_| Reason::INTERNAL_ERROR)?,
        reset = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reset?.into()),
    };
    let (mut head, mut body) = response.into_parts();
    complete_headers(&mut head.headers, &body);
    let mut is_complete = body.is_end_stream();
    let mut stream = stream.send_response(Response::from_parts(head, ()), is_complete)?;
    while !is_complete {
        is_complete = send_frame(&mut stream, &mut body, tracker).await?;
    }
    Ok(())
}

/// Adds the headers that hyper adds for HTTP/1.1, and removes those that belong only to that version.
fn complete_headers(headers: &mut HeaderMap, body: &ResponseContent) {
    for name in CONNECTION_HEADERS {
        headers.remove(name);
    }
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        headers.entry(DATE).or_insert(now);
    }
    if let Some(bytes) = body.size_hint().exact().filter(|bytes| *bytes > 0) {
        headers.entry(CONTENT_LENGTH).or_insert(bytes.into());
    }
}

/// Sends the next frame of `body`. Returns whether it was the last one.
async fn send_frame(
    stream: &mut SendStream<TrackedBytes>,
    body: &mut ResponseContent,
    tracker: &Arc<ResponseTracker>,
) -> Result<bool, h2::Error> {
    let frame = tokio::select! {
        biased;
        reset = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reset?.into()),
        frame = body.frame() => frame,
    };
    let Some(frame) = frame else {
        stream.send_data(TrackedBytes::new(Bytes::new().into(), tracker), true)?;
        return Ok(true);
    };
    match frame.map_err(|_| Reason::INTERNAL_ERROR)?.into_data() {
        Ok(data) => {
            let data = TrackedBytes::new(data, tracker); // before the wait, which a reset can end
            if data.has_remaining() {
                // only with data at hand: the window of an idle stream would be missing for the others
                stream.reserve_capacity(1);
                poll_fn(|cx| poll_window(stream, cx)).await?;
            }
            let is_last = body.is_end_stream();
            stream.send_data(data, is_last)?;
            Ok(is_last)
        }
        Err(trailers) => {
            stream.send_trailers(trailers.into_trailers().unwrap_or_default())?;
            Ok(true)
        }
    }
}

/// Ready when the client accepts another byte beyond those in the queue of the stream.
fn poll_window(
    stream: &mut SendStream<TrackedBytes>,
    cx: &mut Context<'_>,
) -> Poll<Result<(), h2::Error>> {
    while stream.capacity() == 0 {
        ready!(stream.poll_capacity(cx)).ok_or(Reason::CANCEL)??;
    }
    Poll::Ready(Ok(()))
}
