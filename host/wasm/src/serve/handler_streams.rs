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
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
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
///
/// The body waits here whole while it fits a payload. Once a part has been taken, the handler may
/// be only one piece ahead of its client.
#[derive(Debug, Default)]
pub struct ReceivedResponse {
    parts: Mutex<Parts>,
    changed: Notify,
    /// The response to HEAD has no body, whatever the handler sends.
    pub(super) drops_body: bool,
    /// Cancelled when the client has left.
    pub(super) abandoned: CancellationToken,
}

#[derive(Debug, Default)]
struct Parts {
    /// Status and headers. `None` before they are there, and after they were taken.
    head: Option<HttpResponse>,
    /// What was not taken yet.
    body: BytesMut,
    /// The handler waits beyond this size of `body`. `None` until the handler begins.
    capacity: Option<usize>,
    /// It has had to wait.
    has_overflowed: bool,
    is_complete: bool,
}

impl Parts {
    /// Takes the buffer too. If pieces shared it, a small unread one would keep the memory of a
    /// large one before it.
    fn take_body(&mut self) -> Bytes {
        self.capacity = self.capacity.map(|_| UPLOAD_PIECE_BYTES_MAX);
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

    /// Notes that the handler begins. Its body stays whole up to `whole_bytes_max`.
    pub(super) fn start(&self, whole_bytes_max: usize) {
        self.change(|parts| parts.capacity = Some(whole_bytes_max));
    }

    /// Returns whether the handler has begun, so that it can have effects.
    pub fn has_started(&self) -> bool {
        self.parts.lock().capacity.is_some()
    }

    /// Tells the handler that its client has left. The rest of its body is dropped.
    pub fn abandon(&self) {
        self.abandoned.cancel();
        self.take_body();
    }

    /// Sets status and headers.
    pub(super) fn begin(&self, head: HttpResponse) {
        self.change(|parts| parts.head = Some(head));
    }

    /// Appends to the body, as fast as it is taken.
    pub(super) async fn append(&self, data: &[u8]) {
        let is_dropped = || self.drops_body || self.abandoned.is_cancelled();
        for piece in data.chunks(UPLOAD_PIECE_BYTES_MAX) {
            let fits = |parts: &Parts| {
                parts.body.is_empty() || Some(parts.body.len() + piece.len()) <= parts.capacity
            };
            if !fits(&self.parts.lock()) {
                self.change(|parts| parts.has_overflowed = true);
                self.wait_for(fits).await;
            }
            if !is_dropped() {
                self.change(|parts| parts.body.extend_from_slice(piece));
            }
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

    /// Waits until the response has begun, and is too large to stay whole or is incomplete after a
    /// further `delay`. Otherwise it never returns.
    pub async fn needs_stream(&self, delay: Duration) {
        self.wait_for(|parts| parts.head.is_some()).await;
        let _elapsed = timeout(delay, self.wait_for(|parts| parts.has_overflowed)).await;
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

    fn appends_at_once(response: &ReceivedResponse, data: &[u8]) -> bool {
        response.append(data).now_or_never().is_some()
    }

    #[test]
    fn body_stays_whole_within_a_payload_and_then_waits_for_its_client() {
        let piece = vec![0; UPLOAD_PIECE_BYTES_MAX];
        let response = ReceivedResponse::default();
        response.start(3 * piece.len());
        assert!(appends_at_once(&response, &piece.repeat(3)));
        assert!(!appends_at_once(&response, &[0]));

        response.take_body();
        assert!(appends_at_once(&response, &piece));
        assert!(!appends_at_once(&response, &[0]));

        response.abandon();
        assert!(appends_at_once(&response, &piece.repeat(9)));
        assert!(response.take_body().is_empty());
    }

    #[test]
    fn response_to_head_has_no_body() {
        for (method, body) in [("HEAD", ""), ("GET", "body")] {
            let response = ReceivedResponse::for_method(method);
            assert!(appends_at_once(&response, b"body"));
            assert_eq!(response.take().body, body);
        }
    }

    #[test]
    fn pieces_share_no_buffer() {
        let response = ReceivedResponse::default();
        assert!(appends_at_once(&response, b"first"));
        assert!(response.take().body.is_unique());
        assert!(appends_at_once(&response, b"second"));
        assert!(response.take_body().is_unique());
    }
}
