//! Runs an asynchronous invocation that [`crate::messages`] delivers.
//!
//! A client waits for the outcome. So the guest's own error is an outcome, and only failures that may pass are retried.

use oprc_odgm::{AsyncInvocation, CommitOutcome, Message, Partition, ReadyMessage, StoredResult};
use oprc_types::canary::CallTarget;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::wire::{Invoke, Invoked};

use super::lookup::cancelled;
use super::running_invocations::{InvocationKey, RunningGuard, RunningInvocations};
use crate::components::class_registry::LoadedClass;
use crate::turn::TurnExecutor;
use crate::turn::executor::run_read_only;
use crate::turn::guest_run::run_function;
use crate::turn::idempotency::IdempotencyKey;
use crate::turn::request::{MethodCall, TurnRequest, TurnSource, receiver};
use crate::turn::retry_policy::{attempt_deadline, is_final};

/// What an attempt to run an invocation came to, if it is not to be repeated.
pub(crate) enum ExecutionResult {
    /// A turn's commit stored the outcome and settled the message.
    Committed,
    /// The invocation was cancelled, or another call with the same key stored its outcome before.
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
    let partition = turns.locator.partition(group)?;
    let key = key_of(message, invocation);
    // First of all: a cancelled invocation must not fail, or move to another partition.
    if is_decided(&partition, &key)? {
        return Ok(ExecutionResult::AlreadyDecided);
    }
    let class = ClassName::parse(&message.class)?;
    let object = receiver(message)?;
    let loaded = turns
        .classes
        .resolve(
            &class,
            CallTarget::new(object.as_ref(), &invocation.invocation),
        )
        .await?;
    // The name may have got its next class since the first check, or this host may still know the previous one.
    if loaded.class.id != invocation.class {
        let detail = format!("the invocation is for another class named {class}");
        return Err(Problem::new(Code::Unavailable, detail)); // it uses no attempt
    }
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
    drop(catalog);
    let limits = loaded.class.settings.limits;
    let method = MethodName::parse(&message.method)?;
    let invoke = invoke(message, invocation);
    let deadline = attempt_deadline(&limits);
    let source = TurnSource::of_message(ready);
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        source,
        deadline,
    };
    let result = run(
        turns,
        running,
        loaded,
        object.as_ref(),
        call,
        &partition,
        key.clone(),
    )
    .await;
    let partition = turns.locator.partition(group)?;
    if !partition.is_message_ready(ready.key)? {
        return result.map(|_| ExecutionResult::Committed);
    }
    if is_decided(&partition, &key)? {
        return Ok(ExecutionResult::AlreadyDecided);
    }
    let result = match result {
        Ok(invoked) => StoredResult::Invoked(Invoked {
            version: None,
            stale_ms: None,
            ..invoked
        }),
        Err(problem) if is_final(&problem, source) => StoredResult::Failed(problem),
        Err(problem) => return Err(problem),
    };
    let key = IdempotencyKey::of_call(&invoke, deadline)
        .ok_or_else(|| Problem::new(Code::Internal, "an asynchronous invocation has no id"))?;
    Ok(ExecutionResult::Decided(Box::new(
        key.outcome(result, &limits),
    )))
}

/// Whether the invocation was cancelled, or has a stored outcome.
fn is_decided(partition: &Partition, key: &InvocationKey) -> Result<bool, Problem> {
    let InvocationKey {
        class,
        object,
        invocation,
    } = key;
    let pending = partition.pending_invocation(*class, object, invocation)?;
    if pending.is_some_and(|pending| pending.is_cancelled) {
        return Ok(true);
    }
    let outcome = partition.stored_outcome(*class, object, invocation)?;
    Ok(outcome.is_some())
}

/// Waits until a running invocation is decided by a cancellation.
async fn until_decided(
    partition: &Partition,
    key: &InvocationKey,
    running: &RunningGuard<'_>,
) -> Result<(), Problem> {
    loop {
        let changed = running.changed.notified(); // before the read, so that no change is missed
        if is_decided(partition, key)? {
            return Ok(());
        }
        changed.await;
    }
}

/// Runs the method or function. It counts as running once it leaves the mailbox.
async fn run(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    class: LoadedClass,
    object: Option<&ObjectId>,
    call: MethodCall<'_>,
    partition: &Partition,
    key: InvocationKey,
) -> Result<Invoked, Problem> {
    match object {
        None => {
            // No commit could reject the effects of a function. It may also be cancelled while it waits for an instance.
            let running = running.run(key.clone());
            tokio::select! {
                biased;
                decided = until_decided(partition, &key, &running) => decided.and(Err(cancelled())),
                result = run_function(&turns.guests, &class, &call) => result,
            }
        }
        Some(object) if class.is_readonly(call.method) => {
            let _running = running.run(key);
            run_read_only(turns, &class, object, &call).await
        }
        Some(object) => {
            let name = class.name.clone();
            let _component = class.into_component();
            let request = TurnRequest::method(&name, object, call);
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
        class_id: invocation.class,
        caller: invocation.caller.clone(),
        headers: invocation.headers.clone(),
        is_from_outside: invocation.is_from_outside,
        ..Invoke::default()
    }
}
