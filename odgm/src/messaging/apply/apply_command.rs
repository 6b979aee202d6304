//! Applies the commands that change messages without a turn.

use super::transaction::MessageTransaction;
use super::{
    backoff, dead_letters, deletion, delivery_queues, ended_workflows, invocation_index, outbox,
    replies, schedules, timers,
};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::records::{
    EnqueueInvocation, EnqueueResult, MessageCommand, MessageOperation, MessageReply,
    PendingInvocation, Totals,
};

/// Applies a command from an entry of this term.
///
/// # Errors
/// The operation is unknown to this build, or a stored record cannot be read. The entry must not be
/// skipped then: other replicas apply it.
pub(crate) fn apply_command(
    messages: &mut MessageTransaction<'_>,
    command: &MessageCommand,
    term: u64,
) -> Result<MessageReply, OdgmError> {
    if command.term != term {
        return Ok(MessageReply::StaleTerm);
    }

    let unknown = || OdgmError::corrupt("a message command in the log", "unknown operation");
    let number = match command.operation.as_ref().ok_or_else(unknown)? {
        MessageOperation::Accept(batch) => outbox::accept(messages, batch)?,
        MessageOperation::TrimOutbox(trim) => outbox::trim(messages, *trim, false)?,
        MessageOperation::ReturnOutbox(trim) => outbox::trim(messages, *trim, true)?,
        MessageOperation::FireTimers(fire) => timers::fire(messages, *fire)?,
        MessageOperation::PurgeQueues(purge) => {
            let purged = delivery_queues::purge(messages, purge)?;
            for message in &purged {
                replies::finish(messages, message, None)?;
                deletion::proceed(messages, message)?;
            }
            purged.len() as u64
        }
        MessageOperation::ChangeDeadLetters(change) => dead_letters::change(messages, change)?,
        MessageOperation::RunNow(list) => {
            let run_now = |key: &_| backoff::run_now(messages, *key).map(u64::from);
            list.keys.iter().map(run_now).sum::<Result<u64, _>>()?
        }
        MessageOperation::ForgetWorkflows(list) => ended_workflows::forget(messages, &list.keys)?,
        MessageOperation::RunSchedule(run) => schedules::run(messages, run)?,
        MessageOperation::Enqueue(call) => {
            return enqueue_invocation(messages, call).map(MessageReply::Enqueued);
        }
    };
    Ok(MessageReply::Done(number))
}

/// Appends a client's asynchronous call to its delivery queue, unless its id is in use or too many
/// calls wait.
fn enqueue_invocation(
    messages: &mut MessageTransaction<'_>,
    enqueue: &EnqueueInvocation,
) -> Result<EnqueueResult, OdgmError> {
    let call = enqueue.message.async_invocation.as_ref();
    let call =
        call.ok_or_else(|| OdgmError::corrupt("an asynchronous call in the log", "it has no id"))?;

    let object = &enqueue.message.object;
    let key = keys::invocation(call.class, object, &call.invocation);
    match messages.get::<PendingInvocation>(&key)? {
        Some(old) if old.fingerprint == call.fingerprint => return Ok(EnqueueResult::Duplicate),
        Some(_) => return Ok(EnqueueResult::Conflict),
        None => {}
    }

    let totals = invocation_index::totals_key(call, object);
    let queued: Totals = messages.get(&totals)?.unwrap_or_default();
    let bytes = queued.bytes + enqueue.message.bytes() as u64;
    if queued.count >= enqueue.calls_max || (queued.count > 0 && bytes > enqueue.bytes_max) {
        return Ok(EnqueueResult::Full);
    }

    let mut message = enqueue.message.clone();
    messages.assign_id(&mut message)?;
    delivery_queues::push(messages, &message)?;
    Ok(EnqueueResult::Accepted)
}
