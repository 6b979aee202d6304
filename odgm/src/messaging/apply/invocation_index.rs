//! Finds asynchronous calls by their invocation id, and counts those that wait for each object.
//!
//! All functions ignore messages that are not asynchronous calls.

use oprc_types::id::ClassId;

use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{AsyncInvocation, Message, PendingInvocation};

/// The key of the record of a message's call.
pub(super) fn key_of(message: &Message) -> Option<Vec<u8>> {
    let call = message.async_invocation.as_ref()?;
    let object = &message.object;
    Some(keys::invocation(call.class, object, &call.invocation))
}

/// The key of the [`Totals`](crate::messaging::Totals) of the calls that wait for the receiver of a
/// call.
pub(super) fn totals_key(call: &AsyncInvocation, object: &str) -> Vec<u8> {
    keys::QUEUED_INVOCATIONS.class(call.class).raw(object)
}

/// Adds a call that enters a delivery queue or the dead letters. `record` has what depends on that.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    mut record: PendingInvocation,
) {
    if let (Some(call), Some(key)) = (&message.async_invocation, key_of(message)) {
        record.fingerprint = call.fingerprint.clone();
        record.message.clone_from(&message.id);
        messages.put(key, &record);
    }
}

/// Marks a call in a delivery queue as cancelled. The mark lasts until the call leaves the queue.
pub(crate) fn mark_cancelled(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
    invocation: &str,
) -> Result<(), OdgmError> {
    let key = keys::invocation(class, object, invocation);
    messages.update(Some(key), |call: &mut PendingInvocation| {
        call.is_cancelled = call.dead.is_none();
    })
}

/// Removes a call that leaves its delivery queue or the dead letters. Returns whether it was
/// cancelled.
pub(super) fn remove(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<bool, OdgmError> {
    if let Some(key) = key_of(message)
        && let Some(record) = messages.get::<PendingInvocation>(&key)?
    {
        if record.message == message.id {
            messages.delete(key);
        }
        return Ok(record.is_cancelled);
    }
    Ok(false)
}
