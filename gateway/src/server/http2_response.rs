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
use crate::server::http2_send_places::StreamPlaces;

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
    places: StreamPlaces,
) {
    if let Err(error) = try_send(&mut stream, response, &tracker, &places).await {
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
    places: &StreamPlaces,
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
        is_complete = send_frame(&mut stream, &mut body, tracker, places).await?;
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
    places: &StreamPlaces,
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
            // before the waits: a reset can end them, and the minimum data rate applies only to a stream with an unsent piece
            let mut data = TrackedBytes::new(data, tracker);
            let place = tokio::select! {
                biased;
                place = places.acquire() => place.map_err(|_| Reason::INTERNAL_ERROR)?,
                reset = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reset?.into()),
            };
            data.occupy(place);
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

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::{StreamExt as _, stream};
    use h2::{client, server};
    use hyper::Request;
    use tokio::io::duplex;
    use tokio::task::coop::unconstrained;

    use super::*;
    use crate::http::response::{BodySource, HandlerBody};
    use crate::response_buffer::{BufferMemory, ConnectionBuffer};
    use crate::server::http2_retained_streams::RetainedStreams;
    use crate::server::http2_send_places::{ConnectionPlaces, SHARED_PLACES, STREAM_PLACES};

    const PIECES: usize = 2 * SHARED_PLACES;

    /// A response of [`PIECES`] single bytes. `taken` counts those that have left its body.
    fn tiny_pieces(taken: Arc<AtomicUsize>, buffer: Arc<ConnectionBuffer>) -> ApiResponse {
        let pieces = stream::iter(0..PIECES).map(move |_| {
            taken.fetch_add(1, Ordering::Relaxed);
            Ok::<_, tonic::Status>(Bytes::from_static(b"x"))
        });
        let body = HandlerBody::new(pieces.boxed());
        let mut content = ResponseContent::from(BodySource::Handler(body));
        content.count_in(buffer);
        Response::new(content)
    }

    #[tokio::test]
    async fn tiny_pieces_wait_for_places_and_all_arrive() {
        let (near, far) = duplex(64 * 1024);
        let mut builder = client::Builder::new();
        builder.data_frame_budget(1024 * 1024);
        let (requests, client) = builder.handshake::<_, Bytes>(near).await.unwrap();
        tokio::spawn(client);
        let handshake = server::Builder::new().handshake::<_, TrackedBytes>(far);
        let mut server = handshake.await.unwrap();
        let mut exchanges = Vec::new();
        // the first stream takes all shared places
        for queued in [STREAM_PLACES + SHARED_PLACES, STREAM_PLACES] {
            let request = Request::get("http://localhost/").body(()).unwrap();
            let mut sender = requests.clone().ready().await.unwrap();
            let (answer, _) = sender.send_request(request, true).unwrap();
            let (_, stream) = server.accept().await.unwrap().unwrap();
            exchanges.push((stream, answer, queued));
        }

        // the connection is not polled, so h2 writes nothing
        let places = ConnectionPlaces::new();
        let retained = RetainedStreams::new(Arc::default());
        let memory = BufferMemory::new(usize::MAX);
        let mut answers = Vec::new();
        for (stream, answer, queued) in exchanges {
            let taken = Arc::new(AtomicUsize::new(0));
            let buffer = ConnectionBuffer::new(&memory);
            let response = std::future::ready(Ok(tiny_pieces(taken.clone(), buffer.clone())));
            let tracker = retained.track_response();
            let mut task = Box::pin(send(stream, response, tracker, places.for_stream()));
            assert!(futures::poll!(unconstrained(task.as_mut())).is_pending());
            // one more piece waits for a place
            assert_eq!(taken.load(Ordering::Relaxed), queued + 1);
            assert!(!buffer.is_empty());
            tokio::spawn(task);
            answers.push(answer);
        }

        tokio::spawn(async move { server.accept().await.is_none() });
        for answer in answers {
            let mut body = answer.await.unwrap().into_body();
            let mut bytes = 0;
            while let Some(piece) = body.data().await {
                bytes += piece.unwrap().len();
            }
            assert_eq!(bytes, PIECES);
        }
    }
}
