//! The retry policy of messages, asynchronous calls and unfinished turns. Pure.
//!
//! | A run ends with | Then |
//! | --- | --- |
//! | a failure of its own, or the loss of its worker | it uses an attempt, and runs again after a [`backoff`] |
//! | a [slow request](is_slow_request) | it does not run again |
//! | a timeout in a nested call | it runs again with the same call ids, until the [deadline](is_past_deadline) |
//! | a failure of the cluster, or overload | it runs again; only an unfinished turn has the deadline for that |
//!
//! After the last attempt or the deadline, the work becomes a dead letter, unless its class
//! [pauses](RetryPolicy::pauses). A workflow that has begun is always paused instead.
//!
//! The message of a step is one attempt. The partition turns its retry into a reply that lets the
//! workflow try again, and its dead letter into one that pauses the step.

use std::time::Duration;

use oprc_odgm::{MessageKind, ReadyKey, SettleAction, SettleMessage, shortened_problem};
use oprc_types::Backoff;
use oprc_types::catalog::{ClassLimits, ClassSettings, StuckTurnPolicy};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{
    MESSAGE_ATTEMPTS_DEFAULT, NESTED_CALL_RETENTION_MS, REPLYING_TASK_ATTEMPTS_DEFAULT,
    WORKFLOW_ATTEMPTS_DEFAULT,
};
use oprc_types::wire::{OutcomeKind, TurnEffects};
use oprc_wasm::{is_refusal, is_slow_request};
use tokio::time::Instant;

use super::replies;
use super::request::{Delivery, TurnSource};
use crate::problems::{is_business_error, is_transient};

/// An attempt to run a message may wait this long, such as in the mailbox. The run itself has the
/// class's `wall_ms`.
const WAIT_MAX: Duration = Duration::from_mins(1);
/// The pauses between the attempts of a message.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_mins(5));
/// The longest pause between two replays. The object is locked meanwhile.
const REPLAY_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The pause after the host had no disk space.
const DISK_FULL_PAUSE_MS: u64 = 10_000;
/// The pause after the message's method was quarantined, or its class had just become read-only.
const SUSPENDED_PAUSE_MS: u64 = 10_000;
/// The pause after a nested call gave no answer in time.
const CALL_TIMEOUT_PAUSE_MS: u64 = 1_000;
/// Replays of a turn that may each exceed `wall_ms`. Its object is locked meanwhile, so it gets
/// fewer attempts than a message.
const REPLAY_ATTEMPTS: u32 = 3;
/// A durable turn whose host was lost during this many replays in a row is stuck.
pub(crate) const LOST_REPLAYS_MAX: u32 = 5;
/// Stored outcomes answer the nested calls of a repeated run, so it must end before they expire.
/// The margin covers a run of 80 s, and twice that for the difference between the clocks of
/// partitions.
const DEADLINE_MS: u64 = NESTED_CALL_RETENTION_MS - 4 * 60_000;

/// How often the host repeats work that no caller repeats, and what follows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryPolicy {
    attempts: u32,
    /// Work that may have had effects waits for an operator instead of becoming a dead letter
    /// (`on_stuck = "hold"`).
    pub(crate) pauses: bool,
}

impl RetryPolicy {
    /// The policy for the messages and asynchronous calls of a class.
    fn of_messages(settings: &ClassSettings, kind: MessageKind, has_reply: bool) -> Self {
        let attempts = match settings.message_attempts {
            _ if kind == MessageKind::ResumedWorkflow => workflow_attempts(settings),
            0 if kind == MessageKind::Task && has_reply => REPLYING_TASK_ATTEMPTS_DEFAULT,
            0 => MESSAGE_ATTEMPTS_DEFAULT,
            attempts => attempts,
        };
        Self {
            attempts,
            ..Self::of_replays(settings)
        }
    }

    /// The policy for the unfinished turns of a class.
    pub(crate) fn of_replays(settings: &ClassSettings) -> Self {
        Self {
            attempts: REPLAY_ATTEMPTS,
            pauses: settings.on_stuck() == StuckTurnPolicy::Hold,
        }
    }

    /// Whether the attempt after `failed` earlier ones is the last.
    pub(crate) fn is_last_attempt(self, failed: u32) -> bool {
        failed + 1 >= self.attempts
    }
}

