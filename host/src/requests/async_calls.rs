//! Accepts, reads and cancels asynchronous invocations. [`crate::invocations`] describes their
//! states.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{
    AsyncInvocation, CommitOutcome, EnqueueResult, JobAddress, JobRecord, Message, MessageKind,
    Partition, PendingInvocation, StepFailure, StoredOutcome, StoredResult,
};
use oprc_pool::Fraction;
use oprc_telemetry::trace::Span;
use oprc_types::catalog::{CATALOG_PARTITION, CallTarget, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use oprc_types::limits::{PENDING_ASYNC_BYTES_MAX, PENDING_ASYNC_CALLS_MAX};
use oprc_types::version::Feature;
use oprc_types::wire::{
    Admission, Consistency, EndUser, FINGERPRINT_BYTES, Invocation, InvocationState, Invoke,
    JobKind, Purpose, ReadInvocation, Submit,
};
use prost::Message as _;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::checks::known_class;
use crate::commit::deletion::being_deleted;
use crate::components::class_registry::{LoadedClass, find_class};
use crate::executor::{TurnExecutor, run_read_only};
use crate::guest::external_calls;
use crate::guest::runner::check_kind;
use crate::invocations::{InvocationKey, RunningInvocations, cancelled};
use crate::turn::idempotency::{IdempotencyKey, TurnOutcome, client_retention_ms, key_mismatch};
use crate::turn::request::{MethodCall, TurnSource};

/// The `Retry-After` of an invocation that a full queue rejects.
const RETRY_AFTER_MS: u64 = 1_000;
/// A waiting request reads the state this often without a notification: another call, or another
/// host, may decide the invocation.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Accepts an invocation. Once this returns, it is durable and will run.
///
/// # Errors
/// `not-found` for class or method, `payload-too-large`, `idempotency-mismatch`, `suspended`,
/// `denied`, `overloaded`, `disk-full`, `not-leader`, `no-quorum`; `conflict` if the object is
/// being deleted.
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
    let method = MethodName::parse(&invoke.method)?;
    let object = invoke.object.as_deref().map(ObjectId::parse).transpose()?;
    let class = known_class(turns, &invoke.class, invoke.revision, deadline).await?;
    let target = CallTarget::new(object.as_ref(), &invoke.invocation);
    let loaded = turns.classes.resolve(&class, target).await?;
    check(&loaded, &method, &invoke)?;
    let key = IdempotencyKey::of_call(&invoke, deadline)
        .ok_or_else(|| Problem::new(Code::Invalid, "an asynchronous call needs an id"))?;
    let location = InvocationLocation::find(turns, &class, object.as_ref(), &invoke.invocation)?;
    let partition = &location.partition;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let earlier = || -> Result<_, Problem> {
        let mut found = location.read(running, key.fingerprint(), key_mismatch)?;
        if let Some(invocation) = &mut found {
            invocation.replayed = true;
        }
        Ok(found)
    };
    if let Some(earlier) = earlier()? {
        return Ok(earlier);
    }
    // A call of a quarantined method is refused now. It would wait at the head of its queue, and
    // block the calls of other clients and methods.
    turns.locator.catalog().check_method(&class, &method)?;
    let settings = &loaded.class.settings;
    let (calls_max, bytes_max) = if invoke.admission().is_end_user() {
        settings.check_asynchronous(&class, method.as_str())?;
        queue_for_user(turns.locator.check_share(&invoke)?)
    } else {
        (PENDING_ASYNC_CALLS_MAX, PENDING_ASYNC_BYTES_MAX)
    };
    if let Some(object) = &object
        && invoke.admission() != Admission::Trusted
        && let Err(problem) = Box::pin(authorize(
            turns, &loaded, object, &method, &invoke, deadline,
        ))
        .await
    {
        // A concurrent request for the same call can have run it, and so have changed the answer.
        return earlier()?.ok_or(problem);
    }
    let id = &location.key.object;
    if !loaded.class.settings.workflows.is_empty()
        && partition
            .messages()
            .is_being_deleted(location.key.class, id)?
    {
        return Err(being_deleted(class.as_str(), id));
    }
    let accepted = || in_state(InvocationState::Pending, key.fingerprint());
    let mut message = message(turns, &invoke, &key, location.key.class);
    if object.is_some() && loaded.class.settings.kind_of(method.as_str()) == MethodKind::Workflow {
        message.set_kind(MessageKind::Workflow);
    } else {
        check_kind(&loaded, method.as_str(), MethodKind::Plain)?;
        loaded.check_receiver(method.as_str(), object.is_some())?;
    }
    let retention_ms = client_retention_ms(&settings.limits);
    let bytes = || message.encoded_len();
    turns
        .locator
        .shares
        .add(location.key.class, &invoke, bytes, retention_ms);
    match partition
        .enqueue_invocation(message, calls_max, bytes_max)
        .await?
    {
        EnqueueResult::Accepted => Ok(accepted()),
        EnqueueResult::Full => Err(overloaded(&location)),
        // a concurrent request was first, and its invocation may be decided already
        EnqueueResult::Duplicate => Ok(earlier()?.unwrap_or_else(accepted)),
        EnqueueResult::Conflict => Err(key_mismatch(&invoke.invocation)),
    }
}

