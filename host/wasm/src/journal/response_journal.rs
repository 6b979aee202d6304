//! Records the outcomes of a turn's HTTP requests, and gives a later run the same ones.
//!
//! A response is recorded while it arrives, up to [a limit](super::response_limits) for all responses of the turn. Of the body of
//! a larger one only the digest is recorded. A later run then requests it again, and its body must be the same. The same
//! applies to a response that had not ended when the turn had its last effect.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Frame;
use hyper::http::response::Parts;
use oprc_types::error::Problem;
use oprc_types::limits::HTTP_RECORDED_REQUESTS_MAX;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use wasmtime_wasi_http::Error;

use super::body_digest::BodyPrefix;
use super::http_error::HttpError;
use super::receiving_response::{ExchangeEnd, Receiving};
use super::request_fingerprint::other_question;
use super::response_limits::{PartialRecords, count, memory_bytes, too_many_requests, unrecorded};
use super::response_record::{
    PartialResponse, RecordedHead, RequestOutcome, ResponseRecord, WholeResponse,
};

/// How long an effect waits for the end of responses that have begun to arrive. Each response delays a turn only once.
const REST_WAIT_MAX: Duration = Duration::from_millis(500);

/// The outcomes of one turn's requests.
#[derive(Default)]
pub struct ResponseJournal {
    state: Mutex<State>,
    /// Notified when a response no longer has to be waited for.
    received: Notify,
}

#[derive(Default)]
struct State {
    /// Outcomes that an earlier run got, by the number of the request.
    recorded: BTreeMap<u32, ResponseRecord>,
    /// Number of requests of this run.
    requests: u32,
    /// Requests of this run whose outcome is not stored yet, by number.
    new: BTreeMap<u32, Exchange>,
    /// Counted towards the limit by [`count`].
    bytes: usize,
    partial: PartialRecords,
    /// Why the run cannot be the same turn.
    failure: Option<Problem>,
    /// The guest no longer runs.
    has_ended: bool,
}

/// A request of this run.
struct Exchange {
    request: Bytes,
    sent: BodyPrefix,
    progress: Progress,
}

enum Progress {
    /// There is no response yet.
    Sent,
    Receiving(Receiving),
    Ended(RequestOutcome),
}

/// What the journal knows about the next request of a run.
pub enum NextRequest {
    /// An earlier run got this outcome. The request must not be sent again.
    Recorded(RecordedExchange),
    /// The request must be sent.
    New(NewExchange),
}

/// A request whose outcome is recorded.
pub struct RecordedExchange {
    /// What the earlier run had sent of the request's body.
    pub sent: BodyPrefix,
    pub outcome: RecordedOutcome,
}

/// What an earlier run got for a request.
pub enum RecordedOutcome {
    /// It did not wait for the response.
    GivenUp,
    Failed(HttpError),
    Response(WholeResponse),
}

/// A request whose outcome is to be recorded.
pub struct NewExchange {
    pub(crate) recorder: ResponseRecorder,
    /// An earlier run has got a response. This one must be the same.
    pub earlier: Option<PartialResponse>,
}

/// Records the outcome of one request. If it is dropped before, the guest has given up the request.
pub(crate) struct ResponseRecorder {
    journal: Arc<ResponseJournal>,
    number: u32,
}

impl ResponseJournal {
    /// The journal of a run that repeats an earlier one with these records.
    pub(super) fn replay(records: Vec<ResponseRecord>) -> Self {
        let partial = PartialRecords::of(&records);
        // A later record of a request replaces an earlier one.
        let recorded: BTreeMap<_, _> = records
            .into_iter()
            .map(|record| (record.number, record))
            .collect();
        let bytes = recorded.values().map(ResponseRecord::bytes).sum();
        Self {
            state: Mutex::new(State {
                recorded,
                bytes,
                partial,
                ..State::default()
            }),
            received: Notify::new(),
        }
    }

