//! Moves messages from partition to partition, exactly once and in order.
//!
//! The sending partition numbers the messages for each receiving partition. The receiving partition
//! stores the number of the last message that it has accepted, and accepts only the next one. So
//! deliveries may be repeated, reordered or lost.
//!
//! Partitions of one Raft group apply the same entries. So a message between them needs no number:
//! the entry that sends the message also queues it in the receiving partition. Such a *direct*
//! message must not overtake others, so it requires an empty outbox.
//!
//! After `oprc cluster recover`, one of the two partitions may lack its last entries. A sender then
//! skips all numbers that it may have used in them. A receiver passes over the messages that it has
//! lost and the sender has deleted.

use std::collections::BTreeMap;

use oprc_types::id::PartitionId;

use super::transaction::MessageTransaction;
use super::{delivery_queues, workflows};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    AcceptMessages, JournalEvent, Message, MessageKind, OutboxRecord, TrimOutbox,
};

/// The direct messages of an entry, by their receiving partition, in the order of their sending.
pub(crate) type Arrivals = BTreeMap<PartitionId, Vec<Message>>;

/// Holds back the messages for other partitions until [`release_departures`].
pub(crate) fn hold_departures(messages: &mut MessageTransaction<'_>) {
    messages.departures = Some(Vec::new());
}

/// Adds the held messages to `arrivals` if they can be direct, and to their outboxes otherwise. The
/// caller must [`receive`] all arrivals in the same entry.
pub(crate) fn release_departures(
    messages: &mut MessageTransaction<'_>,
    is_in_group: impl Fn(PartitionId) -> bool,
    arrivals: &mut Arrivals,
) -> Result<(), OdgmError> {
    for (to_partition, message) in messages.departures.take().unwrap_or_default() {
        if is_in_group(to_partition) && outbox(messages, to_partition)?.depth() == 0 {
            arrivals.entry(to_partition).or_default().push(message);
        } else {
            route(messages, &message, to_partition)?;
        }
    }
    Ok(())
}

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
    if let Some(departures) = &mut messages.departures {
        departures.push((to_partition, message.clone()));
        return Ok(());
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
pub(crate) fn receive(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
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
