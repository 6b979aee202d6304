//! Runs one message, or one asynchronous invocation.

use std::sync::Arc;

use futures::FutureExt as _;
use oprc_odgm::{
    AsyncInvocation, CommitOutcome, Message, MessageKind, Partition, ReadyMessage, SettleMessage,
    StoredResult,
};
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::catalog::{CallTarget, CatalogView, Class, ClassSettings, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, FieldKey, MethodName, ObjectId, PartitionId};
use oprc_types::wire::{Consistency, Invoke, Invoked, Outcome, PayloadForm, TurnEffects};
use tokio::time::Instant;

use super::object_deletion::{delete_marked, is_late_workflow};
use super::object_expiry::{class_is_removed, delete_expired};
use super::purged_receivers::{check_receiver, is_for_purged_class};
use super::tasks::run_attempt;
use crate::commit::deletion::being_deleted;
use crate::components::class_registry::LoadedClass;
use crate::durable::registry::{LockKey, UnfinishedTurn};
use crate::executor::keyed_functions::{admit_function, run_asynchronous};
use crate::executor::{TurnExecutor, run_read_only};
use crate::guest::runner::run_function;
use crate::invocations::{InvocationGuard, InvocationKey, RunningInvocations, cancelled};
use crate::metrics::CallSource;
use crate::turn::idempotency::IdempotencyKey;
use crate::turn::message_clients::{admission_of, with_client};
use crate::turn::replies;
use crate::turn::request::{
    Expiry, MethodCall, TurnRequest, TurnSource, check_trigger_depth, receiver,
};
use crate::turn::retry_policy::{attempt_deadline, decide_retry, is_final};
use crate::turn::span_attributes::{describe, partition, run_name};

/// What an attempt to deliver a message came to, if it did not fail.
#[derive(Debug, PartialEq)]
pub(super) enum DeliveryOutcome {
    /// A turn's commit settled the message.
    Settled,
    /// It ran without a commit, and is to be settled.
    Ran,
    /// The same, with the reply for its sender.
    Returned(Outcome),
    /// An asynchronous invocation ran without a commit. This outcome is to be stored, and the
    /// message settled.
    Decided(Box<CommitOutcome>),
    /// Its receiver lives in this partition by now.
    Moved(PartitionId),
    /// It becomes a dead letter at once. A message that has run before has effects.
    Rejected(Problem, Option<Box<TurnEffects>>),
}

/// Runs a message that the partition has accepted. The run belongs to the sender's trace. If the
/// message was delayed, the run begins a trace of its own with a link to the sender.
///
/// # Errors
/// What the run failed with. Its turn may have settled the message.
pub(super) async fn deliver(
    turns: &TurnExecutor,
    invocations: &RunningInvocations,
    partition_id: PartitionId,
    ready: &ReadyMessage,
) -> Result<DeliveryOutcome, Problem> {
    let respelled = with_exported_name(turns, ready);
    let ready = respelled.as_deref().unwrap_or(ready);
    let message = &ready.message;
    // `run_invocation` checks the class of an asynchronous invocation.
    if message.async_invocation.is_none() && is_for_purged_class(turns, message) {
        return Ok(DeliveryOutcome::Ran); // settles it without a run
    }
    if message.kind() == MessageKind::CancelChild {
        return route_cancellation(turns, partition_id, message);
    }
    if message.kind() == MessageKind::Workflow {
        let replica = turns.locator.partition(partition_id)?;
        if is_late_workflow(&replica, message)? {
            let problem = being_deleted(&message.class, &message.object);
            return Ok(DeliveryOutcome::Rejected(problem, None));
        }
    }
    let sender = Span::from_traceparent(&message.traceparent);
    let name = || run_name(&message.class, &message.method);
    let span = if message.delayed {
        sender.linked_span(SpanKind::Consumer, name)
    } else {
        sender.child(SpanKind::Consumer, name)
    };
    let object = Some(message.object.as_str()).filter(|object| !object.is_empty());
    let asked = message.async_invocation.as_ref();
    let invocation = &message.invocation_id();
    describe(&span, &message.class, object, &message.method, invocation);
    let attempt = i64::from(message.earlier_attempts().unwrap_or(ready.attempts)) + 1;
    span.set(|| {
        [
            KeyValue::new("oprc.attempt", attempt),
            partition(partition_id),
        ]
    });
    let begun = Instant::now();
    let run = match asked {
        Some(call) => run_invocation(turns, invocations, partition_id, ready, call).boxed(),
        None => run_message(turns, partition_id, ready).boxed(),
    };
    let outcome = span.run(run).await;
    let failed = match &outcome {
        Ok(DeliveryOutcome::Moved(_)) => return outcome, // nothing ran here
        Ok(DeliveryOutcome::Settled | DeliveryOutcome::Ran | DeliveryOutcome::Returned(_)) => None,
        Ok(DeliveryOutcome::Decided(outcome)) => match &outcome.result {
            Some(StoredResult::Failed(problem)) => Some(problem.kind()),
            _ => None,
        },
        Ok(DeliveryOutcome::Rejected(problem, _)) | Err(problem) => Some(problem.kind()),
    };
    let Message { class, method, .. } = message;
    turns.record_call(class, method, CallSource::Message, failed, begun);
    outcome
}