/// The attempts of a turn or step of a workflow before it pauses, unless the step sets its own.
pub(crate) fn workflow_attempts(settings: &ClassSettings) -> u32 {
    match settings.message_attempts {
        0 => WORKFLOW_ATTEMPTS_DEFAULT,
        attempts => attempts,
    }
}

/// Whether work that made nested calls at `since_ms` can no longer repeat them safely. Both times
/// are the partition's.
pub(crate) fn is_past_deadline(since_ms: u64, now_ms: u64) -> bool {
    now_ms > since_ms + DEADLINE_MS
}

/// The pause after a failure that followed `earlier` ones.
pub(crate) fn backoff(earlier: u32) -> Duration {
    BACKOFF.delay(earlier)
}

/// Like [`backoff`], between the replays of a turn.
pub(crate) fn replay_backoff(earlier: u32) -> Duration {
    backoff(earlier).min(REPLAY_BACKOFF_MAX)
}

/// How long a new leader waits before it replays a turn with `lost` lost replays: from the second
/// one on 1 s, 3 s and 9 s, and up to twice that, by the random number `seed`.
///
/// A crash during this pause does not count for the turn. So a host that keeps dying for another
/// reason uses up no replays, and the turns that were lost together with a fatal one run at other
/// times than it. A mutex would also keep them apart, but replays can wait for each other.
pub(crate) fn crash_backoff(lost: u32, seed: u64) -> Duration {
    let Some(step) = lost.min(LOST_REPLAYS_MAX).checked_sub(2) else {
        return Duration::ZERO;
    };
    let least_ms = 1_000 * 3_u64.pow(step);
    Duration::from_millis(least_ms + seed.rotate_right(16 * step) % least_ms)
}

/// The end of an attempt that begins now.
pub(crate) fn attempt_deadline(limits: &ClassLimits) -> Instant {
    Instant::now() + WAIT_MAX + Duration::from_millis(limits.wall_ms)
}

/// Decides what becomes of the message that a failed run was for. `now_ms` is the partition's time.
/// `None` if the failure has nothing to do with the message: then it stays ready, and is run again.
pub(crate) fn decide_retry(
    problem: &Problem,
    source: TurnSource,
    settings: &ClassSettings,
    now_ms: u64,
) -> Option<SettleMessage> {
    let Delivery {
        ready,
        attempts,
        waiting_since_ms,
        kind,
        has_reply,
        is_step,
        ..
    } = source.delivery()?;
    let policy = RetryPolicy::of_messages(settings, kind, has_reply);
    if is_final(problem, source) {
        // The failure is the outcome of the invocation, or the reply.
        let mut reply = replies::failed(problem);
        // The method has answered, so it must not run again because its error is too large.
        if is_step && replies::check_error_size(problem).is_err() {
            reply.set_kind(OutcomeKind::Stuck);
        }
        return Some(SettleMessage {
            outcome: has_reply.then_some(reply),
            ..settle(ready, SettleAction::Consumed)
        });
    }

    let dead = || SettleMessage {
        problem: Some(shortened_problem(problem)),
        ..settle(ready, SettleAction::Dead)
    };
    let retry = |action, pause_ms| SettleMessage {
        retry_at_ms: now_ms + pause_ms,
        problem: Some(shortened_problem(problem)),
        ..settle(ready, action)
    };

    match problem.kind() {
        Code::NotLeader | Code::NoQuorum | Code::Unavailable | Code::StaleClass => None,
        Code::Deadline if problem.execution() == Execution::NotRun => None,
        Code::Overloaded | Code::NoWorker => Some(retry(
            SettleAction::Postpone,
            problem.retry_after_ms.max(backoff_ms(0)),
        )),
        Code::DiskFull => Some(retry(SettleAction::Postpone, DISK_FULL_PAUSE_MS)),
        Code::Suspended => Some(retry(SettleAction::Postpone, SUSPENDED_PAUSE_MS)),
        // Nested calls may have taken effect. The next attempt gets their stored outcomes.
        Code::CallTimeout if !problem.counts_as_attempt => {
            let since_ms = waiting_since_ms.unwrap_or(now_ms);
            if is_past_deadline(since_ms, now_ms) && !policy.pauses {
                // A retry of all dead letters leaves out those with effects, because it gives their
                // calls new ids.
                return Some(SettleMessage {
                    effects: Some(TurnEffects::default()),
                    ..dead()
                });
            }
            Some(SettleMessage {
                waiting_since_ms: Some(since_ms),
                ..retry(SettleAction::Postpone, CALL_TIMEOUT_PAUSE_MS)
            })
        }
        // another attempt would repeat nested calls that took effect
        Code::NondeterministicReplay => Some(dead()),
        // each replay of the same code would end the same way
        Code::Invalid | Code::MissingIndex | Code::WriteLimit
            if kind == MessageKind::ResumedWorkflow =>
        {
            Some(dead())
        }
        // retries would only hold up the next messages of the sender
        _ if is_refusal(problem) && kind != MessageKind::ResumedWorkflow => Some(dead()),
        _ if is_slow_request(problem) => Some(dead()),
        _ if !is_step && policy.is_last_attempt(attempts) => Some(dead()),
        _ => Some(retry(SettleAction::Retry, backoff_ms(attempts))),
    }
}

