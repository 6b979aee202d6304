//! One HTTP/1.1 request and its response on a connection of their own, limited in size and in time.

use std::error::Error as _;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HeaderMap, HeaderValue};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use oprc_pool::Reservation;
use oprc_types::limits::{HTTP_BODY_BYTES_MAX, HTTP_CONNECT_MS_MAX, HTTP_RESPONSE_HEAD_BYTES_MAX};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody};

use super::limited_stream::LimitedStream;

/// Headers that a response may have.
const RESPONSE_HEADERS_MAX: usize = 256;
pub(super) const REQUEST_TOO_LARGE: Error = Error::HttpRequestBodySize(Some(HTTP_BODY_BYTES_MAX));
const RESPONSE_TOO_LARGE: Error = Error::HttpResponseBodySize(Some(HTTP_BODY_BYTES_MAX));

/// A response, and the future that drives its connection. Dropping the future closes the
/// connection.
pub(super) type ResponseHead = (
    Response<WasiBody>,
    Box<dyn Future<Output = Result<(), Error>> + Send>,
);

/// How long each phase of a request may take. No phase outlasts the turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timeouts {
    /// DNS, TCP and TLS together.
    pub(super) connect: Duration,
    /// From the request to the head of the response.
    pub(super) first_byte: Duration,
    /// Between two frames of the response's body.
    pub(super) between_bytes: Duration,
    /// When the turn ends.
    pub(super) turn_end: Instant,
}

impl Timeouts {
    /// Returns the timeouts that the guest set, each reduced to its limit. A response has all the
    /// time of its run.
    pub(super) fn from_options(options: Option<RequestOptions>, turn_end: Instant) -> Self {
        let options = options.unwrap_or_default();
        let limited = |requested: Option<Duration>, ms_max| {
            let limit = Duration::from_millis(ms_max);
            requested.map_or(limit, |requested| requested.min(limit))
        };
        Self {
            connect: limited(options.connect_timeout, HTTP_CONNECT_MS_MAX),
            first_byte: limited(options.first_byte_timeout, u64::MAX),
            between_bytes: limited(options.between_bytes_timeout, u64::MAX),
            turn_end,
        }
    }

    /// Returns the deadline of a phase that begins now and may take up to `timeout`.
    pub(super) fn deadline(&self, timeout: Duration) -> Instant {
        let end = Instant::now().checked_add(timeout);
        end.map_or(self.turn_end, |end| end.min(self.turn_end))
    }
}

/// Sends `request` on `stream`, and returns once the head of the response is there. The response's
/// body holds the permit of the turn and the slot on the host until it is read or dropped. The
/// connection holds the slot too: it stays open while the request has not ended.
pub(super) async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    mut request: Request<WasiBody>,
    timeouts: Timeouts,
    permit: OwnedSemaphorePermit,
    slot: Reservation,
) -> Result<ResponseHead, Error> {
    let (mut sender, connection) = http1::Builder::new()
        .max_headers(RESPONSE_HEADERS_MAX)
        .max_header_size(HTTP_RESPONSE_HEAD_BYTES_MAX)
        .max_buf_size(HTTP_RESPONSE_HEAD_BYTES_MAX)
        .handshake(TokioIo::new(LimitedStream::new(stream)))
        .await
        .map_err(|error| from_hyper(&error))?;
    // a separate task, so that the guest can write the request's body while it reads the response
    let connection = AbortOnDropHandle::new(tokio::spawn(connection));
    // The connection is not reused (RFC 9112, 9.6). If the server closes it first, no port of this
    // host remains in `TIME_WAIT`.
    let close = HeaderValue::from_static("close");
    request.headers_mut().insert(CONNECTION, close);
    let response = sender.send_request(request.map(limit_request_body));
    let mut response = timeout_at(timeouts.deadline(timeouts.first_byte), response)
        .await
        .map_err(|_| Error::ConnectionReadTimeout)?
        .map_err(|error| from_hyper(&error))?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return Err(Error::HttpUpgradeFailed);
    }
    if response.body().size_hint().lower() > HTTP_BODY_BYTES_MAX {
        return Err(RESPONSE_TOO_LARGE);
    }
    copy_values(response.headers_mut());
    let slot = Arc::new(slot);
    let response = response.map(|inner| ResponseBody {
        inner,
        bytes: 0,
        timeouts,
        timeout: Box::pin(sleep_until(timeouts.deadline(timeouts.between_bytes))),
        _permit: permit,
        _slot: Arc::clone(&slot),
    });
    let driver = async move {
        // the body reports the connection's errors too
        drop(connection.await);
        drop(slot);
        Ok(())
    };
    Ok((response.map(WasiBody::new), Box::new(driver)))
}

