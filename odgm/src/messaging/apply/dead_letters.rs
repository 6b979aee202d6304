//! Messages that have used up their attempts, and released turns. They are stored until an operator
//! retries or deletes them.

use super::transaction::MessageTransaction;
use super::{delivery_queues, invocation_index, replies};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::records::{
    ChangeDeadLetters, DeadLetterAction, DeadLetterKey, DeadLetterRecord, PendingInvocation,
    ReadyKey, ReleasedCall, shortened_problem,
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
    add(messages, letter);
    Ok(())
}

/// Stores a dead letter.
pub(super) fn add(messages: &mut MessageTransaction<'_>, mut letter: DeadLetterRecord) {
    let ReadyKey { index, nth, .. } = messages.new_key(0);
    let key = DeadLetterKey { index, nth };
    messages.put(keys::dead_letter(&letter.message.class, key), &letter);
    let message = std::mem::take(&mut letter.message);
    messages.count_stored(&message, 1);
    let call = PendingInvocation {
        dead: Some(letter),
        letter: Some(key),
        class: message.class.clone(),
        ..PendingInvocation::default()
    };
    invocation_index::add(messages, &message, call);
}

/// Retries or deletes dead letters. Returns how many it has changed. Those of synchronous calls are
/// not retried.
pub(super) fn change(
    messages: &mut MessageTransaction<'_>,
    change: &ChangeDeadLetters,
) -> Result<u64, OdgmError> {
    let mut changed = 0;
    for letter in &change.letters {
        let key = keys::dead_letter(&change.class, *letter);
        let Some(letter) = messages.get::<DeadLetterRecord>(&key)? else {
            continue;
        };
        let mut message = letter.message;
        if letter.is_synchronous && change.action() == DeadLetterAction::Retry {
            continue;
        }

        messages.delete(key);
        messages.count_stored(&message, -1);
        invocation_index::remove(messages, &message)?;

        if change.action() == DeadLetterAction::Retry {
            message.dead_letter_retries += 1;
            delivery_queues::push(messages, &message)?;
        } else {
            replies::finish(messages, &message, None)?;
        }
        changed += 1;
    }
    Ok(changed)
}
