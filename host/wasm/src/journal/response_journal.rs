//! Records the outcomes of a turn's HTTP requests, and gives a later run the same ones.
//!
//! A response is recorded while it arrives, up to [`HTTP_RECORDED_BYTES_MAX`] for all responses of
//! the turn. Of the body of a larger one only the digest is recorded. A later run then requests it
//! again, and its body must be the same. The same applies to a response that had not ended when the
//! turn had its last effect.
//!
//! A request goes through these [`Phase`]s, and an effect of the turn stores this of it:
//!
//! | phase | begins with | stored |
//! | --- | --- | --- |
//! | `Sent` | the request | nothing: a replay sends it again |
//! | `Receiving` | the head of the response | after a short wait for the end, the digest of what has arrived |
//! | `Streaming` | the timeout of that wait, or a full journal | the digest, without a wait |
//! | `Ended` | the end of the body, an error, or the guest's cancellation | the outcome, which replaces earlier records |

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Frame;
use hyper::http::response::Parts;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{HTTP_RECORDED_BYTES_MAX, HTTP_RECORDED_REQUESTS_MAX};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use wasmtime_wasi_http::Error;

use super::record::other_question;
use super::response_record::{
    BodyHasher, BodyPrefix, HttpError, RecordedHeaders, ResponseRecord, part_bytes,
};

/// How long an effect waits for the end of responses that have begun to arrive. Each response
/// delays a turn only once.
const REST_WAIT_MAX: Duration = Duration::from_millis(500);

/// The outcomes of one turn's requests.
#[derive(Default)]
pub struct ResponseJournal {
    state: Mutex<State>,
    /// Notified when a request leaves [`Phase::Receiving`].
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
    /// Counted towards [`HTTP_RECORDED_BYTES_MAX`].
    bytes: usize,
    /// Why the run cannot be the same turn.
    failure: Option<Problem>,
    /// The guest no longer runs.
    has_ended: bool,
}

/// A request of this run.
#[derive(Default)]
struct Exchange {
    phase: Phase,
    /// The outcome so far, without its digest.
    record: ResponseRecord,
    /// Has seen the body of the response so far.
    hasher: BodyHasher,
    /// The journal has no space for the response, so `record` has no body.
    is_too_large: bool,
    /// The digest that an effect has stored last.
    stored: Option<BodyPrefix>,
}

#[derive(Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Sent,
    Receiving,
    Streaming,
    Ended,
}

/// What the journal knows about the next request of a run.
pub(crate) enum NextRequest {
    /// An earlier run got this outcome. The request must not be sent again.
    Recorded(ResponseRecord),
    /// The request must be sent. If an earlier run has left a record with a digest, the response
    /// must match it.
    New(ResponseRecorder, Option<ResponseRecord>),
}

/// Records the outcome of one request. If it is dropped before the outcome, the guest has cancelled
/// the request.
pub(crate) struct ResponseRecorder {
    journal: Arc<ResponseJournal>,
    number: u32,
}

impl ResponseJournal {
    /// The journal of a run that repeats an earlier one with these records.
    pub(super) fn replay(records: Vec<ResponseRecord>) -> Self {
        let mut journal = Self::default();
        let state = journal.state.get_mut();
        for mut record in records {
            let replaced = state.recorded.remove(&record.number);
            if record.digest.is_some() && record.headers.is_none() {
                record.headers = replaced.and_then(|replaced| replaced.headers);
            }
            state.recorded.insert(record.number, record);
        }
        // A response that is requested again counts when it arrives.
        let whole = state
            .recorded
            .values()
            .filter(|record| record.digest.is_none());
        state.bytes = whole.map(ResponseRecord::bytes).sum();
        journal
    }

