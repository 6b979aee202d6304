//! Runs one message, or one asynchronous invocation.

use std::sync::Arc;

use oprc_odgm::{CommitOutcome, Message, ReadyMessage, SettleMessage, StoredResult};
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::canary::CallTarget;
use oprc_types::catalog::{CatalogView, Class, ClassSettings};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::wire::{Invoke, PayloadForm};
use tokio::time::Instant;

use super::object_expiry::{class_is_removed, delete_expired};
use super::purged_receivers::{check_receiver, is_for_purged_class};
use crate::invocations::execute::{ExecutionResult, execute};
use crate::invocations::running_invocations::RunningInvocations;
use crate::metrics::CallSource;
use crate::turn::TurnExecutor;
use crate::turn::durable::registry::{LockKey, UnfinishedTurn};
use crate::turn::executor::run_read_only;
use crate::turn::guest_run::run_function;
use crate::turn::request::{
    FieldExpiry, MethodCall, TurnRequest, TurnSource, check_trigger_depth, receiver,
};
use crate::turn::retry_policy::{attempt_deadline, decide_retry};
use crate::turn::span_attributes::{describe, partition, run_name};

/// What an attempt to deliver a message came to, if it did not fail.
#[derive(Debug, PartialEq)]
pub(super) enum DeliveryOutcome {
    /// A turn's commit settled the message.
    Settled,
    /// It ran without a commit, and is to be settled.
    Ran,
    /// An asynchronous invocation ran without a commit. This outcome is to be stored, and the message settled.
    Decided(Box<CommitOutcome>),
    /// Its receiver lives in the partition of this group by now.
    Moved(u64),
    /// It becomes a dead letter at once.
    Rejected(Problem),
}

impl From<ExecutionResult> for DeliveryOutcome {
    fn from(result: ExecutionResult) -> Self {
        match result {
            ExecutionResult::Committed => Self::Settled,
            ExecutionResult::AlreadyDecided | ExecutionResult::ClassPurged => Self::Ran,
            ExecutionResult::Decided(outcome) => Self::Decided(outcome),
            ExecutionResult::Moved(group) => Self::Moved(group),
        }
    }
}

/// Runs a message that the partition of `group` has accepted. The run belongs to the sender's trace. If the message was
/// delayed, the run begins a trace of its own with a link to the sender.
///
/// # Errors
/// What the run failed with. Its turn may have settled the message.
pub(super) async fn deliver(
    turns: &TurnExecutor,
    invocations: &RunningInvocations,
    group: u64,
    ready: &ReadyMessage,
) -> Result<DeliveryOutcome, Problem> {
    let Message {
        class,
        object,
        method,
        traceparent,
        delayed,
        ..
    } = &ready.message;
    let sender = Span::from_traceparent(traceparent);
    let name = || run_name(class, method);
    let span = if *delayed {
        sender.linked_span(SpanKind::Consumer, name)
    } else {
        sender.child(SpanKind::Consumer, name)
    };
    if span.is_none() {
        return run_and_record(turns, invocations, group, ready).await;
    }
    let object = Some(object.as_str()).filter(|object| !object.is_empty());
    let invocation = ready
        .message
        .async_invocation
        .as_ref()
        .map_or(&ready.message.id, |asked| &asked.invocation);
    describe(&span, class, object, method, invocation);
    span.set(|| {
        [
            KeyValue::new("oprc.attempt", i64::from(ready.attempts) + 1),
            partition(group),
        ]
    });
    span.run(Box::pin(run_and_record(turns, invocations, group, ready)))
        .await
}

/// Runs a message and counts it in the metrics.
async fn run_and_record(
    turns: &TurnExecutor,
    invocations: &RunningInvocations,
    group: u64,
    ready: &ReadyMessage,
) -> Result<DeliveryOutcome, Problem> {
    if ready.message.class_number.is_some() && is_for_purged_class(turns, &ready.message) {
        return Ok(DeliveryOutcome::Ran); // settles it without a run
    }
    let begun = Instant::now();
    let outcome = match &ready.message.async_invocation {
        Some(invocation) => execute(turns, invocations, group, ready, invocation)
            .await
            .map(Into::into),
        None => run(turns, group, ready).await,
    };
    let failed = match &outcome {
        Ok(DeliveryOutcome::Moved(_)) => return outcome, // nothing ran here
        Ok(DeliveryOutcome::Settled | DeliveryOutcome::Ran) => None,
        Ok(DeliveryOutcome::Decided(outcome)) => match &outcome.result {
            Some(StoredResult::Failed(problem)) => Some(problem.kind()),
            _ => None,
        },
        Ok(DeliveryOutcome::Rejected(problem)) | Err(problem) => Some(problem.kind()),
    };
    turns.metrics.record_call(
        &turns.locator.catalog(),
        ready.message.class.as_str(),
        ready.message.method.as_str(),
        CallSource::Message,
        failed,
        begun.elapsed(),
    );
    outcome
}

