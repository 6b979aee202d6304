//! One HTTP/1.1 request and its response on a connection of their own.

use std::sync::Arc;

use http_body_util::BodyExt as _;
use hyper::client::conn::http1;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use oprc_types::limits::HTTP_RESPONSE_HEAD_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout_at;
use tokio_util::task::AbortOnDropHandle;
use wasmtime_wasi_http::{Error, WasiBody};

use super::body::{IncomingBody, OutgoingBody};
use super::error::from_hyper;
use super::limited_stream::LimitedStream;
use super::timeouts::Timeouts;
use crate::limits::Reservation;

/// Headers that a response may have.
const RESPONSE_HEADERS_MAX: usize = 256;

/// A response, and the future that drives its connection. Dropping the future closes the connection.
pub(crate) type ResponseHead = (
    Response<WasiBody>,
    Box<dyn Future<Output = Result<(), Error>> + Send>,
);

/// Sends `request` on `stream`, and returns once the head of the response is there. The response's body holds the permit of the
/// turn and the slot on the host until it is read or dropped. The connection holds the slot too: it stays open while the
/// request has not ended.
pub(super) async fn exchange<S>(
    stream: S,
    request: Request<WasiBody>,
    timeouts: Timeouts,
    permit: OwnedSemaphorePermit,
    slot: Reservation,
) -> Result<ResponseHead, Error>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (mut sender, connection) = http1::Builder::new()
        .max_headers(RESPONSE_HEADERS_MAX)
        .max_header_size(HTTP_RESPONSE_HEAD_BYTES_MAX)
        .max_buf_size(HTTP_RESPONSE_HEAD_BYTES_MAX)
        .handshake(TokioIo::new(LimitedStream::new(stream)))
        .await
        .map_err(|error| from_hyper(&error))?;
    // a separate task, so that the guest can write the request's body while it reads the response
    let connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let response = timeout_at(
        timeouts.deadline(timeouts.first_byte),
        sender.send_request(request.map(OutgoingBody::new)),
    );
    let response = response
        .await
        .map_err(|_| Error::ConnectionReadTimeout)?
        .map_err(|error| from_hyper(&error))?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return Err(Error::HttpUpgradeFailed);
    }
    let (mut parts, body) = response.into_parts();
    copy_values(&mut parts.headers);
    let slot = Arc::new(slot);
    let body = IncomingBody::new(
        body,
        timeouts.between_bytes,
        timeouts.turn_end,
        permit,
        Arc::clone(&slot),
    )?;
    let driver = async move {
        // the body reports the connection's errors too
        drop(connection.await);
        drop(slot);
        Ok(())
    };
    Ok((
        Response::from_parts(parts, body.boxed_unsync()),
        Box::new(driver),
    ))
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

#[cfg(test)]
mod fuzz_tests;
#[cfg(test)]
mod tests;
