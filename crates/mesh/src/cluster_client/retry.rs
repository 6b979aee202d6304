//! Decides what follows a failed attempt: a pure function of the error, the time and the attempts
//! before.
//!
//! An operation that did not run is retried until its deadline. One that may have run is retried
//! only if a second run changes nothing; otherwise the caller gets an error with execution
//! `unknown`. If no host can serve the operation for 5 s, the partition has most likely lost its
//! majority, and the call fails before its deadline. These 5 s begin again if a host has worked on
//! the operation in between.
//!
//! A leader that hands its partition over can hold a call back for longer. That is no search for a
//! host, and the call gets the lost time back for its run: see [`RetryState::record_handover`].

use std::time::Duration;

use tokio::time::Instant;

use oprc_types::Backoff;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::handover::HANDOVER_WAIT_MS_MAX;
use oprc_types::id::NodeId;

/// The pauses between attempts.
const BACKOFF: Backoff = Backoff::from_millis(2, 100);
/// Redirects to a leader that are followed without a pause. More of them mean that the leader is
/// changing.
const IMMEDIATE_REDIRECTS_MAX: u32 = 2;
/// How long a call searches for a host that can serve it. An election is faster.
const SEARCH_MS_MAX: u64 = 5_000;
/// A host that takes this long to fail an attempt had accepted the operation. A rejection is
/// faster.
const SERVED_MS_MIN: u64 = 1_000;

/// Whether an operation may run again if an earlier attempt may have run (RFC 9110, 9.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Idempotency {
    /// A second run would have a second effect.
    None,
    /// The operation only reads, or has no effect that its caller asks about. So its errors say
    /// that it has not run.
    Safe,
    /// A second run changes nothing: the operation sets an absolute state, or the host recognizes
    /// it by its id and returns the stored result. After an attempt with an unknown outcome, its
    /// errors say that it may have run.
    Idempotent,
}

/// Why an attempt failed.
#[derive(Debug)]
pub(super) enum AttemptError {
    /// There was no host to send the operation to.
    NoHost,
    /// The host answered with a problem, or did not answer.
    Failed(NodeId, Problem),
}

/// What follows a failed attempt.
#[derive(Debug, PartialEq)]
pub(super) enum RetryDecision {
    /// Try again after a pause, on the host `redirect` if there is one.
    Retry {
        pause: Duration,
        redirect: Option<NodeId>,
    },
    /// The call fails.
    Fail(Box<Problem>),
}

/// The failed attempts of one call.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct RetryState {
    deadline: Instant,
    /// The time that handovers have cost the call.
    lost: Duration,
    /// The caller waits beyond `deadline` for the `lost` time.
    is_patient: bool,
    /// No other host can serve the operation: it depends on what this host received before.
    single_host: bool,
    failures: u32,
    /// The beginning of the current search for a host.
    first_failure: Option<Instant>,
    /// A host has answered `not-leader` in this search.
    found_follower: bool,
    /// The hosts that have ended a search.
    found_hosts: Vec<NodeId>,
    /// An attempt with an unknown outcome may have taken effect.
    may_have_run: bool,
}

impl RetryState {
    pub(super) fn new(deadline: Instant) -> Self {
        Self {
            deadline,
            lost: Duration::ZERO,
            is_patient: false,
            single_host: false,
            failures: 0,
            first_failure: None,
            found_follower: false,
            found_hosts: Vec::new(),
            may_have_run: false,
        }
    }

    /// Sets whether only one host can serve the operation, so that it is not retried.
    #[must_use]
    pub(super) fn single_host(self, single_host: bool) -> Self {
        Self {
            single_host,
            ..self
        }
    }

    /// Sets whether the time that the call loses to handovers postpones the caller's deadline.
    #[must_use]
    pub(super) fn patient(self, is_patient: bool) -> Self {
        Self { is_patient, ..self }
    }

    /// Until when the caller waits.
    pub(super) fn deadline(&self) -> Instant {
        if self.is_patient {
            self.run_deadline()
        } else {
            self.deadline
        }
    }

    /// Until when the host may run the call. A run that got only the rest of its time could be cut
    /// while it waits for a POST, and its replay would send that POST again.
    pub(super) fn run_deadline(&self) -> Instant {
        self.deadline + self.lost
    }

    pub(super) fn was_held_back(&self) -> bool {
        !self.lost.is_zero()
    }

    /// Records that a leader has held an attempt back after `duration`; call it before
    /// [`Self::record_failure`].
    ///
    /// The time is not given back if an earlier attempt may have run, because the host keeps the
    /// outcome of that attempt only for the original deadline.
    pub(super) fn record_handover(&mut self, problem: &Problem, duration: Duration) {
        self.failures = 0;
        self.first_failure = None;
        if !self.may_have_run {
            let lost = self.lost + duration + Duration::from_millis(problem.retry_after_ms);
            self.lost = lost.min(Duration::from_millis(HANDOVER_WAIT_MS_MAX));
        }
    }

    /// Whether an attempt with an unknown outcome may have taken effect.
    pub(super) fn may_have_run(&self) -> bool {
        self.may_have_run
    }

    /// The error of a call that ends with `problem`. If an earlier attempt may have run, the error
    /// says so.
    #[must_use]
    pub(super) fn final_problem(&self, problem: Problem) -> Problem {
        if self.may_have_run {
            problem.with_execution(Execution::Unknown)
        } else {
            problem
        }
    }

    /// Records how long `node` took to fail an attempt; call it before [`Self::record_failure`].
    ///
    /// After a long attempt, the search has found a host, and the failure begins a new one. Each
    /// host counts once: a leader without a majority fails all attempts slowly.
    pub(super) fn record_duration(&mut self, node: NodeId, duration: Duration) {
        if duration >= Duration::from_millis(SERVED_MS_MIN) && !self.found_hosts.contains(&node) {
            self.found_hosts.push(node);
            self.first_failure = None;
            self.found_follower = false;
        }
    }

