//! Limits what the host reads from a server.
//!
//! hyper accepts any number of interim responses, and any padding after the size of a chunk. No
//! limit on headers or bodies sees these bytes. A TLS connection has these limits on both sides of
//! the decryption.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use oprc_types::limits::{HTTP_RESPONSE_WIRE_BYTES_MAX, KIB};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Other tasks run after this many bytes. hyper parses padding byte by byte, and yields only for a
/// frame.
const YIELD_BYTES: usize = 64 * KIB;
/// A smaller read counts as this many bytes towards the next yield. hyper can parse an incomplete
/// head again after each read.
const READ_COST_BYTES_MIN: usize = 4 * KIB;

/// A connection whose reads fail with [`ErrorKind::FileTooLarge`] beyond
/// [`HTTP_RESPONSE_WIRE_BYTES_MAX`].
///
/// It has no vectored writes, so hyper copies a request's body into one buffer. Otherwise hyper
/// would queue 16 frames, and each can be a small slice of a large buffer.
pub(super) struct LimitedStream<S> {
    inner: S,
    bytes: usize,
    /// The cost of the reads since the last yield.
    cost: usize,
}

impl<S> LimitedStream<S> {
    pub(super) fn new(inner: S) -> Self {
        Self {
            inner,
            bytes: 0,
            cost: 0,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.cost >= YIELD_BYTES {
            self.cost = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buf))?;
        let read = buf.filled().len() - before;
        self.bytes += read;
        self.cost += read.max(READ_COST_BYTES_MIN);
        if self.bytes > HTTP_RESPONSE_WIRE_BYTES_MAX {
            buf.set_filled(before); // a failed read returns no bytes
            return Poll::Ready(Err(ErrorKind::FileTooLarge.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, copy, sink};

    use super::*;

    #[tokio::test]
    async fn read_past_the_limit_fails() {
        let zeros = vec![0; HTTP_RESPONSE_WIRE_BYTES_MAX + 1];
        let read = async |bytes: &[u8]| copy(&mut LimitedStream::new(bytes), &mut sink()).await;
        read(&zeros[1..]).await.unwrap();
        let error = read(&zeros).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn other_tasks_run_between_large_reads() {
        let zeros = vec![0; 2 * YIELD_BYTES];
        let mut stream = LimitedStream::new(&zeros[..]);
        let mut buffer = vec![0; YIELD_BYTES];
        let is_ready = [(); 3].map(|()| stream.read(&mut buffer).now_or_never().is_some());
        assert_eq!(is_ready, [true, false, true]);
    }

    #[test]
    fn other_tasks_run_between_many_small_reads() {
        let mut stream = LimitedStream::new(&[0_u8; 100][..]);
        let reads = (0..100).take_while(|_| stream.read_u8().now_or_never().is_some());
        assert_eq!(reads.count(), YIELD_BYTES / READ_COST_BYTES_MIN);
    }
}
