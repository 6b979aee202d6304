//! The steps of transactions that other hosts ask for.

use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{
    Empty, TransactionRequest, TransactionResult, TransactionStep, TransactionStepResult,
};
use tokio::task::JoinError;
use tokio::time::Instant;

use crate::turn::TurnExecutor;
use crate::turn::atomic::{commit_phase, grid_drain, participant, prepare_phase, recovery};

/// Does one step of a transaction.
///
/// # Errors
/// Those of the step.
pub(crate) async fn run_step(
    turns: &Arc<TurnExecutor>,
    request: TransactionRequest,
    deadline: Instant,
) -> Result<TransactionResult, Problem> {
    let TransactionRequest { transaction, step } = request;
    let result = match step {
        Some(TransactionStep::Call(invoke)) => TransactionStepResult::Called(
            participant::call(turns, transaction, invoke, deadline).await?,
        ),
        Some(TransactionStep::Prepare(branch)) => {
            // If the caller is lost meanwhile, this host still has to know what it has prepared.
            let turns = turns.clone();
            let prepare = async move { prepare_phase::prepare(&turns, transaction, branch).await };
            TransactionStepResult::Prepared(
                tokio::spawn(prepare)
                    .await
                    .map_err(|error| broken_off(&error))??,
            )
        }
        Some(TransactionStep::Finish(branch)) => {
            commit_phase::finish(turns, &transaction, branch, deadline).await?;
            TransactionStepResult::Finished(Empty {})
        }
        Some(TransactionStep::ReadDecision(_)) => TransactionStepResult::Decision(
            recovery::read_decision(turns, &transaction).await? as i32,
        ),
        Some(TransactionStep::Drain(partition)) => {
            grid_drain::drain_partition(turns, partition, deadline).await?;
            TransactionStepResult::Finished(Empty {})
        }
        None => {
            let detail = "this host is too old for the step of the transaction";
            return Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun));
        }
    };
    Ok(TransactionResult {
        result: Some(result),
    })
}

fn broken_off(error: &JoinError) -> Problem {
    Problem::new(
        Code::Internal,
        format!("the branch of a transaction could not be prepared: {error}"),
    )
}