    /// Records a failed attempt and decides what follows.
    pub(super) fn record_failure(
        &mut self,
        error: AttemptError,
        idempotency: Idempotency,
    ) -> RetryDecision {
        self.record_failure_at(Instant::now(), error, idempotency)
    }

    fn record_failure_at(
        &mut self,
        now: Instant,
        error: AttemptError,
        idempotency: Idempotency,
    ) -> RetryDecision {
        if let AttemptError::Failed(_, problem) = &error {
            self.found_follower |= problem.kind() == Code::NotLeader;
            self.may_have_run |= idempotency == Idempotency::Idempotent && may_have_run(problem);
        }
        let attempt = FailedAttempt {
            idempotency,
            may_have_run: self.may_have_run,
            single_host: self.single_host,
            found_follower: self.found_follower,
            earlier_failures: self.failures,
            since_first_failure: now - *self.first_failure.get_or_insert(now),
            time_left: self.deadline().saturating_duration_since(now),
        };
        self.failures = self.failures.saturating_add(1);
        decide(attempt, error)
    }
}

/// What the decision depends on, besides the error.
#[derive(Debug, Clone, Copy)]
struct FailedAttempt {
    idempotency: Idempotency,
    /// This attempt or an earlier one may have taken effect.
    may_have_run: bool,
    single_host: bool,
    found_follower: bool,
    earlier_failures: u32,
    since_first_failure: Duration,
    /// Time until the deadline.
    time_left: Duration,
}

fn decide(attempt: FailedAttempt, error: AttemptError) -> RetryDecision {
    let problem = match error {
        AttemptError::NoHost => no_host(),
        AttemptError::Failed(node, problem) => {
            if attempt.single_host || !is_retriable(&problem, attempt.idempotency) {
                return RetryDecision::Fail(Box::new(with_execution(problem, attempt)));
            }
            let leader = NodeId(problem.leader);
            let names_other =
                problem.kind() == Code::NotLeader && problem.leader != 0 && leader != node;
            if names_other
                && attempt.earlier_failures < IMMEDIATE_REDIRECTS_MAX
                && !attempt.time_left.is_zero()
            {
                return RetryDecision::Retry {
                    pause: Duration::ZERO,
                    redirect: Some(leader),
                };
            }
            problem
        }
    };
    let retry_after = Duration::from_millis(problem.retry_after_ms);
    let pause = retry_after.max(BACKOFF.delay(attempt.earlier_failures));
    // a host that does not know the class yet will learn of it: that is no sign of a lost majority
    let searches = attempt.since_first_failure < Duration::from_millis(SEARCH_MS_MAX)
        || problem.kind() == Code::StaleClass;
    if searches && pause < attempt.time_left {
        return RetryDecision::Retry {
            pause,
            redirect: None,
        };
    }
    // a host that says when to retry is reachable, and has a reason of its own
    let unreachable = problem.kind() == Code::Unavailable
        && problem.execution() == Execution::NotRun
        && problem.retry_after_ms == 0;
    let problem = if attempt.found_follower && unreachable {
        no_leader(&problem)
    } else {
        problem
    };
    RetryDecision::Fail(Box::new(with_execution(problem, attempt)))
}

/// No host that can serve the operation is alive.
pub fn no_host() -> Problem {
    Problem::new(Code::Unavailable, "no live host can serve the request")
        .with_execution(Execution::NotRun)
        .hint("start a host, or see GET /api/v1/cluster for the hosts' state")
}

/// The replicas that answer do not lead, and the others cannot be reached.
fn no_leader(last: &Problem) -> Problem {
    let detail = format!("the partition has no reachable leader; {}", last.detail);
    Problem::new(Code::NoQuorum, detail).with_execution(Execution::NotRun)
}

/// Whether another attempt is safe and may succeed.
pub fn is_retriable(problem: &Problem, idempotency: Idempotency) -> bool {
    match problem.kind() {
        Code::NotLeader | Code::StaleClass => true, // the operation did not run
        Code::Unavailable | Code::NoQuorum => {
            idempotency != Idempotency::None || problem.execution() == Execution::NotRun
        }
        _ => false,
    }
}

/// Whether the operation may have taken effect although it failed with `problem`.
fn may_have_run(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::Unavailable | Code::NoQuorum | Code::Deadline | Code::Internal
    ) && problem.execution() != Execution::NotRun
}

/// Sets the execution of the final error, where the host or the mesh left it unspecified or an
/// earlier attempt may have run.
fn with_execution(problem: Problem, attempt: FailedAttempt) -> Problem {
    let is_safe = attempt.idempotency == Idempotency::Safe;
    match problem.kind() {
        // other codes come from the operation itself, which answers for all attempts
        Code::NotLeader
        | Code::StaleClass
        | Code::Unavailable
        | Code::NoQuorum
        | Code::Deadline
        | Code::Overloaded
        | Code::DiskFull
        | Code::KeyExpired
            if attempt.may_have_run =>
        {
            problem.with_execution(Execution::Unknown)
        }
        Code::NotLeader | Code::StaleClass => problem.with_execution(Execution::NotRun),
        Code::Unavailable | Code::NoQuorum | Code::Deadline if is_safe => {
            problem.with_execution(Execution::NotRun)
        }
        Code::Unavailable | Code::NoQuorum | Code::Deadline | Code::Internal
            if problem.execution() == Execution::Unspecified && !is_safe =>
        {
            problem.with_execution(Execution::Unknown)
        }
        _ => problem,
    }
}

#[cfg(test)]
#[path = "retry_tests.rs"]
mod tests;