/// Whether a failure is the outcome of an asynchronous invocation, or a reply: the guest's own
/// error, or invalid arguments, would come of every attempt. A trap or a limit may not, after a
/// pause or a deployment.
///
/// The call of an outside caller gets one attempt, so that it neither blocks the object's queue nor
/// leaves dead letters. No failed turn ends a workflow that has begun: a deployment can repair it,
/// and it may have something to compensate. For the same reason, only a
/// [business error](is_business_error) ends a step, or a refusal of the step's client.
pub(crate) fn is_final(problem: &Problem, source: TurnSource) -> bool {
    let is_from_outside = match source {
        _ if source.kind() == Some(MessageKind::ResumedWorkflow) => return false,
        TurnSource::AsyncInvocation {
            is_from_outside, ..
        } => is_from_outside,
        _ if source.has_reply() && is_refusal(problem) => return true,
        TurnSource::Message { delivery, .. } if delivery.is_step => {
            return is_business_error(problem);
        }
        _ if source.has_reply() => false,
        _ => return false,
    };
    match problem.kind() {
        Code::FunctionError
        | Code::UniqueViolation
        | Code::Invalid
        | Code::MissingIndex
        | Code::PayloadTooLarge
        | Code::ReentrantCall
        | Code::Denied => true,
        // The call is not at fault, or its outcome is unknown.
        _ if is_transient(problem) => false,
        Code::Suspended
        | Code::NoWorker
        | Code::WorkerLost
        | Code::Yield
        | Code::Internal
        | Code::NondeterministicReplay => false,
        Code::CallTimeout => is_from_outside && problem.counts_as_attempt,
        _ => is_from_outside,
    }
}

/// Settles a ready message with this action.
pub(crate) fn settle(ready: ReadyKey, action: SettleAction) -> SettleMessage {
    SettleMessage {
        key: ready,
        action: action as i32,
        ..SettleMessage::default()
    }
}

