//! Retries, cancels and purges the items of a scan.

use oprc_odgm::{ChangeDeadLetters, DeadLetterAction};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;
use oprc_types::wire::{ChangeWork, JobKind, Work, WorkChanged, WorkState, WorkVerb};
use tokio::time::{Instant, timeout_at};

use super::calls::stored_turn;
use super::item::{Item, Record, Selection};
use super::scan::{BATCH_RECORDS, Scan};
use crate::executor::TurnExecutor;
use crate::invocations::{InvocationKey, RunningInvocations};
use crate::requests::async_calls::{self, InvocationLocation};

/// Applies a verb to those of the selected items that permit it.
///
/// # Errors
/// `invalid` for a name; `conflict` if a lock cannot be changed in this way; `not-leader`,
/// `no-quorum`, `unavailable`, `deadline`. Some items may have been changed before the error.
pub(crate) async fn change(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    request: &ChangeWork,
    deadline: Instant,
) -> Result<WorkChanged, Problem> {
    let selection =
        Selection::new(turns, running, &request.filter, request.partition, deadline).await?;
    let mut changed = WorkChanged::default();
    if request.empties_queues {
        changed.count = empty_queues(&selection).await?;
        return Ok(changed);
    }
    match change_items(&selection, request, &mut changed).await {
        Ok(()) => Ok(changed),
        Err(problem) if changed.count == 0 => Err(problem),
        Err(problem) => Err(problem.with_execution(Execution::Unknown)),
    }
}

async fn change_items(
    selection: &Selection<'_>,
    request: &ChangeWork,
    changed: &mut WorkChanged,
) -> Result<(), Problem> {
    let filter = &request.filter;
    let verb = request.verb();
    let is_named = !filter.ids.is_empty();
    let last_letter = selection
        .partition
        .messages()
        .last_dead_letter(&filter.class)?;
    let applies = |item: &Item| match item.record {
        // A retried message that fails again becomes a later dead letter, which stays.
        Record::DeadLetter { key, .. } if Some(key) > last_letter => false,
        // Its object may have another workflow by now, which must not get the payment of the first.
        Record::DeadLetter {
            is_signal: true, ..
        } if verb == WorkVerb::Retry && !is_named => false,
        // The retry of a released turn repeats its effects, so the operator must name it.
        _ if verb == WorkVerb::Retry && item.work.effects.is_some() && !is_named => false,
        _ => item.work.verbs.contains(&request.verb),
    };

    let mut scan = Scan::default();
    while let Some(batch) = scan.next_batch(selection, BATCH_RECORDS).await? {
        let (items, others): (Vec<_>, Vec<_>) = batch.into_iter().partition(applies);
        if let Some(Item { work, .. }) = others.first().filter(|_| is_named) {
            let kind = work.kind().as_str();
            let state = work.state().as_str();
            changed.refusal = Some(format!(
                "cannot {} the {kind} {:?} in the state {state}",
                verb.as_str(),
                work.id
            ));
            changed.verbs.clone_from(&work.verbs);
        }

        if verb == WorkVerb::Cancel {
            for item in &items {
                changed.count += u64::from(cancel(selection, item, request.force).await?);
            }
        } else {
            changed.count += retry_or_purge(selection, request, &items).await?;
        }
    }
    Ok(())
}