/// The message with the present name of its method, if a deployment has changed the spelling.
fn with_exported_name(turns: &TurnExecutor, ready: &ReadyMessage) -> Option<Box<ReadyMessage>> {
    let message = &ready.message;
    let class = message.class.parse().ok()?;
    let method = message.method.parse().ok()?;
    let object = receiver(message).ok()?;

    let catalog = turns.locator.catalog();
    let name = catalog.exported_name(&class, object.as_ref(), &method);
    (name != method).then(|| {
        let mut respelled = Box::new(ready.clone());
        respelled.message.method = name.to_string();
        respelled
    })
}

/// Runs a message of an object.
async fn run_message(
    turns: &TurnExecutor,
    partition: PartitionId,
    ready: &ReadyMessage,
) -> Result<DeliveryOutcome, Problem> {
    let message = &ready.message;
    if message.is_deletion() {
        delete_marked(turns, ready).await?;
        return Ok(DeliveryOutcome::Settled);
    }
    if message.is_expiry() {
        delete_expired(turns, message).await?;
        return Ok(DeliveryOutcome::Ran);
    }
    if let Some(key) = message.expired_field() {
        let key = FieldKey::parse(key)?;
        return delete_expired_fields(turns, partition, ready, Expiry::Field(&key)).await;
    }
    if let Some(from) = message.due_fields_from() {
        return delete_expired_fields(turns, partition, ready, Expiry::DueFields(from)).await;
    }
    let name = ClassName::parse(&message.class)?;
    let method = MethodName::parse(&message.method)?;
    let object = receiver(message)?;
    if let Some(other) = partition_in_other_grid(turns, partition, message)? {
        return Ok(DeliveryOutcome::Moved(other));
    }
    let invocation = message.invocation_id();
    let class = resolve_receiver(turns, message).await?;
    check_receiver(turns, message, class.class.id)?;
    // The receiver has asked for a reply, and has accepted a workflow at its first turn.
    let is_accepted = message.outcome.is_some() || message.kind() == MessageKind::ResumedWorkflow;
    let is_from_outside = !is_accepted && is_from_outside(turns, message, &class.class);
    // Checked again at delivery, because the class may accept fewer senders by now.
    let check_allowed = || {
        class
            .access
            .check_caller(&message.class, &message.from_class)?;
        if is_from_outside {
            let catalog = turns.locator.catalog();
            catalog.check_public(&name, object.as_ref(), &method)?;
        }
        check_trigger_depth(message, class.class.settings.limits.call_depth)
    };
    if !is_accepted && let Err(problem) = check_allowed() {
        if message.earlier_attempts().is_some() {
            return Err(problem); // nothing has run, so the workflow may try again
        }
        return Ok(DeliveryOutcome::Rejected(problem, None));
    }
    let invoke = Invoke {
        result_form: PayloadForm::Json as i32,
        sending_class: message.from_class.clone(),
        class_id: class.class.id,
        is_from_outside,
        admission: admission_of(message, &class.class.settings) as i32,
        ..call_of(message, invocation)
    };
    let deadline = attempt_deadline(&class.class.settings.limits);
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        client: None,
        source: TurnSource::of_message(ready),
        deadline,
    };
    let kind = call.kind(&class.class.settings);
    if kind == MethodKind::Task {
        let attempt = run_attempt(turns, partition, ready, &class, call);
        return Box::pin(attempt).await.map(DeliveryOutcome::Returned);
    }
    let Some(object) = object else {
        let _awaited = admit_function(&*turns.locator.partition(partition)?, &call)?;
        run_function(&turns.guests, &class, &call, None).await?;
        return Ok(DeliveryOutcome::Ran);
    };
    let owner = turns.locator.partition_id_of(&class.class, &name, &object);
    if let Some(other) = owner.filter(|owner| *owner != partition) {
        return Ok(DeliveryOutcome::Moved(other));
    }
    if class.is_readonly(&method) && kind == MethodKind::Plain {
        let replica = turns.locator.partition(partition)?;
        let head = replica.reader().head(class.class.id, &object)?;
        if call.source.is_for_deleted(head.unwrap_or_default().tag) {
            return Ok(DeliveryOutcome::Ran);
        }
        let result = run_read_only(turns, &class, &object, &call).await?;
        let value = result
            .payload
            .as_ref()
            .filter(|_| message.reply_to.is_some());
        return replies::returned(value, result.form()).map(DeliveryOutcome::Returned);
    }
    let request = TurnRequest::method(&name, &object, call);
    turns.execute(&request, Some(class)).await?;
    Ok(DeliveryOutcome::Settled)
}

