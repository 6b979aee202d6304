//! Messages that have used up their attempts, released turns, and signals that no workflow has
//! taken. They are stored until an operator retries or deletes them.
//!
//! An object can have any number of them, so its erasure only notes the last key. Readers get the
//! earlier letters without their content, and these are never retried.

use oprc_types::error::{Code, Problem};

use super::transaction::MessageTransaction;
use super::{delivery_queues, invocation_index, replies, workflows};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::records::{
    ChangeDeadLetters, DeadLetterAction, DeadLetterKey, DeadLetterRecord, JournalEvent, Message,
    MessageKind, ObjectLetters, PendingInvocation, ReadyKey, ReleasedCall, shortened_problem,
};

/// Stores a dead letter for a synchronous call.
pub(crate) fn add_released(
    messages: &mut MessageTransaction<'_>,
    released: &ReleasedCall,
) -> Result<(), OdgmError> {
    let letter = DeadLetterRecord {
        message: released.call.clone(),
        attempts: 1,
        problem: shortened_problem(&released.problem),
        failed_at_ms: messages.now_ms()?,
        effects: Some(released.effects.clone()),
        is_synchronous: true,
    };
    add(messages, letter)
}

/// Gives a signal to its workflows. Without one, it becomes a dead letter.
pub(super) fn signal_or_keep(
    messages: &mut MessageTransaction<'_>,
    signal: Message,
) -> Result<(), OdgmError> {
    let input = JournalEvent::Signal(signal.payload.clone());
    if workflows::add_input(messages, &signal, &input)? {
        return Ok(());
    }
    let detail = format!("the signal `{}` has found no workflow", signal.key);
    add_signal(messages, signal, detail)
}

/// Stores a dead letter for a signal that no workflow has taken.
pub(super) fn add_signal(
    messages: &mut MessageTransaction<'_>,
    mut signal: Message,
    detail: String,
) -> Result<(), OdgmError> {
    messages.assign_id(&mut signal)?;
    let hint = "retry it while a workflow of the object runs, or purge it; to avoid this, let the \
                method check the state of its object before it signals";
    let letter = DeadLetterRecord {
        failed_at_ms: signal.sent_ms,
        message: signal,
        attempts: 1,
        problem: Problem::not_run(Code::NotFound, detail).hint(hint),
        effects: None,
        is_synchronous: false,
    };
    add(messages, letter)
}

/// Stores a dead letter.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    mut letter: DeadLetterRecord,
) -> Result<(), OdgmError> {
    let key = new_key(messages);
    messages.put(keys::dead_letter(&letter.message.class, key), &letter);
    let message = std::mem::take(&mut letter.message);
    count(messages, &message, 1)?;
    let call = PendingInvocation {
        dead: Some(letter),
        letter: Some(key),
        class: message.class.clone(),
        ..PendingInvocation::default()
    };
    invocation_index::add(messages, &message, call);
    Ok(())
}

/// Erases the letters that an object has now.
pub(crate) fn erase(
    messages: &mut MessageTransaction<'_>,
    class: &str,
    object: &str,
) -> Result<(), OdgmError> {
    let now = new_key(messages);
    let key = keys::object_letters(class, object);
    messages.update(Some(key), |letters: &mut ObjectLetters| {
        letters.erased_before = now;
    })
}

fn new_key(messages: &mut MessageTransaction<'_>) -> DeadLetterKey {
    let ReadyKey { index, nth, .. } = messages.new_key(0);
    DeadLetterKey { index, nth }
}

/// Counts a letter that is stored (1) or removed (-1), for its class and for its object.
fn count(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    change: i64,
) -> Result<(), OdgmError> {
    messages.count_stored(message, change);

    let key = keys::object_letters(&message.class, message.subject());
    let before: ObjectLetters = messages.get(&key)?.unwrap_or_default();
    match before.count.saturating_add_signed(change) {
        0 => messages.delete(key),
        count => messages.put(key, &ObjectLetters { count, ..before }),
    }
    Ok(())
}

/// Retries or deletes dead letters. Returns how many it has changed. Those of synchronous calls and
/// erased ones are not retried.
pub(super) fn change(
    messages: &mut MessageTransaction<'_>,
    change: &ChangeDeadLetters,
) -> Result<u64, OdgmError> {
    let mut changed = 0;
    for &position in &change.letters {
        let key = keys::dead_letter(&change.class, position);
        let Some(letter) = messages.get::<DeadLetterRecord>(&key)? else {
            continue;
        };
        let mut message = letter.message;
        let of_object = keys::object_letters(&message.class, message.subject());
        let of_object: ObjectLetters = messages.get(&of_object)?.unwrap_or_default();
        let is_final = letter.is_synchronous || position < of_object.erased_before;
        if is_final && change.action() == DeadLetterAction::Retry {
            continue;
        }

        messages.delete(key);
        count(messages, &message, -1)?;
        invocation_index::remove(messages, &message)?;

        if change.action() != DeadLetterAction::Retry {
            replies::finish(messages, &message, None)?;
        } else if message.kind() == MessageKind::Signal {
            // The workflow with its id has ended, and none will have that id again.
            message.workflow = None;
            signal_or_keep(messages, message)?;
        } else {
            message.dead_letter_retries += 1;
            delivery_queues::push(messages, &message)?;
        }
        changed += 1;
    }
    Ok(changed)
}
