//! Gives a later run of a turn the responses that an earlier one got.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame};
use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use wasmtime_wasi_http::{Error, WasiBody};

use super::guest_body::{GuestBody, ReceivedPart};
use crate::journal::{
    BodyComparison, HttpError, PartialResponse, RecordedExchange, RecordedOutcome, ResponseJournal,
    WholeResponse,
};
use crate::outgoing_http::ResponseHead;

/// Reads the bodies of requests that are not sent. A guest may still write one when it gets the response, and its writes
/// must not fail then. Ends with the turn.
#[derive(Clone, Default)]
pub(super) struct BodySink(Arc<Mutex<JoinSet<()>>>);

impl BodySink {
    fn read(&self, mut body: WasiBody) {
        self.0
            .lock()
            .spawn(async move { while let Some(Ok(_)) = body.frame().await {} });
    }
}

/// Answers a request from the journal, without sending it. `body` is that of the request.
///
/// # Errors
/// The recorded error; `InternalError` if the run must fail, because the earlier one sent another body.
pub(super) async fn replay(
    mut body: WasiBody,
    recorded: RecordedExchange,
    journal: Arc<ResponseJournal>,
    sink: BodySink,
) -> Result<ResponseHead, Error> {
    let RecordedExchange { sent, outcome } = recorded;
    let mut sent = BodyComparison::new(sent);
    while sent.missing() > 0 {
        let data = match body.frame().await {
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            Some(Err(_)) | None => return Err(fail_run(&journal, other_request())),
        };
        if !sent.add(&data) {
            return Err(fail_run(&journal, other_request()));
        }
    }
    sink.read(body);
    match outcome {
        RecordedOutcome::GivenUp => std::future::pending().await,
        RecordedOutcome::Failed(error) => Err(error.into_error()),
        RecordedOutcome::Response(response) => Ok(whole_response(response)),
    }
}

fn whole_response(response: WholeResponse) -> ResponseHead {
    let WholeResponse {
        head,
        body,
        trailers,
        failure,
    } = response;
    let data = body.into_iter().map(|part| Ok(Frame::data(part)));
    let trailers = trailers.map(|trailers| Ok(Frame::trailers(trailers.into_map())));
    let failure = failure.map(|error| Err(error.into_error()));
    let (parts, received) = mpsc::unbounded_channel();
    for frame in data.chain(trailers).chain(failure) {
        drop(parts.send(ReceivedPart::Frame(frame))); // `received` exists
    }
    let response = head.into_response(GuestBody::new(received).boxed_unsync());
    (response, Box::new(std::future::ready(Ok(()))))
}

/// Continues a run that got the response `earlier`, which is not recorded as a whole. `result` is what came of the same
/// request in this run.
///
/// # Errors
/// `InternalError`: the run must fail, because it did not get the same response.
pub(super) fn same_response(
    result: Result<ResponseHead, Error>,
    earlier: PartialResponse,
    journal: &Arc<ResponseJournal>,
) -> Result<ResponseHead, Error> {
    let (response, driver) = match result {
        Ok(response) => response,
        Err(error) => return Err(fail_run(journal, no_response(&error))),
    };
    let PartialResponse {
        head,
        body,
        has_ended,
        failure,
    } = earlier;
    if !head.has_status(response.status()) {
        return Err(fail_run(journal, other_response()));
    }
    let inner = response.into_body();
    let body = SameBody {
        inner,
        earlier: BodyComparison::new(body),
        has_ended,
        failure,
        journal: journal.clone(),
    };
    Ok((head.into_response(body.boxed_unsync()), driver))
}

/// The body of a response that was requested again. It must begin as the earlier one.
struct SameBody {
    inner: WasiBody,
    earlier: BodyComparison,
    /// The earlier body ended after the part that is compared.
    has_ended: bool,
    /// The earlier body broke off after this part.
    failure: Option<HttpError>,
    journal: Arc<ResponseJournal>,
}

impl SameBody {
    /// Checks the next part, and returns what the guest gets of it.
    fn check(&mut self, mut data: Bytes) -> Result<Bytes, Problem> {
        let missing = usize::try_from(self.earlier.missing()).unwrap_or(usize::MAX);
        let is_longer = data.len() > missing;
        if !self.earlier.add(&data) || (is_longer && self.has_ended) {
            return Err(other_response());
        }
        if is_longer && self.failure.is_some() {
            data.truncate(missing);
        }
        Ok(data)
    }
}

impl Body for SameBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if self.earlier.missing() == 0
            && let Some(failure) = self.failure.take()
        {
            return Poll::Ready(Some(Err(failure.into_error())));
        }
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        let is_same = self.earlier.missing() == 0;
        let checked = match frame {
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) => self.check(data).map(|data| Some(Ok(Frame::data(data)))),
                Err(trailers) if is_same => Ok(Some(Ok(trailers))),
                Err(_) => Err(other_response()),
            },
            Some(Err(error)) if !is_same => Err(no_response(&error)),
            None if !is_same => Err(other_response()),
            end => Ok(end),
        };
        Poll::Ready(checked.unwrap_or_else(|problem| Some(Err(fail_run(&self.journal, problem)))))
    }
}

/// Makes the run fail with `problem`, and lets it have no further effects. Returns the error that its guest gets.
pub(super) fn fail_run(journal: &ResponseJournal, problem: Problem) -> Error {
    let error = Error::InternalError(Some(problem.detail.clone()));
    journal.fail_run(problem);
    error
}

fn other_request() -> Problem {
    let detail = "an earlier run of this turn sent another body with an HTTP request";
    Problem::new(Code::NondeterministicRerun, detail)
}

fn other_response() -> Problem {
    let detail = "an HTTP response that was too large or too slow to be recorded was requested again, and is another one now";
    Problem::new(Code::NondeterministicRerun, detail)
}

/// The response may be the same later.
fn no_response(error: &Error) -> Problem {
    let detail =
        format!("an HTTP response that is not recorded could not be requested again: {error}");
    Problem::new(Code::CallTimeout, detail)
}
