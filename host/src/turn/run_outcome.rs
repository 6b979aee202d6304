//! What the result of a guest's run means for its call. Pure.
//!
//! A run may end without an outcome: it called others, and its time was over while it waited for them. What it called stays
//! done, and nothing of the run itself is committed. The call has to run again, under the same id: then the calls that were
//! answered are answered from their stored outcomes, and the run gets further.

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::NESTED_RESULT_BYTES_MAX;
use oprc_types::wire::Invoke;
use oprc_wasm::{CallOutput, is_queue_timeout};

/// Whether a run that failed with `problem` has no outcome.
pub(super) fn is_undecided(problem: &Problem) -> bool {
    problem.kind() == Code::CallTimeout
}

/// Whether a run that holds its object, and failed with `problem`, is to be repeated with the same inputs. The failure has
/// nothing to do with the turn itself.
pub(super) fn is_unfinished(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::CallTimeout
            | Code::NotLeader
            | Code::NoQuorum
            | Code::Unavailable
            | Code::StaleClass
            | Code::Overloaded
            | Code::DiskFull
            | Code::Deadline
            | Code::Yield
    )
}

/// Whether a run has exceeded `wall_ms` outside a nested call.
pub(super) fn took_too_long(problem: &Problem) -> bool {
    problem.kind() == Code::WallLimit
}

/// Whether a failure is the outcome of its call: the guest ran, or was about to, and another run would fail alike.
pub(super) fn is_outcome(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::FunctionError
            | Code::Trap
            | Code::CpuLimit
            | Code::MemoryLimit
            | Code::WriteLimit
            | Code::WallLimit
            | Code::PayloadTooLarge
            // an atomic method that was rolled back
            | Code::Conflict
    )
}

/// Whether a failure may come from what the run has read, so that this must be current.
pub(super) fn depends_on_reads(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::FunctionError | Code::Trap | Code::Conflict
    )
}

/// The result of a run with these external effects.
///
/// # Errors
/// The run's failure; `payload-too-large` for a result that a calling turn waits for and that is too large to be stored.
/// That turn must get the same result if it is run again.
pub(super) fn checked(
    invoke: &Invoke,
    effects: ExternalEffects,
    result: Result<CallOutput, Problem>,
) -> Result<CallOutput, Problem> {
    let result = result.map_err(|problem| undecided_if_late(effects, problem));
    let bytes = match &result {
        Ok(output) => result_bytes(output),
        Err(problem) => problem.error.len(),
    };
    check_size(invoke, bytes).and(result)
}

fn result_bytes(output: &CallOutput) -> usize {
    output.payload.as_ref().map_or(0, Bytes::len)
}

fn check_size(invoke: &Invoke, bytes: usize) -> Result<(), Problem> {
    if invoke.chain.is_empty() || bytes <= NESTED_RESULT_BYTES_MAX {
        return Ok(());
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
        Code::WallLimit | Code::Deadline if effects.any() => {
            let detail = format!("{}; it had called others, or sent requests", problem.detail);
            Problem {
                counts_as_attempt: problem.counts_as_attempt || effects.calls == 0,
                ..Problem::new(Code::CallTimeout, detail)
            }
        }
        _ => problem,
    }
}

/// The failure of an interrupted run of a message, if each further run repeats its effects. It counts as an attempt, so that the
/// repetitions end.
pub(super) fn failed_attempt(problem: Problem) -> Problem {
    Problem {
        counts_as_attempt: true,
        ..Problem::new(Code::CallTimeout, problem.detail)
    }
}

/// The failure of a run that commits nothing and that the host does not repeat.
pub(super) fn final_failure(effects: ExternalEffects, problem: Problem) -> Problem {
    let problem = undecided_if_late(effects, problem);
    if effects.any() {
        after_external_effects(problem)
    } else {
        problem
    }
}

/// The failure of a turn that had external effects and was not committed. The original problem may say that nothing ran.
pub(super) fn after_external_effects(problem: Problem) -> Problem {
    match problem.kind() {
        Code::NotLeader
        | Code::StaleClass
        | Code::NoQuorum
        | Code::Unavailable
        | Code::Overloaded
        | Code::DiskFull
        | Code::Deadline => {
            let detail = format!(
                "the turn is not committed, but calls that it made may have taken effect: {}",
                problem.detail
            );
            Problem::new(Code::Unavailable, detail).with_execution(Execution::Unknown)
        }
        _ => problem,
    }
}

/// How often a run had an effect outside its own object. These effects stay if the run fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ExternalEffects {
    /// Nested calls. If the run is repeated, stored outcomes answer them.
    pub(crate) calls: u64,
    /// HTTP requests, and writes of a function to buckets. If the run is repeated, those whose responses are not stored are sent again.
    pub(crate) requests: u64,
}

impl ExternalEffects {
    pub(crate) fn any(self) -> bool {
        self != Self::default()
    }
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
        let problem = after_external_effects(
            Problem::new(Code::NoQuorum, "x").with_execution(Execution::NotRun),
        );
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::Unavailable, Execution::Unknown)
        );
        assert_eq!(
            after_external_effects(Problem::new(Code::Trap, "x")).kind(),
            Code::Trap
        );
    }

    /// The client would repeat the call under a new key, and the host would finish the held turn too.
    #[test]
    fn turn_that_will_be_finished_never_reports_that_it_did_not_run() {
        // Only a turn without effects gives way, and a call that times out has an unknown outcome anyway.
        for &code in Code::ALL
            .iter()
            .filter(|code| !matches!(code, Code::Yield | Code::CallTimeout))
        {
            let problem = Problem::new(code, "x").with_execution(Execution::NotRun);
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
        let full = || Problem::new(Code::Overloaded, "no memory").with_execution(Execution::NotRun);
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
