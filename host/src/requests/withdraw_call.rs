//! The withdrawal of a nested call that its caller no longer waits for.

use oprc_odgm::{CommitOutcome, StoredResult, Withdrawal};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::NESTED_CALL_RETENTION_MS;
use oprc_types::wire::{WithdrawCall, WithdrawnCall, WithdrawnState};
use tokio::time::Instant;

use crate::turn::TurnExecutor;
use crate::turn::durable::registry::LockKey;
use crate::turn::idempotency::{TurnOutcome, key_mismatch};

/// Makes sure that a call never takes effect, unless it has before. Then returns its outcome.
///
/// # Errors
/// `not-leader`, `no-quorum` or `unavailable`: the outcome is not known.
pub(crate) async fn withdraw_call(
    turns: &TurnExecutor,
    request: WithdrawCall,
    deadline: Instant,
) -> Result<WithdrawnCall, Problem> {
    let name = ClassName::parse(&request.class)?;
    let object = ObjectId::parse(&request.object)?;
    turns
        .classes
        .wait_for_class(&name, request.revision, deadline)
        .await?;
    let location = turns.locator.locate_stored(&name, &object)?;
    let outcome = CommitOutcome {
        fingerprint: request.fingerprint.clone(),
        retention_ms: NESTED_CALL_RETENTION_MS,
        result: Some(StoredResult::Failed(withdrawn())),
        is_nested: true,
    };
    let partition = &location.partition;
    let withdrawal = partition
        .withdraw_call(location.class, &object, &request.invocation, outcome)
        .await?;
    Ok(match withdrawal {
        Withdrawal::Withdrawn => in_state(WithdrawnState::Never),
        Withdrawal::Unfinished => {
            let group = partition.group();
            turns.durable.unfinished.finish(LockKey {
                group,
                class: location.class,
                name,
                object,
            });
            in_state(WithdrawnState::Unfinished)
        }
        Withdrawal::TookEffect(stored) if stored.outcome.fingerprint != request.fingerprint => {
            let problem = Some(key_mismatch(&request.invocation));
            WithdrawnCall {
                problem,
                ..in_state(WithdrawnState::Done)
            }
        }
        Withdrawal::TookEffect(stored) => {
            match TurnOutcome::replay(*stored).and_then(TurnOutcome::into_invoked) {
                Ok(invoked) => WithdrawnCall {
                    invoked: Some(invoked),
                    ..in_state(WithdrawnState::Done)
                },
                // It was withdrawn before.
                Err(problem) if problem.kind() == Code::CallTimeout => {
                    in_state(WithdrawnState::Never)
                }
                Err(problem) => WithdrawnCall {
                    problem: Some(problem),
                    ..in_state(WithdrawnState::Done)
                },
            }
        }
    })
}

fn in_state(state: WithdrawnState) -> WithdrawnCall {
    WithdrawnCall {
        state: state as i32,
        ..WithdrawnCall::default()
    }
}

fn withdrawn() -> Problem {
    Problem::new(Code::CallTimeout, "the caller has withdrawn the call")
        .with_execution(Execution::NotRun)
}
