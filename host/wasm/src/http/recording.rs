//! Gives each run of a durable turn the same HTTP responses: [`Recording`] puts a response into the
//! turn's journal, and [`replay`] answers a later run from there.
//!
//! The host receives a response while the guest does something else. So it is usually recorded to
//! its end when the turn has its next effect. If the responses are too large for the journal, the
//! guest reads the rest from the connection itself. A replay requests such a response again, and
//! compares it with the recorded digest.

use std::future::{pending, ready};
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::{Response, StatusCode};
use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use wasmtime_wasi_http::{Error, WasiBody};

use super::exchange::ResponseHead;
use crate::journal::{
    BodyComparison, BodyHasher, ResponseJournal, ResponseRecord, ResponseRecorder,
};

/// Reads in a row that do not block and find nothing. After them, the guest seems to read without
/// polls, and gets what has arrived.
const EMPTY_READS_MAX: u32 = 1_000;

type FrameResult = Result<Frame<Bytes>, Error>;

/// Reads the bodies of requests that are not sent. A guest may still write one when it gets the
/// response, and its writes must not fail then. Ends with the turn.
pub(super) type BodySink = Arc<Mutex<JoinSet<()>>>;

/// Records one request and its response.
pub(super) struct Recording {
    recorder: ResponseRecorder,
    /// The response of an earlier run, if only its digest is recorded. This response must begin as
    /// that one.
    earlier: Option<(BodyComparison, ResponseRecord)>,
    /// The part of the request's body that was sent.
    sent: Arc<Mutex<BodyHasher>>,
    /// All that was read of the response is in the journal.
    is_recorded: bool,
}

impl Recording {
    pub(super) fn new(recorder: ResponseRecorder, earlier: Option<ResponseRecord>) -> Self {
        let digest = earlier.as_ref().and_then(|record| record.digest.clone());
        Self {
            recorder,
            earlier: digest.map(BodyComparison::new).zip(earlier),
            sent: Arc::default(),
            is_recorded: true,
        }
    }

    /// Returns a body for the request that records what is sent of it.
    pub(super) fn request_body(&self, body: WasiBody) -> WasiBody {
        let sent = self.sent.clone();
        WasiBody::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                sent.lock().add(data);
            }
            frame
        }))
    }

    /// Records the result of the request, and returns what the guest gets.
    ///
    /// # Errors
    /// That of the request; `InternalError` if the run must fail, because an earlier one got
    /// another response.
    pub(super) fn response(
        mut self,
        result: Result<ResponseHead, Error>,
    ) -> Result<ResponseHead, Error> {
        self.recorder.set_sent(self.sent.lock().prefix());
        let result = match &mut self.earlier {
            None => result,
            Some((_, earlier)) => same_head(result, earlier)
                .map_err(|problem| fail_run(self.recorder.journal(), problem)),
        };
        let (response, connection) = result.inspect_err(|error| self.recorder.fail(error))?;
        let (head, body) = response.into_parts();
        self.recorder.begin(&head);
        let (guest, mut received) = mpsc::unbounded_channel(); // the limit of the journal bounds it
        let driver = async move {
            self.receive(body, guest).await;
            Box::into_pin(connection).await
        };
        let body = guest_body(stream::poll_fn(move |cx| received.poll_recv(cx)).flatten());
        Ok((Response::from_parts(head, body), Box::new(driver)))
    }

    /// Receives a body ahead of the guest, as long as the journal has space for it. Then hands the
    /// unread rest to the guest.
    ///
    /// Ends as soon as the guest drops the body, which frees the request's permit and connection.
    /// With WASI 0.3, nothing else cancels this future before the run ends.
    async fn receive(
        mut self,
        mut body: WasiBody,
        guest: mpsc::UnboundedSender<BoxStream<'static, FrameResult>>,
    ) {
        while self.is_recorded {
            let frame = tokio::select! {
                biased;
                frame = self.next_frame(&mut body) => frame,
                () = guest.closed() => None,
            };
            let Some(frame) = frame else {
                return;
            };
            let is_last = frame.is_err();
            if guest.send(stream::iter([frame]).boxed()).is_err() || is_last {
                return;
            }
        }
        let rest = stream::unfold((self, body), |(mut recording, mut body)| async move {
            Some((recording.next_frame(&mut body).await?, (recording, body)))
        });
        drop(guest.send(rest.boxed())); // the guest may have dropped the response
    }

    /// Reads and records the next frame of the response.
    async fn next_frame(&mut self, body: &mut WasiBody) -> Option<FrameResult> {
        let frame = match &mut self.earlier {
            None => body.frame().await,
            Some((comparison, earlier)) => same_frame(body, comparison, earlier)
                .await
                .unwrap_or_else(|problem| Some(Err(fail_run(self.recorder.journal(), problem)))),
        };
        match &frame {
            Some(Ok(frame)) => self.is_recorded = self.recorder.add(frame),
            Some(Err(error)) => self.recorder.fail(error),
            None => self.recorder.complete(),
        }
        frame
    }
}