    /// Numbers the next request of the run, and looks for its recorded outcome. `request` identifies it.
    ///
    /// # Errors
    /// `nondeterministic-rerun` if an earlier run sent another request in its place, or if its outcome could not be
    /// recorded. `write-limit` after [`HTTP_RECORDED_REQUESTS_MAX`] requests.
    pub(super) fn next(self: &Arc<Self>, request: Bytes) -> Result<NextRequest, Problem> {
        let mut state = self.state.lock();
        let number = state.requests;
        if number as usize >= HTTP_RECORDED_REQUESTS_MAX {
            return Err(too_many_requests());
        }
        state.requests += 1;
        let earlier = match state.recorded.remove(&number) {
            None => None,
            Some(record) if record.request != request => return Err(other_question()),
            Some(ResponseRecord { sent, outcome, .. }) => {
                let recorded =
                    |outcome| Ok(NextRequest::Recorded(RecordedExchange { sent, outcome }));
                match outcome {
                    Some(RequestOutcome::GivenUp(())) => return recorded(RecordedOutcome::GivenUp),
                    Some(RequestOutcome::Failed(error)) => {
                        return recorded(RecordedOutcome::Failed(error));
                    }
                    Some(RequestOutcome::Whole(response)) => {
                        return recorded(RecordedOutcome::Response(response));
                    }
                    Some(RequestOutcome::Partial(response)) => Some(response),
                    Some(RequestOutcome::Unrecorded(())) => return Err(unrecorded()),
                    None => None,
                }
            }
        };
        let exchange = Exchange {
            request,
            sent: BodyPrefix::default(),
            progress: Progress::Sent,
        };
        state.new.insert(number, exchange);
        drop(state);
        let recorder = ResponseRecorder {
            journal: self.clone(),
            number,
        };
        Ok(NextRequest::New(NewExchange { recorder, earlier }))
    }

    /// Takes the outcomes that are not stored yet. Of a response that has not ended, the digest of what has arrived.
    pub(super) fn take_new(&self) -> Vec<ResponseRecord> {
        let mut taken = Vec::new();
        let State { new, partial, .. } = &mut *self.state.lock();
        new.retain(|&number, exchange| {
            let outcome = match &mut exchange.progress {
                Progress::Receiving(receiving) => match receiving.take_new(partial) {
                    Some(outcome) => outcome,
                    None => return true,
                },
                Progress::Sent => return true,
                Progress::Ended(outcome) => {
                    partial.limit(std::mem::replace(outcome, RequestOutcome::GivenUp(())))
                }
            };
            let Exchange {
                request,
                sent,
                progress,
            } = exchange;
            let request = request.clone();
            let sent = sent.clone();
            taken.push(ResponseRecord {
                number,
                request,
                sent,
                outcome: Some(outcome),
            });
            !matches!(progress, Progress::Ended(_))
        });
        taken
    }

    /// The approximate size in memory. Stored outcomes still count: the hold has them.
    pub(super) fn bytes(&self) -> usize {
        let state = self.state.lock();
        let requests = state.requests as usize + state.recorded.len();
        memory_bytes(requests, state.bytes + state.partial.bytes())
    }

    /// Whether the run has sent every request that an earlier run sent.
    pub(super) fn is_repeated(&self) -> bool {
        self.state.lock().recorded.is_empty()
    }

    /// Waits until the responses that have begun to arrive are recorded to their end, so that a later run need not request
    /// them again. A response that takes longer than [`REST_WAIT_MAX`] is not waited for.
    pub(super) async fn received(&self, until: Instant) {
        let received = async {
            loop {
                let mut received = pin!(self.received.notified());
                received.as_mut().enable(); // before the look, so that no change after it is missed
                if !self.state.lock().is_receiving() {
                    return;
                }
                received.await;
            }
        };
        if timeout_at(until.min(Instant::now() + REST_WAIT_MAX), received)
            .await
            .is_err()
        {
            self.state.lock().stop_waiting();
        }
    }

