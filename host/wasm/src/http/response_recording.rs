//! Sends the requests of a turn that may run again, and records their responses in the turn's journal.
//!
//! The host receives a response while the guest does something else. So it is usually recorded to its end when the turn has
//! its next effect. If the responses are too large for the journal, the guest reads the rest from the connection itself.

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
use super::response_replay::same_response;
use crate::journal::{BodyHasher, NewExchange, ResponseRecorder};
use crate::outgoing_http::ResponseHead;

/// Records one request and its response.
pub(super) struct ResponseRecording {
    exchange: NewExchange,
    /// The part of the request's body that was sent.
    sent: Arc<Mutex<BodyHasher>>,
}

impl ResponseRecording {
    pub(super) fn new(exchange: NewExchange) -> Self {
        Self {
            exchange,
            sent: Arc::default(),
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
        } = self;
        recorder.set_sent(sent.lock().prefix());
        let result = match earlier {
            None => result,
            Some(earlier) => same_response(result, earlier, recorder.journal()),
        };
        match result {
            Ok(response) => Ok(record(response, recorder)),
            Err(error) => {
                recorder.fail(&error);
                Err(error)
            }
        }
    }
}

/// Records a response while it arrives.
fn record((response, connection): ResponseHead, recorder: ResponseRecorder) -> ResponseHead {
    let (head, inner) = response.into_parts();
    recorder.begin(&head);
    let body = RecordedBody {
        inner,
        recorder: Some(recorder),
        is_recorded: true,
    };
    let (parts, received) = mpsc::unbounded_channel();
    let guest_body = GuestBody::new(received).boxed_unsync();
    let driver = async move {
        receive(body, parts).await;
        Box::into_pin(connection).await
    };
    (Response::from_parts(head, guest_body), Box::new(driver))
}

/// Receives a body for the guest, as long as the journal has space for it.
async fn receive(mut body: RecordedBody, guest: mpsc::UnboundedSender<ReceivedPart>) {
    while body.is_recorded {
        let Some(frame) = body.frame().await else {
            return;
        };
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

    use super::*;
    use crate::journal::{Journal, NextRequest};

    /// More frames of one byte than the journal has space for.
    const FRAMES: usize = 17_000;

    /// Returns the guest's body of a response, after the host has received as much as it does without the guest.
    async fn unread_body() -> WasiBody {
        let Ok(NextRequest::New(exchange)) = Journal::new([0; 32]).request(&[]) else {
            panic!("nothing is recorded")
        };
        let frames = (0..FRAMES).map(|_| Ok::<_, Error>(Frame::data(Bytes::from_static(b"x"))));
        let response = Response::new(StreamBody::new(stream::iter(frames)).boxed_unsync());
        let head: ResponseHead = (response, Box::new(std::future::ready(Ok(()))));
        let (response, driver) = record(head, exchange.recorder);
        Box::into_pin(driver).await.unwrap();
        response.into_body()
    }

    #[tokio::test]
    async fn guest_gets_the_whole_response_if_the_journal_is_full() {
        let body = unread_body().await;
        assert_eq!(body.collect().await.unwrap().to_bytes().len(), FRAMES);
    }
}