/// Checks the status of a response that was requested again. It gets the earlier headers, because
/// some always differ, like `Date`.
fn same_head(
    result: Result<ResponseHead, Error>,
    earlier: &mut ResponseRecord,
) -> Result<ResponseHead, Problem> {
    let (mut response, connection) = result.map_err(|error| no_response(&error))?;
    if u32::from(response.status().as_u16()) != earlier.status {
        return Err(other_response());
    }
    *response.headers_mut() = earlier.headers.take().unwrap_or_default().into_map();
    Ok((response, connection))
}

/// Reads the next frame of a response that was requested again. If the earlier body ended or broke
/// off, so does this one, at the same byte.
async fn same_frame(
    body: &mut WasiBody,
    comparison: &mut BodyComparison,
    earlier: &mut ResponseRecord,
) -> Result<Option<FrameResult>, Problem> {
    let missing = comparison.missing();
    if let Some(failure) = earlier.failure.take_if(|_| missing == 0) {
        return Ok(Some(Err(failure.into_error())));
    }
    match body.frame().await {
        Some(Ok(frame)) if frame.is_data() => {
            let mut data = frame.into_data().unwrap_or_default();
            if !comparison.add(&data) || (earlier.is_complete && data.len() > missing) {
                return Err(other_response());
            }
            if earlier.failure.is_some() {
                data.truncate(missing);
            }
            Ok(Some(Ok(Frame::data(data))))
        }
        end if missing == 0 => Ok(end),
        Some(Err(error)) => Err(no_response(&error)),
        _ => Err(other_response()),
    }
}

/// Answers a request from the journal, without sending it. `body` is that of the request.
///
/// # Errors
/// The recorded error; `InternalError` if the run must fail, because the earlier one sent another
/// body.
pub(super) async fn replay(
    mut body: WasiBody,
    record: ResponseRecord,
    journal: Arc<ResponseJournal>,
    sink: BodySink,
) -> Result<ResponseHead, Error> {
    let mut sent = BodyComparison::new(record.sent);
    while sent.missing() > 0 {
        let data = match body.frame().await {
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            Some(Err(_)) | None => return Err(fail_run(&journal, other_request())),
        };
        if !sent.add(&data) {
            return Err(fail_run(&journal, other_request()));
        }
    }
    let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
    sink.lock().spawn(discard);
    let Some(headers) = record.headers else {
        return match record.failure {
            Some(error) => Err(error.into_error()),
            None => pending().await, // until the guest cancels the request, as it did before
        };
    };
    let trailers = record.trailers.map(|map| Frame::trailers(map.into_map()));
    let failure = record.failure.map(|error| Err(error.into_error()));
    let frames = record.body.into_iter().map(Frame::data).chain(trailers);
    let mut response = Response::new(guest_body(stream::iter(frames.map(Ok).chain(failure))));
    *response.status_mut() = StatusCode::from_u16(record.status as u16).unwrap_or_default();
    *response.headers_mut() = headers.into_map();
    Ok((response, Box::new(ready(Ok(())))))
}

