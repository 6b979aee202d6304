//! Counts the bytes of a connection as they pass, detects HTTP/2, and passes its frames on in batches.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::http::frame_scanner::FrameScanner;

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
    is_flushed: AtomicBool,
    is_http2: AtomicBool,
    resets: AtomicUsize,
    headers_and_settings: AtomicU64,
    final_data_frames: AtomicU64,
    /// The cost of the frames that h2 can still get in this batch.
    batch_cost_left: AtomicUsize,
}

impl ByteCounts {
    pub(crate) fn read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    pub(crate) fn is_http2(&self) -> bool {
        self.is_http2.load(Ordering::Relaxed)
    }

    /// Returns the number of `RST_STREAM` frames that an HTTP/2 client has sent.
    pub(crate) fn resets(&self) -> usize {
        self.resets.load(Ordering::Relaxed)
    }

    /// Returns the number of `HEADERS` and `SETTINGS` frames that h2 has got.
    pub(crate) fn headers_and_settings(&self) -> u64 {
        self.headers_and_settings.load(Ordering::Relaxed)
    }

    /// Returns the number of `DATA` frames with `END_STREAM` that h2 has got.
    pub(crate) fn final_data_frames(&self) -> u64 {
        self.final_data_frames.load(Ordering::Relaxed)
    }

    /// Allows HTTP/2 frames up to `cost_max`. After these, each read is pending, and does not wake its task.
    pub(crate) fn start_batch(&self, cost_max: usize) {
        self.batch_cost_left.store(cost_max, Ordering::Relaxed);
    }

    /// Returns the unused part of the batch. At 0, the task has to arrange its next poll itself.
    pub(crate) fn batch_cost_left(&self) -> usize {
        self.batch_cost_left.load(Ordering::Relaxed)
    }

    /// Returns whether the last flush is complete, and no write has followed it.
    pub(crate) fn is_flushed(&self) -> bool {
        self.is_flushed.load(Ordering::Relaxed)
    }

    /// Returns whether the last write was blocked.
    pub(crate) fn is_write_blocked(&self) -> bool {
        self.is_write_blocked.load(Ordering::Relaxed)
    }

    /// Returns whether the client has left data unread, so that a write was blocked, since the last call.
    pub(crate) fn was_write_blocked(&self) -> bool {
        // a write that is still blocked belongs to the next period too
        let is_blocked = self.is_write_blocked();
        self.was_write_blocked.swap(is_blocked, Ordering::Relaxed) || is_blocked
    }

    fn record_write(&self, polled: &Poll<io::Result<usize>>) {
        self.is_flushed.store(false, Ordering::Relaxed);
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
    /// What [`Self::detect_http2`] has read. The next read returns it again.
    first_bytes: Bytes,
    /// What was read after the end of a batch. It is not scanned yet.
    held_bytes: Bytes,
    frame_scanner: FrameScanner,
}

impl<S: AsyncRead + Unpin> CountedIo<S> {
    pub(crate) fn new(stream: S, counts: Arc<ByteCounts>) -> Self {
        Self {
            stream,
            counts,
            first_bytes: Bytes::new(),
            held_bytes: Bytes::new(),
            frame_scanner: FrameScanner::default(),
        }
    }

    pub(crate) fn counts(&self) -> &Arc<ByteCounts> {
        &self.counts
    }

    /// Returns whether the client begins with the preface of HTTP/2. Call this before the first read.
    pub(crate) async fn detect_http2(&mut self) -> io::Result<bool> {
        let mut bytes = [0; PREFACE.len()];
        let mut length = 0;
        while length < PREFACE.len() && PREFACE.starts_with(&bytes[..length]) {
            match self.read(&mut bytes[length..]).await? {
                0 => break,
                read => length += read,
            }
        }
        self.first_bytes = Bytes::copy_from_slice(&bytes[..length]);
        let is_http2 = self.first_bytes == PREFACE;
        self.counts.is_http2.store(is_http2, Ordering::Relaxed);
        Ok(is_http2)
    }

