//! The body of a request to a handler: complete, or an upload that arrives in pieces.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::{mpsc, oneshot};
use wasmtime_wasi_http::Error;

/// What the guest reads as the body of its request.
#[derive(Debug)]
pub(super) enum RequestBody {
    Whole(Full<Bytes>),
    Upload(UploadBody),
}

/// A piece of an upload.
#[derive(Debug)]
pub struct UploadPiece {
    pub data: Bytes,
    pub is_last: bool,
}

/// The body of an upload. It ends only after its last piece, and fails if its senders are dropped before.
#[derive(Debug)]
pub struct UploadBody {
    pieces: mpsc::Receiver<UploadPiece>,
    is_complete: bool,
    first_read: Option<oneshot::Sender<()>>,
}

impl UploadBody {
    /// Creates a body and the sender of its pieces. `first_read` gets a message when the guest begins to read.
    pub fn new(first_read: oneshot::Sender<()>) -> (Self, mpsc::Sender<UploadPiece>) {
        let (sender, pieces) = mpsc::channel(1);
        let body = Self {
            pieces,
            is_complete: false,
            first_read: Some(first_read),
        };
        (body, sender)
    }
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if let Some(first_read) = self.first_read.take() {
            let _ = first_read.send(()); // the response may have begun, so that no request waits for this
        }
        while !self.is_complete {
            let Some(piece) = ready!(self.pieces.poll_recv(cx)) else {
                return Poll::Ready(Some(Err(Error::ConnectionTerminated)));
            };
            self.is_complete = piece.is_last;
            if !piece.data.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(piece.data))));
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        self.is_complete
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match self.get_mut() {
            Self::Whole(body) => Pin::new(body)
                .poll_frame(cx)
                .map_err(|never| match never {}),
            Self::Upload(body) => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole(body) => body.is_end_stream(),
            Self::Upload(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(body) => body.size_hint(),
            Self::Upload(body) => body.size_hint(),
        }
    }
}
