//! Ready messages that wait for another attempt, and the records that say why.

use oprc_types::error::Problem;

use super::transaction::MessageTransaction;
use super::{delivery_queues, invocation_index, job_index};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    InvocationFailure, Message, MessageKind, PendingInvocation, ReadyKey, ReadyRecord, StepFailure,
};

/// When a workflow is ready that is paused, or waits without a timeout.
pub const NEVER_MS: u64 = u64::MAX / 2;

/// Lets a message run again at `at_ms`. The record `ready` is removed already. Without a `problem`,
/// the message keeps its last one.
pub(super) fn run_at(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
    mut ready: ReadyRecord,
    at_ms: u64,
    mut problem: Option<Problem>,
) -> Result<(), OdgmError> {
    let failure_key = keys::FAILURE.raw(&message.id);
    if problem.is_none() && ready.has_failure {
        let last = messages.get::<InvocationFailure>(&failure_key)?;
        problem = last.map(|last| last.problem);
    }
    ready.has_failure = problem.is_some();
    let key = delivery_queues::put_ready(messages, at_ms, &ready)?;

    if let Some(job) = job_index::key_of(message) {
        job_index::update(messages, &job, |job| {
            job.ready = Some(key);
            job.has_new_request = false;
            job.own_failure = problem.clone().map(|problem| StepFailure {
                attempts: ready.attempts,
                problem,
                retry_at_ms: (at_ms < NEVER_MS).then_some(key.at_ms),
                has_effects: false,
            });
        })?;
    }

    let Some(problem) = problem else {
        return Ok(());
    };
    let failure = InvocationFailure {
        ready: key,
        attempts: ready.attempts,
        problem,
    };
    messages.put(failure_key, &failure);

    let has_begun = message.kind() == MessageKind::ResumedWorkflow;
    let call = invocation_index::key_of(message).filter(|_| !has_begun);
    messages.update(call, |call: &mut PendingInvocation| {
        if call.message == message.id {
            call.failure = Some(failure);
        }
    })
}

/// Makes a ready message due, and returns whether it was not. One that is due keeps its key, so
/// that a turn that runs can commit.
pub(super) fn run_now(
    messages: &mut MessageTransaction<'_>,
    key: ReadyKey,
) -> Result<bool, OdgmError> {
    if key.at_ms <= messages.now_ms()? || !delivery_queues::is_ready(messages, key)? {
        return Ok(false);
    }

    let ready = delivery_queues::take_ready(messages, key)?;
    if ready.job.is_some() && !ready.has_failure {
        // Each reply to a step comes here, so the workflow's message is not read.
        delivery_queues::put_ready(messages, 0, &ready)?;
    } else {
        let message = delivery_queues::first(messages, &ready)?;
        run_at(messages, &message, ready, 0, None)?;
    }
    Ok(true)
}
