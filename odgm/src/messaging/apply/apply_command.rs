//! Applies the log entries that change messages without a turn.

use super::commands::{
    EnqueueInvocation, EnqueueResult, MessageCommand, MessageOperation, MessageReply,
};
use super::transaction::MessageTransaction;
use super::{dead_letters, delivery_queues, invocation_index, outbox, replies, schedules, timers};
use crate::error::OdgmError;

/// Applies a command from an entry of this term.
///
/// # Errors
/// The operation is unknown to this build, or a stored record cannot be read. The entry must not be skipped
/// then: other replicas apply it.
pub(crate) fn apply_command(
    messages: &mut MessageTransaction<'_>,
    command: &MessageCommand,
    term: u64,
) -> Result<MessageReply, OdgmError> {
    if command.term != term {
        return Ok(MessageReply::StaleTerm);
    }
    let operation = command.operation.as_ref();
    match operation
        .ok_or_else(|| OdgmError::corrupt("a message command in the log", "unknown operation"))?
    {
        MessageOperation::Accept(batch) => Ok(MessageReply::Accepted {
            high_water_mark: outbox::accept(messages, batch)?,
        }),
        MessageOperation::TrimOutbox(trim) => {
            Ok(MessageReply::Done(outbox::trim(messages, *trim)?))
        }
        MessageOperation::ReturnOutbox(trim) => {
            Ok(MessageReply::Done(outbox::take_back(messages, *trim)?))
        }
        MessageOperation::FireTimers(fire) => {
            Ok(MessageReply::Done(timers::fire(messages, *fire)?))
        }
        MessageOperation::PurgeQueues(purge) => {
            let purged = delivery_queues::purge(messages, purge)?;
            for message in &purged {
                replies::finish(messages, message, None)?;
            }
            Ok(MessageReply::Done(purged.len() as u64))
        }
        MessageOperation::ChangeDeadLetters(change) => {
            Ok(MessageReply::Done(dead_letters::change(messages, change)?))
        }
        MessageOperation::RunSchedule(run) => {
            Ok(MessageReply::Done(schedules::run(messages, run)?))
        }
        MessageOperation::Enqueue(call) => {
            Ok(MessageReply::Enqueued(enqueue_invocation(messages, call)?))
        }
    }
}

/// Appends a client's asynchronous call to its delivery queue, unless its id is in use or too many calls wait.
fn enqueue_invocation(
    messages: &mut MessageTransaction<'_>,
    enqueue: &EnqueueInvocation,
) -> Result<EnqueueResult, OdgmError> {
    let call = enqueue.message.async_invocation.as_ref();
    let call =
        call.ok_or_else(|| OdgmError::corrupt("an asynchronous call in the log", "it has no id"))?;
    let object = &enqueue.message.object;
    if let Some(stored) = invocation_index::find(messages, object, call)? {
        let is_same = stored.fingerprint == call.fingerprint;
        return Ok(if is_same {
            EnqueueResult::Duplicate
        } else {
            EnqueueResult::Conflict
        });
    }
    let queued = invocation_index::queued(messages, call.class, object)?;
    let bytes = queued.bytes + enqueue.message.bytes() as u64;
    if queued.calls >= enqueue.calls_max || (queued.calls > 0 && bytes > enqueue.bytes_max) {
        return Ok(EnqueueResult::Full);
    }
    let mut message = enqueue.message.clone();
    messages.assign_id(&mut message)?;
    delivery_queues::push(messages, &message)?;
    Ok(EnqueueResult::Accepted)
}
