//! Counts the unfinished tasks of each group. The end of the last one becomes an event, which
//! follows all their output in the log.

use oprc_types::wire::{Event, GroupEnd, GroupEndReason, ObjectAction, Outcome};

use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    DELETED_INCARNATION, GroupRecord, Message, OutgoingMessage, shortened_problem,
};

/// Counts the tasks of a commit. All are counted before the first is sent, because the commit may
/// cancel that one again.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    sends: &[OutgoingMessage],
) -> Result<(), OdgmError> {
    for id in sends.iter().filter_map(|sent| sent.message.group) {
        let key = keys::TASK_GROUP.number(id);
        let mut group: GroupRecord = messages.get(&key)?.unwrap_or_default();
        group.unfinished += 1;
        messages.put(key, &group);
    }
    Ok(())
}

/// Counts the end of a message, if it is a task of a group. `outcome` is `None` if it is deleted
/// without a run.
pub(super) fn finish(
    messages: &mut MessageTransaction<'_>,
    task: &Message,
    outcome: Option<&Outcome>,
) -> Result<(), OdgmError> {
    let Some(id) = task.group else {
        return Ok(());
    };
    let key = keys::TASK_GROUP.number(id);
    let missing = || OdgmError::corrupt("a task", "its group is missing");
    let mut group: GroupRecord = messages.get(&key)?.ok_or_else(missing)?;

    let end = end_of(task, outcome);
    if end.reason() > group.end.reason() {
        group.end = end;
    }
    group.unfinished -= 1;
    if group.unfinished > 0 {
        messages.put(key, &group);
        return Ok(());
    }

    messages.delete(key);
    messages.events.push(Event {
        class: task.owner(),
        object: task.from_object.clone(),
        action: ObjectAction::None as i32,
        group: Some(id),
        group_end: Some(group.end),
        ..Event::default()
    });
    Ok(())
}

fn end_of(task: &Message, outcome: Option<&Outcome>) -> GroupEnd {
    if task.incarnation == Some(DELETED_INCARNATION) {
        return GroupEnd::of(GroupEndReason::Deleted);
    }
    if outcome.is_some_and(|outcome| outcome.failure().is_none()) {
        return GroupEnd::of(GroupEndReason::Finished);
    }
    let Some(problem) = outcome.and_then(|outcome| outcome.problem.as_deref()) else {
        return GroupEnd::of(GroupEndReason::Cancelled);
    };

    let mut short = shortened_problem(problem);
    // Clients parse the task's own error, so they cannot use a part of it.
    if short.error != problem.error {
        short.error = "null".into();
    }
    GroupEnd::failed(short)
}
