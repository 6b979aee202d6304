//! Finds asynchronous calls by their invocation id, and counts those that wait for each object.
//!
//! All functions ignore messages that are not asynchronous calls.

use super::message::{AsyncInvocation, Message};
use super::message_keys;
use super::records::{
    DeadLetterKey, InvocationFailure, InvocationRecord, QueuedInvocationsRecord, ReadyRecord,
};
use super::transaction::MessageTransaction;
use crate::error::OdgmError;

/// Finds the call that is stored under an invocation id.
pub(super) fn find(
    messages: &MessageTransaction<'_>,
    object: &str,
    call: &AsyncInvocation,
) -> Result<Option<InvocationRecord>, OdgmError> {
    messages.get(&message_keys::invocation(
        call.class,
        object,
        &call.invocation,
    ))
}

/// Number and size of the calls that wait for an object.
pub(super) fn queued(
    messages: &MessageTransaction<'_>,
    class: u64,
    object: &str,
) -> Result<QueuedInvocationsRecord, OdgmError> {
    Ok(messages
        .get(&message_keys::queued_invocations(class, object))?
        .unwrap_or_default())
}

/// Adds a call that was appended to a delivery queue.
pub(super) fn add_queued(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    queue: &[u8],
    number: u64,
) -> Result<(), OdgmError> {
    let Some(call) = &message.async_invocation else {
        return Ok(());
    };
    let mut queued = queued(messages, call.class, &message.object)?;
    queued.calls += 1;
    queued.bytes += message.bytes() as u64;
    messages.put(
        message_keys::queued_invocations(call.class, &message.object),
        &queued,
    );
    let record = InvocationRecord {
        fingerprint: call.fingerprint.clone(),
        queue: queue.to_vec(),
        number,
        workflow: message.job().map(|job| job.name.to_owned()),
        ..InvocationRecord::default()
    };
    messages.put(
        message_keys::invocation(call.class, &message.object, &call.invocation),
        &record,
    );
    Ok(())
}

/// Removes a call that leaves its delivery queue.
pub(super) fn remove_queued(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    ready: &ReadyRecord,
) -> Result<(), OdgmError> {
    let Some(call) = &message.async_invocation else {
        return Ok(());
    };
    let mut queued = queued(messages, call.class, &message.object)?;
    queued.calls = queued.calls.saturating_sub(1);
    queued.bytes = queued.bytes.saturating_sub(message.bytes() as u64);
    let key = message_keys::queued_invocations(call.class, &message.object);
    if queued.calls == 0 {
        messages.delete(key);
    } else {
        messages.put(key, &queued);
    }
    let record = find(messages, &message.object, call)?;
    if record.is_some_and(|record| record.queue == ready.queue && record.number == ready.number) {
        messages.delete(message_keys::invocation(
            call.class,
            &message.object,
            &call.invocation,
        ));
    }
    Ok(())
}

/// Stores why a call in a delivery queue waits for another attempt.
pub(super) fn set_failure(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    ready: &ReadyRecord,
    failure: InvocationFailure,
) -> Result<(), OdgmError> {
    let Some(call) = &message.async_invocation else {
        return Ok(());
    };
    let record = find(messages, &message.object, call)?;
    if let Some(record) =
        record.filter(|record| record.queue == ready.queue && record.number == ready.number)
    {
        let key = message_keys::invocation(call.class, &message.object, &call.invocation);
        messages.put(
            key,
            &InvocationRecord {
                failure: Some(failure),
                ..record
            },
        );
    }
    Ok(())
}

/// Marks a call in a delivery queue as cancelled. The mark lasts until the call leaves the queue.
pub(crate) fn mark_cancelled(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    object: &str,
    invocation: &str,
) -> Result<(), OdgmError> {
    let key = message_keys::invocation(class, object, invocation);
    let record = messages.get::<InvocationRecord>(&key)?;
    if let Some(mut record) = record.filter(|record| record.dead.is_none()) {
        record.is_cancelled = true;
        messages.put(key, &record);
    }
    Ok(())
}

/// Whether a message in a delivery queue is a cancelled call.
pub(super) fn is_cancelled(
    messages: &MessageTransaction<'_>,
    message: &Message,
) -> Result<bool, OdgmError> {
    let Some(call) = &message.async_invocation else {
        return Ok(false);
    };
    Ok(find(messages, &message.object, call)?.is_some_and(|record| record.is_cancelled))
}

/// Adds a call that became a dead letter.
pub(super) fn add_dead(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    letter: DeadLetterKey,
) {
    let Some(call) = &message.async_invocation else {
        return;
    };
    let record = InvocationRecord {
        fingerprint: call.fingerprint.clone(),
        dead: Some(letter),
        class: message.class.clone(),
        ..InvocationRecord::default()
    };
    messages.put(
        message_keys::invocation(call.class, &message.object, &call.invocation),
        &record,
    );
}

/// Removes a call whose dead letter is deleted or retried.
pub(super) fn remove_dead(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    letter: DeadLetterKey,
) -> Result<(), OdgmError> {
    let Some(call) = &message.async_invocation else {
        return Ok(());
    };
    if find(messages, &message.object, call)?.is_some_and(|record| record.dead == Some(letter)) {
        messages.delete(message_keys::invocation(
            call.class,
            &message.object,
            &call.invocation,
        ));
    }
    Ok(())
}
