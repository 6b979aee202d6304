//! Responses and their bodies. Except for event streams, gRPC and slow HTTP handlers, a body is complete when its
//! response starts, so the response has a `Content-Length`.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Response, StatusCode};
use serde::Serialize;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::event_stream::hubs::EventBody;
use crate::response_buffer::{
    BufferFull, ConnectionBuffer, CountedBytes, MemoryOwner, ResponseProgress,
};

/// The response of a handler.
pub(crate) type ApiResponse = Response<ResponseContent>;

/// The body of a response. It counts its bytes in the buffer of the connection until they are sent.
pub(crate) struct ResponseContent {
    source: BodySource,
    /// Set when the response is passed to its connection.
    buffer: Option<Arc<ConnectionBuffer>>,
    /// The caller for which the bytes count; `None` on a gateway without authentication.
    caller: Option<Arc<str>>,
    /// The next frame, if it was split off the previous one.
    last_byte: Option<Box<CountedBytes>>,
    /// Progress of the frames so far.
    progress: Option<Arc<ResponseProgress>>,
}

/// Source of a response body.
pub(crate) enum BodySource {
    /// Complete; empty after it was sent.
    Whole(Bytes, MemoryOwner),
    /// An event stream, which ends when the client leaves.
    Events(EventBody),
    /// Messages and trailers of a gRPC response.
    Rpc(Box<GrpcBody>),
    /// The response of a class's HTTP handler that is still running.
    Handler(HandlerBody),
}

/// An empty body.
impl Default for ResponseContent {
    fn default() -> Self {
        BodySource::Whole(Bytes::new(), MemoryOwner::Other).into()
    }
}

impl From<BodySource> for ResponseContent {
    fn from(source: BodySource) -> Self {
        Self {
            source,
            buffer: None,
            caller: None,
            last_byte: None,
            progress: None,
        }
    }
}

impl ResponseContent {
    /// Counts the bytes of this body in `buffer` until they are sent.
    pub(crate) fn count_in(&mut self, buffer: Arc<ConnectionBuffer>) {
        self.buffer = Some(buffer);
    }

    /// Counts the bytes of this body in the share of `caller`.
    pub(crate) fn count_for(&mut self, caller: Option<Arc<str>>) {
        self.caller = caller;
    }

    /// Returns whether the request had valid credentials.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.caller.as_ref().is_some_and(|name| !name.is_empty())
    }

    /// If the body has no caller, counts its bytes in the share of all clients without valid credentials.
    pub(crate) fn count_unauthenticated(&mut self) {
        self.caller.get_or_insert_default();
    }

    /// Counts the headers or trailers of this body where its bytes count.
    ///
    /// # Errors
    /// As [`ConnectionBuffer::add_headers`].
    pub(crate) fn count_headers(&self, headers: &mut HeaderMap) -> Result<(), BufferFull> {
        self.buffer.as_ref().map_or(Ok(()), |buffer| {
            buffer.add_headers(headers, self.caller.as_ref(), self.progress.as_ref())
        })
    }

    pub(crate) fn source_mut(&mut self) -> &mut BodySource {
        &mut self.source
    }
}

type FrameResult = Result<Frame<Bytes>, tonic::Status>;

impl BodySource {
    /// Polls the next frame, and returns it with the owner of its memory.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<(FrameResult, MemoryOwner)>> {
        match self {
            Self::Whole(bytes, _) if bytes.is_empty() => Poll::Ready(None),
            Self::Whole(bytes, owner) => {
                Poll::Ready(Some((Ok(Frame::data(std::mem::take(bytes))), *owner)))
            }
            Self::Rpc(rpc) => rpc
                .poll_frame(cx)
                .map(|frame| frame.map(|frame| (frame, MemoryOwner::Response))),
            Self::Handler(body) => body
                .pieces
                .poll_next_unpin(cx)
                .map(|piece| piece.map(|piece| (piece.map(Frame::data), MemoryOwner::Response))),
            // the memory of events is counted once for all subscribers
            Self::Events(stream) => stream
                .poll_next(cx)
                .map(|bytes| bytes.map(|bytes| (Ok(Frame::data(bytes)), MemoryOwner::Other))),
        }
    }
}

/// Body of a response that a handler sends piece by piece.
pub(crate) struct HandlerBody {
    pieces: BoxStream<'static, Result<Bytes, tonic::Status>>,
}

impl HandlerBody {
    /// A body of these pieces. An error ends the connection, so that the client notices that the body is incomplete.
    pub(crate) fn new(pieces: BoxStream<'static, Result<Bytes, tonic::Status>>) -> Self {
        Self { pieces }
    }

    /// Keeps `guard` until the client has the body, or leaves.
    pub(crate) fn keep(&mut self, guard: impl Send + 'static) {
        let pieces = std::mem::replace(&mut self.pieces, stream::empty().boxed());
        let keep_guard = move |_: &Result<Bytes, tonic::Status>| {
            let _guard = &guard;
        };
        self.pieces = pieces.inspect(keep_guard).boxed();
    }
}