/// Where a message must go because its receiver is not in the grid of `partition`. Code runs only
/// on the hosts of its own grid.
///
/// # Errors
/// Those of [`check_receiver`].
pub(super) fn partition_in_other_grid(
    turns: &TurnExecutor,
    partition: PartitionId,
    message: &Message,
) -> Result<Option<PartitionId>, Problem> {
    let catalog = turns.locator.catalog();
    let (Some(class), Some(here)) = (catalog.class(&message.class), catalog.grid_of(partition))
    else {
        return Ok(None);
    };
    if class.grid == here.name {
        return Ok(None);
    }
    check_receiver(turns, message, class.id)?;

    // The messages of one sender to functions take the same way, so they arrive in order.
    let name = ClassName::parse(&message.class)?;
    let object = deciding_object(message)?;
    let owner = catalog.locate_call(class, &name, object.as_ref(), &message.from_object);
    Ok(owner.map(|info| info.id))
}

/// Loads the code that a message runs.
///
/// # Errors
/// `not-found` for the class, or why its code does not load.
pub(super) async fn resolve_receiver(
    turns: &TurnExecutor,
    message: &Message,
) -> Result<LoadedClass, Problem> {
    let object = deciding_object(message)?;
    let invocation = message.invocation_id();
    let target = CallTarget::new(object.as_ref(), &invocation);
    turns
        .classes
        .resolve(&ClassName::parse(&message.class)?, target)
        .await
}

/// The object that decides whether a message runs in a canary. A task runs in the code of its
/// owner.
fn deciding_object(message: &Message) -> Result<Option<ObjectId>, Problem> {
    match message.job() {
        Some(job) => Ok(Some(ObjectId::parse(job.object)?)),
        None => receiver(message),
    }
}

/// Whether the sender of a message has another owner than its receiver.
fn is_from_outside(turns: &TurnExecutor, message: &Message, receiver: &Class) -> bool {
    let from = &message.from_class;
    if *from == message.class {
        return false;
    }
    let versions = ClassName::parse(from).map(|name| turns.guests.objects.stored_versions(&name));
    let Some(sender) = versions.unwrap_or_default().pop() else {
        // The sender is purged. A receiver without a team and without public methods may be in a
        // cluster that has no teams.
        let settings = &receiver.settings;
        let team = settings.team_classes();
        return team.map_or(!settings.public_methods.is_empty(), |classes| {
            !classes.contain(from)
        });
    };
    let access = sender.settings.access.as_ref();
    access.is_some_and(|access| !access.has_same_owner(from, &message.class))
}

/// Deletes fields whose time is over. The turn settles the message of their timer. If the
/// class is removed, the message waits for its next deployment.
async fn delete_expired_fields(
    turns: &TurnExecutor,
    partition: PartitionId,
    ready: &ReadyMessage,
    expiry: Expiry<'_>,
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
    let owner = turns.locator.partition_id_of(class, &name, &object);
    if let Some(other) = owner.filter(|owner| *owner != partition) {
        return Ok(DeliveryOutcome::Moved(other));
    }
    let deadline = attempt_deadline(&class.serving(CallTarget::Object(&object)).settings.limits);
    drop(catalog);
    let source = TurnSource::of_message(ready);
    let request = TurnRequest::expiry(&name, &object, expiry, class_id, source, deadline);
    turns.execute(&request, None).await?;
    Ok(DeliveryOutcome::Settled)
}

