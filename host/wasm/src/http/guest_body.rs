//! The body of a response, as the guest of a turn that may run again reads it.
//!
//! Such a guest must see the same in each run. A poll or a blocking read waits for the next part of a body, so its result
//! does not depend on time, or the journal records it ([`crate::instance::recorded_poll`]). A read that does not block finds
//! only what an earlier poll has fetched.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tokio::sync::mpsc;
use wasmtime_wasi_http::{Error, WasiBody};

/// Reads in a row that do not block and find nothing. After them, the guest seems to read without polls, and gets what has
/// arrived.
const EMPTY_READS_MAX: u32 = 1_000;

/// A part of a body that the host has received.
pub(super) enum ReceivedPart {
    Frame(Result<Frame<Bytes>, Error>),
    /// The guest reads the rest from the connection itself.
    Rest(WasiBody),
}

/// The body that the guest reads.
pub(super) struct GuestBody {
    received: mpsc::UnboundedReceiver<ReceivedPart>,
    rest: Option<WasiBody>,
    empty_reads: u32,
}

impl GuestBody {
    pub(super) fn new(received: mpsc::UnboundedReceiver<ReceivedPart>) -> Self {
        Self {
            received,
            rest: None,
            empty_reads: 0,
        }
    }
}

impl Body for GuestBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        // `wasmtime_wasi_http` reads without blocking by a waker that wakes no task. Only such a waker has no data.
        let is_blocking = !cx.waker().data().is_null();
        if !is_blocking && self.empty_reads < EMPTY_READS_MAX {
            self.empty_reads += 1;
            return Poll::Pending;
        }
        if self.rest.is_none() {
            match ready!(self.received.poll_recv(cx)) {
                None => return Poll::Ready(None),
                Some(ReceivedPart::Frame(frame)) => {
                    self.empty_reads = 0;
                    return Poll::Ready(Some(frame));
                }
                Some(ReceivedPart::Rest(rest)) => self.rest = Some(rest),
            }
        }
        let Some(rest) = &mut self.rest else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(rest).poll_frame(cx));
        self.empty_reads = 0;
        Poll::Ready(frame)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::task::Waker;

    use http_body_util::{BodyExt as _, Full};

    use super::*;

    /// A read that does not block.
    fn read(body: &mut GuestBody) -> Option<Bytes> {
        let mut cx = Context::from_waker(Waker::noop());
        match Pin::new(body).poll_frame(&mut cx) {
            Poll::Ready(Some(frame)) => Some(frame.unwrap().into_data().unwrap()),
            Poll::Ready(None) => panic!("the body has ended"),
            Poll::Pending => None,
        }
    }

    #[tokio::test]
    async fn read_that_does_not_block_finds_nothing_without_a_poll() {
        let (parts, received) = mpsc::unbounded_channel();
        let mut body = GuestBody::new(received);
        for text in ["a", "b"] {
            assert!(
                parts
                    .send(ReceivedPart::Frame(Ok(Frame::data(text.into()))))
                    .is_ok()
            );
        }
        assert_eq!(read(&mut body), None, "although a part has arrived");
        assert_eq!(
            body.frame().await.unwrap().unwrap().into_data().unwrap(),
            "a"
        );
        for _ in 0..EMPTY_READS_MAX {
            assert_eq!(read(&mut body), None);
        }
        assert_eq!(
            read(&mut body).unwrap(),
            "b",
            "a guest that never polls gets it, too"
        );
    }

    #[tokio::test]
    async fn rest_follows_the_received_parts() {
        let (parts, received) = mpsc::unbounded_channel();
        let rest = Full::new(Bytes::from_static(b"b"))
            .map_err(|never| match never {})
            .boxed_unsync();
        for part in [
            ReceivedPart::Frame(Ok(Frame::data("a".into()))),
            ReceivedPart::Rest(rest),
        ] {
            assert!(parts.send(part).is_ok());
        }
        assert_eq!(
            GuestBody::new(received).collect().await.unwrap().to_bytes(),
            "ab"
        );
    }
}