    /// Numbers the next request of the run, and looks for its recorded outcome. `request`
    /// identifies it.
    ///
    /// # Errors
    /// `nondeterministic-replay` if an earlier run sent another request in its place, or if its
    /// outcome could not be recorded. `write-limit` after [`HTTP_RECORDED_REQUESTS_MAX`] requests.
    pub(super) fn next(self: &Arc<Self>, request: Bytes) -> Result<NextRequest, Problem> {
        let mut state = self.state.lock();
        let number = state.requests;
        if number as usize >= HTTP_RECORDED_REQUESTS_MAX {
            return Err(too_many_requests());
        }
        state.requests += 1;
        let earlier = match state.recorded.remove(&number) {
            Some(record) if record.request != request => return Err(other_question()),
            Some(record) if record.digest.is_none() => return Ok(NextRequest::Recorded(record)),
            Some(record) if record.headers.is_none() => return Err(unrecorded()),
            earlier => earlier,
        };
        let record = &mut state.new.entry(number).or_default().record;
        record.number = number;
        record.request = request;
        let journal = self.clone();
        Ok(NextRequest::New(
            ResponseRecorder { journal, number },
            earlier,
        ))
    }

    /// Takes the outcomes that are not stored yet. Of a response that has not ended, the digest of
    /// what has arrived.
    pub(super) fn take_new(&self) -> Vec<ResponseRecord> {
        let mut taken = Vec::new();
        self.state.lock().new.retain(|_, exchange| {
            taken.extend(exchange.take_new());
            exchange.phase != Phase::Ended
        });
        taken
    }

    /// The approximate size in memory. Stored outcomes still count, because the turn keeps them for
    /// a replay.
    pub(super) fn bytes(&self) -> usize {
        let state = self.state.lock();
        (state.requests as usize + state.recorded.len()) * size_of::<Exchange>() + state.bytes
    }

    /// Whether the run has sent every request that an earlier run sent.
    pub(super) fn is_repeated(&self) -> bool {
        self.state.lock().recorded.is_empty()
    }

    /// Waits until the responses that have begun to arrive are recorded to their end, so that a
    /// later run need not request them again. A response that takes longer than [`REST_WAIT_MAX`]
    /// is not waited for.
    pub(super) async fn received(&self, until: Instant) {
        let until = until.min(Instant::now() + REST_WAIT_MAX);
        loop {
            let received = self.received.notified(); // before the check, so that no change is missed
            if self.state.lock().receiving().next().is_none() {
                return;
            }
            if timeout_at(until, received).await.is_err() {
                for exchange in self.state.lock().receiving() {
                    exchange.phase = Phase::Streaming;
                }
                return;
            }
        }
    }

    /// Makes the run fail with `problem`, whatever its guest does. The first problem counts.
    pub fn fail_run(&self, problem: Problem) {
        self.state.lock().failure.get_or_insert(problem);
    }

    /// The guest has ended or was interrupted. Requests that are dropped from now on are not
    /// cancelled by the guest.
    pub fn end_run(&self) {
        self.state.lock().has_ended = true;
    }

    /// Why the run must fail, if so.
    pub fn failure(&self) -> Option<Problem> {
        self.state.lock().failure.clone()
    }
}

impl State {
    fn receiving(&mut self) -> impl Iterator<Item = &mut Exchange> {
        let exchanges = self.new.values_mut();
        exchanges.filter(|exchange| exchange.phase == Phase::Receiving)
    }
}

impl Exchange {
    /// Adds `bytes` to the `total` of the turn, and returns whether the journal has space for them.
    /// If it has none, the recorded body is dropped, which leaves its space to other responses.
    fn reserve(&mut self, bytes: usize, total: &mut usize) -> bool {
        if !self.is_too_large && *total + bytes <= HTTP_RECORDED_BYTES_MAX {
            *total += bytes;
            return true;
        }
        for part in take(&mut self.record.body) {
            *total -= part_bytes(&part);
        }
        self.is_too_large = true;
        self.phase = Phase::Streaming;
        false
    }

