//! Messages that have used up their attempts, and released turns. They are stored until an operator retries or deletes them.

use super::commands::{ChangeDeadLetters, DeadLetterAction};
use super::message::{Message, ReleasedCall, SettleMessage, shortened_problem};
use super::records::{DeadLetterKey, DeadLetterRecord, ReadyRecord};
use super::transaction::MessageTransaction;
use super::{delivery_queues, invocation_index, message_keys, replies};
use crate::error::OdgmError;

/// Stores a dead letter for a ready message.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    message: Message,
    ready: &ReadyRecord,
    settle: &SettleMessage,
) -> Result<DeadLetterKey, OdgmError> {
    let letter = DeadLetterRecord {
        message,
        attempts: ready.attempts + 1,
        problem: settle.problem.clone().unwrap_or_default(),
        failed_at_ms: messages.now_ms()?,
        effects: settle.effects.clone(),
        is_synchronous: false,
    };
    Ok(store(messages, &letter))
}

/// Stores a dead letter for a synchronous call.
pub(crate) fn add_released(
    messages: &mut MessageTransaction<'_>,
    released: &ReleasedCall,
) -> Result<(), OdgmError> {
    let ReleasedCall {
        call,
        problem,
        effects,
    } = released.clone();
    let letter = DeadLetterRecord {
        message: call,
        attempts: 1,
        problem: shortened_problem(&problem),
        failed_at_ms: messages.now_ms()?,
        effects: Some(effects),
        is_synchronous: true,
    };
    store(messages, &letter);
    Ok(())
}

fn store(messages: &mut MessageTransaction<'_>, letter: &DeadLetterRecord) -> DeadLetterKey {
    messages.count_stored(&letter.message, 1);
    let key = messages.new_key(0);
    let key = DeadLetterKey {
        index: key.index,
        nth: key.nth,
    };
    messages.put(
        message_keys::dead_letter(&letter.message.class, key),
        letter,
    );
    key
}

/// Retries or deletes dead letters. Returns how many it has changed. Those of synchronous calls are not retried.
pub(super) fn change(
    messages: &mut MessageTransaction<'_>,
    change: &ChangeDeadLetters,
) -> Result<u64, OdgmError> {
    let mut changed = 0;
    for letter in &change.letters {
        let key = message_keys::dead_letter(&change.class, *letter);
        let Some(DeadLetterRecord {
            mut message,
            is_synchronous,
            ..
        }) = messages.get(&key)?
        else {
            continue;
        };
        if is_synchronous && change.action() == DeadLetterAction::Retry {
            continue;
        }
        messages.delete(key);
        messages.count_stored(&message, -1);
        invocation_index::remove_dead(messages, &message, *letter)?;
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
