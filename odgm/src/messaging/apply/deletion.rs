//! An object with workflows is deleted only after they have ended.
//!
//! | The object is | from | and meanwhile |
//! | --- | --- | --- |
//! | marked | the commit that [requests](request) its deletion | its cancelled workflows compensate |
//! | closing | the [end](proceed) of its last workflow | its waiting messages run, and it can give itself no new work |
//! | deleted | the turn of the deletion's message, which [removes](cancel_all) the mark | |
//!
//! The mark is a timer that is never due. Its message is sent whenever the object is found closing.
//! The host examines the object again in that message's turn, so a surplus message does no harm.

use oprc_types::id::ClassId;
use oprc_types::wire::JobKind;

use super::backoff::NEVER_MS;
use super::transaction::MessageTransaction;
use super::{delivery_queues, ended_workflows, replies, timers, workflows};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    DELETION_TIMER, Erasure, JournalEvent, Message, OutgoingMessage, ReadyKey, TimerRecord,
};

/// Marks an object for deletion, and cancels its workflows. `mark` is an
/// [`OutgoingMessage::deletion`].
pub(super) fn request(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    mark: &OutgoingMessage,
) -> Result<(), OdgmError> {
    let object = &mark.message.object;
    // An erasure replaces a deletion, and never the reverse.
    if mark.message.is_erasure() {
        timers::cancel(messages, class, object, DELETION_TIMER)?;
    }
    if !timers::has_timer(messages, class, object, DELETION_TIMER)? {
        let never = messages.new_key(NEVER_MS);
        timers::set(messages, class, never, mark.clone())?;
    }
    cancel_workflows(messages, class, object, false)?;
    close(messages, class, object)
}

/// Continues a deletion that has waited for the workflow of `ended`, if it was the last one.
pub(super) fn proceed(
    messages: &mut MessageTransaction<'_>,
    ended: &Message,
) -> Result<(), OdgmError> {
    match ended.job() {
        Some(job) if job.kind == JobKind::Workflow => close(messages, job.class, job.object),
        _ => Ok(()),
    }
}

/// If the object is closing, sends the message that deletes it. Its timers and tasks end now,
/// because a message of theirs that arrived during that turn would create the object again.
fn close(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    if !is_closing(messages, class, object)? {
        return Ok(());
    }
    let missing = || OdgmError::corrupt("a deletion", "its timer is missing");
    let (never, mark) = read_mark(messages, class, object)?.ok_or_else(missing)?;
    let mut message = mark.outgoing.message.clone();

    timers::cancel_all(messages, class, object)?;
    timers::set(messages, class, never, mark.outgoing)?;
    replies::drop_tasks(messages, class, object)?;

    messages.assign_id(&mut message)?;
    delivery_queues::push(messages, &message)
}

fn read_mark(
    messages: &MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<Option<(ReadyKey, TimerRecord)>, OdgmError> {
    let Some(never) = messages.get(&keys::timer_name(class, object, DELETION_TIMER))? else {
        return Ok(None);
    };
    let mark = messages.get(&keys::TIMER.at(never))?;
    Ok(mark.map(|mark| (never, mark)))
}

/// The erasure that the object is marked for, if any.
pub(crate) fn requested_erasure(
    messages: &MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<Option<Erasure>, OdgmError> {
    let mark = read_mark(messages, class, object)?.map(|(_, mark)| mark.outgoing.message);
    let erasure = mark.filter(Message::is_erasure);
    Ok(erasure.map(|mark| Erasure { class: mark.class }))
}

/// Stores the time of an erasure. The host drops the messages that were sent to the object up to
/// this time, because they would create the object again.
pub(crate) fn store_erasure_time(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    let now_ms = messages.now_ms()?;
    messages.put(keys::erasure_time(class, object), &now_ms);
    Ok(())
}

/// Whether the object is marked for deletion, and has no workflow left.
pub(super) fn is_closing(
    messages: &MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<bool, OdgmError> {
    if !timers::has_timer(messages, class, object, DELETION_TIMER)? {
        return Ok(false);
    }
    let unfinished = messages.keys(&keys::jobs(class, JobKind::Workflow).text(object))?;
    Ok(unfinished.is_empty())
}

/// Removes the timers and tasks of an object that a commit deletes, and the timelines of its ended
/// workflows, which contain its data.
///
/// The turn has seen no workflow. One that has arrived since has not begun, so it has nothing to
/// compensate, and ends without a run.
pub(crate) fn cancel_all(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    timers::cancel_all(messages, class, object)?;
    cancel_workflows(messages, class, object, true)?;
    ended_workflows::forget_of_object(messages, class, object)?;
    replies::drop_tasks(messages, class, object)
}

fn cancel_workflows(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
    terminates: bool,
) -> Result<(), OdgmError> {
    let to_all = Message {
        class_number: Some(class),
        object: object.to_owned(),
        ..Message::default()
    };
    workflows::add_input(messages, &to_all, &JournalEvent::Cancel(terminates)).map(drop)
}