/// The pause before the next attempt, after `attempts` earlier failures.
fn backoff_ms(attempts: u32) -> u64 {
    BACKOFF.delay(attempts).as_millis() as u64
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn delivery(attempts: u32) -> Delivery {
        Delivery {
            attempts,
            ..Delivery::default()
        }
    }

    fn message(attempts: u32) -> TurnSource {
        TurnSource::Message {
            delivery: delivery(attempts),
            trigger_depth: 0,
        }
    }

    fn invocation(attempts: u32) -> TurnSource {
        TurnSource::AsyncInvocation {
            delivery: delivery(attempts),
            revived: 0,
            accepted_ms: 0,
            is_from_outside: false,
        }
    }

    #[test]
    fn only_failures_of_the_message_itself_count_as_attempts() {
        let settings = ClassSettings {
            message_attempts: 3,
            ..ClassSettings::default()
        };
        let action_for = |code, source| {
            decide_retry(&Problem::new(code, "x"), source, &settings, 0)
                .map(|settle| settle.action())
        };
        let action = |code, attempts| action_for(code, message(attempts));
        for code in [
            Code::FunctionError,
            Code::Trap,
            Code::CpuLimit,
            Code::NotFound,
            Code::Invalid,
        ] {
            assert_eq!(
                (action(code, 0), action(code, 1)),
                (Some(SettleAction::Retry), Some(SettleAction::Retry))
            );
            assert_eq!(action(code, 2), Some(SettleAction::Dead), "{code:?}");
        }
        for code in [
            Code::NotLeader,
            Code::NoQuorum,
            Code::Unavailable,
            Code::StaleClass,
        ] {
            assert_eq!(action(code, 99), None, "{code:?}");
        }
        assert_eq!(action(Code::Overloaded, 99), Some(SettleAction::Postpone));
        assert_eq!(action(Code::DiskFull, 99), Some(SettleAction::Postpone));
        assert_eq!(action(Code::Suspended, 99), Some(SettleAction::Postpone));
        assert_eq!(action(Code::NoWorker, 99), Some(SettleAction::Postpone));
        assert_eq!(action(Code::WorkerLost, 99), Some(SettleAction::Dead));
        assert_eq!(
            action(Code::CallTimeout, 99),
            Some(SettleAction::Postpone),
            "its nested calls may have taken effect"
        );
        let spent = Problem {
            counts_as_attempt: true,
            ..Problem::new(Code::CallTimeout, "x")
        };
        let after = |attempts| {
            decide_retry(&spent, message(attempts), &settings, 0)
                .unwrap()
                .action()
        };
        assert_eq!([0, 2].map(after), [SettleAction::Retry, SettleAction::Dead]);
        assert_eq!(
            action(Code::NondeterministicReplay, 0),
            Some(SettleAction::Dead)
        );
        // the outcome of an asynchronous invocation is not retried
        assert_eq!(
            action_for(Code::FunctionError, invocation(0)),
            Some(SettleAction::Consumed)
        );
        assert_eq!(
            action_for(Code::Trap, invocation(0)),
            Some(SettleAction::Retry)
        );
    }

    /// What becomes of a message with a reply, in a class with default settings.
    fn action_after(code: Code, delivery: Delivery) -> SettleAction {
        let source = TurnSource::Message {
            delivery: Delivery {
                has_reply: true,
                ..delivery
            },
            trigger_depth: 0,
        };
        let settle = decide_retry(
            &Problem::new(code, "x"),
            source,
            &ClassSettings::default(),
            0,
        );
        settle.unwrap().action()
    }

    #[test]
    fn only_a_business_error_ends_a_step_and_its_callee_counts_no_attempts() {
        let step = Delivery {
            is_step: true,
            ..delivery(1_000)
        };
        for code in [Code::Trap, Code::NotFound, Code::Denied, Code::Invalid] {
            assert_eq!(action_after(code, step), SettleAction::Retry, "{code:?}");
        }
        for code in [Code::FunctionError, Code::UniqueViolation] {
            assert_eq!(action_after(code, step), SettleAction::Consumed, "{code:?}");
        }
        assert_eq!(
            action_after(Code::NondeterministicReplay, step),
            SettleAction::Dead
        );
    }

    #[test]
    fn workflow_pauses_after_its_attempts_or_if_they_cannot_help() {
        let pauses = |code, attempts| {
            let turn = Delivery {
                kind: MessageKind::ResumedWorkflow,
                ..delivery(attempts)
            };
            action_after(code, turn) == SettleAction::Dead
        };
        assert!(!pauses(Code::Trap, WORKFLOW_ATTEMPTS_DEFAULT - 2));
        assert!(pauses(Code::Trap, WORKFLOW_ATTEMPTS_DEFAULT - 1));
        for code in [
            Code::NondeterministicReplay,
            Code::Invalid,
            Code::WriteLimit,
        ] {
            assert!(pauses(code, 0), "{code:?}");
        }
    }

    #[test]
    fn default_attempts_outlast_an_outage_unless_the_owner_of_a_task_waits() {
        let lasts_ms = |kind, has_reply| {
            let (settings, trap) = (ClassSettings::default(), Problem::new(Code::Trap, "x"));
            let pause_ms = |attempts| {
                let source = TurnSource::Message {
                    delivery: Delivery {
                        kind,
                        has_reply,
                        ..delivery(attempts)
                    },
                    trigger_depth: 0,
                };
                let settle = decide_retry(&trap, source, &settings, 0)?;
                (settle.action() == SettleAction::Retry).then_some(settle.retry_at_ms)
            };
            (0..1_000).map_while(pause_ms).sum::<u64>()
        };
        assert_eq!(lasts_ms(MessageKind::Plain, false) / 3_600_000, 7);
        assert_eq!(lasts_ms(MessageKind::Plain, true) / 3_600_000, 7);
        assert_eq!(lasts_ms(MessageKind::Task, false) / 3_600_000, 7);
        assert_eq!(lasts_ms(MessageKind::Task, true) / 1_000, 25);
    }

    #[test]
    fn settlement_keeps_only_the_start_of_a_long_problem() {
        let settings = ClassSettings::default();
        let problem = Problem {
            backtrace: "x".repeat(100_000),
            ..Problem::new(Code::Trap, "x")
        };
        for source in [message(MESSAGE_ATTEMPTS_DEFAULT), invocation(0)] {
            let settle = decide_retry(&problem, source, &settings, 0).unwrap();
            assert!(settle.problem.unwrap().backtrace.capacity() < 5_000);
        }
    }

    #[test]
    fn timeouts_end_at_the_deadline_unless_the_class_pauses() {
        let decide = |waiting_since_ms, now_ms, on_stuck: StuckTurnPolicy| {
            let source = TurnSource::Message {
                delivery: Delivery {
                    waiting_since_ms,
                    ..delivery(0)
                },
                trigger_depth: 0,
            };
            let settings = ClassSettings {
                on_stuck: on_stuck as i32,
                ..ClassSettings::default()
            };
            let timeout = Problem::new(Code::CallTimeout, "x");
            decide_retry(&timeout, source, &settings, now_ms).unwrap()
        };
        let first = decide(None, 7, StuckTurnPolicy::Release);
        let last = decide(
            first.waiting_since_ms,
            7 + DEADLINE_MS,
            StuckTurnPolicy::Release,
        );
        assert_eq!(last.waiting_since_ms, Some(7));
        let dead = decide(Some(7), 8 + DEADLINE_MS, StuckTurnPolicy::Release);
        assert!(dead.action() == SettleAction::Dead && dead.effects.is_some());
        let paused = decide(Some(7), 8 + DEADLINE_MS, StuckTurnPolicy::Hold);
        assert_eq!(paused.action(), SettleAction::Postpone);
    }

    #[test]
    fn only_repeated_crashes_delay_a_replay() {
        let seconds = |lost| crash_backoff(lost, 0).as_secs();
        assert_eq!([0, 1, 2, 3, 4].map(seconds), [0, 0, 1, 3, 9]);
        assert_eq!(crash_backoff(2, 1_999).as_millis(), 1_999);
    }

    #[test]
    fn pauses_double_up_to_a_limit() {
        assert_eq!([0, 1, 2, 7].map(backoff_ms), [200, 400, 800, 25_600]);
        assert_eq!([11, 63, 64, u32::MAX].map(backoff_ms), [300_000; 4]);
        assert_eq!([7, 8].map(replay_backoff), [backoff(7), REPLAY_BACKOFF_MAX]);
    }

    #[test]
    fn guest_errors_of_an_async_invocation_are_final_and_limits_are_not() {
        let is_final = |code| is_final(&Problem::new(code, "x"), invocation(0));
        for code in [
            Code::FunctionError,
            Code::UniqueViolation,
            Code::Invalid,
            Code::PayloadTooLarge,
            Code::ReentrantCall,
        ] {
            assert!(is_final(code), "{code:?}");
        }
        let may_pass = [
            Code::Trap,
            Code::CpuLimit,
            Code::MemoryLimit,
            Code::WriteLimit,
            Code::WallLimit,
        ];
        let of_the_cluster = [
            Code::NotLeader,
            Code::NoQuorum,
            Code::Unavailable,
            Code::Overloaded,
            Code::StaleClass,
        ];
        for code in may_pass.into_iter().chain(of_the_cluster).chain([
            Code::NotFound,
            Code::Internal,
            Code::Deadline,
        ]) {
            assert!(!is_final(code), "{code:?}");
        }
    }
}
