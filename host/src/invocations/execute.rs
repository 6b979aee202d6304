//! Runs an asynchronous invocation that [`crate::messages`] delivers.
//!
//! A client waits for the outcome. So the guest's own error is an outcome, and only failures that may pass are retried.

use oprc_odgm::{AsyncInvocation, CommitOutcome, Message, Partition, ReadyMessage, StoredResult};
use oprc_types::canary::CallTarget;
use oprc_types::catalog::ClassLimits;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::wire::{Invoke, Invoked};

use super::running_invocations::{InvocationKey, RunningInvocations};
use crate::components::class_registry::LoadedClass;
use crate::turn::TurnExecutor;
use crate::turn::idempotency::{IdempotencyKey, client_retention_ms};
use crate::turn::message_retry::{attempt_deadline, is_final};
use crate::turn::read_only_method::run_read_only;
use crate::turn::request::{MethodCall, TurnRequest, TurnSource, receiver};
use crate::turn::stateless_function::run_function;

/// What an attempt to run an invocation came to, if it is not to be repeated.
pub(crate) enum ExecutionResult {
    /// A turn's commit stored the outcome and settled the message.
    Committed,
    /// Another call with the same key stored its outcome before.
    AlreadyDecided,
    /// The invocation is void, because its class was purged.
    ClassPurged,
    /// The invocation committed nothing. This outcome is to be stored.
    Decided(Box<CommitOutcome>),
    /// The object lives in the partition of this group by now.
    Moved(u64),
}

/// Runs an invocation that the partition of `group` has accepted.
///
/// # Errors
/// What the run failed with, if it may be retried.
pub(crate) async fn execute(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    group: u64,
    ready: &ReadyMessage,
    invocation: &AsyncInvocation,
) -> Result<ExecutionResult, Problem> {
    if turns.locator.is_purged(invocation.class) {
        return Ok(ExecutionResult::ClassPurged);
    }
    let message = &ready.message;
    let class = ClassName::parse(&message.class)?;
    let object = receiver(message)?;
    let loaded = turns
        .classes
        .resolve(
            &class,
            CallTarget::new(object.as_ref(), &invocation.invocation),
        )
        .await?;
    let catalog = turns.locator.catalog();
    let owner = catalog.locate_call(
        &loaded.class,
        &class,
        object.as_ref(),
        &invocation.invocation,
    );
    if let Some(other) = owner.map(|info| info.group).filter(|owner| *owner != group) {
        return Ok(ExecutionResult::Moved(other));
    }
    let limits = &loaded.class.settings.limits;
    let method = MethodName::parse(&message.method)?;
    let invoke = invoke(message, invocation);
    let deadline = attempt_deadline(limits);
    let source = TurnSource::of_message(ready);
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        source,
        deadline,
    };
    check_outcome_room(
        &*turns.locator.partition(group)?,
        message,
        invocation,
        limits,
    )?;
    let result = run(
        turns,
        running,
        &loaded,
        object.as_ref(),
        call,
        key_of(message, invocation),
    )
    .await;
    let partition = turns.locator.partition(group)?;
    if !partition.is_message_ready(ready.key)? {
        return result.map(|_| ExecutionResult::Committed);
    }
    if partition
        .stored_outcome(invocation.class, &message.object, &invocation.invocation)?
        .is_some()
    {
        return Ok(ExecutionResult::AlreadyDecided);
    }
    let result = match result {
        Ok(invoked) => StoredResult::Invoked(Invoked {
            version: None,
            stale_ms: None,
            ..invoked
        }),
        Err(problem) if is_final(&problem) => StoredResult::Failed(problem),
        Err(problem) => return Err(problem),
    };
    let key = IdempotencyKey::of_call(&invoke, deadline)
        .ok_or_else(|| Problem::new(Code::Internal, "an asynchronous invocation has no id"))?;
    Ok(ExecutionResult::Decided(Box::new(
        key.outcome(result, limits),
    )))
}

/// Checks that the outcome can be stored, unless it is. A function would run again and again otherwise.
///
/// # Errors
/// `overloaded`
fn check_outcome_room(
    partition: &Partition,
    message: &Message,
    invocation: &AsyncInvocation,
    limits: &ClassLimits,
) -> Result<(), Problem> {
    let AsyncInvocation {
        class, invocation, ..
    } = invocation;
    match partition.stored_outcome(*class, &message.object, invocation)? {
        Some(_) => Ok(()),
        None => partition.check_outcome_room(*class, client_retention_ms(limits)),
    }
}

/// Runs the method or function. It counts as running once it leaves the mailbox.
async fn run(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    class: &LoadedClass,
    object: Option<&ObjectId>,
    call: MethodCall<'_>,
    key: InvocationKey,
) -> Result<Invoked, Problem> {
    match object {
        None => {
            let _running = running.run(key);
            run_function(&turns.guests, class, &call).await
        }
        Some(object) if class.is_readonly(call.method) => {
            let _running = running.run(key);
            run_read_only(turns, class, object, &call).await
        }
        Some(object) => {
            let request = TurnRequest::method(&class.name, object, call);
            let queued = turns.queue(&request).await?;
            let _running = running.run(key);
            turns.run(&request, queued).await?.into_invoked()
        }
    }
}

/// Notifies the requests that wait for the invocation in `message`, if it is one: it may have been decided.
pub(crate) fn notify(running: &RunningInvocations, message: &Message) {
    if let Some(invocation) = &message.async_invocation {
        running.notify(&key_of(message, invocation));
    }
}

fn key_of(message: &Message, invocation: &AsyncInvocation) -> InvocationKey {
    InvocationKey {
        class: invocation.class,
        object: message.object.clone(),
        invocation: invocation.invocation.clone(),
    }
}

fn invoke(message: &Message, invocation: &AsyncInvocation) -> Invoke {
    Invoke {
        class: message.class.clone(),
        object: Some(message.object.clone()).filter(|object| !object.is_empty()),
        method: message.method.clone(),
        payload: message.payload.clone(),
        form: message.form,
        result_form: invocation.accept,
        invocation: invocation.invocation.clone(),
        keyed: true,
        caller: invocation.caller.clone(),
        headers: invocation.headers.clone(),
        ..Invoke::default()
    }
}
