//! A workflow is a message that stays until its last turn, and a journal.
//!
//! | Its message is | until | and then |
//! | --- | --- | --- |
//! | in the queue of its sender | its first turn [suspends](suspend) it | waiting, in a queue of its own |
//! | waiting: ready at its first timeout | that time, or an [input](add_input) | due |
//! | due | its turn ends | waiting, retried, a dead letter, or consumed |
//!
//! An input does not disturb a turn that runs. The turn says how much of the journal it has read,
//! and the message is due again at once if there is more. Only the host interprets the journal.

use oprc_types::id::ClassId;
use oprc_types::wire::JobKind;

use super::transaction::MessageTransaction;
use super::{delivery_queues, job_index};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    JobRecord, JournalEntry, JournalEvent, Message, MessageKind, ReadyRecord, Suspension,
};

/// When a workflow without a timeout is ready.
pub const NEVER_MS: u64 = u64::MAX / 2;

/// Appends what a turn of a workflow has done to its journal, and lets it wait. The record `ready`
/// is removed already.
pub(super) fn suspend(
    messages: &mut MessageTransaction<'_>,
    mut ready: ReadyRecord,
    suspension: &Suspension,
) -> Result<(), OdgmError> {
    // A failed attempt has left its problem in the record of the asynchronous call, which a new
    // queue clears too.
    let known = ready.job.is_some().then(|| job(messages, &ready));
    let mut job = match known.transpose()? {
        Some(job) if job.problem.is_none() => job,
        _ => {
            ready = move_to_own_queue(messages, &ready, suspension.class)?;
            job(messages, &ready)?
        }
    };

    let has_new_inputs = job.entries > suspension.read_entries;
    for entry in &suspension.entries {
        append(messages, suspension.class, &mut job, entry);
    }

    job.step.clone_from(&suspension.step);
    job.problem = None;
    messages.put(ready.job.clone().unwrap_or_default(), &job);

    let due_ms = suspension.due_ms.unwrap_or(NEVER_MS).min(NEVER_MS);
    let at_ms = if has_new_inputs { 0 } else { due_ms };
    delivery_queues::put_ready(messages, at_ms, &ready).map(drop)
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
    if message.bound_class() != Some(class) {
        job_index::remove(messages, &message)?;
        message.class_number = Some(class);
    }
    message.set_kind(MessageKind::ResumedWorkflow);
    delivery_queues::append(messages, &message)?
        .ok_or_else(|| OdgmError::corrupt("a workflow", "its queue has another message"))
}

fn job(messages: &MessageTransaction<'_>, ready: &ReadyRecord) -> Result<JobRecord, OdgmError> {
    let missing = || OdgmError::corrupt("a workflow", "its record is missing");
    let key = ready.job.as_ref().ok_or_else(missing)?;
    messages.get(key)?.ok_or_else(missing)
}

/// Gives an input to the workflows that `message` is for, unless they have ended. Each input wakes
/// them, because new code may wait for other ones than the last turn did.
pub(super) fn add_input(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    event: &JournalEvent,
) -> Result<(), OdgmError> {
    let class = message.class_number.unwrap_or(ClassId::NONE);
    let all = keys::jobs(class, JobKind::Workflow).text(&*message.object);
    let keys = match &message.workflow {
        Some(workflow) => vec![all.raw(workflow)],
        None => messages.keys(&all)?,
    };

    for key in keys {
        let Some(mut job) = messages.get::<JobRecord>(&key)? else {
            continue;
        };

        // A workflow whose last run has failed keeps its pause, so that inputs do not use up its
        // attempts.
        let wakes = match event {
            JournalEvent::Cancel(true) => true,
            // A repeated request must not interrupt the compensation.
            JournalEvent::Cancel(false) if job.is_cancelled => continue,
            _ => job.problem.is_none(),
        };
        job.is_cancelled |= matches!(event, JournalEvent::Cancel(_));

        let now_ms = messages.now_ms()?;
        let entry = JournalEntry {
            at_ms: now_ms,
            name: message.key.clone(),
            event: Some(event.clone()),
        };
        append(messages, class, &mut job, &entry);
        messages.put(key, &job);

        if let Some(waiting) = job.ready.filter(|ready| wakes && ready.at_ms > now_ms) {
            let ready = delivery_queues::take_ready(messages, waiting)?;
            delivery_queues::put_ready(messages, now_ms, &ready)?;
        }
    }
    Ok(())
}

fn append(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    job: &mut JobRecord,
    entry: &JournalEntry,
) {
    messages.put(keys::JOURNAL.text(&*job.name).number(job.entries), entry);
    messages.count_bytes(class, entry.bytes().cast_signed());
    job.entries += 1;
    job.bytes += entry.bytes();
}