/// How far an end user may fill the queue of an object, if it has records of this number and size.
/// A user whose records could already be its whole quota of the queue leaves more to other users.
fn queue_for_user((count, bytes): (u64, u64)) -> (u64, u64) {
    let part = |part: Fraction| {
        (
            part.of(PENDING_ASYNC_CALLS_MAX),
            part.of(PENDING_ASYNC_BYTES_MAX),
        )
    };
    let (count_quota, bytes_quota) = part(Fraction::USER);
    let is_light = count < count_quota && bytes < bytes_quota;
    part(if is_light {
        Fraction::END_USERS
    } else {
        Fraction(1, 4)
    })
}

/// Asks `authorize` before an invocation is stored, so that a refused caller fills no queue. The
/// run of the invocation asks again, on the state that it finds.
async fn authorize(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    method: &MethodName,
    invoke: &Invoke,
    deadline: Instant,
) -> Result<(), Problem> {
    let question = Invoke {
        purpose: Some(Purpose::Authorization(())),
        ..invoke.clone()
    };
    let client = class
        .component
        .register_client(&class.name, method, deadline);
    let call = MethodCall {
        method,
        invoke: &question,
        client: Some(client.call()),
        source: TurnSource::Caller,
        deadline,
    };
    let result = run_read_only(turns, class, object, &call).await;
    client.finish(&result);
    result.map(drop)
}

/// Rejects an invocation that could only fail later.
fn check(loaded: &LoadedClass, method: &MethodName, invoke: &Invoke) -> Result<(), Problem> {
    let class = &loaded.class;
    if class.settings.is_external(method.as_str()) {
        let has_object = invoke.object.is_some();
        external_calls::arguments(method, has_object, &invoke.payload, invoke.form())?;
    } else if !loaded.has_method(method.as_str()) {
        let detail = format!("class {} has no method `{method}`", loaded.name);
        return Err(Problem::not_run(Code::NotFound, detail).public());
    }
    let bytes_max = class.settings.limits.payload_kib * 1024;
    if invoke.payload.len() as u64 > bytes_max {
        let detail = format!(
            "the request has {} bytes; the class allows {bytes_max}",
            invoke.payload.len()
        );
        return Err(Problem::not_run(Code::PayloadTooLarge, detail).public());
    }
    Ok(())
}

