//! Finds the output of the tasks that a finished call has started.

use oprc_odgm::{CommitOutcome, StoredResult};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ObjectId;
use oprc_types::wire::{Consistency, FindOutput, FoundOutput, GroupEnd, GroupEndReason};
use tokio::time::Instant;

use super::checks::known_class;
use crate::executor::TurnExecutor;

/// Returns where the output is in the event log, or why there is none.
///
/// # Errors
/// `not-found` if the call has no stored outcome, whether or not the object exists, or if all its
/// output has left the log; `not-leader`, `no-quorum`.
pub(crate) async fn find_output(
    turns: &TurnExecutor,
    find: &FindOutput,
    deadline: Instant,
) -> Result<FoundOutput, Problem> {
    let object = ObjectId::parse(&find.object)?;
    let class = known_class(turns, &find.class, find.revision, deadline).await?;
    let location = turns.locator.locate(&class, &object)?;
    let partition = &location.partition;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;

    let stored = partition.stored_outcome(location.class, &find.object, &find.invocation)?;
    let CommitOutcome { result, tasks, .. } = stored.ok_or_else(unknown_call)?.outcome;
    let (group, end) = match result {
        Some(StoredResult::Erased(_)) => (None, GroupEnd::of(GroupEndReason::Deleted)),
        Some(StoredResult::Failed(problem)) => (None, GroupEnd::failed(problem)),
        _ => (tasks, GroupEnd::of(GroupEndReason::Finished)),
    };
    if let Some(group) = &group
        && !partition.has_task_group(group.id)?
    {
        return Err(expired());
    }

    Ok(FoundOutput {
        class: location.class,
        partition: partition.id(),
        group,
        end,
    })
}

fn unknown_call() -> Problem {
    let detail = "the caller has no finished call of this object with this key";
    let hint = "call a method that writes with this idempotency key, and wait for its result first";
    Problem::new(Code::NotFound, detail).hint(hint).public()
}

fn expired() -> Problem {
    let detail = "the tasks of the call have ended, and their output is no longer stored";
    let hint = "keep what is needed later in the object, with the reply of the task";
    Problem::new(Code::NotFound, detail).hint(hint).public()
}
