//! The end of a message: its job is removed, and its sender gets the reply.
//!
//! A message is removed once, and the same entry sends the reply. So there is exactly one, and the
//! order of the log decides between the result of a task and its cancellation.

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::{JobKind, Outcome, OutcomeKind};

use super::transaction::MessageTransaction;
use super::{delivery_queues, job_index, outbox, task_groups};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{DELETED_INCARNATION, JobRecord, Message, MessageKind, step_task_key};

/// Ends a message that has left its queue or the dead letters for good. `outcome` is `None` if it
/// is deleted without a run.
pub(super) fn finish(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    outcome: Option<Outcome>,
) -> Result<(), OdgmError> {
    job_index::remove(messages, message)?;
    task_groups::finish(messages, message, outcome.as_ref())?;
    if let (MessageKind::ResumedWorkflow, Some(workflow)) = (message.kind(), message.job()) {
        let prefix = step_task_key(workflow.name, "");
        for key in messages.keys(&task_key(workflow.class, workflow.object, &prefix))? {
            cancel_record(messages, &key, |task| task.reply_to = None)?;
        }
    }

    let has_sender = message.incarnation != Some(DELETED_INCARNATION);
    let Some(to) = message.reply_to.as_ref().filter(|_| has_sender) else {
        return Ok(());
    };

    let job = message.job();
    let mut reply = Message {
        from_class: message.class.clone(),
        from_object: job.map_or(&*message.object, |job| job.object).to_owned(),
        class: message.from_class.clone(),
        class_number: message.sender_number,
        object: message.from_object.clone(),
        method: to.method.clone(),
        workflow: to.workflow.clone(),
        key: job
            .filter(|_| to.key.is_empty())
            .map_or(&*to.key, |job| job.name)
            .to_owned(),
        outcome: Some(outcome.unwrap_or_else(|| deleted(message))),
        step: to.step,
        incarnation: message.incarnation,
        depth: message.depth,
        traceparent: message.traceparent.clone(),
        ..Message::default()
    };

    messages.assign_id(&mut reply)?;
    outbox::route(messages, &reply, to.partition)
}

/// The reply to a message that is deleted without a run. A step is cancelled, because its workflow
/// would answer a failure with the next attempt.
fn deleted(message: &Message) -> Outcome {
    // The text becomes part of the state, so all builds must have the same one.
    let mut outcome = Outcome::failed(Problem::new(Code::Conflict, "the message was deleted"));
    if message.sending_step().is_some() {
        outcome.set_kind(OutcomeKind::Cancelled);
    }
    outcome
}

/// Cancels a task, if it is unfinished. Its host stops it when it finds that the message is no
/// longer ready.
pub(super) fn cancel_task(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
    key: &str,
) -> Result<(), OdgmError> {
    cancel_record(messages, &task_key(class, object, key), |_| {})
}

/// Stops the tasks of a deleted object. They do not reply, which would create the object again.
/// Workflows decide about their own.
pub(super) fn drop_tasks(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    for key in messages.keys(&task_key(class, object, ""))? {
        if messages
            .get(&key)?
            .is_some_and(|task: JobRecord| task.step.is_empty() && !task.outlives_object)
        {
            cancel_record(messages, &key, |task| {
                task.incarnation = Some(DELETED_INCARNATION);
            })?;
        }
    }
    Ok(())
}

fn task_key(class: ClassId, object: &str, name: &str) -> Vec<u8> {
    keys::jobs(class, JobKind::Task).text(object).raw(name)
}

/// Cancels the task whose record has this key. `change` is applied to its message before it ends.
fn cancel_record(
    messages: &mut MessageTransaction<'_>,
    key: &[u8],
    change: impl FnOnce(&mut Message),
) -> Result<(), OdgmError> {
    let Some(key) = messages.get::<JobRecord>(key)?.and_then(|task| task.ready) else {
        return Ok(());
    };
    let ready = delivery_queues::take_ready(messages, key)?;
    let mut task = delivery_queues::first(messages, &ready)?;
    delivery_queues::pop(messages, &ready, &task)?;
    change(&mut task);
    finish(messages, &task, Some(Outcome::of(OutcomeKind::Cancelled)))
}