/// Returns the body of a response as the guest reads it.
///
/// The guest must see the same in each run. A poll or a blocking read waits for the next part of a
/// body, so its result does not depend on time, or the journal records it. A read that does not
/// block finds only what an earlier poll has fetched.
fn guest_body(frames: impl Stream<Item = FrameResult> + Send + Unpin + 'static) -> WasiBody {
    let mut frames = frames.fuse();
    let mut empty_reads = 0;
    WasiBody::new(StreamBody::new(stream::poll_fn(move |cx| {
        // `wasmtime_wasi_http` reads without blocking by a waker that wakes no task. Only such a
        // waker has no data.
        let is_blocking = !cx.waker().data().is_null();
        if !is_blocking && empty_reads < EMPTY_READS_MAX {
            empty_reads += 1;
            return Poll::Pending;
        }
        let frame = std::task::ready!(frames.poll_next_unpin(cx));
        Poll::Ready(frame.inspect(|_| empty_reads = 0))
    })))
}

/// Makes the run fail with `problem`, and lets it have no further effects. Returns the error that
/// its guest gets.
pub(super) fn fail_run(journal: &ResponseJournal, problem: Problem) -> Error {
    let error = Error::InternalError(Some(problem.detail.clone()));
    journal.fail_run(problem);
    error
}

fn other_request() -> Problem {
    let detail = "an earlier run of this turn sent another body with an HTTP request";
    Problem::new(Code::NondeterministicReplay, detail)
}

fn other_response() -> Problem {
    let detail = "an HTTP response that was too large or too slow to be recorded was requested again, and is another one now";
    Problem::new(Code::NondeterministicReplay, detail)
}

/// This problem lets the turn be retried: the server may answer a later run.
fn no_response(error: &Error) -> Problem {
    let detail =
        format!("an HTTP response that is not recorded could not be requested again: {error}");
    Problem::new(Code::CallTimeout, detail)
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use hyper::body::Body as _;

    use super::*;
    use crate::journal::{Journal, NextRequest};

    /// More frames of one byte than the journal has space for.
    const FRAMES: usize = 17_000;

    /// Returns the guest's body of a response, after the host has received as much as it does
    /// without the guest.
    async fn unread_body() -> WasiBody {
        let Ok(NextRequest::New(recorder, None)) = Journal::new([0; 32]).request(&[]) else {
            panic!("nothing is recorded")
        };
        let frames = (0..FRAMES).map(|_| Ok::<_, Error>(Frame::data(Bytes::from_static(b"x"))));
        let response = Response::new(StreamBody::new(stream::iter(frames)).boxed_unsync());
        let head: ResponseHead = (response, Box::new(std::future::ready(Ok(()))));
        let (response, driver) = Recording::new(recorder, None).response(Ok(head)).unwrap();
        Box::into_pin(driver).await.unwrap();
        response.into_body()
    }

    #[tokio::test]
    async fn guest_gets_the_whole_response_if_the_journal_is_full() {
        let body = unread_body().await;
        assert_eq!(body.collect().await.unwrap().to_bytes().len(), FRAMES);
    }

    #[tokio::test]
    async fn driver_ends_when_the_guest_drops_a_response_that_has_stalled() {
        let Ok(NextRequest::New(recorder, None)) = Journal::new([0; 32]).request(&[]) else {
            panic!("nothing is recorded")
        };
        let body = StreamBody::new(stream::pending::<FrameResult>());
        let head: ResponseHead = (Response::new(body.boxed_unsync()), Box::new(ready(Ok(()))));
        let (response, driver) = Recording::new(recorder, None).response(Ok(head)).unwrap();
        let mut driver = Box::into_pin(driver);
        assert!(futures::poll!(&mut driver).is_pending());
        drop(response);
        assert!(futures::poll!(&mut driver).is_ready());
    }

    /// A read that does not block.
    fn read(body: &mut WasiBody) -> Option<Bytes> {
        let mut cx = Context::from_waker(Waker::noop());
        match Pin::new(body).poll_frame(&mut cx) {
            Poll::Ready(Some(frame)) => Some(frame.unwrap().into_data().unwrap()),
            Poll::Ready(None) => panic!("the body has ended"),
            Poll::Pending => None,
        }
    }

    #[tokio::test]
    async fn read_that_does_not_block_finds_nothing_without_a_poll() {
        let frames = ["a", "b"].map(|text| Ok(Frame::data(text.into())));
        let mut body = guest_body(stream::iter(frames));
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
}
