//! Accepted messages that wait to run: one queue for each pair of sender and receiver.
//!
//! Only the first message of a queue is ready. So messages of a pair run in order, and a message
//! that keeps failing delays only its own queue.

use super::transaction::MessageTransaction;
use super::{invocation_index, job_index};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    JobRecord, Message, MessageKind, PendingInvocation, PurgeQueues, QueueRecord, ReadyKey,
    ReadyRecord,
};

/// One entry purges no further message after this size.
const PURGED_BYTES_MAX: usize = 256 * 1024;

/// Appends a message to its queue.
pub(super) fn push(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    if let Some(ready) = append(messages, message)? {
        put_ready(messages, 0, &ready)?;
    }
    Ok(())
}

/// Appends a message to its queue. If it is the first one, returns its ready record, which is not
/// stored.
pub(super) fn append(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<Option<ReadyRecord>, OdgmError> {
    let queue = keys::queue_of(message);
    let key = keys::QUEUE.raw(&queue);
    let mut bounds: QueueRecord = messages.get(&key)?.unwrap_or_default();
    let number = bounds.next;
    bounds.next += 1;
    messages.put(key, &bounds);

    messages.put(keys::queued_message(&queue, number), message);
    count(messages, message, 1)?;

    let call = PendingInvocation {
        workflow: message.job().map(|job| job.name.to_owned()),
        method: message.method.clone(),
        ..PendingInvocation::default()
    };
    invocation_index::add(messages, message, call);
    job_index::add(messages, message)?;

    Ok((number == bounds.head).then(|| ReadyRecord {
        queue,
        number,
        job: job_index::key_of(message).filter(|_| message.has_own_queue()),
        function: function_of(message),
        ..ReadyRecord::default()
    }))
}

fn function_of(message: &Message) -> Option<String> {
    message.object.is_empty().then(|| message.method.clone())
}

/// Counts a message that enters (1) or leaves (-1) its queue.
fn count(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    change: i64,
) -> Result<(), OdgmError> {
    messages.count_waiting(message, change);
    if let Some(call) = &message.async_invocation {
        let key = invocation_index::totals_key(call, &message.object);
        messages.count_in(key, message.bytes(), change)?;
    }
    Ok(())
}

/// Makes the first message of a queue ready to run from `at_ms` on, or from now on if that is
/// later. Returns its new key.
pub(super) fn put_ready(
    messages: &mut MessageTransaction<'_>,
    at_ms: u64,
    ready: &ReadyRecord,
) -> Result<ReadyKey, OdgmError> {
    let at_ms = at_ms.max(messages.now_ms()?);
    let key = messages.new_key(at_ms);
    messages.put(keys::READY_MESSAGE.at(key), ready);
    messages.wakeups.ready = true;
    messages.update(ready.job.clone(), |job: &mut JobRecord| {
        job.ready = Some(key);
    })?;
    Ok(key)
}

/// Removes the record of a ready message, and returns it. A running turn of the message can then no
/// longer commit.
pub(super) fn take_ready(
    messages: &mut MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<ReadyRecord, OdgmError> {
    let key = keys::READY_MESSAGE.at(key);
    let ready = messages.get(&key)?;
    messages.delete(key);
    ready.ok_or_else(|| OdgmError::corrupt("a job", "its message is not ready"))
}

/// Whether a message is still ready. Otherwise it was settled.
pub(crate) fn is_ready(
    messages: &MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<bool, OdgmError> {
    Ok(messages.get::<()>(&keys::READY_MESSAGE.at(key))?.is_some())
}

/// Reads the message of a ready record.
pub(super) fn first(
    messages: &MessageTransaction<'_>,
    ready: &ReadyRecord,
) -> Result<Message, OdgmError> {
    let message = messages.get(&keys::queued_message(&ready.queue, ready.number))?;
    message
        .ok_or_else(|| OdgmError::corrupt("a message that is ready", "it is missing in its queue"))
}

/// Removes `message`, which is the first one of its queue. Returns the ready record of the next
/// one, which is not stored.
fn remove_first(
    messages: &mut MessageTransaction<'_>,
    ready: &ReadyRecord,
    message: &Message,
) -> Result<Option<ReadyRecord>, OdgmError> {
    invocation_index::remove(messages, message)?;
    count(messages, message, -1)?;
    if ready.has_failure {
        messages.delete(keys::FAILURE.raw(&message.id));
    }
    messages.delete(keys::queued_message(&ready.queue, ready.number));
    let key = keys::QUEUE.raw(&ready.queue);
    let mut bounds: QueueRecord = messages.get(&key)?.unwrap_or_default();
    bounds.head = ready.number + 1;
    if bounds.head >= bounds.next {
        messages.delete(key);
        return Ok(None);
    }
    messages.put(key, &bounds);

    let mut next = ReadyRecord {
        queue: ready.queue.clone(),
        number: bounds.head,
        ..ReadyRecord::default()
    };
    // A queue has messages for one object, or for any functions of a class.
    if ready.function.is_some() {
        next.function = function_of(&first(messages, &next)?);
    }
    Ok(Some(next))
}

/// Removes `message`, which is the [`first`] one of its queue, and makes the next one ready.
pub(super) fn pop(
    messages: &mut MessageTransaction<'_>,
    ready: &ReadyRecord,
    message: &Message,
) -> Result<(), OdgmError> {
    if let Some(next) = remove_first(messages, ready, message)? {
        put_ready(messages, 0, &next)?;
    }
    Ok(())
}

/// Deletes the messages of queues without running them, up to [`PURGED_BYTES_MAX`]. Returns them.
///
/// The queues of a locked object remain, because its turn may have had effects and must settle its
/// message. So do expiries, and workflows that have begun.
pub(super) fn purge(
    messages: &mut MessageTransaction<'_>,
    purge: &PurgeQueues,
) -> Result<Vec<Message>, OdgmError> {
    let mut purged = Vec::new();
    let mut bytes = 0;
    for key in &purge.queues {
        let key = keys::READY_MESSAGE.at(*key);
        let mut next = messages.get::<ReadyRecord>(&key)?;
        let before = purged.len();
        while let Some(ready) = next.as_ref().filter(|_| bytes < PURGED_BYTES_MAX) {
            let message = first(messages, ready)?;
            let remains = !message.is_call() || message.kind() == MessageKind::ResumedWorkflow;
            if remains
                || messages
                    .store
                    .is_object_locked(purge.class, &message.object)?
            {
                break;
            }

            next = remove_first(messages, ready, &message)?;
            bytes += message.bytes();
            purged.push(message);
        }

        if purged.len() > before {
            messages.delete(key);
            if let Some(next) = next {
                put_ready(messages, 0, &next)?;
            }
        }
    }
    Ok(purged)
}
