//! Settles ready messages: decides what happens to a message after its turn.

use oprc_types::error::{Code, Problem};
use oprc_types::wire::{Outcome, TurnEffects};

use super::transaction::MessageTransaction;
use super::{
    dead_letters, delivery_queues, invocation_index, job_index, outbox, replies, workflows,
};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    DeadLetterRecord, InvocationFailure, JobRecord, Message, MessageKind, PendingInvocation,
    ReadyKey, ReadyRecord, SettleAction, SettleMessage,
};

/// Settles a ready message. A message that was settled before does not change.
pub(crate) fn settle(
    messages: &mut MessageTransaction<'_>,
    settle: &SettleMessage,
) -> Result<(), OdgmError> {
    let action = SettleAction::try_from(settle.action)
        .map_err(|unknown| OdgmError::corrupt("a settlement in the log", unknown))?;
    let key = keys::READY_MESSAGE.at(settle.key);
    let Some(mut ready) = messages.get::<ReadyRecord>(&key)? else {
        return Ok(());
    };

    ready.lost_runs = settle.lost_runs;
    if !matches!(action, SettleAction::SetLostRuns | SettleAction::Publish) {
        messages.delete(key.clone());
    }

    match action {
        SettleAction::Publish => Ok(()),
        SettleAction::SetLostRuns => {
            messages.put(key, &ready);
            messages.update(ready.job, |job: &mut JobRecord| job.runs += 1)
        }
        SettleAction::Suspend => {
            let missing = || OdgmError::corrupt("a commit in the log", "it has no suspension");
            let suspension = settle.suspension.as_ref().ok_or_else(missing)?;
            workflows::suspend(messages, ready, suspension)
        }
        SettleAction::Retry => {
            ready.attempts += 1;
            ready.waiting_since_ms = None;
            run_again(messages, settle, ready)
        }
        SettleAction::Postpone => run_again(messages, settle, ready),
        SettleAction::Consumed | SettleAction::Forward | SettleAction::Dead => {
            let message = delivery_queues::first(messages, &ready)?;
            let is_cancelled = invocation_index::remove(messages, &message)?;
            delivery_queues::pop(messages, &ready, &message)?;

            if action == SettleAction::Consumed {
                replies::finish(messages, &message, settle.outcome.clone())
            } else if is_cancelled {
                // The mark would not stay with the call, so it could still run.
                replies::finish(messages, &message, None)
            } else if action == SettleAction::Forward {
                job_index::remove(messages, &message)?;
                outbox::route(messages, &message, settle.to_partition)
            } else {
                give_up(messages, message, &ready, settle)
            }
        }
    }
}

/// Ends the attempts of a message that has left its queue.
///
/// A sender that gets a reply handles the failure, so only effects that stand need a dead letter. A
/// workflow that has begun is not over: it keeps its journal, and replies when its dead letter is
/// finished or deleted.
fn give_up(
    messages: &mut MessageTransaction<'_>,
    mut message: Message,
    ready: &ReadyRecord,
    settle: &SettleMessage,
) -> Result<(), OdgmError> {
    if message.kind() != MessageKind::ResumedWorkflow {
        let failure = settle.problem.clone().map(Outcome::failed);
        replies::finish(messages, &message, failure)?;
        if message.reply_to.take().is_some() && settle.effects.is_none() {
            return Ok(());
        }
    }

    if message.kind() == MessageKind::Task {
        message.key.clear(); // another task may have it when the letter is retried
    }
    let letter = DeadLetterRecord {
        message,
        attempts: ready.attempts + 1,
        problem: settle.problem.clone().unwrap_or_default(),
        failed_at_ms: messages.now_ms()?,
        effects: settle.effects.clone(),
        is_synchronous: false,
    };
    let letter = dead_letters::add(messages, letter);

    messages.update(ready.job.clone(), |job: &mut JobRecord| {
        job.ready = None;
        job.dead = Some(letter);
        job.problem.clone_from(&settle.problem);
    })
}

/// Makes a dead letter of a message whose durable turn ends with the purge of its class. Otherwise
/// the next class of this name would run the message, and repeat its effects. An asynchronous call
/// needs none: it never runs after a purge.
pub(crate) fn settle_purged(
    messages: &mut MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<(), OdgmError> {
    let Some(ready) = messages.get::<ReadyRecord>(&keys::READY_MESSAGE.at(key))? else {
        return Ok(());
    };
    let message = delivery_queues::first(messages, &ready)?;
    if message.async_invocation.is_some() {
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
    mut ready: ReadyRecord,
) -> Result<(), OdgmError> {
    ready.waiting_since_ms = settle.waiting_since_ms.or(ready.waiting_since_ms);
    let key = delivery_queues::put_ready(messages, settle.retry_at_ms, &ready)?;

    let Some(problem) = settle.problem.clone() else {
        return Ok(());
    };
    let message = delivery_queues::first(messages, &ready)?;
    messages.update(job_index::key_of(&message), |job: &mut JobRecord| {
        job.problem = Some(problem.clone());
    })?;

    let failure = InvocationFailure {
        ready: key,
        attempts: ready.attempts,
        problem,
    };
    let key = invocation_index::key_of(&message);
    messages.update(key, |call: &mut PendingInvocation| {
        if call.message == message.id {
            call.failure = Some(failure);
        }
    })
}