fn message(
    turns: &TurnExecutor,
    invoke: &Invoke,
    key: &IdempotencyKey<'_>,
    class: ClassId,
) -> Message {
    let version = turns.locator.catalog().version();
    let invocation = AsyncInvocation {
        class,
        invocation: invoke.invocation.to_string(),
        fingerprint: key.fingerprint().clone(),
        accept: invoke.result_form,
        caller: invoke.caller.clone(),
        headers: invoke.headers.clone(),
        is_from_outside: invoke.is_from_outside,
        claims: invoke.claims.clone(),
        admission: invoke.admission,
        is_for_client: invoke.admission() != Admission::Trusted
            && version.has(Feature::NestedAuthorization),
    };
    let object = invoke.object.as_deref().unwrap_or("").to_owned();
    Message {
        // invocations of an object share a queue, in order; those of functions have one each and
        // run concurrently
        from_object: if object.is_empty() {
            invoke.invocation.to_string()
        } else {
            String::new()
        },
        class: invoke.class.to_string(),
        object,
        method: invoke.method.to_string(),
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
    Problem::not_run(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS)
}

/// Reads the state of an invocation. If the request says so, cancels the invocation first, or waits
/// until it is decided or paused, or until the host begins to stop (`ending`).
///
/// # Errors
/// `not-found` if the invocation never existed or has expired; `not-leader`, `no-quorum`;
/// `overloaded` if too many requests wait.
pub(crate) async fn read_invocation(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    read: &ReadInvocation,
    deadline: Instant,
    ending: &CancellationToken,
) -> Result<Invocation, Problem> {
    let object = read.object.as_deref().map(ObjectId::parse).transpose()?;
    let class = known_class(turns, &read.class, read.revision, deadline).await?;
    let location = InvocationLocation::find(turns, &class, object.as_ref(), &read.invocation)?;
    if read.cancel {
        if let Some(user) = &read.end_user {
            Box::pin(check_cancellation(turns, &location, read, user, deadline)).await?;
        }
        cancel(turns, running, &location, &read.fingerprint).await?;
    }
    let until = deadline.min(Instant::now() + Duration::from_millis(read.wait_ms));
    let read_here = || {
        let other_call = |_: &str| not_found("another call has used its key since");
        let found = location.read(running, &read.fingerprint, other_call)?;
        found.ok_or_else(|| not_found("it never existed, or its result has expired"))
    };
    let read_now = || async {
        let partition = &location.partition;
        partition
            .confirm_leadership(Consistency::Linearizable)
            .await?;
        read_here()
    };
    if read.wait_ms == 0 {
        return read_now().await;
    }
    let waiting = running.wait(&location.class, location.key.clone())?;
    let ends_wait = |invocation: &Invocation| {
        let has_result = matches!(
            invocation.state(),
            InvocationState::Done | InvocationState::Failed | InvocationState::Paused
        );
        has_result || Instant::now() >= until || ending.is_cancelled()
    };
    let mut is_notified = false;
    loop {
        let changed = waiting.changed.notified(); // before the read, so that no change is missed
        // Each turn of a workflow notifies. A state that is not returned needs no majority.
        let goes_on = is_notified && read_here().is_ok_and(|it| !ends_wait(&it));
        if !goes_on {
            let invocation = read_now().await?;
            if ends_wait(&invocation) {
                return Ok(invocation);
            }
        }
        is_notified = tokio::select! {
            () = changed => true,
            () = ending.cancelled() => false,
            () = sleep_until(until.min(Instant::now() + POLL_INTERVAL)) => false,
        };
    }
}

/// Checks that an end user may cancel a call that has not ended: its method has the mark for that,
/// and `authorize` agrees to the method now.
async fn check_cancellation(
    turns: &TurnExecutor,
    location: &InvocationLocation,
    read: &ReadInvocation,
    user: &EndUser,
    deadline: Instant,
) -> Result<(), Problem> {
    location
        .partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let pending = location.key.pending(&location.partition)?;
    let Some(pending) = pending.filter(|it| it.fingerprint.starts_with(&read.fingerprint)) else {
        // A call that is accepted from now on must not be cancelled unchecked.
        return match location.key.outcome(&location.partition)? {
            Some(_) => Ok(()),
            None => Err(not_found("it never existed, or its result has expired")),
        };
    };
    if pending.dead.is_some() {
        return Ok(());
    }

    let method = MethodName::parse(&pending.method)?;
    let object = read.object.as_deref().map(ObjectId::parse).transpose()?;
    let target = CallTarget::new(object.as_ref(), &read.invocation);
    let class = turns.classes.resolve(&location.class, target).await?;
    let settings = &class.class.settings;
    settings.check_cancellable(&location.class, method.as_str())?;
    let Some(object) = object else {
        return Ok(());
    };

    let invoke = Invoke {
        class: location.class.shared(),
        object: Some(object.shared()),
        method: method.shared(),
        invocation: read.invocation.as_str().into(),
        caller: user.caller.clone(),
        claims: user.claims.clone(),
        admission: user.admission,
        is_from_outside: true,
        consistency: Consistency::Linearizable as i32,
        ..Invoke::default()
    };
    authorize(turns, &class, &object, &method, &invoke, deadline).await
}

fn not_found(reason: &str) -> Problem {
    Problem::new(Code::NotFound, format!("no such invocation: {reason}")).public()
        .hint("a result is stored for `idempotency_retention_hours` of the class's manifest, by default 24, and shorter under heavy load")
}

/// Gives an invocation that has no outcome the outcome `conflict`. If a method runs at the moment,
/// its commit has no effect. A function that runs is stopped. A workflow is only told, and decides
/// its outcome itself. An invocation that is decided, or a dead letter, does not change.
/// `fingerprint` is the beginning of its fingerprint.
///
/// # Errors
/// `not-leader`, `no-quorum`, `overloaded`; `unavailable` if its turn has called others and must be
/// finished first.
pub(super) async fn cancel(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    location: &InvocationLocation,
    fingerprint: &[u8],
) -> Result<(), Problem> {
    let InvocationLocation { partition, key, .. } = location;

    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let pending = key.pending(partition)?;
    let is_same = |stored: &[u8]| !fingerprint.is_empty() && stored.starts_with(fingerprint);
    let Some(pending) =
        pending.filter(|pending| pending.dead.is_none() && is_same(&pending.fingerprint))
    else {
        return Ok(());
    };
    if let Some(name) = &pending.workflow {
        return partition
            .cancel_jobs(&[location.workflow(name)], false)
            .await;
    }
    let catalog = turns.locator.catalog();
    let class = find_class(&catalog, &location.class)?;
    let outcome = CommitOutcome {
        fingerprint: pending.fingerprint,
        retention_ms: client_retention_ms(&class.settings.limits),
        result: Some(StoredResult::Failed(cancelled())),
        is_nested: false,
        tasks: None,
    };
    drop(catalog);
    partition
        .cancel_invocation(key.class, &key.object, &key.invocation, outcome)
        .await?;
    running.notify(key);
    Ok(())
}

/// The partition that stores an invocation, and its key there.
pub(super) struct InvocationLocation {
    pub(super) partition: Arc<Partition>,
    pub(super) class: ClassName,
    pub(super) key: InvocationKey,
}

impl InvocationLocation {
    /// Finds the partition of an invocation. `object` is `None` for a function.
    ///
    /// # Errors
    /// `not-found` for the class; `not-leader` if this host has no replica of the partition.
    pub(super) fn find(
        turns: &TurnExecutor,
        name: &ClassName,
        object: Option<&ObjectId>,
        invocation: &str,
    ) -> Result<Self, Problem> {
        let catalog = turns.locator.catalog();
        let class = find_class(&catalog, name)?;
        let partition = catalog
            .locate_call(class, name, object, invocation)
            .map_or(CATALOG_PARTITION, |info| info.id);
        let key = InvocationKey {
            class: class.id,
            object: object.map_or_else(String::new, |object| object.as_str().to_owned()),
            invocation: invocation.to_owned(),
        };
        Ok(Self {
            partition: turns.locator.partition(partition)?,
            class: name.clone(),
            key,
        })
    }

    /// The address of the workflow with this id, which the invocation runs.
    fn workflow<'a>(&'a self, name: &'a str) -> JobAddress<'a> {
        JobAddress {
            class: self.key.class,
            kind: JobKind::Workflow,
            object: &self.key.object,
            name,
        }
    }

    /// Reads what is stored of the invocation. `fingerprint` is the call's fingerprint, or its
    /// beginning.
    ///
    /// # Errors
    /// `other_call` of the invocation id, if another call has used that. The database cannot be
    /// read.
    fn read(
        &self,
        running: &RunningInvocations,
        fingerprint: &[u8],
        other_call: fn(&str) -> Problem,
    ) -> Result<Option<Invocation>, Problem> {
        let key = &self.key;

        // in this order: the entry that stores the outcome also removes the pending invocation
        let pending = key.pending(&self.partition)?;
        let outcome = key.outcome(&self.partition)?;
        let is_same = |stored: &[u8]| !fingerprint.is_empty() && stored.starts_with(fingerprint);
        Ok(match (outcome, pending) {
            (Some(outcome), _) if is_same(&outcome.outcome.fingerprint) => Some(decided(outcome)),
            (None, Some(pending)) if is_same(&pending.fingerprint) => {
                let job = match &pending.workflow {
                    Some(name) => self.partition.messages().job(self.workflow(name))?,
                    None => None,
                };
                Some(match job.as_ref().and_then(JobRecord::failure) {
                    Some(failure) => failing_workflow(pending, failure),
                    None => undecided(pending, running.is_running(key)),
                })
            }
            (None, None) => None,
            _ => return Err(other_call(&key.invocation)),
        })
    }
}

/// An invocation in this state, without a result.
fn in_state(state: InvocationState, fingerprint: &[u8]) -> Invocation {
    let beginning = &fingerprint[..fingerprint.len().min(FINGERPRINT_BYTES)];
    Invocation {
        state: state as i32,
        fingerprint: bytes::Bytes::copy_from_slice(beginning),
        ..Invocation::default()
    }
}

/// The invocation of a workflow whose turn or step has had a failed attempt.
fn failing_workflow(pending: PendingInvocation, failure: &StepFailure) -> Invocation {
    let state = match failure.retry_at_ms {
        Some(_) => InvocationState::Pending,
        None => InvocationState::Paused,
    };
    Invocation {
        problem: Some(failure.problem.clone()),
        attempts: failure.attempts,
        next_attempt_ms: failure.retry_at_ms,
        workflow: pending.workflow,
        ..in_state(state, &pending.fingerprint)
    }
}

fn undecided(pending: PendingInvocation, is_running: bool) -> Invocation {
    let ready_ms = pending.failure.as_ref().map(|last| last.ready.at_ms);
    let (state, attempts, problem) = match (pending.dead, pending.failure) {
        (Some(dead), _) => {
            let attempts = dead.attempts;
            let mut problem = dead.problem;
            problem.detail = format!("{} (given up after {attempts} attempts)", problem.detail);
            (InvocationState::Failed, attempts, Some(problem))
        }
        _ if pending.is_cancelled => (InvocationState::Failed, 0, Some(cancelled())),
        _ if is_running => (InvocationState::Running, 0, None),
        (None, Some(last)) => (InvocationState::Pending, last.attempts, Some(last.problem)),
        (None, None) if pending.workflow.is_some() => (InvocationState::Running, 0, None),
        (None, None) => (InvocationState::Pending, 0, None),
    };
    Invocation {
        problem,
        attempts,
        next_attempt_ms: ready_ms.filter(|_| state == InvocationState::Pending),
        workflow: pending.workflow,
        ..in_state(state, &pending.fingerprint)
    }
}

fn decided(stored: StoredOutcome) -> Invocation {
    let state = match &stored.outcome.result {
        // a call whose result is not stored is done too: `problem` says so
        Some(
            StoredResult::Invoked(_)
            | StoredResult::TooLarge(_)
            | StoredResult::Dropped(_)
            | StoredResult::Erased(true),
        ) => InvocationState::Done,
        _ => InvocationState::Failed,
    };
    let mut invocation = in_state(state, &stored.outcome.fingerprint);
    match TurnOutcome::replay(stored).and_then(TurnOutcome::into_invoked) {
        Ok(invoked) => invocation.invoked = Some(invoked),
        Err(problem) => invocation.problem = Some(problem),
    }
    invocation
}
