//! Finds unfinished tasks and workflows by their objects and names, child workflows by their
//! steps, and the workflows that are paused. All functions ignore messages that run no job.

use oprc_types::wire::JobKind;

use super::journal;
use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    DELETED_INCARNATION, JobAddress, JobRecord, JobReference, Message, MessageKind,
};

/// Adds the job of a message, unless it is known.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    let Some(job) = message.job() else {
        return Ok(());
    };

    let key = keys::job(job);
    let mut record = JobRecord {
        object: job.object.to_owned(),
        name: job.name.to_owned(),
        method: message.method.clone(),
        sent_ms: message.sent_ms,
        outlives_object: job.kind == JobKind::Task
            && message.incarnation == Some(DELETED_INCARNATION),
        ..messages.get(&key)?.unwrap_or_default()
    };
    if let (JobKind::Task, Some(reply)) = (job.kind, &message.reply_to) {
        record.step.clone_from(&reply.key);
        record.runs = reply.earlier_attempts;
        let workflow = workflow_of_task(message).filter(|_| reply.earlier_attempts > 0);
        messages.update(workflow, |workflow: &mut JobRecord| {
            record.runs = workflow
                .task_runs
                .remove(&reply.step)
                .unwrap_or(record.runs);
        })?;
    }

    if let Some(child) = child_key(message) {
        messages.put(
            child,
            &JobReference {
                job: key.clone(),
                class: job.class,
            },
        );
    }
    messages.put(key, &record);
    Ok(())
}

/// Remembers the runs of a step's task that has failed. A lost run uses no attempt, and the next
/// attempt must not reuse its number: clients tell the output of runs apart by it.
pub(super) fn keep_runs(
    messages: &mut MessageTransaction<'_>,
    task: &Message,
) -> Result<(), OdgmError> {
    if let (Some(key), Some(reply)) = (key_of(task), &task.reply_to)
        && let Some(JobRecord { runs, .. }) = messages.get(&key)?
        && runs > reply.earlier_attempts.saturating_add(1)
    {
        messages.update(workflow_of_task(task), |workflow: &mut JobRecord| {
            workflow.task_runs.insert(reply.step, runs);
        })?;
    }
    Ok(())
}

/// Changes the record under `key`, if there is one. Each change of its failures must use this.
pub(super) fn update(
    messages: &mut MessageTransaction<'_>,
    key: &[u8],
    change: impl FnOnce(&mut JobRecord),
) -> Result<(), OdgmError> {
    let Some(mut job) = messages.get::<JobRecord>(key)? else {
        return Ok(());
    };
    let was_paused = job.is_paused();
    change(&mut job);

    match (was_paused, job.is_paused()) {
        (false, true) => messages.put(keys::paused_workflow(key), &()),
        (true, false) => messages.delete(keys::paused_workflow(key)),
        _ => {}
    }
    messages.put(key.to_vec(), &job);
    Ok(())
}

/// The key of the record of a message's job.
pub(super) fn key_of(message: &Message) -> Option<Vec<u8>> {
    message.job().map(keys::job)
}

/// Removes the job of a message. Its journal remains only if the record says that it has ended.
pub(super) fn remove(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    let Some(job) = message.job() else {
        return Ok(());
    };
    let key = keys::job(job);
    let record: JobRecord = messages.get(&key)?.unwrap_or_default();
    if record.is_paused() {
        messages.delete(keys::paused_workflow(&key));
    }
    messages.delete(key);

    if let Some(child) = child_key(message) {
        messages.delete(child);
    }
    if job.kind == JobKind::Workflow && record.end.is_none() {
        journal::delete(messages, job.class, job.name)?;
    }
    Ok(())
}

/// The key that finds a child workflow by the step of its parent.
fn child_key(message: &Message) -> Option<Vec<u8>> {
    let (parent, step) = message.sending_step()?;
    (message.kind() != MessageKind::Task).then(|| keys::CHILD_WORKFLOW.text(parent).number(step))
}

/// The key of the workflow whose step runs a task.
fn workflow_of_task(message: &Message) -> Option<Vec<u8>> {
    let task = message.job().filter(|job| job.kind == JobKind::Task)?;
    let (name, _) = message.sending_step()?;
    Some(keys::job(JobAddress {
        kind: JobKind::Workflow,
        name,
        ..task
    }))
}