/// Body of a gRPC response.
pub(crate) struct GrpcBody {
    body: tonic::body::Body,
    /// Ends a stream of the health or reflection service when the gateway shuts down.
    shutdown: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    on_frame: Option<Box<dyn Fn() + Send + Sync>>,
    largest_piece_bytes: usize,
}

impl GrpcBody {
    /// Returns whether the health or reflection service sends this body. Valid until the body is polled.
    pub(crate) fn is_health_or_reflection(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Keeps `guard` until the client has the body, or leaves. Replaces the function of [`Self::on_frame`].
    pub(crate) fn keep(&mut self, guard: impl Send + Sync + 'static) {
        self.on_frame(move || {
            let _guard = &guard;
        });
    }

    /// Sets a function that is called whenever the connection takes a frame.
    pub(crate) fn on_frame(&mut self, on_frame: impl Fn() + Send + Sync + 'static) {
        self.on_frame = Some(Box::new(on_frame));
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<FrameResult>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        match &polled {
            Poll::Ready(_) => {
                if let Some(on_frame) = &self.on_frame {
                    on_frame();
                }
            }
            Poll::Pending => {
                if self
                    .shutdown
                    .as_mut()
                    .is_some_and(|shutdown| shutdown.as_mut().poll(cx).is_ready())
                {
                    self.shutdown = None;
                    self.body = tonic::body::Body::default();
                    return Poll::Ready(Some(Ok(Frame::trailers(shutdown_trailers()))));
                }
            }
        }
        polled.map_ok(|frame| frame.map_data(|piece| self.detach(piece)))
    }

    /// Copies a piece that follows a larger one. tonic reuses its buffer, so the piece could keep more memory than it counts for.
    fn detach(&mut self, piece: Bytes) -> Bytes {
        if piece.len() < self.largest_piece_bytes {
            return Bytes::copy_from_slice(&piece);
        }
        self.largest_piece_bytes = piece.len();
        piece
    }
}

/// Trailers of a stream that ends because of a shutdown.
fn shutdown_trailers() -> HeaderMap {
    let code = HeaderValue::from(tonic::Code::Unavailable as i32);
    let message = HeaderValue::from_static("the gateway is shutting down");
    HeaderMap::from_iter([
        (HeaderName::from_static("grpc-status"), code),
        (HeaderName::from_static("grpc-message"), message),
    ])
}

/// Builds a gRPC response. Only the health and reflection services have `shutdown`, which ends their endless streams.
pub(crate) fn rpc(
    response: Response<tonic::body::Body>,
    shutdown: Option<CancellationToken>,
) -> ApiResponse {
    let shutdown = shutdown.map(|shutdown| Box::pin(shutdown.cancelled_owned()));
    response.map(|body| {
        BodySource::Rpc(Box::new(GrpcBody {
            body,
            shutdown,
            on_frame: None,
            largest_piece_bytes: 0,
        }))
        .into()
    })
}

/// Ends a response without memory. The request has taken effect: to the client this looks like a broken connection.
fn cut_off(full: BufferFull) -> tonic::Status {
    tonic::Status::unavailable(full.to_string())
}

impl Body for ResponseContent {
    type Data = CountedBytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<CountedBytes>, tonic::Status>>> {
        let content = self.get_mut();
        if let Some(last_byte) = content.last_byte.take() {
            return Poll::Ready(Some(Ok(Frame::data(*last_byte))));
        }
        let Some((frame, owner)) = ready!(content.source.poll(cx)) else {
            return Poll::Ready(None);
        };
        let bytes = match frame?.into_data() {
            Ok(bytes) => bytes,
            Err(frame) => {
                let Ok(mut trailers) = frame.into_trailers() else {
                    return Poll::Ready(None);
                };
                content.count_headers(&mut trailers).map_err(cut_off)?;
                return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
            }
        };
        let counted = match &content.buffer {
            Some(buffer) if !bytes.is_empty() => buffer.add(
                bytes,
                owner,
                content.caller.as_ref(),
                content.progress.as_ref(),
            ),
            _ => Ok(bytes.into()),
        };
        let mut piece = counted.map_err(cut_off)?;
        content.last_byte = piece.split_last().map(Box::new);
        content.progress = piece.progress().cloned();
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.last_byte.is_none()
            && match &self.source {
                BodySource::Whole(bytes, _) => bytes.is_empty(),
                BodySource::Rpc(rpc) => rpc.body.is_end_stream(),
                BodySource::Events(_) | BodySource::Handler(_) => false,
            }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            BodySource::Whole(bytes, _) => {
                SizeHint::with_exact((bytes.len() + usize::from(self.last_byte.is_some())) as u64)
            }
            BodySource::Events(_) | BodySource::Rpc(_) | BodySource::Handler(_) => {
                SizeHint::default()
            }
        }
    }
}

