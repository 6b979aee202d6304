//! Bodies of requests and responses with limits: both in size, and a response's body also in time.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use oprc_types::limits::HTTP_BODY_BYTES_MAX;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep_until};
use wasmtime_wasi_http::{Error, WasiBody};

use super::error::{RequestBodyError, from_hyper};
use crate::limits::Reservation;

/// A request's body. It fails after [`HTTP_BODY_BYTES_MAX`] bytes.
pub(super) struct OutgoingBody {
    inner: WasiBody,
    bytes_left: u64,
}

impl OutgoingBody {
    pub(super) fn new(inner: WasiBody) -> Self {
        Self {
            inner,
            bytes_left: HTTP_BODY_BYTES_MAX,
        }
    }
}

impl Body for OutgoingBody {
    type Data = Bytes;
    type Error = RequestBodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RequestBodyError>>> {
        let Some(frame) = ready!(Pin::new(&mut self.inner).poll_frame(cx)) else {
            return Poll::Ready(None);
        };
        Poll::Ready(Some(match frame {
            Ok(frame) if subtract(&mut self.bytes_left, &frame) => Ok(frame),
            Ok(_) => Err(RequestBodyError::TooLarge),
            Err(error) => Err(RequestBodyError::Incomplete(error)),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// A response's body. It fails after [`HTTP_BODY_BYTES_MAX`] bytes, after `between_bytes` without a frame, and at the end of
/// the turn. It holds the request's permit and slot until it is dropped.
///
/// Its frames are copies. Those of hyper are slices, and a single byte would keep a whole read buffer allocated.
pub(super) struct IncomingBody {
    inner: Incoming,
    bytes_left: u64,
    between_bytes: Duration,
    turn_end: Instant,
    timeout: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
    _slot: Arc<Reservation>,
}

impl IncomingBody {
    /// Wraps the body of a response.
    ///
    /// # Errors
    /// `HttpResponseBodySize` if the response announces a larger body than is allowed.
    pub(super) fn new(
        inner: Incoming,
        between_bytes: Duration,
        turn_end: Instant,
        permit: OwnedSemaphorePermit,
        slot: Arc<Reservation>,
    ) -> Result<Self, Error> {
        if inner.size_hint().lower() > HTTP_BODY_BYTES_MAX {
            return Err(too_large());
        }
        let timeout = Box::pin(sleep_until(turn_end.min(Instant::now() + between_bytes)));
        let bytes_left = HTTP_BODY_BYTES_MAX;
        Ok(Self {
            inner,
            bytes_left,
            between_bytes,
            turn_end,
            timeout,
            _permit: permit,
            _slot: slot,
        })
    }
}

impl Body for IncomingBody {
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
                if !subtract(&mut self.bytes_left, &frame) {
                    return Poll::Ready(Some(Err(too_large())));
                }
                let deadline = self.turn_end.min(Instant::now() + self.between_bytes);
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

/// Subtracts the size of the frame from `bytes_left`. Returns false if the frame is larger.
fn subtract(bytes_left: &mut u64, frame: &Frame<Bytes>) -> bool {
    let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
    match bytes_left.checked_sub(bytes) {
        Some(rest) => {
            *bytes_left = rest;
            true
        }
        None => false,
    }
}

fn too_large() -> Error {
    Error::HttpResponseBodySize(Some(HTTP_BODY_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt as _, Full};

    fn body(bytes: u64) -> OutgoingBody {
        let bytes = Bytes::from(vec![0; usize::try_from(bytes).unwrap()]);
        OutgoingBody::new(
            Full::new(bytes)
                .map_err(|never| match never {})
                .boxed_unsync(),
        )
    }

    #[tokio::test]
    async fn oversized_request_body_fails() {
        let all = body(HTTP_BODY_BYTES_MAX)
            .collect()
            .await
            .unwrap()
            .to_bytes();
        assert_eq!(all.len() as u64, HTTP_BODY_BYTES_MAX);
        assert!(matches!(
            body(HTTP_BODY_BYTES_MAX + 1).collect().await,
            Err(RequestBodyError::TooLarge)
        ));
    }
}