/// Changes a batch of items with few log entries, and returns how many it has changed.
async fn retry_or_purge(
    selection: &Selection<'_>,
    request: &ChangeWork,
    items: &[Item],
) -> Result<u64, Problem> {
    let mut count = 0;
    let mut workflows = Vec::new();
    let mut ended = Vec::new();
    let mut messages = Vec::new();
    let mut letters = Vec::new();
    for Item { work, record } in items {
        match record {
            Record::Workflow => workflows.push(selection.job(JobKind::Workflow, work)),
            Record::EndedWorkflow => ended.push(selection.job(JobKind::Workflow, work)),
            Record::Task { backoff }
            | Record::Message { backoff }
            | Record::Call { backoff, .. } => messages.extend(*backoff),
            Record::DeadLetter { key, .. } => letters.push(*key),
            Record::Lock => count += u64::from(retry_lock(selection, request, work).await?),
            Record::Timer | Record::ReadOnly => {}
        }
    }

    let partition = &selection.partition;
    if !workflows.is_empty() {
        partition.retry_workflows(&workflows).await?;
        count += workflows.len() as u64;
    }
    if !ended.is_empty() {
        count += partition.purge_ended_workflows(&ended).await?;
    }
    if !messages.is_empty() {
        count += partition.run_now(messages).await?;
    }
    let action = if request.verb() == WorkVerb::Purge {
        DeadLetterAction::Purge
    } else {
        DeadLetterAction::Retry
    };
    let change = ChangeDeadLetters {
        class: request.filter.class.clone(),
        letters,
        action: action as i32,
    };
    Ok(count + partition.change_dead_letters(change).await?)
}

/// Runs a durable turn again. Returns whether it does.
async fn retry_lock(
    selection: &Selection<'_>,
    request: &ChangeWork,
    lock: &Work,
) -> Result<bool, Problem> {
    let key = selection.lock_key(lock.object())?;
    let Some(turn) = stored_turn(selection, &key, lock)? else {
        return Ok(false);
    };
    // A retry of a whole class passes over healthy turns, and over those that need a decision.
    if request.filter.object.is_none() && request.filter.ids.is_empty() {
        return Ok(lock.state() != WorkState::Running && turn.retry(false).is_ok());
    }

    if request.uses_latest {
        turn.retry_latest(request.repeats_calls, selection.deadline)
            .await?;
    } else {
        turn.retry(request.repeats_calls)?;
    }
    Ok(true)
}

/// Cancels an item. Returns `false` if it has ended meanwhile.
async fn cancel(selection: &Selection<'_>, item: &Item, force: bool) -> Result<bool, Problem> {
    let Selection {
        turns,
        partition,
        name,
        ..
    } = selection;
    let work = &item.work;
    match &item.record {
        Record::Workflow => {
            let workflow = selection.job(JobKind::Workflow, work);
            partition.cancel_jobs(&[workflow], force).await?;
        }
        Record::Task { .. } => {
            let task = selection.job(JobKind::Task, work);
            partition.cancel_jobs(&[task], force).await?;
        }
        Record::Call { fingerprint, .. } => {
            let location = InvocationLocation {
                partition: partition.clone(),
                class: name.clone(),
                key: InvocationKey {
                    class: selection.class,
                    object: work.object().to_owned(),
                    invocation: work.invocation.clone(),
                },
            };
            async_calls::cancel(turns, selection.running, &location, fingerprint).await?;
        }
        Record::Timer => {
            let object = ObjectId::parse(work.object())?;
            turns.locator.catalog().check_writable(name)?;
            return partition
                .cancel_timer(selection.class, &object, &work.id)
                .await;
        }
        Record::Lock if !force => {
            let detail = "a released turn loses its own writes, but its calls stay committed";
            let hint = "check its effects with `oprc work show`; then cancel it with `--force`";
            return Err(Problem::not_run(Code::Conflict, detail).hint(hint));
        }
        Record::Lock => {
            let key = selection.lock_key(work.object())?;
            let Some(turn) = stored_turn(selection, &key, work)? else {
                return Ok(false);
            };
            turn.release(selection.deadline).await?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Deletes the messages and asynchronous calls that wait for the class, and returns their number.
async fn empty_queues(selection: &Selection<'_>) -> Result<u64, Problem> {
    let purge = selection.partition.purge_inbox(&selection.name);
    timeout_at(selection.deadline, purge).await.map_err(|_| {
        let detail = "only a part of the messages was deleted in time";
        let hint = "make the class read-only if it still sends, and repeat the purge";
        Problem::new(Code::Deadline, detail).hint(hint)
    })?
}
