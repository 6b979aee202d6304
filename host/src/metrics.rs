//! Counters for the turns and messages of this host. [`crate::server::metrics_exporter`] exports
//! them.

use oprc_odgm::{Rejection, SettleAction};
use oprc_telemetry::metrics::{CallMetrics, Counter};
use tokio_util::task::TaskTracker;

/// What a turn runs for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallSource {
    /// A caller that waits for the result.
    Call,
    /// A message or an asynchronous call.
    Message,
}

impl CallSource {
    /// The values of the label `via`, in the order of the variants.
    pub(crate) const LABELS: [&str; 2] = ["call", "message"];
}

/// The result of one attempt to deliver a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptResult {
    /// The message is consumed.
    Done,
    /// The receiver has moved to another partition, and the message follows it.
    Forwarded,
    /// The message is retried after a delay. The attempt counts towards the limit.
    Retried,
    /// The message is retried after a delay. The attempt does not count, because the message did
    /// not cause the failure.
    Postponed,
    /// The message is a dead letter, or its workflow is paused.
    Dead,
    /// This host stopped or lost the partition. The new leader retries the message.
    Interrupted,
}

impl AttemptResult {
    /// The values of the label `result`, in the order of the variants.
    pub(crate) const LABELS: [&str; 6] = [
        "done",
        "forwarded",
        "retried",
        "postponed",
        "dead",
        "interrupted",
    ];

    /// Returns the result of an attempt that settled its message with `action`.
    pub(crate) fn from_action(action: SettleAction) -> Self {
        match action {
            SettleAction::Consumed | SettleAction::Suspend | SettleAction::Publish => Self::Done,
            SettleAction::Forward => Self::Forwarded,
            SettleAction::Retry => Self::Retried,
            SettleAction::Postpone | SettleAction::SetLostRuns => Self::Postponed,
            SettleAction::Dead => Self::Dead,
        }
    }
}

/// Why a turn ran again: the values of the label `cause`.
pub(crate) const RETRY_CAUSES: [&str; 6] =
    ["term", "base", "revision", "settled", "held", "conflict"];

/// The counters of one host.
#[derive(Default)]
pub(crate) struct Metrics {
    /// Calls by class, method, outcome and source.
    pub(crate) calls: CallMetrics,
    /// Turns that committed since the start.
    pub(crate) committed: Counter,
    /// Calls that got the stored outcome of an earlier call.
    pub(crate) replays: Counter,
    /// Turns that were aborted and retried, because each of two waited for the other.
    pub(crate) yields: Counter,
    /// Steps of workflows that later turns have replayed.
    pub(crate) replayed_steps: Counter,
    /// Objects that were locked for a turn that calls others. Each costs a log entry.
    pub(crate) locks: Counter,
    /// Those that were free again without an effect, because the turn was aborted. Each costs
    /// another log entry.
    pub(crate) aborted_locks: Counter,
    /// Turns that ran again, in the order of [`RETRY_CAUSES`].
    pub(crate) retries: [Counter; RETRY_CAUSES.len()],
    /// Attempts to deliver a message, in the order of [`AttemptResult`].
    pub(crate) attempts: [Counter; AttemptResult::LABELS.len()],
    /// Has a token for each request that reads events or waits for them.
    pub(crate) event_readers: TaskTracker,
}

impl Metrics {
    /// Records that a turn runs again because its commit was rejected.
    pub(crate) fn record_retry(&self, rejection: &Rejection) {
        let cause = match rejection {
            Rejection::Term { .. } => 0,
            Rejection::Base { .. } => 1,
            Rejection::Revision { .. } => 2,
            Rejection::Settled => 3,
            Rejection::Locked | Rejection::LockEnded | Rejection::TooManyLocks => 4,
        };
        self.retries[cause].increment();
    }

    /// Records that a run is retried, because another run has changed what it has read.
    pub(crate) fn record_conflict(&self) {
        self.retries[5].increment();
    }

    /// Records an attempt to deliver a message.
    pub(crate) fn record_attempt(&self, result: AttemptResult) {
        self.attempts[result as usize].increment();
    }
}