/// Forwards the cancellation of a child workflow, or lets it take effect here. It needs no code, so
/// it also reaches the workflow of a class that is removed.
///
/// # Errors
/// `unavailable` if this host does not know the receiver yet.
fn route_cancellation(
    turns: &TurnExecutor,
    partition: PartitionId,
    message: &Message,
) -> Result<DeliveryOutcome, Problem> {
    let name = ClassName::parse(&message.class)?;
    let object = ObjectId::parse(&message.object)?;
    let class = turns.guests.objects.stored_versions(&name).pop();
    check_receiver(
        turns,
        message,
        class.as_ref().map_or(ClassId::NONE, |class| class.id),
    )?;

    let owner = class.and_then(|class| turns.locator.partition_id_of(&class, &name, &object));
    let other = owner.filter(|owner| *owner != partition);
    Ok(other.map_or(DeliveryOutcome::Ran, DeliveryOutcome::Moved))
}

/// What becomes of a message whose run failed. `None` if the failure has nothing to do with the
/// message.
pub(super) fn retry_decision(
    catalog: &CatalogView,
    ready: &ReadyMessage,
    problem: &Problem,
    now_ms: u64,
) -> Option<SettleMessage> {
    let settings = receiver_settings(catalog, &ready.message);
    let mut source = TurnSource::of_message(ready);
    // A run stores its final failure itself. One before the run, such as of a removed class, would
    // end the call without an outcome.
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

/// The unfinished turn that has locked the receiver of a message.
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
        .locking_invocation(location.class, &object)?;
    let key = LockKey::at(&location, &name, &object);
    if holder == message.invocation_id() {
        // A new leader may not have found the turn yet.
        return Some(BlockingTurn::Own(turns.durable.unfinished.finish(key)));
    }
    let is_readonly = receiver_settings(&turns.locator.catalog(), message)
        .is_some_and(|settings| settings.readonly.contains(&message.method));
    let turn = turns.durable.unfinished.get(&key).filter(|_| !is_readonly);
    turn.map(BlockingTurn::Other)
}

/// The settings of the receiver's class. `None` if it is not deployed.
pub(super) fn receiver_settings<'v>(
    catalog: &'v CatalogView,
    message: &Message,
) -> Option<&'v ClassSettings> {
    let object = deciding_object(message).ok()?;
    let invocation = message.invocation_id();
    let target = CallTarget::new(object.as_ref(), &invocation);
    Some(&catalog.class(&message.class)?.serving(target).settings)
}

/// Runs an invocation that the partition has accepted.
///
/// A client waits for the outcome. So the guest's own error is an outcome, and only failures that
/// may pass are retried.
///
/// # Errors
/// What the run failed with, if it may be retried.
async fn run_invocation(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    partition_id: PartitionId,
    ready: &ReadyMessage,
    invocation: &AsyncInvocation,
) -> Result<DeliveryOutcome, Problem> {
    if turns.locator.is_purged(invocation.class) {
        return Ok(DeliveryOutcome::Ran);
    }
    let message = &ready.message;
    let partition = turns.locator.partition(partition_id)?;
    let key = InvocationKey::of(message, invocation);
    // First of all: a cancelled invocation must not fail, or move to another partition.
    if is_decided(&partition, &key)? {
        return Ok(DeliveryOutcome::Ran);
    }
    let class = ClassName::parse(&message.class)?;
    let object = receiver(message)?;
    let id = &invocation.invocation;
    let target = CallTarget::new(object.as_ref(), id);
    let loaded = turns.classes.resolve(&class, target).await?;
    // The name may have got its next class since the first check, or this host may still know the
    // previous one.
    if loaded.class.id != invocation.class {
        let detail = format!("the invocation is for another class named {class}");
        return Err(Problem::new(Code::Unavailable, detail)); // it uses no attempt
    }
    let catalog = turns.locator.catalog();
    let owner = catalog.locate_call(&loaded.class, &class, object.as_ref(), id);
    if let Some(other) = owner
        .map(|info| info.id)
        .filter(|owner| *owner != partition_id)
    {
        return Ok(DeliveryOutcome::Moved(other));
    }
    drop(catalog);
    let limits = loaded.class.settings.limits;
    let method = MethodName::parse(&message.method)?;
    let invoke = call_of_invocation(message, invocation);
    let deadline = attempt_deadline(&limits);
    let source = TurnSource::of_message(ready);
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        client: None,
        source,
        deadline,
    };
    let result = match &object {
        None => {
            // A function has no commit that a cancellation could reject, so it is stopped.
            let running = running.run(key.clone());
            tokio::select! {
                biased;
                decided = until_decided(&partition, &key, &running) => decided.and(Err(cancelled())),
                result = run_asynchronous(turns, &loaded, &call, &partition, &key) => result,
            }
        }
        Some(object)
            if loaded.is_readonly(&method) && message.kind() != MessageKind::ResumedWorkflow =>
        {
            let _running = running.run(key.clone());
            run_read_only(turns, &loaded, object, &call).await
        }
        Some(object) => {
            let _component = loaded.component.clone(); // stays loaded while the call waits
            let request = TurnRequest::method(&class, object, call);
            let turn = async {
                let queued = turns.queue(&request, Some(loaded)).await?;
                let _running = running.run(key.clone()); // only once it leaves the mailbox
                turns.run(&request, queued).await?.into_invoked()
            };
            turn.await
        }
    };
    let partition = turns.locator.partition(partition_id)?;
    if !partition.messages().is_ready(ready.key)? {
        return result.map(|_| DeliveryOutcome::Settled);
    }
    if is_decided(&partition, &key)? {
        return Ok(DeliveryOutcome::Ran);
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
    let outcome = IdempotencyKey::of_call(&invoke, deadline)
        .ok_or_else(|| Problem::new(Code::Internal, "an asynchronous invocation has no id"))?
        .outcome(result, &limits);
    turns
        .locator
        .shares
        .add_outcome(key.class, &invoke, &outcome);
    Ok(DeliveryOutcome::Decided(Box::new(outcome)))
}

