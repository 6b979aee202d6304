//! Sends the requests of a turn that may run again, and records their responses in the turn's journal.
//!
//! The host receives a response while the guest does something else. So it is usually recorded to its end when the turn has
//! its next effect. If the responses are too large for the journal, the guest reads the rest from the connection itself. It
//! also does so if its class has no memory for more frames.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use hyper::{Request, Response};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use wasmtime_wasi_http::{Error, WasiBody};

use super::guest_body::{GuestBody, ReceivedPart};
use super::open_requests::with_guard;
use super::response_replay::same_response;
use crate::journal::{BodyHasher, NewExchange, ResponseRecorder};
use crate::outgoing_http::ResponseHead;
use crate::wasm::buffer_memory::BufferMemory;

/// Counted for each frame in addition to its data: its slots in the guest's queue and in the journal, and its allocations.
const FRAME_OVERHEAD_BYTES: usize = 256;

/// Records one request and its response.
pub(super) struct ResponseRecording {
    exchange: NewExchange,
    /// The part of the request's body that was sent.
    sent: Arc<Mutex<BodyHasher>>,
    /// For the frames that the host receives ahead of the guest.
    memory: BufferMemory,
}

impl ResponseRecording {
    pub(super) fn new(exchange: NewExchange, memory: BufferMemory) -> Self {
        Self {
            exchange,
            sent: Arc::default(),
            memory,
        }
    }

    /// Returns the request with a body that records what is sent of it.
    pub(super) fn request(&self, request: Request<WasiBody>) -> Request<WasiBody> {
        request.map(|inner| {
            SentBody {
                inner,
                sent: self.sent.clone(),
            }
            .boxed_unsync()
        })
    }

    /// Records the result of the request, and returns what the guest gets.
    ///
    /// # Errors
    /// That of the request; `InternalError` if the run must fail, because an earlier one got another response.
    pub(super) fn response(
        self,
        result: Result<ResponseHead, Error>,
    ) -> Result<ResponseHead, Error> {
        let Self {
            exchange: NewExchange { recorder, earlier },
            sent,
            memory,
        } = self;
        recorder.set_sent(sent.lock().prefix());
        let result = match earlier {
            None => result,
            Some(earlier) => same_response(result, earlier, recorder.journal()),
        };
        match result {
            Ok(response) => Ok(record(response, recorder, memory)),
            Err(error) => {
                recorder.fail(&error);
                Err(error)
            }
        }
    }
}

/// Records a response while it arrives.
fn record(
    (response, connection): ResponseHead,
    recorder: ResponseRecorder,
    memory: BufferMemory,
) -> ResponseHead {
    let (head, inner) = response.into_parts();
    recorder.begin(&head);
    let body = RecordedBody {
        inner,
        recorder: Some(recorder),
        is_recorded: true,
    };
    let (parts, received) = mpsc::unbounded_channel();
    // The journal frees the space of a response that is too large, but the guest's queue still has its frames.
    let memory = Arc::new(Mutex::new(memory));
    let guest_body = with_guard(GuestBody::new(received).boxed_unsync(), Arc::clone(&memory));
    let driver = async move {
        receive(body, parts, memory).await;
        Box::into_pin(connection).await
    };
    (Response::from_parts(head, guest_body), Box::new(driver))
}

/// Receives a body for the guest, as long as the journal has space and the class has memory for it.
async fn receive(
    mut body: RecordedBody,
    guest: mpsc::UnboundedSender<ReceivedPart>,
    memory: Arc<Mutex<BufferMemory>>,
) {
    let mut bytes = 0;
    while body.is_recorded && memory.lock().reserve(bytes).is_ok() {
        let Some(frame) = body.frame().await else {
            return;
        };
        let data = frame.as_ref().ok().and_then(Frame::data_ref);
        bytes += data.map_or(0, Bytes::len) + FRAME_OVERHEAD_BYTES;
        let is_last = frame.is_err();
        if guest.send(ReceivedPart::Frame(frame)).is_err() || is_last {
            return;
        }
    }
    drop(guest.send(ReceivedPart::Rest(body.boxed_unsync()))); // the guest may have dropped the response
}

/// The body of a response, which is recorded while it is read.
struct RecordedBody {
    inner: WasiBody,
    /// `None` after its end.
    recorder: Option<ResponseRecorder>,
    /// All that was read is in the journal.
    is_recorded: bool,
}

impl Body for RecordedBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        match (&frame, self.recorder.take()) {
            (Some(Ok(frame)), Some(recorder)) => {
                self.is_recorded = recorder.add(frame);
                self.recorder = Some(recorder);
            }
            (Some(Err(error)), Some(recorder)) => recorder.fail(error),
            (None, Some(recorder)) => recorder.complete(),
            (_, None) => {}
        }
        Poll::Ready(frame)
    }
}

/// The body of a request, which is hashed while it is sent.
struct SentBody {
    inner: WasiBody,
    sent: Arc<Mutex<BodyHasher>>,
}

impl Body for SentBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.sent.lock().add(data);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use http_body_util::StreamBody;
    use oprc_types::limits::MIB;

    use super::*;
    use crate::fairness::{FairPool, Shareholder};
    use crate::journal::{Journal, NextRequest};

    /// More frames of one byte than the journal has space for.
    const FRAMES: usize = 17_000;

    /// Returns the guest's body of a response, after the host has received as much as it does without the guest.
    async fn unread_body(pool: &FairPool) -> WasiBody {
        let Ok(NextRequest::New(exchange)) = Journal::new([0; 32]).request(&[]) else {
            panic!("nothing is recorded")
        };
        let frames = (0..FRAMES).map(|_| Ok::<_, Error>(Frame::data(Bytes::from_static(b"x"))));
        let response = Response::new(StreamBody::new(stream::iter(frames)).boxed_unsync());
        let head: ResponseHead = (response, Box::new(std::future::ready(Ok(()))));
        let memory = BufferMemory::new(pool.share(Shareholder::class("A"), 0));
        let (response, driver) = record(head, exchange.recorder, memory);
        Box::into_pin(driver).await.unwrap();
        response.into_body()
    }

    #[tokio::test]
    async fn unread_frames_count_although_the_journal_has_dropped_them() {
        let pool = FairPool::new(64 * MIB);
        let body = unread_body(&pool).await;
        assert!(pool.usage().in_use > 16_000 * size_of::<ReceivedPart>());
        drop(body);
        assert_eq!(pool.usage().in_use, 0);
    }

    #[tokio::test]
    async fn guest_of_a_class_without_memory_gets_the_whole_response() {
        let body = unread_body(&FairPool::new(1)).await;
        assert_eq!(body.collect().await.unwrap().to_bytes().len(), FRAMES);
    }
}
