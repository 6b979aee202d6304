//! The body of a request as its connection delivers it, in either version of HTTP.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::http2_body::Http2Body;

/// A body without limits. Handlers get it as a [`RequestBody`](super::body::RequestBody).
pub(crate) enum IncomingBody {
    Empty,
    Http1(Incoming),
    Http2(Http2Body),
}

/// A body has ended before it was complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyAborted {
    #[error(transparent)]
    Http1(hyper::Error),
    #[error("its stream was reset: {0}")]
    Http2(h2::Reason),
}

impl Body for IncomingBody {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        match self.get_mut() {
            Self::Empty => Poll::Ready(None),
            Self::Http1(body) => Pin::new(body).poll_frame(cx).map_err(BodyAborted::Http1),
            Self::Http2(body) => body
                .poll_chunk(cx)
                .map_ok(Frame::data)
                .map_err(BodyAborted::Http2),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Empty => SizeHint::with_exact(0),
            Self::Http1(body) => body.size_hint(),
            Self::Http2(body) => body
                .declared_bytes()
                .map_or_else(SizeHint::default, SizeHint::with_exact),
        }
    }
}
