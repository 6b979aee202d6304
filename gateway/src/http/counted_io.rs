//! Counts the bytes of a connection as they pass, detects HTTP/2, and applies the [`TrailerFilter`] to it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::trailer_filter::TrailerFilter;

/// The client connection preface of HTTP/2 (RFC 9113, section 3.4). No HTTP/1 request starts with it.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Byte counts of one connection.
#[derive(Debug, Default)]
pub(crate) struct ByteCounts {
    read: AtomicU64,
    written: AtomicU64,
    /// A write was blocked since the last call of [`Self::was_write_blocked`].
    was_write_blocked: AtomicBool,
    /// The last write was blocked.
    is_write_blocked: AtomicBool,
    /// Bytes of [`PREFACE`] that have been received, if the connection started with them.
    preface: AtomicUsize,
    rejected_trailers: AtomicUsize,
}

impl ByteCounts {
    pub(crate) fn read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// The requests that the [`TrailerFilter`] has rejected.
    pub(crate) fn rejected_trailers(&self) -> usize {
        self.rejected_trailers.load(Ordering::Relaxed)
    }

    pub(crate) fn is_http2(&self) -> bool {
        self.preface.load(Ordering::Relaxed) == PREFACE.len()
    }

    /// Returns whether the client has left data unread, so that a write was blocked, since the last call.
    pub(crate) fn was_write_blocked(&self) -> bool {
        // a write that is still blocked belongs to the next period too
        let is_blocked = self.is_write_blocked.load(Ordering::Relaxed);
        self.was_write_blocked.swap(is_blocked, Ordering::Relaxed) || is_blocked
    }

    /// Returns where the HTTP/2 frames begin in `bytes`, or `None` unless the connection uses HTTP/2.
    fn record_read(&self, bytes: &[u8]) -> Option<usize> {
        let read_before = self.read.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let matched = self.preface.load(Ordering::Relaxed);
        if matched as u64 == read_before && matched < PREFACE.len() {
            let equal = bytes
                .iter()
                .zip(&PREFACE[matched..])
                .take_while(|(byte, expected)| byte == expected);
            self.preface
                .store(matched + equal.count(), Ordering::Relaxed);
        }
        self.is_http2().then(|| PREFACE.len() - matched)
    }

    fn record_write(&self, polled: &Poll<io::Result<usize>>) {
        match polled {
            Poll::Ready(Ok(bytes)) => {
                self.written.fetch_add(*bytes as u64, Ordering::Relaxed);
                self.is_write_blocked.store(false, Ordering::Relaxed);
            }
            Poll::Ready(Err(_)) => {}
            Poll::Pending => {
                self.was_write_blocked.store(true, Ordering::Relaxed);
                self.is_write_blocked.store(true, Ordering::Relaxed);
            }
        }
    }
}

/// A stream that updates [`ByteCounts`].
pub(crate) struct CountedIo<S> {
    stream: S,
    counts: Arc<ByteCounts>,
    trailers: TrailerFilter,
}

impl<S> CountedIo<S> {
    pub(crate) fn new(stream: S, counts: Arc<ByteCounts>) -> Self {
        Self {
            stream,
            counts,
            trailers: TrailerFilter::default(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let bytes = &mut buffer.filled_mut()[before..];
        if !bytes.is_empty()
            && let Some(start) = self.counts.record_read(bytes)
        {
            let filtered = self.trailers.filter(&mut bytes[start..]);
            let rejected = filtered.inspect_err(|_| buffer.set_filled(before))?;
            let count = &self.counts.rejected_trailers;
            count.fetch_add(rejected, Ordering::Relaxed);
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.counts.record_write(&polled);
        polled
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.counts.record_write(&polled);
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    #[tokio::test]
    async fn passing_bytes_and_blocked_writes_are_counted() {
        let (near, mut far) = duplex(8);
        let counts = Arc::new(ByteCounts::default());
        let mut stream = CountedIo::new(near, counts.clone());
        far.write_all(b"PRI * H").await.unwrap();
        stream.read_exact(&mut [0; 7]).await.unwrap();
        assert_eq!(
            (counts.read(), counts.is_http2(), counts.was_write_blocked()),
            (7, false, false)
        );
        let mut sending = Box::pin(stream.write_all(b"0123456789"));
        assert!(futures::poll!(&mut sending).is_pending());
        assert_eq!(counts.written(), 8);
        assert!(
            counts.was_write_blocked() && counts.was_write_blocked(),
            "the write is still blocked"
        );
        far.read_exact(&mut [0; 8]).await.unwrap();
        sending.await.unwrap();
        assert_eq!((counts.written(), counts.was_write_blocked()), (10, true));
        assert!(
            !counts.was_write_blocked(),
            "nothing was blocked since the last call"
        );
    }

    #[test]
    fn frames_begin_after_the_preface() {
        let counts = ByteCounts::default();
        assert_eq!(counts.record_read(&PREFACE[..20]), None);
        assert_eq!(counts.record_read(b"\r\n\r\nframe"), Some(4));
        assert_eq!(counts.record_read(b"frame"), Some(0));
    }

    #[test]
    fn http2_is_detected_by_its_complete_preface() {
        let is_http2 = |pieces: &[&[u8]]| {
            let counts = ByteCounts::default();
            for piece in pieces {
                counts.record_read(piece);
            }
            counts.is_http2()
        };
        let longer = [PREFACE, b"more"].concat();
        assert!(is_http2(&[PREFACE]) && is_http2(&[&longer]) && is_http2(&[&longer, b"and more"]));
        assert!(
            is_http2(&[b"P", &PREFACE[1..7], &longer[7..]]),
            "it may arrive in pieces"
        );
        assert!(!is_http2(&[&PREFACE[..23]]));
        assert!(!is_http2(&[b"PRIX / HTTP/1.1\r\n", PREFACE]));
        assert!(!is_http2(&[b"PRI ", b"* HTTP/1.1\r\n", &PREFACE[4..]]));
    }
}
