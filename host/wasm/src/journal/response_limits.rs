//! The limits on what the journal records of a turn's HTTP requests, and the memory that this takes.

use oprc_types::error::{Code, Problem};
use oprc_types::limits::{HTTP_RECORDED_BYTES_MAX, HTTP_RECORDED_REQUESTS_MAX, MIB};

use super::response_record::{RequestOutcome, ResponseRecord};

/// The memory for a request without a response: its entry in the journal, its error, and in a replay the task for its body.
const REQUEST_BYTES: usize = 1024;
/// A part of one byte counts 65 bytes towards the limit. With its slot in the queue of a replay, it takes about 200.
const MEMORY_FACTOR: usize = 3;

/// The limit of [`PartialRecords`].
pub(super) const PARTIAL_RECORDS_BYTES_MAX: usize = 8 * MIB;
/// A partial record without its head: three digests, and its place in a list.
pub(super) const PARTIAL_RECORD_BYTES: usize = 512;

/// The size of all partial records of a turn, over all its runs. Each effect stores one for each response that has grown, with
/// a copy of its head. A replay loads them all, also the replaced ones.
#[derive(Default)]
pub(super) struct PartialRecords {
    bytes: usize,
}

impl PartialRecords {
    /// Counts the records of earlier runs.
    pub(super) fn of(stored: &[ResponseRecord]) -> Self {
        let outcomes = stored.iter().filter_map(|record| record.outcome.as_ref());
        Self {
            bytes: outcomes.filter_map(partial_bytes).sum(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts an outcome that is about to be stored. Beyond the limit, a partial one becomes [`RequestOutcome::Unrecorded`]:
    /// the run goes on, but cannot be repeated.
    pub(super) fn limit(&mut self, outcome: RequestOutcome) -> RequestOutcome {
        let Some(more) = partial_bytes(&outcome) else {
            return outcome;
        };
        if self.bytes + more > PARTIAL_RECORDS_BYTES_MAX {
            return RequestOutcome::Unrecorded(());
        }
        self.bytes += more;
        outcome
    }
}

fn partial_bytes(outcome: &RequestOutcome) -> Option<usize> {
    match outcome {
        RequestOutcome::Partial(response) => Some(response.head.bytes() + PARTIAL_RECORD_BYTES),
        _ => None,
    }
}

/// Returns the memory for this many requests, whose responses count `recorded_bytes` towards the limit.
pub(super) fn memory_bytes(requests: usize, recorded_bytes: usize) -> usize {
    requests * REQUEST_BYTES + recorded_bytes * MEMORY_FACTOR
}

/// Counts `more` bytes towards [`HTTP_RECORDED_BYTES_MAX`]. Returns `false` if they exceed it.
pub(super) fn count(total: &mut usize, more: usize) -> bool {
    let fits = *total + more <= HTTP_RECORDED_BYTES_MAX;
    if fits {
        *total += more;
    }
    fits
}

/// The problem of a replay that needs a response for whose head the journal had no space.
pub(super) fn unrecorded() -> Problem {
    let detail = format!(
        "the HTTP responses that an earlier run of this turn got have more than {HTTP_RECORDED_BYTES_MAX} bytes of headers, \
         or were incomplete at too many of its effects"
    );
    Problem::new(Code::NondeterministicRerun, detail)
}

/// The problem of a turn that sends more than [`HTTP_RECORDED_REQUESTS_MAX`] requests.
pub(super) fn too_many_requests() -> Problem {
    let detail = format!("the method sends more than {HTTP_RECORDED_REQUESTS_MAX} HTTP requests");
    Problem::new(Code::WriteLimit, detail).hint("send fewer per call, or send them in a function")
}
