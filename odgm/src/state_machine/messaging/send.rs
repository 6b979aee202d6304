//! Sends messages, and gives them their ids.

use super::message::{Message, OutgoingMessage, ReadyKey};
use super::transaction::MessageTransaction;
use super::{outbox, timers};
use crate::error::OdgmError;

/// Sends a message of a commit, or stores it as a timer. `class` is the number of the sender's class.
pub(crate) fn send(
    messages: &mut MessageTransaction<'_>,
    class: u64,
    outgoing: &OutgoingMessage,
) -> Result<(), OdgmError> {
    let mut outgoing = outgoing.clone();
    outgoing.message.sender_number = Some(class);
    let key = assign_id(messages, &mut outgoing.message)?;
    let now_ms = key.at_ms;
    if let Some(name) = &outgoing.key {
        timers::cancel(messages, class, &outgoing.message.from_object, name)?;
    }
    // A due timer of the same pair may still wait to be fired. This message must not overtake it.
    if outgoing.due_ms > now_ms || timers::has_earlier_timers(messages, &outgoing.message)? {
        let at = ReadyKey {
            at_ms: outgoing.due_ms.max(now_ms),
            ..key
        };
        return timers::set(messages, class, at, outgoing);
    }
    outbox::route(messages, &outgoing.message, outgoing.to_group)
}

/// Sets a message's id and the time at which it was sent. Returns the key that the id is derived from.
pub(super) fn assign_id(
    messages: &mut MessageTransaction<'_>,
    message: &mut Message,
) -> Result<ReadyKey, OdgmError> {
    let now_ms = messages.now_ms()?;
    let key = messages.new_key(now_ms);
    message.id = format!("m{:x}.{:x}.{:x}", messages.group, key.index, key.nth);
    message.sent_ms = now_ms;
    Ok(key)
}
