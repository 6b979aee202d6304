//! Sends the messages of a commit.

use oprc_types::id::ClassId;

use super::handover::Handover;
use super::transaction::MessageTransaction;
use super::{dead_letters, deletion, job_index, outbox, replies, task_groups, timers, workflows};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    DELETED_INCARNATION, JournalEvent, MessageKind, OutgoingMessage, ReadyKey, SettleMessage,
    Totals,
};

/// Sends the messages of a commit, or stores them as timers. `class` is the number of the sender's
/// class, `incarnation` is that of the sender after the commit, and `settle` is what the commit
/// does next.
///
/// # Errors
/// The kind of a message is unknown to this build, or a stored record cannot be read.
pub(crate) fn send_all(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    incarnation: Option<u64>,
    sends: &[OutgoingMessage],
    settle: Option<&SettleMessage>,
) -> Result<(), OdgmError> {
    task_groups::add(messages, sends)?;
    let mut handover = Handover::of(messages, settle)?;
    let defers_deletion = sends.iter().any(|sent| sent.message.is_deletion());
    for outgoing in sends {
        // A task of the deleting turn is treated alike whether or not the deletion has to wait.
        let message = &outgoing.message;
        let is_plain_task = message.kind() == MessageKind::Task && message.sending_step().is_none();
        let incarnation = if defers_deletion && is_plain_task {
            Some(DELETED_INCARNATION)
        } else {
            incarnation
        };
        send_one(messages, class, incarnation, outgoing, handover.as_mut())?;
    }
    handover.map_or(Ok(()), |handover| handover.finish(messages))
}

/// Sends the only message of a commit.
#[cfg(test)]
pub(crate) fn send(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    outgoing: &OutgoingMessage,
) -> Result<(), OdgmError> {
    send_one(messages, class, None, outgoing, None)
}

fn send_one(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    incarnation: Option<u64>,
    outgoing: &OutgoingMessage,
    handover: Option<&mut Handover<'_>>,
) -> Result<(), OdgmError> {
    let message = &outgoing.message;
    let kind = MessageKind::try_from(message.kind)
        .map_err(|unknown| OdgmError::corrupt("a message in the log", unknown))?;

    if message.is_deletion() {
        return deletion::request(messages, class, outgoing);
    }

    let mut add_input = |event| workflows::add_input(messages, message, &event).map(drop);
    match kind {
        MessageKind::Signal => dead_letters::signal_or_keep(messages, message.clone()),
        MessageKind::CancelWorkflow => add_input(JournalEvent::Cancel(false)),
        MessageKind::TerminateWorkflow => add_input(JournalEvent::Cancel(true)),
        MessageKind::RetryWorkflow => add_input(JournalEvent::Retry(())),
        MessageKind::CancelTask => {
            let class = message.class_number.unwrap_or(class);
            replies::cancel_task(messages, class, &message.object, &message.key)
        }
        MessageKind::CancelChild => {
            // The call is still in this partition if its class was deployed after it was sent. So
            // the cancellation queues up here first, and is forwarded behind it.
            let mut outgoing = outgoing.clone();
            outgoing.to_partition = messages.partition;
            send_call(messages, class, incarnation, &mut outgoing)
        }
        MessageKind::Task => {
            replies::cancel_task(messages, class, &message.from_object, &message.key)?;
            send_call(messages, class, incarnation, &mut outgoing.clone())
        }
        MessageKind::Plain | MessageKind::Workflow | MessageKind::ResumedWorkflow => {
            let mut sent = outgoing.clone();
            send_call(messages, class, incarnation, &mut sent)?;
            handover.map_or(Ok(()), |handover| handover.offer(messages, &sent.message))
        }
    }
}

/// Gives a message its id, and routes it or stores it as a timer.
fn send_call(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    incarnation: Option<u64>,
    outgoing: &mut OutgoingMessage,
) -> Result<(), OdgmError> {
    outgoing.message.sender_number = Some(class);
    let message = &mut outgoing.message;
    let is_own_call = message.is_to_sender() && message.is_call();
    let comes_back = is_own_call || message.kind() == MessageKind::Task;
    if comes_back && deletion::is_closing(messages, class, &message.from_object)? {
        message.incarnation = Some(DELETED_INCARNATION);
        return task_groups::finish(messages, message, None);
    }
    // A task of the turn that deletes its object still runs, because it may clean up elsewhere.
    // Its key is left to the next incarnation.
    if incarnation == Some(DELETED_INCARNATION) {
        if is_own_call {
            return Ok(());
        }
        message.key.clear();
    }
    if comes_back || message.reply_to.is_some() {
        message.incarnation = incarnation;
    }

    let key = messages.assign_id(&mut outgoing.message)?;
    let now_ms = key.at_ms;
    if let Some(name) = &outgoing.key {
        timers::cancel(messages, class, &outgoing.message.from_object, name)?;
    }

    let is_due = outgoing.due_ms <= now_ms;
    // A due timer of the same pair may still wait to be fired. This message must not overtake it.
    let earlier = keys::QUEUE_TIMERS.raw(keys::queue_of(&outgoing.message));
    if is_due && messages.get::<Totals>(&earlier)?.is_none() {
        return outbox::route(messages, &outgoing.message, outgoing.to_partition);
    }

    // A workflow that an object starts on itself gets the signals that follow, also while it waits
    // behind timers.
    let message = &outgoing.message;
    if is_due && message.is_to_sender() && outgoing.key.is_none() {
        job_index::add(messages, message)?;
    }

    // A deletion finds timers by their names, and this one would create the object again. The
    // control character hides the name from guests and clients.
    if is_own_call && !is_due && outgoing.key.is_none() {
        outgoing.key = Some(format!(
            "{}{}",
            keys::UNNAMED_TIMER_PREFIX,
            outgoing.message.id
        ));
    }

    let at = ReadyKey {
        at_ms: outgoing.due_ms.max(now_ms),
        ..key
    };
    timers::set(messages, class, at, outgoing.clone())
}
