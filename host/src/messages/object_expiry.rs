//! Deletes an object of a class with `expire_after_hours` when its timer has fired.

use oprc_odgm::{EXPIRY_TIMER, Message, PageRange};
use oprc_types::catalog::CallTarget;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{JobKind, Precondition, WriteMode, WriteObject};

use super::purged_receivers::check_receiver;
use crate::executor::TurnExecutor;
use crate::turn::request::{Expiry, TurnRequest, TurnSource};
use crate::turn::retry_policy::attempt_deadline;

/// How long an object waits if other messages are to run on it first.
const OTHER_MESSAGES_PAUSE_MS: u64 = 60_000;
/// The same while the object has a task or a workflow.
const JOB_PAUSE_MS: u64 = 3_600_000;
/// The same if the object has changed just before its deletion.
const CHANGED_PAUSE_MS: u64 = 100;
/// How long an object of a removed class waits before it is examined again.
const REMOVED_CLASS_PAUSE_MS: u64 = 24 * 3_600_000;

/// Deletes the receiver of the message, unless it was written since its timer has fired, or no
/// longer expires. If the deployed lifetime is not over yet, the object gets a new timer.
///
/// # Errors
/// `overloaded` while other messages wait for the object, or its class is removed; those of
/// [`check_receiver`]; and what the deletion fails with.
pub(super) async fn delete_expired(turns: &TurnExecutor, message: &Message) -> Result<(), Problem> {
    let name = ClassName::parse(&message.class)?;
    let object = ObjectId::parse(&message.object)?;
    let location = match turns.locator.locate_stored(&name, &object) {
        Err(problem) if problem.kind() == Code::NotFound => return Ok(()), // the class was purged
        located => located?,
    };
    check_receiver(turns, message, location.class)?;
    let reader = location.partition.reader();
    // The version first: a later write fails the precondition, and an earlier one has set a new
    // timer.
    let Some(head) = reader.head(location.class, &object)? else {
        return Ok(());
    };
    if reader
        .timer_due_ms(location.class, &object, EXPIRY_TIMER)?
        .is_some()
    {
        return Ok(());
    }
    let catalog = location.catalog();
    let deployed = catalog.class(name.as_str());
    let Some(class) = deployed.filter(|class| class.id == location.class) else {
        return Err(class_is_removed());
    };
    let settings = &class.serving(CallTarget::Object(&object)).settings;
    if settings.expire_after_hours == 0 {
        return Ok(());
    }
    for kind in [JobKind::Task, JobKind::Workflow] {
        let first = PageRange {
            after: &[],
            items: 1,
            bytes: 0,
        };
        let jobs = location.partition.messages().jobs(
            location.class,
            kind,
            Some(object.as_str()),
            first,
        )?;
        if !jobs.items.is_empty() {
            return Err(postponed(
                "the object has a task or a workflow",
                JOB_PAUSE_MS,
            ));
        }
    }
    if location
        .partition
        .messages()
        .waiting_senders(name.as_str(), object.as_str(), 2)?
        > 1
    {
        return Err(postponed(
            "other messages wait for the object",
            OTHER_MESSAGES_PAUSE_MS,
        ));
    }
    let write = WriteObject {
        class: message.class.clone(),
        object: message.object.clone(),
        mode: WriteMode::Delete as i32,
        precondition: Some(Precondition {
            tags: vec![head.tag],
            ..Precondition::default()
        }),
        class_id: location.class,
        ..WriteObject::default()
    };
    let deadline = attempt_deadline(&settings.limits);
    drop(catalog);
    let expiry = Expiry::Object(message, &write);
    let source = TurnSource::Caller;
    let request = TurnRequest::expiry(&name, &object, expiry, location.class, source, deadline);
    match turns.execute(&request, None).await {
        Ok(_) => Ok(()),
        Err(problem) if problem.kind() == Code::NotFound => Ok(()),
        // An upgrade changes the version without a new timer, so the object is examined again.
        Err(problem) if problem.kind() == Code::VersionMismatch => {
            Err(postponed("the object has changed", CHANGED_PAUSE_MS))
        }
        Err(problem) => Err(problem),
    }
}

/// Why the message of an expiry timer waits. A deployment restores the objects of the class, which
/// have no other such timer.
pub(super) fn class_is_removed() -> Problem {
    postponed("the class is removed", REMOVED_CLASS_PAUSE_MS)
}

/// The message stays, and is delivered again after the pause.
pub(super) fn postponed(detail: &str, pause_ms: u64) -> Problem {
    Problem::not_run(Code::Overloaded, detail).retry_after_ms(pause_ms)
}
