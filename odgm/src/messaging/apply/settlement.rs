//! Settles ready messages: decides what happens to a message after its turn.

use oprc_types::error::{Code, Problem};
use oprc_types::wire::{Outcome, OutcomeKind, TurnEffects};

use super::backoff::NEVER_MS;
use super::transaction::MessageTransaction;
use super::{
    backoff, dead_letters, deletion, delivery_queues, invocation_index, job_index, outbox, replies,
    workflows,
};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    DeadLetterRecord, JobRecord, Message, MessageKind, ReadyKey, ReadyRecord, SettleAction,
    SettleMessage,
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
            let missing = || OdgmError::corrupt("a commit in the log", "it has no progress");
            let progress = settle.progress.as_ref().ok_or_else(missing)?;
            workflows::suspend(messages, ready, progress)
        }
        SettleAction::Retry | SettleAction::Dead => {
            ready.attempts += 1;
            ready.waiting_since_ms = None;
            let message = delivery_queues::first(messages, &ready)?;
            if action == SettleAction::Retry && message.earlier_attempts().is_none() {
                run_again(messages, &message, ready, settle.retry_at_ms, settle)
            } else if message.kind() == MessageKind::ResumedWorkflow {
                run_again(messages, &message, ready, NEVER_MS, settle)
            } else {
                leave_queue(messages, message, &ready, settle)
            }
        }
        SettleAction::Postpone => {
            let message = delivery_queues::first(messages, &ready)?;
            run_again(messages, &message, ready, settle.retry_at_ms, settle)
        }
        SettleAction::Consumed | SettleAction::Forward => {
            let message = delivery_queues::first(messages, &ready)?;
            leave_queue(messages, message, &ready, settle)
        }
    }
}

/// Settles a message that does not run in this partition again.
fn leave_queue(
    messages: &mut MessageTransaction<'_>,
    mut message: Message,
    ready: &ReadyRecord,
    settle: &SettleMessage,
) -> Result<(), OdgmError> {
    let is_cancelled = invocation_index::remove(messages, &message)?;
    delivery_queues::pop(messages, ready, &message)?;

    match settle.action() {
        SettleAction::Consumed if message.kind() == MessageKind::CancelChild => {
            workflows::cancel_child(messages, &message)
        }
        SettleAction::Consumed => {
            if let Some(progress) = &settle.progress {
                workflows::end(messages, &mut message, progress)?;
            }
            replies::finish(messages, &message, settle.outcome.clone())
        }
        // The mark would not stay with the call, so it could still run.
        _ if is_cancelled => replies::finish(messages, &message, None),
        SettleAction::Forward => {
            job_index::remove(messages, &message)?;
            outbox::route(messages, &message, settle.to_partition)
        }
        _ => give_up(messages, message.clone(), ready, settle),
    }?;
    deletion::proceed(messages, &message)
}

/// Ends the attempts of a message that has left its queue.
///
/// A sender that gets a reply handles the failure, so only effects that stand need a dead letter.
/// That of a step only lists them: no one but its workflow may repeat a step.
fn give_up(
    messages: &mut MessageTransaction<'_>,
    mut message: Message,
    ready: &ReadyRecord,
    settle: &SettleMessage,
) -> Result<(), OdgmError> {
    let is_step = message.sending_step().is_some();
    let problem = settle.problem.clone().unwrap_or_default();
    let mut failure = Outcome::failed(problem.clone());
    if is_step && settle.action() == SettleAction::Dead {
        failure.set_kind(OutcomeKind::Stuck);
    }
    job_index::keep_runs(messages, &message)?;
    replies::finish(messages, &message, Some(failure))?;
    if message.reply_to.take().is_some() && settle.effects.is_none() {
        return Ok(());
    }

    if message.kind() == MessageKind::Task {
        message.key.clear(); // another task may have it when the letter is retried
        message.group = None;
    }
    let letter = DeadLetterRecord {
        message,
        attempts: ready.attempts,
        problem,
        failed_at_ms: messages.now_ms()?,
        effects: settle.effects.clone(),
        is_synchronous: is_step,
    };
    dead_letters::add(messages, letter)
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
    let detail = "the class was purged during the turn; what the turn did in other objects stays \
                  committed";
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

/// Lets a message run again at `at_ms`, or at once if its run may have missed a request.
fn run_again(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    mut ready: ReadyRecord,
    mut at_ms: u64,
    settle: &SettleMessage,
) -> Result<(), OdgmError> {
    if let Some(key) = job_index::key_of(message)
        && let Some(job) = messages.get::<JobRecord>(&key)?
        && job.has_new_request
    {
        at_ms = 0;
    }
    ready.waiting_since_ms = settle.waiting_since_ms.or(ready.waiting_since_ms);
    backoff::run_at(messages, message, ready, at_ms, settle.problem.clone())
}
