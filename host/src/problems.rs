//! The problems that the host raises for turns, and what a problem means for the call that ended
//! with it. Pure.
//!
//! A failure is either the [outcome](is_outcome) of its call, which is stored and given to each
//! retry, or it leaves the call [unfinished](is_unfinished). Such a call runs again under the same
//! id. Stored outcomes then answer the nested calls that it has made already, so each run gets
//! further.

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::NESTED_RESULT_BYTES_MAX;
use oprc_types::wire::Invoke;
use oprc_wasm::{CallOutput, is_queue_timeout, is_slow_request};
use tokio::time::Instant;

/// Whether a run that failed with `problem` has no outcome.
pub(crate) fn is_undecided(problem: &Problem) -> bool {
    problem.kind() == Code::CallTimeout
}

/// Whether a run that has locked its object, and failed with `problem`, is to be repeated with the
/// same inputs. The failure has nothing to do with the turn itself.
pub(crate) fn is_unfinished(problem: &Problem) -> bool {
    is_transient(problem) || matches!(problem.kind(), Code::CallTimeout | Code::Yield)
}

/// Whether the cause of a failure is the state of the cluster, and not the call.
pub(crate) fn is_transient(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::NotLeader
            | Code::NoQuorum
            | Code::Unavailable
            | Code::StaleClass
            | Code::Overloaded
            | Code::DiskFull
            | Code::Deadline
    )
}

/// Whether a failure is the outcome of its call: the guest ran, or was about to, and another run
/// would fail alike.
pub(crate) fn is_outcome(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::FunctionError
            | Code::Trap
            | Code::CpuLimit
            | Code::MemoryLimit
            | Code::WriteLimit
            | Code::WallLimit
            | Code::PayloadTooLarge
            | Code::UniqueViolation
            // an atomic method that was rolled back
            | Code::Conflict
    )
}

/// Whether a failure is an answer that the caller can act on: the method's own error, or a value
/// that a unique index has already. The host neither retries such a call nor pauses its workflow.
pub(crate) fn is_business_error(problem: &Problem) -> bool {
    matches!(problem.kind(), Code::FunctionError | Code::UniqueViolation)
}

/// The result of a run with these external effects.
///
/// # Errors
/// The run's failure; `payload-too-large` for a result that a calling turn waits for and that is
/// too large to be stored. That turn must get the same result if it is run again.
pub(crate) fn checked(
    invoke: &Invoke,
    effects: ExternalEffects,
    result: Result<CallOutput, Problem>,
) -> Result<CallOutput, Problem> {
    let result = result.map_err(|problem| undecided_if_late(effects, problem));
    let bytes = match &result {
        Ok(output) => output.payload.as_ref().map_or(0, Bytes::len),
        Err(problem) => problem.error.len(),
    };
    if invoke.chain.is_empty() || bytes <= NESTED_RESULT_BYTES_MAX {
        return result;
    }
    let detail = format!(
        "the result has {bytes} bytes; a method that writes may return {NESTED_RESULT_BYTES_MAX} to a calling method"
    );
    Err(Problem::new(Code::PayloadTooLarge, detail))
}

/// A run that was late may have spent its time waiting for others, and then it has no outcome.
fn undecided_if_late(effects: ExternalEffects, problem: Problem) -> Problem {
    match problem.kind() {
        _ if effects.any() && is_queue_timeout(&problem) => {
            Problem::new(Code::CallTimeout, problem.detail)
        }
        _ if effects.requests > 0 && is_slow_request(&problem) => problem,
        Code::WallLimit | Code::Deadline if effects.any() => {
            let hint = match problem.hint.as_str() {
                "" => String::new(),
                hint => format!("{hint}; retry only with the same Idempotency-Key"),
            };
            Problem {
                counts_as_attempt: problem.counts_as_attempt || effects.calls == 0,
                ..Problem::new(Code::CallTimeout, problem.detail).hint(hint)
            }
        }
        _ => problem,
    }
}

/// The failure of a run that commits nothing and that the host does not repeat.
pub(crate) fn final_failure(effects: ExternalEffects, problem: Problem) -> Problem {
    let problem = undecided_if_late(effects, problem);
    if effects.any() {
        after_external_effects(problem)
    } else {
        problem
    }
}

/// The failure of a turn that had external effects and was not committed. The original problem may
/// say that nothing ran.
pub(crate) fn after_external_effects(problem: Problem) -> Problem {
    if !is_transient(&problem) {
        return problem;
    }
    let detail = format!(
        "the turn is not committed, but calls that it made may have taken effect: {}",
        problem.detail
    );
    Problem::new(Code::Unavailable, detail).with_execution(Execution::Unknown)
}

/// How often a run had an effect outside its own object. These effects stay if the run fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ExternalEffects {
    /// Nested calls. If the run is repeated, stored outcomes answer them.
    pub(crate) calls: u64,
    /// HTTP requests, and writes of a function to buckets. If the run is repeated, those whose
    /// responses are not stored are sent again.
    pub(crate) requests: u64,
}

impl ExternalEffects {
    pub(crate) fn any(self) -> bool {
        self != Self::default()
    }
}

/// A turn that waited past its deadline is not run: its caller is gone.
pub(crate) fn check_deadline(deadline: Instant) -> Result<(), Problem> {
    if Instant::now() < deadline {
        return Ok(());
    }
    let detail = "the deadline passed before the turn began";
    Err(Problem::not_run(Code::Deadline, detail))
}

/// The message that the turn was run for is settled: there is nothing to repeat.
pub(crate) fn already_settled() -> Problem {
    Problem::not_run(Code::Conflict, "the message was settled before")
}

