//! Defers the deletion of an object until its workflows have ended.
//!
//! The turn that would delete the object commits a mark instead, with which the partition cancels
//! the workflows. After the last of them the partition sends a message, whose turn deletes the
//! object. In between, clients cannot change it: the deletion would discard what was acknowledged.

use oprc_odgm::{Change, DELETION_TIMER, MessageEffects, MessageKind, OutgoingMessage};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};

use crate::changes::write_buffer::ObjectChange;
use crate::turn::snapshot::TurnSnapshot;

/// Whether a deletion of the object must wait for its workflows, or is left to an earlier one.
///
/// # Errors
/// The database cannot be read.
pub(super) fn must_wait(snapshot: &TurnSnapshot) -> Result<bool, Problem> {
    Ok(has_workflows(snapshot)? || snapshot.has_timer(DELETION_TIMER)?)
}

/// Whether the message of a deletion is to delete the object. Otherwise an earlier message has done
/// so, or a workflow has arrived, whose end sends another one.
///
/// # Errors
/// The database cannot be read.
pub(super) fn is_due(snapshot: &TurnSnapshot) -> Result<bool, Problem> {
    Ok(snapshot.has_timer(DELETION_TIMER)? && !has_workflows(snapshot)?)
}

fn has_workflows(snapshot: &TurnSnapshot) -> Result<bool, Problem> {
    let location = &snapshot.location;
    let messages = location.partition.messages();
    let first = messages.first_workflows(location.class, snapshot.object.as_str(), 1)?;
    Ok(!first.is_empty())
}

/// The mark that a turn commits instead of a deletion that [`must_wait`].
pub(super) fn mark(snapshot: &TurnSnapshot, erases: bool) -> OutgoingMessage {
    let location = &snapshot.location;
    let class = snapshot.class.as_str();
    let object = snapshot.object.as_str();
    let partition = location.partition.id();
    let mut mark = if erases {
        OutgoingMessage::erasure(class, object, partition)
    } else {
        OutgoingMessage::deletion(class, object, partition)
    };
    mark.message.class_number = Some(location.class);
    mark
}

/// Checks that a pending deletion would discard nothing of a client's turn. A turn that signals or
/// cancels is allowed, because a compensation may wait for it.
///
/// # Errors
/// [`being_deleted`]. The database cannot be read.
pub(super) fn check_client_turn(
    class: &Class,
    snapshot: &TurnSnapshot,
    change: &ObjectChange,
    messages: &MessageEffects,
) -> Result<(), Problem> {
    // Classes without workflows do not pay for the read.
    if class.settings.workflows.is_empty() {
        return Ok(());
    }

    let only_renews = messages.sends.iter().all(|sent| sent.message.is_expiry());
    let is_empty = change.change == Change::Keep && only_renews;
    let helps_to_end = messages.sends.iter().any(|sent| {
        let kind = sent.message.kind();
        kind == MessageKind::Signal || kind.is_cancellation() || sent.message.is_deletion()
    });
    if !is_empty && !helps_to_end && snapshot.has_timer(DELETION_TIMER)? {
        let class = snapshot.class.as_str();
        return Err(being_deleted(class, snapshot.object.as_str()));
    }
    Ok(())
}

/// The `conflict` of a change or a workflow that comes while its object is marked for deletion.
pub(crate) fn being_deleted(class: &str, object: &str) -> Problem {
    let detail = format!("{class}/{object} is being deleted, after its workflows have ended");
    let hint = format!(
        "`oprc work ls {class}/{object}` shows them, and `oprc work cancel --force` ends one at once"
    );
    Problem::new(Code::Conflict, detail).hint(hint)
}

/// The `conflict` of a turn that writes after a deletion that [`must_wait`]. Its new object cannot
/// exist beside the old one, which the compensation needs.
pub(super) fn cannot_recreate() -> Problem {
    let detail = "the turn deletes an object that has workflows, and then writes to it";
    let hint = "write nothing after `clear`, or delete single fields instead";
    Problem::new(Code::Conflict, detail).hint(hint)
}

/// Checks that a turn which deletes its object starts no workflow on it. That would never run.
///
/// # Errors
/// `conflict`
pub(super) fn check_no_own_workflow(messages: &MessageEffects) -> Result<(), Problem> {
    let starts_one = messages
        .sends
        .iter()
        .any(|OutgoingMessage { message, .. }| {
            message.kind() == MessageKind::Workflow
                && message.class == message.from_class
                && message.object == message.from_object
        });
    if !starts_one {
        return Ok(());
    }
    let detail = "the turn starts a workflow of its object, and deletes that object";
    let hint = "let the last step of the workflow delete it";
    Err(Problem::new(Code::Conflict, detail).hint(hint))
}
