//! Accepted messages that wait to run: one queue for each pair of sender and receiver.
//!
//! Only the first message of a queue is ready. So messages of a pair run in order, and a message that keeps
//! failing delays only its own queue.

use super::commands::PurgeQueues;
use super::message::{Message, MessageKind, ReadyKey};
use super::records::{QueueRecord, ReadyRecord};
use super::transaction::MessageTransaction;
use super::{invocation_index, job_index, message_keys};
use crate::error::OdgmError;

/// One entry purges no further message after this size.
const PURGED_BYTES_MAX: usize = 256 * 1024;

/// Appends a message to its queue.
pub(super) fn push(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    let queue = message_keys::queue_of(message);
    let mut bounds: QueueRecord = messages
        .get(&message_keys::queue(&queue))?
        .unwrap_or_default();
    messages.put(message_keys::queued_message(&queue, bounds.next), message);
    messages.count_waiting(message, 1);
    invocation_index::add_queued(messages, message, &queue, bounds.next)?;
    job_index::add(messages, message)?;
    if bounds.head == bounds.next {
        let job = job_index::key_of(message).filter(|_| message.has_own_queue());
        make_ready(messages, queue.clone(), bounds.next, job)?;
    }
    bounds.next += 1;
    messages.put(message_keys::queue(&queue), &bounds);
    Ok(())
}

/// The number of messages in the queue that a message would enter.
pub(super) fn waiting(
    messages: &MessageTransaction<'_>,
    message: &Message,
) -> Result<u64, OdgmError> {
    let key = message_keys::queue(&message_keys::queue_of(message));
    let QueueRecord { head, next } = messages.get(&key)?.unwrap_or_default();
    Ok(next.saturating_sub(head))
}

fn make_ready(
    messages: &mut MessageTransaction<'_>,
    queue: Vec<u8>,
    number: u64,
    job: Option<Vec<u8>>,
) -> Result<(), OdgmError> {
    let now_ms = messages.now_ms()?;
    put_ready(
        messages,
        now_ms,
        &ReadyRecord {
            queue,
            number,
            job,
            ..ReadyRecord::default()
        },
    )?;
    Ok(())
}

/// Makes the first message of a queue ready to run from `at_ms` on. Returns its new key.
pub(super) fn put_ready(
    messages: &mut MessageTransaction<'_>,
    at_ms: u64,
    ready: &ReadyRecord,
) -> Result<ReadyKey, OdgmError> {
    let key = messages.new_key(at_ms);
    messages.put(message_keys::ready_message(key), ready);
    messages.wakeups.ready = true;
    job_index::update(messages, ready.job.clone(), |job| job.ready = Some(key))?;
    Ok(key)
}

/// Removes the record of a ready message, and returns it. A running turn of the message can then no longer commit.
pub(super) fn take_ready(
    messages: &mut MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<ReadyRecord, OdgmError> {
    let key = message_keys::ready_message(key);
    let ready = messages.get(&key)?;
    messages.delete(key);
    ready.ok_or_else(|| OdgmError::corrupt("a job", "its message is not ready"))
}

/// Whether a message is still ready. Otherwise it was settled.
pub(crate) fn is_ready(
    messages: &MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<bool, OdgmError> {
    Ok(messages
        .get::<ReadyRecord>(&message_keys::ready_message(key))?
        .is_some())
}

/// Reads the message of a ready record.
pub(super) fn first(
    messages: &MessageTransaction<'_>,
    ready: &ReadyRecord,
) -> Result<Message, OdgmError> {
    let message = messages.get(&message_keys::queued_message(&ready.queue, ready.number))?;
    message
        .ok_or_else(|| OdgmError::corrupt("a message that is ready", "it is missing in its queue"))
}

/// Removes and returns the first message of a queue, and makes the next one ready.
pub(super) fn pop(
    messages: &mut MessageTransaction<'_>,
    ready: &ReadyRecord,
) -> Result<Message, OdgmError> {
    let message = first(messages, ready)?;
    if remove_first(messages, ready, &message)? {
        make_ready(messages, ready.queue.clone(), ready.number + 1, None)?;
    }
    Ok(message)
}

/// Removes `message`, which is the first one of its queue. Returns whether another one follows.
fn remove_first(
    messages: &mut MessageTransaction<'_>,
    ready: &ReadyRecord,
    message: &Message,
) -> Result<bool, OdgmError> {
    invocation_index::remove_queued(messages, message, ready)?;
    messages.count_waiting(message, -1);
    messages.delete(message_keys::queued_message(&ready.queue, ready.number));
    let key = message_keys::queue(&ready.queue);
    let mut bounds: QueueRecord = messages.get(&key)?.unwrap_or_default();
    bounds.head = ready.number + 1;
    if bounds.head >= bounds.next {
        messages.delete(key);
        return Ok(false);
    }
    messages.put(key, &bounds);
    Ok(true)
}

/// Deletes the messages of queues without running them, up to [`PURGED_BYTES_MAX`]. Returns them.
///
/// The queues of a locked object remain, because its turn may have had effects and must settle its message. So do expiries, and
/// workflows that have begun.
pub(super) fn purge(
    messages: &mut MessageTransaction<'_>,
    purge: &PurgeQueues,
) -> Result<Vec<Message>, OdgmError> {
    let mut purged = Vec::new();
    let mut bytes = 0;
    for key in &purge.queues {
        let key = message_keys::ready_message(*key);
        let Some(mut ready) = messages.get::<ReadyRecord>(&key)? else {
            continue;
        };
        let head = ready.number;
        let mut has_more = true;
        while has_more && bytes < PURGED_BYTES_MAX {
            let message = first(messages, &ready)?;
            let remains = !message.is_call() || message.kind() == MessageKind::ResumedWorkflow;
            if remains || messages.is_object_locked(purge.class, &message.object)? {
                break;
            }
            has_more = remove_first(messages, &ready, &message)?;
            ready.number += 1;
            bytes += message.bytes();
            purged.push(message);
        }
        if ready.number > head {
            messages.delete(key);
            if has_more {
                make_ready(messages, ready.queue, ready.number, None)?;
            }
        }
    }
    Ok(purged)
}
