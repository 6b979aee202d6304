//! What the journal keeps of an HTTP response while it arrives.

use bytes::Bytes;
use hyper::body::Frame;

use super::body_digest::BodyHasher;
use super::http_error::HttpError;
use super::response_limits::{PartialRecords, count};
use super::response_record::{
    PartialResponse, RecordedHead, RecordedHeaders, RequestOutcome, WholeResponse, body_bytes,
    part_bytes,
};

/// A response that has begun to arrive.
pub(super) struct Receiving {
    head: RecordedHead,
    /// The parts of the body. `None` if it is larger than the journal may be.
    parts: Option<Vec<Bytes>>,
    /// Has seen the first `hashed_parts` of `parts`, or the whole body if there are none.
    hasher: BodyHasher,
    hashed_parts: usize,
    trailers: Option<RecordedHeaders>,
    stored: Stored,
    /// An effect has waited for its end, and then went ahead.
    pub(super) is_slow: bool,
}

/// How much of a response is stored.
#[derive(PartialEq, Eq)]
enum Stored {
    /// More has arrived than is stored.
    Behind,
    UpToDate,
    /// The journal had no space for a partial record. Only the end of the response is stored from now on.
    Unrecorded,
}

/// How a response, or the wait for it, ended.
pub(super) enum ExchangeEnd {
    Received,
    Failed(HttpError),
    GivenUp,
}

impl Receiving {
    pub(super) fn new(head: RecordedHead) -> Self {
        Self {
            head,
            parts: Some(Vec::new()),
            hasher: BodyHasher::default(),
            hashed_parts: 0,
            trailers: None,
            stored: Stored::Behind,
            is_slow: false,
        }
    }

    /// Whether the journal has all parts so far, and not only their digest.
    pub(super) fn is_recorded(&self) -> bool {
        self.parts.is_some()
    }

    /// Adds a part of the body. `total` is what all responses of the turn count towards the limit.
    pub(super) fn add(&mut self, frame: &Frame<Bytes>, total: &mut usize) {
        if self.stored == Stored::UpToDate {
            self.stored = Stored::Behind;
        }
        if let Some(trailers) = frame.trailers_ref() {
            let trailers = RecordedHeaders::of(trailers);
            if count(total, trailers.bytes()) {
                self.trailers = Some(trailers);
            } else {
                self.stop_recording(total);
            }
            return;
        }
        let Some(data) = frame.data_ref() else { return };
        if let Some(parts) = &mut self.parts
            && count(total, part_bytes(data))
        {
            parts.push(data.clone()); // the client returns no slices of larger buffers
            return;
        }
        self.stop_recording(total);
        self.hasher.add(data);
    }

    /// Replaces the recorded body by its digest.
    fn stop_recording(&mut self, total: &mut usize) {
        self.hash_new_parts();
        if let Some(parts) = self.parts.take() {
            *total -= body_bytes(&parts);
        }
    }

    /// Hashes each part only once, although a turn can have thousands of effects while the response arrives.
    fn hash_new_parts(&mut self) {
        let Some(parts) = &self.parts else { return };
        for part in &parts[self.hashed_parts..] {
            self.hasher.add(part);
        }
        self.hashed_parts = parts.len();
    }

    /// What an effect must store of the response. `None` if that is nothing.
    pub(super) fn take_new(&mut self, records: &mut PartialRecords) -> Option<RequestOutcome> {
        if self.stored != Stored::Behind {
            return None;
        }
        self.hash_new_parts();
        let outcome = records.limit(RequestOutcome::Partial(PartialResponse {
            head: self.head.clone(),
            body: self.hasher.prefix(),
            has_ended: false,
            failure: None,
        }));
        self.stored = match outcome {
            RequestOutcome::Unrecorded(()) => Stored::Unrecorded,
            _ => Stored::UpToDate,
        };
        Some(outcome)
    }

    pub(super) fn end(self, end: ExchangeEnd) -> RequestOutcome {
        let has_ended = matches!(end, ExchangeEnd::Received);
        let failure = if let ExchangeEnd::Failed(error) = end {
            Some(error)
        } else {
            None
        };
        match self.parts {
            Some(body) => RequestOutcome::Whole(WholeResponse {
                head: self.head,
                body,
                trailers: self.trailers,
                failure,
            }),
            None => RequestOutcome::Partial(PartialResponse {
                head: self.head,
                body: self.hasher.prefix(),
                has_ended,
                failure,
            }),
        }
    }
}
