//! Moves messages from partition to partition, exactly once and in order.
//!
//! The sending partition numbers the messages for each receiving partition. The receiving partition stores
//! the number of the last message that it has accepted, and accepts only the next one. So deliveries may be
//! repeated, reordered or lost.
//!
//! After `oprc recover`, one of the two partitions may lack its last entries. A sender then skips all numbers that it may have used
//! in them. A receiver passes over the messages that it has lost and the sender has deleted.

use super::commands::{AcceptMessages, TrimOutbox};
use super::job_records::JournalEvent;
use super::message::Message;
use super::records::OutboxRecord;
use super::transaction::MessageTransaction;
use super::{delivery_queues, message_keys, workflows};
use crate::error::OdgmError;

/// Sends a message that is due: to the outbox, or directly to a delivery queue if the receiver is in this
/// partition.
pub(super) fn route(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    to_group: u64,
) -> Result<(), OdgmError> {
    if to_group == messages.group {
        return receive(messages, message);
    }
    let mut outbox = outbox(messages, to_group)?;
    let number = outbox.take_number(messages.sequences_after);
    messages.put(message_keys::outbox_message(to_group, number), message);
    messages.put(message_keys::outbox(to_group), &outbox);
    messages.count_waiting(message, 1);
    messages.wakeups.outbox = true;
    Ok(())
}

/// Queues a message for this partition. The reply to a step needs no turn: it goes into the journal of its workflow.
fn receive(messages: &mut MessageTransaction<'_>, message: &Message) -> Result<(), OdgmError> {
    match (&message.outcome, &message.workflow) {
        (Some(outcome), Some(_)) => {
            workflows::add_input(messages, message, &JournalEvent::Reply(outcome.clone()))
        }
        _ => delivery_queues::push(messages, message),
    }
}

fn outbox(messages: &MessageTransaction<'_>, to_group: u64) -> Result<OutboxRecord, OdgmError> {
    Ok(messages
        .get(&message_keys::outbox(to_group))?
        .unwrap_or_default())
}

/// Accepts the messages that follow the high-water mark without a gap, and ignores the others. Returns the
/// new mark.
///
/// The sender deletes only messages that this partition has accepted. If it knows none of them, it has lost its last
/// entries, and was continued without them (`oprc recover`). The sender can never deliver these messages again.
pub(super) fn accept(
    messages: &mut MessageTransaction<'_>,
    batch: &AcceptMessages,
) -> Result<u64, OdgmError> {
    let key = message_keys::high_water_mark(batch.from_group);
    let before = messages.number(&key)?;
    let mut mark = before.max(batch.trimmed);
    let numbers = (0_u64..).map_while(|position| batch.first.checked_add(position));
    for (number, message) in numbers.zip(&batch.messages) {
        if Some(number) == mark.checked_add(1) {
            receive(messages, message)?;
            mark = number;
        }
    }
    if mark > before {
        messages.put_number(key, mark);
    }
    Ok(mark)
}

/// Deletes messages that the receiving group has accepted. Returns their number.
pub(super) fn trim(
    messages: &mut MessageTransaction<'_>,
    trim: TrimOutbox,
) -> Result<u64, OdgmError> {
    let mut outbox = outbox(messages, trim.to_group)?;
    let numbers: Vec<u64> = outbox.numbers(trim.through).collect();
    for number in &numbers {
        let key = message_keys::outbox_message(trim.to_group, *number);
        if let Some(message) = messages.get(&key)? {
            messages.count_waiting(&message, -1);
        }
        messages.delete(key);
    }
    if let Some(last) = numbers.last() {
        outbox.trim(*last);
        messages.put(message_keys::outbox(trim.to_group), &outbox);
    }
    Ok(numbers.len() as u64)
}

/// Moves messages for a deleted group into this partition's own delivery queues. Returns their number.
pub(super) fn take_back(
    messages: &mut MessageTransaction<'_>,
    trim: TrimOutbox,
) -> Result<u64, OdgmError> {
    let outbox = outbox(messages, trim.to_group)?;
    for number in outbox.numbers(trim.through) {
        if let Some(message) = messages.get(&message_keys::outbox_message(trim.to_group, number))? {
            receive(messages, &message)?;
        }
    }
    self::trim(messages, trim)
}