/// Runs a message of an object.
async fn run(
    turns: &TurnExecutor,
    group: u64,
    ready: &ReadyMessage,
) -> Result<DeliveryOutcome, Problem> {
    let message = &ready.message;
    if message.is_expiry() {
        delete_expired(turns, message).await?;
        return Ok(DeliveryOutcome::Ran);
    }
    if let Some(key) = message.expired_field() {
        return delete_expired_field(turns, group, ready, &FieldKey::parse(key)?).await;
    }
    let name = ClassName::parse(&message.class)?;
    let method = MethodName::parse(&message.method)?;
    let object = receiver(message)?;
    let invocation = invocation(message);
    let class = turns
        .classes
        .resolve(&name, CallTarget::new(object.as_ref(), &invocation))
        .await?;
    check_receiver(turns, message, class.class.id)?;
    let depth_max = class.class.settings.limits.call_depth;
    // the class may accept fewer senders by now
    if let Err(denied) = class
        .access
        .check_caller(&message.class, &message.from_class)
    {
        return Ok(DeliveryOutcome::Rejected(denied));
    }
    let is_from_outside = is_from_outside(turns, message, &class.class);
    let public = || {
        let catalog = turns.locator.catalog();
        catalog.check_public(&name, object.as_ref(), &method)
    };
    if is_from_outside && let Err(denied) = public() {
        return Ok(DeliveryOutcome::Rejected(denied));
    }
    if let Err(too_deep) = check_trigger_depth(message, depth_max) {
        return Ok(DeliveryOutcome::Rejected(too_deep));
    }
    let invoke = Invoke {
        class: message.class.clone(),
        object: object.as_ref().map(|object| object.as_str().to_owned()),
        method: message.method.clone(),
        payload: message.payload.clone(),
        form: message.form,
        result_form: PayloadForm::Json as i32,
        invocation,
        sending_class: message.from_class.clone(),
        class_id: class.class.id,
        is_from_outside,
        ..Invoke::default()
    };
    let deadline = attempt_deadline(&class.class.settings.limits);
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        source: TurnSource::of_message(ready),
        deadline,
    };
    let Some(object) = object else {
        run_function(&turns.guests, &class, &call).await?;
        return Ok(DeliveryOutcome::Ran);
    };
    if let Some(other) = new_group(
        &turns.locator.catalog(),
        &class.class,
        &name,
        &object,
        group,
    ) {
        return Ok(DeliveryOutcome::Moved(other));
    }
    if class.is_readonly(&method) {
        run_read_only(turns, &class, &object, &call).await?;
        return Ok(DeliveryOutcome::Ran);
    }
    let _component = class.into_component();
    turns
        .execute(&TurnRequest::method(&name, &object, call))
        .await?;
    Ok(DeliveryOutcome::Settled)
}

/// Loads the code that a message will run, and returns whether there is some.
pub(super) async fn load_receiver(turns: &TurnExecutor, message: &Message) -> bool {
    let (Ok(name), Ok(object)) = (ClassName::parse(&message.class), receiver(message)) else {
        return false;
    };
    let invocation = invocation(message);
    let target = CallTarget::new(object.as_ref(), &invocation);
    turns.classes.resolve(&name, target).await.is_ok()
}

/// Whether the sender of a message has another owner than its receiver.
fn is_from_outside(turns: &TurnExecutor, message: &Message, receiver: &Class) -> bool {
    let from = &message.from_class;
    if *from == message.class {
        return false;
    }
    let versions = ClassName::parse(from).map(|name| turns.guests.objects.stored_versions(&name));
    let Some(sender) = versions.unwrap_or_default().pop() else {
        // The sender is purged. A receiver without a team and without public methods may be in a cluster that has no teams.
        let settings = &receiver.settings;
        let team = settings.team_classes();
        return team.map_or(settings.public_methods.is_some(), |classes| {
            !classes.contain(from)
        });
    };
    let access = sender.settings.access.as_ref();
    access.is_some_and(|access| !access.has_same_owner(from, &message.class))
}

