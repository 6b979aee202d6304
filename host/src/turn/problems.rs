//! Why a turn does not run, or has no outcome.

use oprc_types::error::{Code, Execution, Problem};
use tokio::time::Instant;

/// A turn that waited past its deadline is not run: its caller is gone.
pub(super) fn check_deadline(deadline: Instant) -> Result<(), Problem> {
    if Instant::now() < deadline {
        return Ok(());
    }
    Err(
        Problem::new(Code::Deadline, "the deadline passed before the turn began")
            .with_execution(Execution::NotRun),
    )
}

/// The message that the turn was run for is settled: there is nothing to repeat.
pub(super) fn already_settled() -> Problem {
    Problem::new(Code::Conflict, "the message was settled before").with_execution(Execution::NotRun)
}

/// Another turn holds the object for too long.
pub(crate) fn still_locked() -> Problem {
    let detail =
        "an earlier turn of the object waits for calls of others, and was not finished in time";
    Problem::new(Code::Deadline, detail).with_execution(Execution::NotRun)
}

/// The partition cannot store the decision of another transaction.
pub(super) fn too_many_transactions() -> Problem {
    let detail = "the class or its team has too many held turns and unfinished transactions in the partition";
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(1_000)
}

/// The outcome of a call whose turn is given up. Callers take it as certain.
pub(super) fn given_up(reason: &str) -> Problem {
    let detail = format!(
        "{reason}; what the call did in other objects stands, and its own writes are dropped"
    );
    Problem::new(Code::Conflict, detail)
}

/// The purge of its class has ended a run that may have had effects.
pub(super) fn purged() -> Problem {
    given_up("the class was purged during the call")
}

/// The turn ran often enough without an outcome.
pub(super) fn keeps_changing() -> Problem {
    Problem::new(
        Code::Unavailable,
        "the object's partition kept changing hands or code during the call",
    )
    .with_execution(Execution::NotRun)
    .retry_after_ms(100)
}
