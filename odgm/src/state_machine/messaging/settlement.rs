//! Settles ready messages: decides what happens to a message after its turn.

use oprc_types::error::{Code, Problem};
use oprc_types::wire::TurnEffects;

use super::message::{ReadyKey, SettleAction, SettleMessage};
use super::records::{InvocationFailure, ReadyRecord};
use super::transaction::MessageTransaction;
use super::{dead_letters, delivery_queues, invocation_index, message_keys, outbox};
use crate::error::OdgmError;

/// Settles a ready message. A message that was settled before does not change.
pub(crate) fn settle(
    messages: &mut MessageTransaction<'_>,
    settle: &SettleMessage,
) -> Result<(), OdgmError> {
    let action = SettleAction::try_from(settle.action).map_err(|unknown| {
        OdgmError::corrupt(
            "a commit in the log",
            format!("unknown settle action {unknown}"),
        )
    })?;
    let key = message_keys::ready_message(settle.key);
    let Some(ready) = messages.get::<ReadyRecord>(&key)? else {
        return Ok(());
    };
    let ready = ReadyRecord {
        lost_runs: settle.lost_runs,
        ..ready
    };
    if action != SettleAction::SetLostRuns {
        messages.delete(key.clone());
    }
    match action {
        SettleAction::SetLostRuns => {
            messages.put(key, &ready);
            Ok(())
        }
        SettleAction::Consumed => delivery_queues::pop(messages, &ready),
        SettleAction::Retry => run_again(
            messages,
            settle,
            &ReadyRecord {
                attempts: ready.attempts + 1,
                waiting_since_ms: None,
                ..ready
            },
        ),
        SettleAction::Postpone => run_again(messages, settle, &ready),
        SettleAction::Forward => {
            let message = delivery_queues::first(messages, &ready)?;
            if invocation_index::is_cancelled(messages, &message)? {
                return delivery_queues::pop(messages, &ready); // the mark would not move with it
            }
            delivery_queues::pop(messages, &ready)?;
            outbox::route(messages, &message, settle.to_group)
        }
        SettleAction::Dead => {
            let message = delivery_queues::first(messages, &ready)?;
            if invocation_index::is_cancelled(messages, &message)? {
                return delivery_queues::pop(messages, &ready); // a retry of the letter would run it
            }
            let letter = dead_letters::add(messages, message.clone(), &ready, settle)?;
            delivery_queues::pop(messages, &ready)?;
            // After `pop`, which removes the call from the index.
            invocation_index::add_dead(messages, &message, letter);
            Ok(())
        }
    }
}

/// Whether [`settle`] reads the message itself.
pub(crate) fn reads_message(settle: &SettleMessage) -> bool {
    match settle.action() {
        SettleAction::Retry | SettleAction::Postpone => settle.problem.is_some(),
        SettleAction::Consumed | SettleAction::Forward | SettleAction::Dead => true,
        SettleAction::SetLostRuns => false,
    }
}

/// Makes a dead letter of a message whose durable turn ends with the purge of its class. Otherwise the next class of this name
/// would run the message, and repeat its effects. An asynchronous call needs none: it never runs after a purge.
pub(crate) fn settle_purged(
    messages: &mut MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<(), OdgmError> {
    let Some(ready) = messages.get::<ReadyRecord>(&message_keys::ready_message(key))? else {
        return Ok(());
    };
    if delivery_queues::first(messages, &ready)?
        .async_invocation
        .is_some()
    {
        return Ok(());
    }
    // The text becomes part of the state, so all builds must have the same one.
    let detail = "the class was purged during the turn; what the turn did in other objects stands";
    let dead = SettleMessage {
        key,
        action: SettleAction::Dead as i32,
        problem: Some(Problem {
            code: Code::Conflict as i32,
            detail: detail.into(),
            ..Problem::default()
        }),
        effects: Some(TurnEffects::default()),
        ..SettleMessage::default()
    };
    settle(messages, &dead)
}

fn run_again(
    messages: &mut MessageTransaction<'_>,
    settle: &SettleMessage,
    ready: &ReadyRecord,
) -> Result<(), OdgmError> {
    let ready = &ReadyRecord {
        waiting_since_ms: settle.waiting_since_ms.or(ready.waiting_since_ms),
        ..ready.clone()
    };
    let at_ms = settle.retry_at_ms.max(messages.now_ms()?);
    let key = delivery_queues::put_ready(messages, at_ms, ready);
    let Some(problem) = settle.problem.clone() else {
        return Ok(());
    };
    let message = delivery_queues::first(messages, ready)?;
    let failure = InvocationFailure {
        ready: key,
        attempts: ready.attempts,
        problem,
    };
    invocation_index::set_failure(messages, &message, ready, failure)
}
