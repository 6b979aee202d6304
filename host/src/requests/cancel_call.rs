//! Cancels a nested call that its caller no longer waits for.

use oprc_odgm::{Cancellation, CommitOutcome, StoredResult};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ObjectId;
use oprc_types::limits::NESTED_CALL_RETENTION_MS;
use oprc_types::wire::{CancelCall, CancelledCall, CancelledState};
use tokio::time::Instant;

use super::checks::known_class;
use crate::durable::registry::LockKey;
use crate::executor::TurnExecutor;
use crate::turn::idempotency::{TurnOutcome, key_mismatch};

/// Makes sure that a call never takes effect, unless it has before. Then returns its outcome.
///
/// # Errors
/// `not-leader`, `no-quorum` or `unavailable`: the outcome is not known.
pub(crate) async fn cancel_call(
    turns: &TurnExecutor,
    request: CancelCall,
    deadline: Instant,
) -> Result<CancelledCall, Problem> {
    let object = ObjectId::parse(&request.object)?;
    let name = known_class(turns, &request.class, request.revision, deadline).await?;
    let location = turns.locator.locate_stored(&name, &object)?;
    let outcome = CommitOutcome {
        fingerprint: request.fingerprint.clone(),
        retention_ms: NESTED_CALL_RETENTION_MS,
        result: Some(StoredResult::Failed(cancelled())),
        is_nested: true,
        tasks: None,
    };
    let partition = &location.partition;
    let cancellation = partition
        .cancel_call(location.class, &object, &request.invocation, outcome)
        .await?;
    let mut reply = CancelledCall::default();
    reply.set_state(CancelledState::Done);
    match cancellation {
        Cancellation::Cancelled => reply.set_state(CancelledState::Never),
        Cancellation::Unfinished => {
            let key = LockKey::at(&location, &name, &object);
            turns.durable.unfinished.finish(key);
            reply.set_state(CancelledState::Unfinished);
        }
        Cancellation::TookEffect(stored) if stored.outcome.fingerprint != request.fingerprint => {
            reply.problem = Some(key_mismatch(&request.invocation));
        }
        Cancellation::TookEffect(stored) => {
            match TurnOutcome::replay(*stored).and_then(TurnOutcome::into_invoked) {
                Ok(invoked) => reply.invoked = Some(invoked),
                // It was cancelled before.
                Err(problem) if problem.kind() == Code::CallTimeout => {
                    reply.set_state(CancelledState::Never);
                }
                Err(problem) => reply.problem = Some(problem),
            }
        }
    }
    Ok(reply)
}

fn cancelled() -> Problem {
    Problem::not_run(Code::CallTimeout, "the caller has cancelled the call")
}