    fn poll_stream(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let bytes = buffer.filled().len() - before;
        self.counts.read.fetch_add(bytes as u64, Ordering::Relaxed);
        polled
    }

    /// Reads HTTP/2 frames up to the end of the batch.
    fn poll_frames(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let cost_left = self.counts.batch_cost_left();
        if cost_left == 0 {
            return Poll::Pending;
        }
        let scanned = if self.held_bytes.is_empty() {
            let before = buffer.filled().len();
            ready!(self.poll_stream(cx, buffer))?;
            let bytes = &buffer.filled()[before..];
            let scanned = self.frame_scanner.scan(bytes, cost_left);
            self.held_bytes = Bytes::copy_from_slice(&bytes[scanned.bytes..]);
            buffer.set_filled(before + scanned.bytes);
            scanned
        } else {
            let length = self.held_bytes.len().min(buffer.remaining());
            let scanned = self
                .frame_scanner
                .scan(&self.held_bytes[..length], cost_left);
            buffer.put_slice(&self.held_bytes.split_to(scanned.bytes));
            scanned
        };
        let counts = &self.counts;
        counts.resets.fetch_add(scanned.resets, Ordering::Relaxed);
        counts
            .headers_and_settings
            .fetch_add(scanned.headers_and_settings, Ordering::Relaxed);
        counts
            .final_data_frames
            .fetch_add(scanned.final_data_frames, Ordering::Relaxed);
        counts
            .batch_cost_left
            .store(cost_left.saturating_sub(scanned.cost), Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.first_bytes.is_empty() {
            let length = self.first_bytes.len().min(buffer.remaining());
            buffer.put_slice(&self.first_bytes.split_to(length));
            return Poll::Ready(Ok(()));
        }
        if self.counts.is_http2() {
            self.poll_frames(cx, buffer)
        } else {
            self.poll_stream(cx, buffer)
        }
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
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        let is_flushed = polled.is_ready();
        self.counts.is_flushed.store(is_flushed, Ordering::Relaxed);
        polled
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::http::frame_scanner::COSTLY_FRAME_COST;
    use tokio::io::{AsyncWriteExt as _, duplex};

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

    #[tokio::test]
    async fn costly_frames_pass_in_batches_and_no_byte_is_lost() {
        let empty_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let sent = [PREFACE, &empty_settings.repeat(70)[..]].concat();
        let counts = Arc::new(ByteCounts::default());
        let mut stream = CountedIo::new(&sent[..], counts.clone());
        assert!(stream.detect_http2().await.unwrap());
        let mut received = Vec::new();
        let mut reading = Box::pin(stream.read_to_end(&mut received));
        for frames in [0, 32, 64] {
            assert!(futures::poll!(&mut reading).is_pending());
            assert_eq!(counts.headers_and_settings(), frames);
            counts.start_batch(32 * COSTLY_FRAME_COST);
        }
        reading.await.unwrap();
        assert_eq!(received, sent);
    }

    #[tokio::test]
    async fn http2_is_detected_by_its_complete_preface_and_no_byte_is_lost() {
        let longer = [PREFACE, b"more"].concat();
        let cases: [(&[u8], bool); 5] = [
            (PREFACE, true),
            (&longer, true),
            (&PREFACE[..23], false),
            (b"PRI * HTTP/1.1\r\nhost: example.com\r\n", false),
            (b"", false),
        ];
        for (sent, is_http2) in cases {
            for split in 0..=sent.len() {
                let pieces = sent[..split].chain(&sent[split..]);
                let mut stream = CountedIo::new(pieces, Arc::default());
                assert_eq!(stream.detect_http2().await.unwrap(), is_http2);
                stream.counts().start_batch(usize::MAX);
                let mut received = Vec::new();
                stream.read_to_end(&mut received).await.unwrap();
                assert_eq!(received, sent);
                let counts = stream.counts();
                assert_eq!(
                    (counts.read(), counts.is_http2()),
                    (sent.len() as u64, is_http2)
                );
            }
        }
    }
}