    /// What an effect must store of the request. `None` if nothing has arrived since the last
    /// effect.
    fn take_new(&mut self) -> Option<ResponseRecord> {
        let digest = Some(self.hasher.prefix());
        match self.phase {
            Phase::Ended => Some(ResponseRecord {
                digest: digest.filter(|_| self.is_too_large),
                ..take(&mut self.record)
            }),
            Phase::Receiving | Phase::Streaming if self.stored != digest => {
                // A turn can have thousands of effects while a response arrives, so only the first
                // one stores the headers.
                let is_first = self.stored.is_none();
                self.stored.clone_from(&digest);
                Some(ResponseRecord {
                    number: self.record.number,
                    request: self.record.request.clone(),
                    status: self.record.status,
                    headers: self.record.headers.as_ref().filter(|_| is_first).cloned(),
                    digest,
                    ..ResponseRecord::default()
                })
            }
            _ => None,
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
        self.update(|exchange, _| exchange.record.sent = sent);
    }

    /// Records the head of the response.
    pub(crate) fn begin(&self, head: &Parts) {
        let headers = RecordedHeaders::of(&head.headers);
        self.update(|exchange, total| {
            exchange.phase = Phase::Receiving;
            exchange.record.status = head.status.as_u16().into();
            exchange.record.headers = exchange.reserve(headers.bytes(), total).then_some(headers);
        });
    }

    /// Records a part of the response's body. Returns whether all parts so far are recorded.
    pub(crate) fn add(&self, frame: &Frame<Bytes>) -> bool {
        self.update(|exchange, total| {
            if let Some(data) = frame.data_ref() {
                exchange.hasher.add(data);
                if exchange.reserve(part_bytes(data), total) {
                    exchange.record.body.push(data.clone());
                }
            } else if let Some(trailers) = frame.trailers_ref().map(RecordedHeaders::of)
                && exchange.reserve(trailers.bytes(), total)
            {
                exchange.record.trailers = Some(trailers);
            }
            !exchange.is_too_large
        })
    }

    /// The response has ended.
    pub(crate) fn complete(&self) {
        self.update(|exchange, _| {
            exchange.phase = Phase::Ended;
            exchange.record.is_complete = true;
        });
    }

    /// There is no response, or its body broke off.
    pub(crate) fn fail(&self, error: &Error) {
        self.update(|exchange, _| {
            exchange.phase = Phase::Ended;
            exchange.record.failure = Some(HttpError::of(error));
        });
    }

    /// Changes the request, unless it has ended. `change` also gets the recorded bytes of the turn.
    fn update<T: Default>(&self, change: impl FnOnce(&mut Exchange, &mut usize) -> T) -> T {
        let State { new, bytes, .. } = &mut *self.journal.state.lock();
        let exchange = new.get_mut(&self.number);
        let Some(exchange) = exchange.filter(|exchange| exchange.phase != Phase::Ended) else {
            return T::default();
        };
        let result = change(exchange, bytes);
        if exchange.phase != Phase::Receiving {
            self.journal.received.notify_waiters();
        }
        result
    }
}

impl Drop for ResponseRecorder {
    fn drop(&mut self) {
        let is_cancelled = !self.journal.state.lock().has_ended;
        if is_cancelled {
            self.update(|exchange, _| exchange.phase = Phase::Ended);
        }
    }
}

/// The problem of a replay that needs a response for whose head the journal had no space.
fn unrecorded() -> Problem {
    let detail = format!(
        "the HTTP responses that an earlier run of this turn got have more than {HTTP_RECORDED_BYTES_MAX} bytes of headers"
    );
    Problem::new(Code::NondeterministicReplay, detail)
}

/// The problem of a turn that sends more than [`HTTP_RECORDED_REQUESTS_MAX`] requests.
fn too_many_requests() -> Problem {
    let detail = format!("the method sends more than {HTTP_RECORDED_REQUESTS_MAX} HTTP requests");
    Problem::new(Code::WriteLimit, detail).hint("send fewer per call, or send them in a function")
}