/// Returns a body that fails after [`HTTP_BODY_BYTES_MAX`] bytes.
fn limit_request_body(body: WasiBody) -> WasiBody {
    let limited = Limited::new(body, HTTP_BODY_BYTES_MAX as usize);
    WasiBody::new(
        limited.map_err(|error| match error.downcast_ref::<Error>() {
            Some(_) => Error::HttpProtocolError, // the guest did not finish the body
            None => REQUEST_TOO_LARGE,
        }),
    )
}

/// Replaces the values by copies. Those of hyper are slices that keep its read buffer allocated.
fn copy_values(headers: &mut HeaderMap) {
    for value in headers.values_mut() {
        // hyper has checked the value
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
}

/// A response's body. It fails after [`HTTP_BODY_BYTES_MAX`] bytes, after `between_bytes` without a
/// frame, and at the end of the turn. It holds the request's permit and slot until it is dropped.
///
/// Its frames are copies. Those of hyper are slices, and a single byte would keep a whole read
/// buffer allocated.
struct ResponseBody {
    inner: Incoming,
    bytes: u64,
    timeouts: Timeouts,
    timeout: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
    _slot: Arc<Reservation>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match Pin::new(&mut self.inner).poll_frame(cx) {
            Poll::Ready(None) => Poll::Ready(None),
            Poll::Ready(Some(Err(error))) => Poll::Ready(Some(Err(from_hyper(&error)))),
            Poll::Ready(Some(Ok(frame))) => {
                self.bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
                if self.bytes > HTTP_BODY_BYTES_MAX {
                    return Poll::Ready(Some(Err(RESPONSE_TOO_LARGE)));
                }
                let deadline = self.timeouts.deadline(self.timeouts.between_bytes);
                self.timeout.as_mut().reset(deadline);
                let frame = frame.map_data(|data| Bytes::copy_from_slice(&data));
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Pending => {
                ready!(self.timeout.as_mut().poll(cx));
                Poll::Ready(Some(Err(Error::ConnectionReadTimeout)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// Returns the error code of `wasi:http` for an error of an exchange or of a response's body.
fn from_hyper(error: &hyper::Error) -> Error {
    let source = error.source();
    if let Some(Error::HttpRequestBodySize(_)) = source.and_then(|source| source.downcast_ref()) {
        return REQUEST_TOO_LARGE;
    }
    if error.is_parse_too_large() {
        return Error::HttpResponseHeaderSectionSize(Some(HTTP_RESPONSE_HEAD_BYTES_MAX as u32));
    }
    let io_error = source.and_then(|source| source.downcast_ref());
    match io_error.map(io::Error::kind) {
        Some(ErrorKind::UnexpectedEof) => Error::HttpResponseIncomplete,
        Some(ErrorKind::FileTooLarge) => RESPONSE_TOO_LARGE,
        Some(_) => Error::ConnectionTerminated,
        None if error.is_incomplete_message() => Error::HttpResponseIncomplete,
        None if error.is_closed() || error.is_canceled() => Error::ConnectionTerminated,
        None => Error::HttpProtocolError,
    }
}

#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
mod tests;
