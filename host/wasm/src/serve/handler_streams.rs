//! What passes between a running HTTP handler and its client: an upload that arrives in pieces, and
//! the response as far as the handler has sent it.

use std::future::pending;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::body::{Body, Frame};
use oprc_types::limits::UPLOAD_PIECE_BYTES_MAX;
use oprc_types::wire::HttpResponse;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::sleep;
use wasmtime_wasi_http::Error;

/// A piece of an upload.
#[derive(Debug)]
pub struct UploadPiece {
    pub data: Bytes,
    pub is_last: bool,
}

/// The body of an upload. It ends only after its last piece, and fails if its senders are dropped
/// before.
#[derive(Debug)]
pub struct UploadBody {
    pieces: mpsc::Receiver<UploadPiece>,
    is_complete: bool,
    first_read: Option<oneshot::Sender<()>>,
}

impl UploadBody {
    /// Creates a body and the sender of its pieces. `first_read` gets a message when the guest
    /// begins to read.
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

/// Filled by the run of a handler, and read by the request that waits for it.
#[derive(Debug, Default)]
pub struct ReceivedResponse {
    parts: Mutex<Parts>,
    changed: Notify,
    /// The body may be larger than a payload, so the handler waits until its pieces are taken.
    has_back_pressure: bool,
    /// The response to HEAD has no body, whatever the handler sends.
    drops_body: bool,
}

#[derive(Debug, Default)]
struct Parts {
    /// Status and headers. `None` before they are there, and after they were taken.
    head: Option<HttpResponse>,
    /// What was not taken yet.
    body: BytesMut,
    is_complete: bool,
}

impl Parts {
    /// Takes the buffer too. If pieces shared it, a small unread one would keep the memory of a
    /// large one before it.
    fn take_body(&mut self) -> Bytes {
        std::mem::take(&mut self.body).freeze()
    }
}

impl ReceivedResponse {
    /// Creates the response to a request with this method.
    pub fn for_method(method: &str) -> Self {
        Self {
            drops_body: method == "HEAD",
            ..Self::default()
        }
    }

    /// Creates the response to an upload.
    pub fn with_back_pressure() -> Self {
        Self {
            has_back_pressure: true,
            ..Self::default()
        }
    }

    /// Waits until the handler may append to the body.
    pub(super) async fn has_capacity(&self) {
        if self.has_back_pressure {
            self.wait_for(|parts| parts.body.len() < UPLOAD_PIECE_BYTES_MAX)
                .await;
        }
    }

    /// Sets status and headers.
    pub(super) fn begin(&self, head: HttpResponse) {
        self.change(|parts| parts.head = Some(head));
    }

    /// Appends to the body.
    pub(super) fn append(&self, data: &[u8]) {
        if !self.drops_body {
            self.change(|parts| parts.body.extend_from_slice(data));
        }
    }

    /// Marks the body as complete.
    pub(super) fn complete(&self) {
        self.change(|parts| parts.is_complete = true);
    }

    /// Returns whether the handler has sent all of its response.
    pub(super) fn is_complete(&self) -> bool {
        self.parts.lock().is_complete
    }

    /// Takes status, headers and the body so far.
    pub fn take(&self) -> HttpResponse {
        self.change(|parts| HttpResponse {
            body: parts.take_body(),
            ..parts.head.take().unwrap_or_default()
        })
    }

    /// Takes what follows of the body.
    pub fn take_body(&self) -> Bytes {
        self.change(Parts::take_body)
    }

    /// Waits until there is more of the body.
    pub async fn has_body(&self) {
        self.wait_for(|parts| !parts.body.is_empty()).await;
    }

    /// Waits until the response has begun, and is incomplete after a further `delay`. Otherwise it
    /// never returns.
    pub async fn is_slow(&self, delay: Duration) {
        self.wait_for(|parts| parts.head.is_some()).await;
        sleep(delay).await;
        if self.is_complete() {
            pending::<()>().await;
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Parts) -> T) -> T {
        let result = change(&mut self.parts.lock());
        self.changed.notify_waiters();
        result
    }

    async fn wait_for(&self, is_met: impl Fn(&Parts) -> bool) {
        loop {
            let changed = self.changed.notified(); // before the check, so that no change is missed
            let is_met = is_met(&self.parts.lock());
            if is_met {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn handler_of_an_upload_waits_until_its_response_is_taken() {
        let response = ReceivedResponse::with_back_pressure();
        response.append(&vec![0; UPLOAD_PIECE_BYTES_MAX - 1]);
        assert!(response.has_capacity().now_or_never().is_some());
        response.append(&[0]);
        let mut capacity = Box::pin(response.has_capacity());
        assert!((&mut capacity).now_or_never().is_none());
        response.take_body();
        assert!(capacity.now_or_never().is_some());
    }

    #[test]
    fn response_to_head_has_no_body() {
        for (method, body) in [("HEAD", ""), ("GET", "body")] {
            let response = ReceivedResponse::for_method(method);
            response.append(b"body");
            assert_eq!(response.take().body, body);
        }
    }

    #[test]
    fn pieces_share_no_buffer() {
        let response = ReceivedResponse::default();
        response.append(b"first");
        assert!(response.take().body.is_unique());
        response.append(b"second");
        assert!(response.take_body().is_unique());
    }
}
