//! Accepts asynchronous invocations: the client is answered after the invocation is durable.

use oprc_odgm::{AsyncInvocation, EnqueueResult, Message};
use oprc_telemetry::trace::Span;
use oprc_types::canary::CallTarget;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::limits::{PENDING_ASYNC_BYTES_MAX, PENDING_ASYNC_CALLS_MAX};
use oprc_types::wire::{Consistency, Invocation, InvocationState, Invoke, Submit};
use tokio::time::Instant;

use super::lookup::{InvocationLocation, StoredInvocation, in_state};
use super::running_invocations::RunningInvocations;
use crate::components::class_registry::LoadedClass;
use crate::turn::TurnExecutor;
use crate::turn::idempotency::{IdempotencyKey, key_mismatch};

/// The `Retry-After` of an invocation that a full queue rejects.
const RETRY_AFTER_MS: u64 = 1_000;

/// Accepts an invocation. Once this returns, it is durable and will run.
///
/// # Errors
/// `not-found` for class or method, `payload-too-large`, `idempotency-mismatch`, `suspended`, `overloaded`, `disk-full`,
/// `not-leader`, `no-quorum`.
pub(crate) async fn submit(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    submit: Submit,
    deadline: Instant,
) -> Result<Invocation, Problem> {
    let invoke = Invoke {
        keyed: true,
        ..submit.invoke
    };
    let class = ClassName::parse(&invoke.class)?;
    let method = MethodName::parse(&invoke.method)?;
    let object = invoke.object.as_deref().map(ObjectId::parse).transpose()?;
    turns
        .classes
        .wait_for_class(&class, invoke.revision, deadline)
        .await?;
    let loaded = turns
        .classes
        .resolve(&class, CallTarget::new(object.as_ref(), &invoke.invocation))
        .await?;
    check(&loaded, &method, &invoke)?;
    let key = IdempotencyKey::of_call(&invoke, deadline)
        .ok_or_else(|| Problem::new(Code::Invalid, "an asynchronous call needs an id"))?;
    let location = InvocationLocation::find(turns, &class, object.as_ref(), &invoke.invocation)?;
    location
        .partition
        .confirm_leadership(Consistency::Lease)
        .await?;
    if let Some(earlier) = earlier(&location, running, &key)? {
        return Ok(earlier);
    }
    // It would wait at the head of its queue, and block the calls of other clients and methods.
    turns.locator.catalog().check_method(&class, &method)?;
    let accepted = || in_state(InvocationState::Pending, key.fingerprint());
    let message = message(&invoke, &key, location.key.class);
    match location
        .partition
        .enqueue_invocation(message, PENDING_ASYNC_CALLS_MAX, PENDING_ASYNC_BYTES_MAX)
        .await?
    {
        EnqueueResult::Accepted => Ok(accepted()),
        EnqueueResult::Full => Err(overloaded(&location)),
        // a concurrent request was first, and its invocation may be decided already
        EnqueueResult::Duplicate => Ok(earlier(&location, running, &key)?.unwrap_or_else(accepted)),
        EnqueueResult::Conflict => Err(key_mismatch(&invoke.invocation)),
    }
}

/// The same invocation, if it was accepted before.
fn earlier(
    location: &InvocationLocation,
    running: &RunningInvocations,
    key: &IdempotencyKey<'_>,
) -> Result<Option<Invocation>, Problem> {
    match location.read(running, key.fingerprint())? {
        StoredInvocation::Absent => Ok(None),
        StoredInvocation::Found(invocation) => Ok(Some(Invocation {
            replayed: true,
            ..*invocation
        })),
        StoredInvocation::OtherCall => Err(key_mismatch(&location.key.invocation)),
    }
}

/// Rejects an invocation that could only fail later.
fn check(loaded: &LoadedClass, method: &MethodName, invoke: &Invoke) -> Result<(), Problem> {
    let class = &loaded.class;
    if !loaded.component.has_method(method.as_str()) {
        let detail = format!("class {} has no method `{method}`", loaded.name);
        return Err(Problem::new(Code::NotFound, detail).with_execution(Execution::NotRun));
    }
    let bytes_max = class.settings.limits.payload_kib * 1024;
    if invoke.payload.len() as u64 > bytes_max {
        let detail = format!(
            "the request has {} bytes; the class allows {bytes_max}",
            invoke.payload.len()
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail).with_execution(Execution::NotRun));
    }
    Ok(())
}

fn message(invoke: &Invoke, key: &IdempotencyKey<'_>, class: u64) -> Message {
    let invocation = AsyncInvocation {
        class,
        invocation: invoke.invocation.clone(),
        fingerprint: key.fingerprint().clone(),
        accept: invoke.result_form,
        caller: invoke.caller.clone(),
        headers: invoke.headers.clone(),
        is_from_outside: invoke.is_from_outside,
    };
    let object = invoke.object.clone().unwrap_or_default();
    Message {
        // invocations of an object share a queue, in order; those of functions have one each and run concurrently
        from_object: if object.is_empty() {
            invoke.invocation.clone()
        } else {
            String::new()
        },
        class: invoke.class.clone(),
        object,
        method: invoke.method.clone(),
        payload: invoke.payload.clone(),
        form: invoke.form,
        async_invocation: Some(invocation),
        traceparent: Span::current().traceparent().unwrap_or_default(),
        ..Message::default()
    }
}

fn overloaded(location: &InvocationLocation) -> Problem {
    let class = &location.class;
    let object = &location.key.object;
    let of = if object.is_empty() {
        format!("functions of {class}")
    } else {
        format!("{class}/{object}")
    };
    let detail = format!(
        "too many asynchronous calls of {of} are waiting; the limit is {PENDING_ASYNC_CALLS_MAX} calls or {PENDING_ASYNC_BYTES_MAX} bytes"
    );
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(RETRY_AFTER_MS)
}