/// Builds a response with an event stream. Neither caches nor proxies may store or buffer it.
pub(crate) fn events(stream: EventBody) -> ApiResponse {
    let mut response = Response::new(ResponseContent::from(BodySource::Events(stream)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(
        HeaderName::from_static("x-accel-buffering"),
        HeaderValue::from_static("no"),
    );
    response
}

/// Media type of JSON.
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// Media type of arbitrary bytes.
pub(crate) const OCTETS: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// Builds a response with a body of type `content_type`.
pub(crate) fn bytes(status: StatusCode, content_type: HeaderValue, body: Bytes) -> ApiResponse {
    whole(status, content_type, body, MemoryOwner::Response)
}

/// Builds a response with bytes that exist anyway, such as a cached document, and do not count as its memory.
pub(crate) fn shared(status: StatusCode, content_type: HeaderValue, body: Bytes) -> ApiResponse {
    whole(status, content_type, body, MemoryOwner::Other)
}

fn whole(
    status: StatusCode,
    content_type: HeaderValue,
    body: Bytes,
    owner: MemoryOwner,
) -> ApiResponse {
    let mut response = Response::new(ResponseContent::from(BodySource::Whole(body, owner)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, content_type);
    // Clients choose the values of fields. A browser must not run one as a script or page of the gateway's origin.
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// JSON texts with a larger buffer than this are reallocated to their actual size.
const LARGE_BYTES: usize = 64 * 1024;

/// A value cannot be serialized as JSON.
#[derive(Debug, thiserror::Error)]
#[error("cannot serialize the response: {0}")]
pub(crate) struct InvalidResponse(#[from] serde_json::Error);

/// Builds a response with `value` as JSON.
pub(crate) fn json(
    status: StatusCode,
    value: &impl Serialize,
) -> Result<ApiResponse, InvalidResponse> {
    let mut text = serde_json::to_vec(value)?;
    if text.capacity() > LARGE_BYTES {
        text.shrink_to_fit(); // the buffer may be twice as large as the text
    }
    Ok(bytes(status, JSON, Bytes::from(text)))
}

/// Builds a response without a body.
pub(crate) fn empty(status: StatusCode) -> ApiResponse {
    let mut response = Response::new(ResponseContent::default());
    *response.status_mut() = status;
    response
}

/// Maximum age of the result of a `consistency=stale` read, in milliseconds.
const STALE_MS: HeaderName = HeaderName::from_static("oprc-stale-ms");

/// Adds the maximum age of the result, if it comes from a stale read.
pub(crate) fn with_staleness(mut response: ApiResponse, stale_ms: Option<u64>) -> ApiResponse {
    if let Some(ms) = stale_ms {
        response
            .headers_mut()
            .insert(STALE_MS, HeaderValue::from(ms));
    }
    response
}

/// Marks a response to HEAD whose body says nothing about the length of the response to GET.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnknownLength;

/// Converts the response to GET into that to HEAD: the same head without the body (RFC 9110, 9.3.2).
pub(crate) fn without_body(response: ApiResponse) -> ApiResponse {
    let (mut parts, body) = response.into_parts();
    let has_no_length = matches!(
        parts.status,
        StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED
    ) || parts.extensions.get::<UnknownLength>().is_some();
    if let Some(length) = hyper::body::Body::size_hint(&body)
        .exact()
        .filter(|_| !has_no_length)
    {
        parts
            .headers
            .entry(CONTENT_LENGTH)
            .or_insert_with(|| HeaderValue::from(length));
    }
    Response::from_parts(parts, ResponseContent::default())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;
    use crate::response_buffer::BufferMemory;
    use crate::testing::headers;

    #[tokio::test]
    async fn trailers_count_until_they_are_sent() {
        let trailers = headers(&[("grpc-status-details-bin", &"a".repeat(4_000))]);
        let frame: FrameResult = Ok(Frame::trailers(trailers));
        let body = tonic::body::Body::new(StreamBody::new(stream::iter([frame])));
        let mut content = rpc(Response::new(body), None).into_body();
        let memory = BufferMemory::new(usize::MAX);
        content.count_in(ConnectionBuffer::new(&memory));
        let frame = content.frame().await.unwrap().unwrap();
        assert!(frame.is_trailers() && memory.bytes() > 4_000);
        drop(frame);
        assert_eq!(memory.bytes(), 0);
    }

    #[tokio::test]
    async fn small_grpc_piece_does_not_keep_the_buffer_of_a_large_one() {
        use http_body_util::{BodyExt as _, StreamBody};

        let buffer = Bytes::from(vec![7; 1_000]);
        let pieces = [buffer.clone(), buffer.slice(..1)];
        let frames = stream::iter(pieces.map(|piece| FrameResult::Ok(Frame::data(piece))));
        let body = tonic::body::Body::new(StreamBody::new(frames));
        let mut content = rpc(Response::new(body), None).into_body();
        drop(content.frame().await);
        let small = content.frame().await;
        assert!(matches!(&small, Some(Ok(frame)) if frame.is_data()) && buffer.is_unique());
    }
}
