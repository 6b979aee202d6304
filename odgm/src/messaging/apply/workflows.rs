//! A workflow is a message that stays until its last turn, and a journal.
//!
//! | Its message is | until | and then |
//! | --- | --- | --- |
//! | in the queue of its sender | its first turn [suspends](suspend) it | waiting, in a queue of its own |
//! | waiting: ready at its first timeout | that time, or an [input](add_input) | due |
//! | due | its turn ends | waiting, backing off, paused, or consumed |
//! | backing off after a failed turn | that time, a retry or a cancellation | due |
//! | paused after its last attempt | a retry or a cancellation | due |
//!
//! While only a step backs off or is paused, the message is waiting, and other steps go on.
//!
//! An input does not disturb a turn that runs. The turn says how much of the journal it has read,
//! and the message is due again at once if there is more. Only the host interprets the journal.

use oprc_types::id::ClassId;
use oprc_types::wire::JobKind;

use super::backoff::NEVER_MS;
use super::transaction::MessageTransaction;
use super::{backoff, delivery_queues, ended_workflows, job_index, journal};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    JobRecord, JobReference, JournalEntry, JournalEvent, Message, MessageKind, Progress,
    ReadyRecord,
};

/// Applies what a turn of a workflow has done to its journal, and lets it wait. The record `ready`
/// is removed already.
pub(super) fn suspend(
    messages: &mut MessageTransaction<'_>,
    mut ready: ReadyRecord,
    progress: &Progress,
) -> Result<(), OdgmError> {
    let Progress {
        class,
        obsolete,
        entries,
        ..
    } = progress;
    // A new queue also forgets failed attempts.
    if ready.job.is_none() || ready.has_failure {
        ready = move_to_own_queue(messages, &ready, *class)?;
    }
    let missing = || OdgmError::corrupt("a workflow", "its record is missing");
    let key = ready.job.as_ref().ok_or_else(missing)?;
    let JobRecord { name, .. } = messages.get(key)?.ok_or_else(missing)?;

    let journal = journal::write(messages, *class, &name, obsolete, entries)?;
    let has_new_inputs = journal.next - entries.len() as u64 > progress.read_until;

    let now_ms = messages.now_ms()?;
    job_index::update(messages, key, |job| {
        job.bytes = journal.bytes;
        job.step.clone_from(&progress.step);
        job.own_failure = None;
        job.step_failure.clone_from(&progress.failure);
        if job.has_new_request && has_new_inputs {
            unpause_step(job, now_ms);
        }
        job.has_new_request = false;
    })?;

    let due_ms = progress.due_ms.unwrap_or(NEVER_MS).min(NEVER_MS);
    let at_ms = if has_new_inputs { 0 } else { due_ms };
    delivery_queues::put_ready(messages, at_ms, &ready).map(drop)
}

/// Keeps the history of a workflow whose last turn has taken `message` out of its queue.
pub(super) fn end(
    messages: &mut MessageTransaction<'_>,
    message: &mut Message,
    progress: &Progress,
) -> Result<(), OdgmError> {
    mark_begun(messages, message, progress.class)?;
    job_index::add(messages, message)?;
    match (message.job(), &progress.end) {
        (Some(workflow), Some(end)) => ended_workflows::add(messages, workflow, progress, end),
        _ => Ok(()),
    }
}

/// Lets the next message of the workflow's sender run. Returns the new ready record, which is not
/// stored.
fn move_to_own_queue(
    messages: &mut MessageTransaction<'_>,
    ready: &ReadyRecord,
    class: ClassId,
) -> Result<ReadyRecord, OdgmError> {
    let mut message = delivery_queues::first(messages, ready)?;
    delivery_queues::pop(messages, ready, &message)?;
    mark_begun(messages, &mut message, class)?;
    delivery_queues::append(messages, &message)?
        .ok_or_else(|| OdgmError::corrupt("a workflow", "its queue has another message"))
}

/// Binds a message to the class that has run it as a workflow. Its sender may have known neither.
fn mark_begun(
    messages: &mut MessageTransaction<'_>,
    message: &mut Message,
    class: ClassId,
) -> Result<(), OdgmError> {
    if message.bound_class() != Some(class) {
        job_index::remove(messages, message)?;
        message.class_number = Some(class);
    }
    message.set_kind(MessageKind::ResumedWorkflow);
    Ok(())
}

/// Gives an input to the workflows that `message` is for, unless they have ended. Each input wakes
/// them, because new code may wait for other ones than the last turn did. Returns whether there was
/// any.
pub(super) fn add_input(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    event: &JournalEvent,
) -> Result<bool, OdgmError> {
    let class = message.class_number.unwrap_or(ClassId::NONE);
    let all = keys::jobs(class, JobKind::Workflow).text(&*message.object);
    let keys = match &message.workflow {
        Some(workflow) => vec![all.raw(workflow)],
        None => messages.keys(&all)?,
    };

    let mut has_receiver = false;
    for job in keys {
        let input = JournalEntry {
            name: message.key.clone(),
            step: message.step,
            event: Some(event.clone()),
            ..JournalEntry::default()
        };
        has_receiver |= append_input(messages, &JobReference { job, class }, input)?;
    }
    Ok(has_receiver)
}

/// Applies a [`MessageKind::CancelChild`], if its step has an unfinished child in this partition.
pub(super) fn cancel_child(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    let parent = keys::CHILD_WORKFLOW.text(message.workflow.as_deref());
    let Some(child) = messages.get::<JobReference>(&parent.number(message.step))? else {
        return Ok(());
    };
    let input = JournalEntry {
        event: Some(JournalEvent::Cancel(false)),
        ..JournalEntry::default()
    };
    append_input(messages, &child, input).map(drop)
}

/// Returns whether the workflow exists.
fn append_input(
    messages: &mut MessageTransaction<'_>,
    workflow: &JobReference,
    mut input: JournalEntry,
) -> Result<bool, OdgmError> {
    let Some(job) = messages.get::<JobRecord>(&workflow.job)? else {
        return Ok(false);
    };
    // A repeated request must not interrupt the compensation.
    if job.is_cancelled && input.event == Some(JournalEvent::Cancel(false)) {
        return Ok(true);
    }
    let is_cancellation = matches!(input.event, Some(JournalEvent::Cancel(_)));
    let is_retry = matches!(input.event, Some(JournalEvent::Retry(())));
    let is_request = is_cancellation || is_retry;

    let now_ms = messages.now_ms()?;
    input.at_ms = now_ms;
    let journal = journal::write(messages, workflow.class, &job.name, &[], &[input])?;
    job_index::update(messages, &workflow.job, |job| {
        job.bytes = journal.bytes;
        job.is_cancelled |= is_cancellation;
        if is_request {
            job.has_new_request = job.ready.is_none_or(|ready| ready.at_ms <= now_ms);
            unpause_step(job, now_ms);
        }
    })?;

    // After a failed turn, signals and replies wait, so that they do not use up the attempts.
    let Some(ready) = job
        .ready
        .filter(|_| is_request || job.own_failure.is_none())
    else {
        return Ok(true);
    };
    if is_retry {
        let key = keys::READY_MESSAGE.at(ready);
        messages.update(Some(key), |ready: &mut ReadyRecord| ready.attempts = 0)?;
    }
    backoff::run_now(messages, ready)?;
    Ok(true)
}

/// Until a turn has read a request, its sender must not see the pause that it is about to end.
fn unpause_step(job: &mut JobRecord, now_ms: u64) {
    if let Some(failure) = &mut job.step_failure {
        failure.retry_at_ms = Some(now_ms);
    }
}
