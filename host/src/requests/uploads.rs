//! The uploads that HTTP handlers of this host read. The gateway writes their bodies piece by
//! piece.
//!
//! A write waits until the handler has taken the piece before. So a slow handler slows down its
//! client.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::error::{Code, Problem};
use oprc_types::limits::UPLOAD_PIECE_BYTES_MAX;
use oprc_types::wire::{UploadState, WriteUpload};
use oprc_wasm::{UploadBody, UploadPiece};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// The incomplete uploads. Each belongs to a running handler, whose slot limits their number.
#[derive(Default)]
pub(crate) struct Uploads {
    /// By the number of the stream.
    senders: Mutex<HashMap<u64, mpsc::Sender<UploadPiece>>>,
}

/// Accepts the writes of an upload until it is dropped.
pub(crate) struct UploadGuard {
    uploads: Arc<Uploads>,
    stream: u64,
}

impl Drop for UploadGuard {
    fn drop(&mut self) {
        self.uploads.senders.lock().remove(&self.stream);
    }
}

impl Uploads {
    /// Begins the upload of a stream, and returns its body. `first_read` gets a message when the
    /// handler begins to read it.
    pub(crate) fn begin(
        self: &Arc<Self>,
        stream: u64,
        first_read: oneshot::Sender<()>,
    ) -> (UploadBody, UploadGuard) {
        let (body, sender) = UploadBody::new(first_read);
        self.senders.lock().insert(stream, sender);
        let uploads = self.clone();
        (body, UploadGuard { uploads, stream })
    }

    /// Queues a piece for the handler, or lets its body fail.
    ///
    /// # Errors
    /// `not-found` if the handler has ended or dropped the body; `payload-too-large` beyond
    /// [`UPLOAD_PIECE_BYTES_MAX`].
    pub(crate) async fn write(&self, write: WriteUpload) -> Result<(), Problem> {
        let state = write.state();
        let WriteUpload { stream, data, .. } = write;
        if state == UploadState::Aborted {
            self.senders.lock().remove(&stream);
            return Ok(());
        }
        if data.len() > UPLOAD_PIECE_BYTES_MAX {
            let detail = format!(
                "the piece has {} bytes; the limit is {UPLOAD_PIECE_BYTES_MAX}",
                data.len()
            );
            return Err(Problem::new(Code::PayloadTooLarge, detail));
        }
        let unread = || Problem::new(Code::NotFound, "the HTTP handler does not read it");
        let sender = self.senders.lock().get(&stream).cloned();
        let is_last = state == UploadState::Complete;
        let piece = UploadPiece { data, is_last };
        let sent = sender.ok_or_else(unread)?.send(piece).await;
        sent.map_err(|_| unread())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use http_body_util::BodyExt as _;

    use super::*;

    fn begin() -> (Arc<Uploads>, UploadBody, UploadGuard) {
        let uploads = Arc::<Uploads>::default();
        let (body, guard) = uploads.begin(7, oneshot::channel().0);
        (uploads, body, guard)
    }

    fn piece(bytes: usize, state: UploadState) -> WriteUpload {
        WriteUpload {
            stream: 7,
            data: vec![0; bytes].into(),
            state: state.into(),
            ..WriteUpload::default()
        }
    }

    #[tokio::test]
    async fn write_waits_until_the_handler_reads() {
        let (uploads, body, _guard) = begin();
        uploads.write(piece(1, UploadState::Open)).await.unwrap();
        let mut second = Box::pin(uploads.write(piece(2, UploadState::Complete)));
        assert!((&mut second).now_or_never().is_none());
        let (written, read) = tokio::join!(second, body.collect());
        written.unwrap();
        assert_eq!(read.unwrap().to_bytes().len(), 3);
    }

    #[tokio::test]
    async fn aborted_upload_fails_after_its_pieces() {
        let (uploads, mut body, _guard) = begin();
        uploads.write(piece(1, UploadState::Open)).await.unwrap();
        uploads.write(piece(0, UploadState::Aborted)).await.unwrap();
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_err());
    }

    #[tokio::test]
    async fn oversized_piece_is_rejected() {
        let (uploads, _body, _guard) = begin();
        let write = |bytes| uploads.write(piece(bytes, UploadState::Open));
        let problem = write(UPLOAD_PIECE_BYTES_MAX + 1).await.unwrap_err();
        assert_eq!(problem.kind(), Code::PayloadTooLarge);
        write(UPLOAD_PIECE_BYTES_MAX).await.unwrap();
    }

    #[tokio::test]
    async fn upload_ends_with_its_handler() {
        let (uploads, body, guard) = begin();
        drop(body);
        let problem = uploads.write(piece(1, UploadState::Open)).await;
        assert_eq!(problem.unwrap_err().kind(), Code::NotFound);
        drop(guard);
        assert!(uploads.senders.lock().is_empty());
    }
}
