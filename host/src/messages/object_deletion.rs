//! The messages of an object that is marked for deletion: see [`crate::commit::deletion`].

use oprc_odgm::{Message, Partition, ReadyMessage};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{WriteMode, WriteObject};

use super::object_expiry::postponed;
use super::purged_receivers::check_receiver;
use crate::executor::TurnExecutor;
use crate::turn::request::{TurnRequest, TurnSource};
use crate::turn::retry_policy::attempt_deadline;

/// How long a deletion waits before it looks at the object's other messages again.
const OTHER_MESSAGES_PAUSE_MS: u64 = 200;
/// How long it lets the messages of other senders go first. They may never stop sending.
const OTHER_SENDERS_WAIT_MS: u64 = 10_000;
/// How long it waits before it looks again whether a removed class is back.
const REMOVED_CLASS_PAUSE_MS: u64 = 60_000;

/// Deletes an object whose last workflow has ended. The turn settles the message.
///
/// # Errors
/// `overloaded` while messages wait that would create the object again, or its class is removed;
/// those of [`check_receiver`]; and what the deletion fails with.
pub(super) async fn delete_marked(
    turns: &TurnExecutor,
    ready: &ReadyMessage,
) -> Result<(), Problem> {
    let message = &ready.message;
    let name = ClassName::parse(&message.class)?;
    let object = ObjectId::parse(&message.object)?;
    let location = match turns.locator.locate(&name, &object) {
        Err(problem) if problem.kind() == Code::NotFound => {
            return Err(postponed("the class is removed", REMOVED_CLASS_PAUSE_MS));
        }
        located => located?,
    };
    check_receiver(turns, message, location.class)?;

    let messages = location.partition.messages();
    let waits_for_others = location.partition.now_ms() < message.sent_ms + OTHER_SENDERS_WAIT_MS
        && messages.waiting_senders(&message.class, &message.object, 2)? > 1;
    if messages.is_being_deleted(location.class, &message.object)?
        && (waits_for_others || messages.has_own_messages(&message.class, &message.object)?)
    {
        let detail = "other messages wait for the object";
        return Err(postponed(detail, OTHER_MESSAGES_PAUSE_MS));
    }

    let write = WriteObject {
        mode: WriteMode::Delete as i32,
        class_id: location.class,
        ..WriteObject::default()
    };
    let mut request =
        TurnRequest::write(&name, &object, &write, attempt_deadline(&location.limits));
    request.source = TurnSource::of_message(ready);
    turns.execute(&request, None).await.map(drop)
}

/// Whether `message` starts a workflow that has arrived after its object was marked, and so was not
/// cancelled. A step of the object's own workflows may do that, as a part of their compensation.
///
/// # Errors
/// The database cannot be read.
pub(super) fn is_late_workflow(partition: &Partition, message: &Message) -> Result<bool, Problem> {
    let is_own_step = message.is_to_sender() && message.earlier_attempts().is_some();
    let Some(job) = message.job().filter(|_| !is_own_step) else {
        return Ok(false);
    };
    let messages = partition.messages();
    Ok(messages.is_being_deleted(job.class, job.object)?
        && messages.job(job)?.is_some_and(|job| !job.is_cancelled))
}
