//! Moves messages from partition to partition, exactly once and in order.
//!
//! The sending partition numbers the messages for each receiving partition. The receiving partition
//! stores the number of the last message that it has accepted, and accepts only the next one. So
//! deliveries may be repeated, reordered or lost.
//!
//! After `oprc cluster recover`, one of the two partitions may lack its last entries. A sender then
//! skips all numbers that it may have used in them. A receiver passes over the messages that it has
//! lost and the sender has deleted.

use oprc_types::id::PartitionId;

use super::transaction::MessageTransaction;
use super::{delivery_queues, workflows};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    AcceptMessages, JournalEvent, Message, MessageKind, OutboxRecord, TrimOutbox,
};

/// Sends a message that is due: to the outbox, or directly to a delivery queue if the receiver is
/// in this partition.
pub(super) fn route(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    to_partition: PartitionId,
) -> Result<(), OdgmError> {
    if to_partition == messages.partition {
        return receive(messages, message);
    }
    let mut outbox = outbox(messages, to_partition)?;
    let number = outbox.take_number(messages.sequences_after);
    messages.put(keys::outbox_message(to_partition, number), message);
    messages.put(keys::OUTBOX.partition(to_partition), &outbox);
    messages.count_waiting(message, 1);
    messages.wakeups.outbox = true;
    Ok(())
}

/// Queues a message for this partition. The reply to a step needs no turn: it goes into the journal
/// of its workflow.
fn receive(messages: &mut MessageTransaction<'_>, message: &Message) -> Result<(), OdgmError> {
    // Other messages must not delay the cancellation of a known child. It is still queued, for a
    // call that is forwarded, or turns out to be a workflow only when it runs.
    if message.kind() == MessageKind::CancelChild {
        workflows::cancel_child(messages, message)?;
    }
    match (&message.outcome, &message.workflow) {
        (Some(outcome), Some(_)) => {
            let reply = JournalEvent::Reply(outcome.clone());
            workflows::add_input(messages, message, &reply).map(drop)
        }
        _ => delivery_queues::push(messages, message),
    }
}

fn outbox(
    messages: &MessageTransaction<'_>,
    to_partition: PartitionId,
) -> Result<OutboxRecord, OdgmError> {
    Ok(messages
        .get(&keys::OUTBOX.partition(to_partition))?
        .unwrap_or_default())
}

/// Accepts the messages that follow the high-water mark without a gap, and ignores the others.
/// Returns the new mark.
///
/// The sender deletes only messages that this partition has accepted. If it knows none of them, it
/// has lost its last entries, and was continued without them (`oprc cluster recover`). The sender
/// can never deliver these messages again.
pub(super) fn accept(
    messages: &mut MessageTransaction<'_>,
    batch: &AcceptMessages,
) -> Result<u64, OdgmError> {
    let key = keys::HIGH_WATER_MARK.partition(batch.from_partition);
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
        messages.put(key, &mark);
    }
    Ok(mark)
}

/// Deletes messages that the receiving partition has accepted. Returns their number. With
/// `takes_back`, that partition was deleted instead, and the messages move into this partition's
/// own delivery queues.
pub(super) fn trim(
    messages: &mut MessageTransaction<'_>,
    trim: TrimOutbox,
    takes_back: bool,
) -> Result<u64, OdgmError> {
    let mut outbox = outbox(messages, trim.to_partition)?;
    let numbers: Vec<u64> = outbox.numbers(trim.through).collect();
    for number in &numbers {
        let key = keys::outbox_message(trim.to_partition, *number);
        if let Some(message) = messages.get(&key)? {
            messages.count_waiting(&message, -1);
            if takes_back {
                receive(messages, &message)?;
            }
        }
        messages.delete(key);
    }

    if let Some(last) = numbers.last() {
        outbox.trim(*last);
        messages.put(keys::OUTBOX.partition(trim.to_partition), &outbox);
    }
    Ok(numbers.len() as u64)
}