/// Deletes a field whose time is over. The turn settles the message of the field's timer. If the class is removed, the message
/// waits for its next deployment.
async fn delete_expired_field(
    turns: &TurnExecutor,
    group: u64,
    ready: &ReadyMessage,
    key: &FieldKey,
) -> Result<DeliveryOutcome, Problem> {
    let name = ClassName::parse(&ready.message.class)?;
    let object = ObjectId::parse(&ready.message.object)?;
    let catalog = turns.locator.catalog();
    let Some(class) = catalog.class(name.as_str()) else {
        let stored = turns.locator.locate_stored(&name, &object);
        let is_purged = stored.is_err_and(|problem| problem.kind() == Code::NotFound);
        return if is_purged {
            Ok(DeliveryOutcome::Ran)
        } else {
            Err(class_is_removed())
        };
    };
    let class_id = class.id;
    check_receiver(turns, &ready.message, class_id)?;
    if let Some(other) = new_group(&catalog, class, &name, &object, group) {
        return Ok(DeliveryOutcome::Moved(other));
    }
    let deadline = attempt_deadline(&class.serving(CallTarget::Object(&object)).settings.limits);
    drop(catalog);
    let expiry = FieldExpiry {
        key,
        class_id,
        source: TurnSource::of_message(ready),
        deadline,
    };
    turns
        .execute(&TurnRequest::field_expiry(&name, &object, expiry))
        .await?;
    Ok(DeliveryOutcome::Settled)
}

/// The group of the object's partition, if it is not `group` any longer.
fn new_group(
    catalog: &CatalogView,
    class: &Class,
    name: &ClassName,
    object: &ObjectId,
    group: u64,
) -> Option<u64> {
    catalog
        .locate(class, name, object)
        .map(|info| info.group)
        .filter(|owner| *owner != group)
}

/// The id of the call that a message is run as. It changes when a dead letter is retried: then the nested calls of earlier
/// attempts do not answer those of the new ones.
fn invocation(message: &Message) -> String {
    match (&message.async_invocation, message.dead_letter_retries) {
        (Some(asked), _) => asked.invocation.clone(),
        (None, 0) => message.id.clone(),
        (None, revived) => format!("{}+{revived}", message.id),
    }
}

/// What becomes of a message whose run failed. `None` if the failure has nothing to do with the message.
pub(super) fn retry_decision(
    catalog: &CatalogView,
    ready: &ReadyMessage,
    problem: &Problem,
    now_ms: u64,
) -> Option<SettleMessage> {
    let settings = receiver_settings(catalog, &ready.message);
    let mut source = TurnSource::of_message(ready);
    // A run stores its final failure itself. One before the run, such as of a removed class, would end the call without an outcome.
    if let TurnSource::AsyncInvocation {
        is_from_outside, ..
    } = &mut source
    {
        *is_from_outside = false;
    }
    decide_retry(
        problem,
        source,
        settings.unwrap_or(&ClassSettings::default()),
        now_ms,
    )
}

/// The unfinished turn that holds the receiver of a message.
pub(super) enum BlockingTurn {
    /// An earlier delivery of the message has begun it.
    Own(Arc<UnfinishedTurn>),
    Other(Arc<UnfinishedTurn>),
}

/// The turn that a message must wait for. Read-only methods wait only for their own.
pub(super) fn blocking_turn(turns: &TurnExecutor, message: &Message) -> Option<BlockingTurn> {
    let name = ClassName::parse(&message.class).ok()?;
    let object = receiver(message).ok()??;
    let location = turns.locator.locate_stored(&name, &object).ok()?;
    let holder = location
        .partition
        .held_invocation(location.class, &object)?;
    let key = LockKey {
        group: location.partition.group(),
        class: location.class,
        name,
        object,
    };
    if holder == invocation(message) {
        // A new leader may not have found the turn yet.
        return Some(BlockingTurn::Own(turns.durable.unfinished.finish(key)));
    }
    let is_readonly = receiver_settings(&turns.locator.catalog(), message)
        .is_some_and(|settings| settings.readonly.contains(&message.method));
    let turn = turns.durable.unfinished.get(&key).filter(|_| !is_readonly);
    turn.map(BlockingTurn::Other)
}

/// The settings of the receiver's class. `None` if it is not deployed.
fn receiver_settings<'v>(catalog: &'v CatalogView, message: &Message) -> Option<&'v ClassSettings> {
    let object = receiver(message).ok()?;
    let invocation = invocation(message);
    let target = CallTarget::new(object.as_ref(), &invocation);
    Some(&catalog.class(&message.class)?.serving(target).settings)
}