    /// Makes the run fail with `problem`, whatever its guest does. The first problem counts.
    pub fn fail_run(&self, problem: Problem) {
        self.state.lock().failure.get_or_insert(problem);
    }

    /// The guest has ended or was interrupted. Requests that are dropped from now on are not given up by the guest.
    pub fn end_run(&self) {
        self.state.lock().has_ended = true;
    }

    /// Why the run must fail, if so.
    pub fn failure(&self) -> Option<Problem> {
        self.state.lock().failure.clone()
    }
}

impl State {
    fn is_receiving(&self) -> bool {
        self.new.values().any(|exchange| {
            matches!(&exchange.progress, Progress::Receiving(receiving) if receiving.is_recorded() && !receiving.is_slow)
        })
    }

    fn stop_waiting(&mut self) {
        for exchange in self.new.values_mut() {
            if let Progress::Receiving(receiving) = &mut exchange.progress {
                receiving.is_slow = true;
            }
        }
    }
}

impl ResponseRecorder {
    /// The journal of the request's turn.
    pub(crate) fn journal(&self) -> &Arc<ResponseJournal> {
        &self.journal
    }

    /// Records what was sent of the request's body until it had an outcome.
    pub(crate) fn set_sent(&self, sent: BodyPrefix) {
        if let Some(exchange) = self.journal.state.lock().new.get_mut(&self.number) {
            exchange.sent = sent;
        }
    }

    /// Records the head of the response.
    pub(crate) fn begin(&self, head: &Parts) {
        let mut state = self.journal.state.lock();
        let State { new, bytes, .. } = &mut *state;
        let Some(exchange) = new.get_mut(&self.number) else {
            return;
        };
        let head = RecordedHead::of(head);
        exchange.progress = if count(bytes, head.bytes()) {
            Progress::Receiving(Receiving::new(head))
        } else {
            Progress::Ended(RequestOutcome::Unrecorded(()))
        };
    }

    /// Records a part of the response's body. Returns whether all parts so far are recorded.
    pub(crate) fn add(&self, frame: &Frame<Bytes>) -> bool {
        let mut state = self.journal.state.lock();
        let State { new, bytes, .. } = &mut *state;
        let progress = new
            .get_mut(&self.number)
            .map(|exchange| &mut exchange.progress);
        let Some(Progress::Receiving(receiving)) = progress else {
            return false;
        };
        receiving.add(frame, bytes);
        let is_recorded = receiving.is_recorded();
        drop(state);
        if !is_recorded {
            self.journal.received.notify_waiters();
        }
        is_recorded
    }

    /// The response has ended.
    pub(crate) fn complete(self) {
        self.end(ExchangeEnd::Received);
    }

    /// There is no response, or its body broke off.
    pub(crate) fn fail(self, error: &Error) {
        self.end(ExchangeEnd::Failed(HttpError::of(error)));
    }

    fn end(&self, end: ExchangeEnd) {
        let mut state = self.journal.state.lock();
        if state.has_ended && matches!(end, ExchangeEnd::GivenUp) {
            return;
        }
        let Some(exchange) = state.new.get_mut(&self.number) else {
            return;
        };
        let outcome = match (
            std::mem::replace(&mut exchange.progress, Progress::Sent),
            end,
        ) {
            (Progress::Ended(outcome), _) => outcome,
            (Progress::Receiving(receiving), end) => receiving.end(end),
            (Progress::Sent, ExchangeEnd::Failed(error)) => RequestOutcome::Failed(error),
            (Progress::Sent, ExchangeEnd::Received | ExchangeEnd::GivenUp) => {
                RequestOutcome::GivenUp(())
            }
        };
        exchange.progress = Progress::Ended(outcome);
        drop(state);
        self.journal.received.notify_waiters();
    }
}

impl Drop for ResponseRecorder {
    fn drop(&mut self) {
        self.end(ExchangeEnd::GivenUp);
    }
}