/// Another turn has locked the object for too long.
pub(crate) fn still_locked() -> Problem {
    let detail =
        "an earlier turn of the object waits for calls of others, and was not finished in time";
    Problem::not_run(Code::Deadline, detail)
}

/// The partition cannot store the decision of another transaction.
pub(crate) fn too_many_transactions() -> Problem {
    let detail = "the class or its team has too many durable turns and unfinished transactions in the partition";
    Problem::not_run(Code::Overloaded, detail).retry_after_ms(1_000)
}

/// The outcome of a call whose turn is given up. Callers take it as certain.
pub(crate) fn given_up(reason: &str) -> Problem {
    let detail = format!(
        "{reason}; what the call did in other objects stays committed, and its own writes are \
         dropped"
    );
    Problem::new(Code::Conflict, detail)
}

/// The purge of its class has ended a run that may have had effects.
pub(crate) fn purged() -> Problem {
    given_up("the class was purged during the call")
}

/// Checks an amount that a turn has used against the limit `max` of its class. `excess` describes
/// the error for this limit, and `remedy` begins its hint.
///
/// # Errors
/// `write-limit`
pub(crate) fn check_limit(
    used: usize,
    max: u64,
    excess: impl FnOnce(u64) -> String,
    remedy: &str,
) -> Result<(), Problem> {
    if used as u64 <= max {
        return Ok(());
    }
    let hint = format!("{remedy} per call, or raise the limit in the manifest");
    Err(Problem::new(Code::WriteLimit, excess(max)).hint(hint))
}

/// The turn ran often enough without an outcome.
pub(crate) fn keeps_changing() -> Problem {
    let detail = "the object's partition kept changing hands or code during the call";
    Problem::not_run(Code::Unavailable, detail).retry_after_ms(100)
}

/// A commit that the turn has built on has failed, so the turn must run again.
pub(crate) fn not_committed() -> Problem {
    let detail = "the state that the turn started from was not committed";
    Problem::not_run(Code::Unavailable, detail)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::wire::{PayloadForm, WaitingCaller};

    use super::*;

    #[test]
    fn turn_with_external_effects_never_reports_that_it_did_not_run() {
        for &code in Code::ALL {
            let problem = after_external_effects(
                Problem::new(code, "x").with_execution(Execution::Unspecified),
            );
            let retried_elsewhere = matches!(problem.kind(), Code::NotLeader | Code::StaleClass);
            assert!(
                !retried_elsewhere && problem.execution() != Execution::NotRun,
                "{code:?}"
            );
        }
        let problem = after_external_effects(Problem::not_run(Code::NoQuorum, "x"));
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::Unavailable, Execution::Unknown)
        );
        assert_eq!(
            after_external_effects(Problem::new(Code::Trap, "x")).kind(),
            Code::Trap
        );
    }

    /// The client would repeat the call under a new key, and the host would finish the durable turn
    /// too.
    #[test]
    fn turn_that_will_be_finished_never_reports_that_it_did_not_run() {
        // Only a turn without effects aborts, and a call that times out has an unknown outcome
        // anyway.
        for &code in Code::ALL
            .iter()
            .filter(|code| !matches!(code, Code::Yield | Code::CallTimeout))
        {
            let problem = Problem::not_run(code, "x");
            if is_unfinished(&problem) {
                assert_eq!(
                    after_external_effects(problem).execution(),
                    Execution::Unknown,
                    "{code:?}"
                );
            }
        }
    }

    #[test]
    fn oversized_nested_result_is_rejected() {
        let output = |bytes| CallOutput {
            payload: Some(vec![0; bytes].into()),
            form: PayloadForm::Raw,
        };
        let nested = Invoke {
            chain: vec![WaitingCaller::default()],
            ..Invoke::default()
        };
        let none = ExternalEffects::default();
        assert!(checked(&nested, none, Ok(output(NESTED_RESULT_BYTES_MAX))).is_ok());
        let rejected = checked(&nested, none, Ok(output(NESTED_RESULT_BYTES_MAX + 1))).unwrap_err();
        assert_eq!(rejected.kind(), Code::PayloadTooLarge);
        assert!(
            checked(
                &Invoke::default(),
                none,
                Ok(output(NESTED_RESULT_BYTES_MAX + 1))
            )
            .is_ok()
        );
    }

    #[test]
    fn late_run_with_external_effects_has_no_outcome() {
        let undecided = Code::CallTimeout;
        for code in [Code::WallLimit, Code::Deadline] {
            for (calls, requests, expected, spent) in [
                (0, 0, code, false),
                (1, 0, undecided, false),
                (1, 1, undecided, false),
                (0, 1, undecided, true),
            ] {
                let effects = ExternalEffects { calls, requests };
                let problem =
                    checked(&Invoke::default(), effects, Err(Problem::new(code, "x"))).unwrap_err();
                assert_eq!(
                    (problem.kind(), is_undecided(&problem)),
                    (expected, effects.any())
                );
                assert_eq!(
                    problem.counts_as_attempt, spent,
                    "a request is sent again, and is no closer to its answer"
                );
            }
        }
    }

    #[test]
    fn final_failure_after_external_effects_is_uncertain() {
        let full = || Problem::not_run(Code::Overloaded, "no memory");
        let effect = |effects| final_failure(effects, full()).execution();
        assert_eq!(effect(ExternalEffects::default()), Execution::NotRun);
        assert_eq!(
            effect(ExternalEffects {
                requests: 1,
                ..ExternalEffects::default()
            }),
            Execution::Unknown
        );
        assert_eq!(
            effect(ExternalEffects {
                calls: 1,
                ..ExternalEffects::default()
            }),
            Execution::Unknown
        );
    }
}
