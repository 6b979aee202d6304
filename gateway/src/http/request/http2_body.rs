//! The body of an HTTP/2 request, which the connection copies out of h2 as it arrives.
//!
//! Flow control limits only the bytes of data that h2 keeps for an unread body. But each frame keeps a whole read buffer allocated, so
//! 1 MiB in tiny frames can occupy several GiB. Trailers do not count at all, and HPACK inflates them. So [`OpenBodies`] merges the
//! frames into chunks and drops trailers, which no handler uses. The client gets its window back only when a chunk is read.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use parking_lot::Mutex;

/// Frames are merged up to this size, which is also the size of the largest frame.
const CHUNK_BYTES_MAX: usize = 16 * 1024;

/// The bodies of one connection that have not arrived completely. They fail when this is dropped.
#[derive(Default)]
pub(crate) struct OpenBodies(Vec<Weak<Mutex<Receiver>>>);

/// The reader of a body.
pub(crate) struct Http2Body {
    receiver: Arc<Mutex<Receiver>>,
    /// What remains according to `Content-Length`.
    declared_bytes: Option<u64>,
}

/// While this exists, the connection discards what arrives for a dropped [`Http2Body`]. Keep it until the response is complete: h2
/// would store trailers until then.
pub(crate) struct ReceiveGuard {
    _receiver: Arc<Mutex<Receiver>>,
}

struct Receiver {
    stream: RecvStream,
    /// Unread data; `None` after the reader was dropped.
    chunks: Option<VecDeque<Vec<u8>>>,
    /// How the body has ended.
    end: Option<Result<(), Reason>>,
    reader: Option<Waker>,
}

impl OpenBodies {
    /// Starts to receive `stream`. `declared_bytes` is its `Content-Length`, which h2 enforces.
    pub(crate) fn add(
        &mut self,
        stream: RecvStream,
        declared_bytes: Option<u64>,
    ) -> (Http2Body, ReceiveGuard) {
        let receiver = Arc::new(Mutex::new(Receiver {
            stream,
            chunks: Some(VecDeque::new()),
            end: None,
            reader: None,
        }));
        if receiver.lock().receive().is_pending() {
            self.0.push(Arc::downgrade(&receiver));
        }
        let guard = ReceiveGuard {
            _receiver: receiver.clone(),
        };
        let body = Http2Body {
            receiver,
            declared_bytes,
        };
        (body, guard)
    }

    /// Takes all frames that have arrived. Call this after each poll of the connection, which is the only source of frames.
    pub(crate) fn receive(&mut self) {
        self.0.retain(|receiver| {
            let receiver = receiver.upgrade();
            receiver.is_some_and(|receiver| receiver.lock().receive().is_pending())
        });
    }
}

impl Drop for OpenBodies {
    fn drop(&mut self) {
        if !may_be_poisoned() {
            self.receive();
        }
        for receiver in self.0.iter().filter_map(Weak::upgrade) {
            receiver.lock().finish(Err(Reason::CANCEL));
        }
    }
}

impl Receiver {
    /// Takes the frames of the stream. Ready at its end.
    fn receive(&mut self) -> Poll<()> {
        let cx = &mut Context::from_waker(Waker::noop());
        let result = loop {
            match ready!(self.stream.poll_data(cx)) {
                Some(Ok(data)) => self.push(&data),
                Some(Err(error)) => break Err(error),
                None => break ready!(self.stream.poll_trailers(cx)).map(drop),
            }
        };
        self.finish(result.map_err(|error| error.reason().unwrap_or(Reason::CANCEL)));
        Poll::Ready(())
    }

    fn push(&mut self, data: &[u8]) {
        let Some(chunks) = &mut self.chunks else {
            return self.release(data.len());
        };
        match chunks.back_mut() {
            _ if data.is_empty() => return,
            Some(last) if last.len() + data.len() <= CHUNK_BYTES_MAX => {
                last.extend_from_slice(data);
            }
            _ => chunks.push_back(data.to_vec()),
        }
        self.wake_reader();
    }

    fn finish(&mut self, end: Result<(), Reason>) {
        self.end = Some(end);
        self.wake_reader();
    }

    /// Lets the client send `bytes` more.
    fn release(&mut self, bytes: usize) {
        if bytes > 0 && !may_be_poisoned() {
            // fails only if h2 has already taken the window back
            let _ = self.stream.flow_control().release_capacity(bytes);
        }
    }

    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Http2Body {
    /// Returns the next chunk of up to 16 KiB, or `None` at the end.
    ///
    /// # Errors
    /// The stream was reset, with any reason, or the connection has ended.
    pub(super) fn poll_chunk(&mut self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, Reason>>> {
        let mut receiver = self.receiver.lock();
        if let Some(chunk) = receiver.chunks.as_mut().and_then(VecDeque::pop_front) {
            receiver.release(chunk.len());
            if let Some(bytes) = &mut self.declared_bytes {
                *bytes = bytes.saturating_sub(chunk.len() as u64);
            }
            return Poll::Ready(Some(Ok(chunk.into())));
        }
        let Some(end) = receiver.end else {
            receiver.reader = Some(cx.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(end.err().map(Err))
    }

    /// Returns whether the body is complete and has been read.
    pub(super) fn is_end_stream(&self) -> bool {
        let receiver = self.receiver.lock();
        receiver.end == Some(Ok(())) && receiver.chunks.as_ref().is_none_or(VecDeque::is_empty)
    }

    pub(super) fn declared_bytes(&self) -> Option<u64> {
        self.declared_bytes
    }
}

impl Drop for Http2Body {
    fn drop(&mut self) {
        let mut receiver = self.receiver.lock();
        let unread = receiver.chunks.take().unwrap_or_default();
        receiver.release(unread.iter().map(Vec::len).sum());
    }
}

/// After a panic of h2, each use of its connection panics too. During the unwinding, that would abort the process.
fn may_be_poisoned() -> bool {
    std::thread::panicking()
}

#[cfg(test)]
#[path = "http2_body_tests.rs"]
mod tests;