/// Whether the invocation was cancelled, or has a stored outcome.
pub(super) fn is_decided(partition: &Partition, key: &InvocationKey) -> Result<bool, Problem> {
    let pending = key.pending(partition)?;
    if pending.is_some_and(|pending| pending.is_cancelled) {
        return Ok(true);
    }
    let outcome = key.outcome(partition)?;
    Ok(outcome.is_some())
}

/// Waits until a running invocation is decided by a cancellation.
async fn until_decided(
    partition: &Partition,
    key: &InvocationKey,
    running: &InvocationGuard<'_>,
) -> Result<(), Problem> {
    loop {
        let changed = running.changed.notified(); // before the read, so that no change is missed
        if is_decided(partition, key)? {
            return Ok(());
        }
        changed.await;
    }
}

/// The call with which a workflow that has begun is replayed.
pub(crate) fn call_of_workflow(message: &Message) -> Invoke {
    match &message.async_invocation {
        Some(invocation) => call_of_invocation(message, invocation),
        None => Invoke {
            sending_class: message.from_class.clone(),
            ..call_of(message, message.invocation_id())
        },
    }
}

/// The call of an asynchronous invocation, with its caller.
fn call_of_invocation(message: &Message, invocation: &AsyncInvocation) -> Invoke {
    let mut invoke = Invoke {
        result_form: invocation.accept,
        keyed: true,
        class_id: invocation.class,
        caller: invocation.caller.clone(),
        claims: invocation.claims.clone(),
        headers: invocation.headers.clone(),
        ..call_of(message, invocation.invocation.clone())
    };
    if message.kind() != MessageKind::Plain {
        invoke.client_admission = Some(invocation.admission);
        invoke.is_for_client = invocation.is_for_client;
    }
    // A workflow that has begun runs to its end, whatever its caller may do by then.
    if message.kind() != MessageKind::ResumedWorkflow {
        invoke.is_from_outside = invocation.is_from_outside;
        invoke.admission = invocation.admission;
    }
    invoke
}

/// What the calls of messages and of asynchronous invocations have in common.
fn call_of(message: &Message, invocation: String) -> Invoke {
    let (payload, form) = match &message.outcome {
        Some(outcome) => (
            replies::arguments(&message.key, outcome),
            PayloadForm::Json as i32,
        ),
        None => (message.payload.clone(), message.form),
    };
    let invoke = Invoke {
        class: message.class.as_str().into(),
        object: (!message.object.is_empty()).then(|| message.object.as_str().into()),
        method: message.method.as_str().into(),
        payload,
        form,
        invocation: invocation.into(),
        consistency: Consistency::Linearizable as i32,
        ..Invoke::default()
    };
    with_client(invoke, message)
}
