//! Runs a class's code with the context of its call: methods, and functions and HTTP handlers,
//! which have no object.
//!
//! A function has no journal, so another run can choose other calls. If both runs used the same
//! ids, the second one could skip a debit and make a new deposit. So each run for a client or
//! another team makes all its calls, unless the manifest lists the function in `deterministic`. A
//! method must take effect once, so it cannot wait for such a run. For a client's idempotency key
//! or asynchronous call, an [`EffectClaim`] prevents the second run. The runs for a method or
//! message share their ids, and a [`CallLog`] checks that they make the same calls.

use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_mesh::listings::Contention;
use oprc_telemetry::trace::{Span, SpanKind, TRACEPARENT, TRACESTATE};
use oprc_types::catalog::{Class, InstancePolicy, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::wire::{Header, Invoke, Invoked, Tag, TaskOwner};
use oprc_wasm::logs::{GuestLogContext, GuestLogs};
use oprc_wasm::{
    CallContext, CallOutput, HttpRequest, ObjectAccess, ScheduledCall, SuspendedGuest, TaskContext,
    WorkflowOutput, is_slow_request,
};
use uuid::Uuid;

use super::call_log::CallLog;
use super::effect_claim::EffectClaim;
use super::external_calls;
use super::function_access::FunctionAccess;
use super::method_hint::method_hint;
use super::standing_effects::{allow_retry, is_from_other_team, with_effects};
use crate::components::class_registry::LoadedClass;
use crate::grid::object_client::ObjectClient;
use crate::grid::sessions::LazySession;
use crate::problems::{checked, final_failure, is_outcome, is_unfinished};
use crate::turn::idempotency::has_lasting_key;
use crate::turn::request::{MethodCall, TurnSource};
use crate::workers::{Dispatcher, run_on_worker};

/// A timeout before this time uses no attempt, because a failover can cause it.
const SLOW_RUN_MIN: Duration = Duration::from_millis(250);
/// The pause of a task that has found no slot or no memory. Other tasks keep them for long, and
/// each run costs two log entries.
const TASK_OVERLOADED_PAUSE_MS: u64 = 5_000;

/// Runs guests of this host.
#[derive(Clone)]
pub(crate) struct GuestRunner {
    /// How guests reach other objects.
    pub(crate) objects: Arc<ObjectClient>,
    /// What guests print.
    pub(crate) logs: Arc<GuestLogs>,
    /// Runs what is external.
    pub(crate) workers: Dispatcher,
    /// Whether each turn of a workflow replays it in a new instance.
    pub(crate) always_replays: bool,
}

impl GuestRunner {
    /// Runs a method or function. Returns `access` with everything that the run did.
    pub(crate) async fn call<A: ObjectAccess>(
        &self,
        class: &LoadedClass,
        context: Arc<CallContext>,
        mut access: Box<A>,
    ) -> (Result<CallOutput, Problem>, Box<A>) {
        if !context.only_authorizes()
            && let Err(problem) = check_kind(class, context.method.as_str(), context.kind)
        {
            return (Err(problem), access);
        }
        if class.class.settings.is_external(context.method.as_str()) {
            let context = Arc::unwrap_or_clone(context);
            let result = Box::pin(self.call_external(context, &mut *access)).await;
            return (result, access);
        }
        if access.object().is_none()
            && let Err(problem) = external_calls::check_exported(class, &context.method)
        {
            return (Err(problem), access);
        }

        let name = context.method.as_str();
        let is_exported = class.has_method(name);
        if is_exported
            && !context.only_authorizes()
            && let Err(problem) = class.check_receiver(name, access.object().is_some())
        {
            return (Err(problem), access);
        }
        let unknown = (!is_exported).then(|| context.clone());
        let component = Arc::clone(&class.component);
        let run = |context| async move { component.call(context, access).await };
        let (mut result, access) = self.schedule(context, run).await;
        if let (Err(problem), Some(call)) = (&mut result, unknown)
            && problem.kind() == Code::NotFound
        {
            // Only the catalog has the methods of a class.
            let catalog = self.objects.catalog();
            let deployed = catalog.class(class.name.as_str());
            let mut versions = deployed.into_iter().flat_map(Class::variants);
            let running = (class.class.id, class.class.version);
            if let Some(version) = versions.find(|it| (it.id, it.version) == running) {
                problem.hint = method_hint(version, &call, access.object().is_none());
            }
        }
        (result, access)
    }

    /// Like [`Self::call`], for a turn of a workflow whose guest may stay for the next one.
    pub(crate) async fn call_workflow<A: ObjectAccess>(
        &self,
        class: &LoadedClass,
        context: Arc<CallContext>,
        access: Box<A>,
        suspended: Option<SuspendedGuest>,
    ) -> (Result<WorkflowOutput, Problem>, Box<A>) {
        if let Err(problem) = check_kind(class, context.method.as_str(), context.kind) {
            return (Err(problem), access);
        }
        let component = Arc::clone(&class.component);
        let run = |context| component.call_workflow(context, access, suspended);
        self.schedule(context, run).await
    }

    /// Runs a function or task on a worker, with its span and the host's logs.
    async fn call_external(
        &self,
        mut context: CallContext,
        access: &mut dyn ObjectAccess,
    ) -> Result<CallOutput, Problem> {
        external_calls::prepare(&mut context, access.object().is_some())?;

        let span = Span::current().child(SpanKind::Client, || "worker".into());
        if !span.is_none() {
            replace_trace_headers(&mut context.headers, &span);
        }
        context.log = GuestLogContext {
            logs: Some(self.logs.clone()),
            span: span.clone(),
        };
        span.run(Box::pin(run_on_worker(&self.workers, &context, access)))
            .await
    }

    /// Like [`Self::call`], for a call that can be that of a message.
    ///
    /// A timeout in a nested call or read usually uses no attempt. The asynchronous call of an
    /// outside caller is the exception, because it blocks the queue of its object for other
    /// callers. Its timeout counts if it had no effects and all hosts that it may need are alive.
    pub(crate) async fn attempt<A: ObjectAccess>(
        &self,
        class: &LoadedClass,
        call: &MethodCall<'_>,
        context: Arc<CallContext>,
        access: Box<A>,
        has_effects: fn(&A) -> bool,
    ) -> (Result<CallOutput, Problem>, Box<A>) {
        let is_invocation = matches!(call.source, TurnSource::AsyncInvocation { .. });
        let begun = (is_invocation && call.invoke.is_from_outside).then(Instant::now);
        let wall = Duration::from_millis(context.limits.wall_ms);
        let (mut result, access) = self.call(class, context, access).await;
        if let (Err(problem), Some(begun)) = (&mut result, begun) {
            problem.counts_as_attempt |=
                matches!(problem.kind(), Code::CallTimeout | Code::WallLimit)
                    && begun.elapsed() >= SLOW_RUN_MIN.min(wall / 2)
                    && !has_effects(&access)
                    && self.objects.are_all_alive(&class.name, &class.access);
        }
        (result, access)
    }

    /// Adds a failure to the logs of a class that the host has found after a run.
    pub(crate) fn log_failure(
        &self,
        problem: &Problem,
        mut context: CallContext,
        access: &dyn ObjectAccess,
    ) {
        context.log.logs = Some(self.logs.clone());
        oprc_wasm::log_failure(problem, &context, access);
    }

    /// Adds the failure of a workflow's step to the logs of its class.
    pub(crate) fn log_step_failure(
        &self,
        text: &str,
        mut context: CallContext,
        access: &dyn ObjectAccess,
    ) {
        context.log.logs = Some(self.logs.clone());
        oprc_wasm::log_step_failure(text, &context, access);
    }

    /// Drives a run to its end, with its span and the host's logs.
    async fn schedule<T: Send + 'static, A: ObjectAccess, F>(
        &self,
        mut context: Arc<CallContext>,
        run: impl FnOnce(Arc<CallContext>) -> F,
    ) -> F::Output
    where
        F: Future<Output = (Result<T, Problem>, Box<A>)> + Send + 'static,
    {
        Arc::make_mut(&mut context).log.logs = Some(self.logs.clone());
        let scheduler = self.objects.runtime.scheduler();
        let call = ScheduledCall::new(&context);
        let span = Span::current().child(SpanKind::Internal, || "guest".into());
        if span.is_none() {
            return scheduler.run(call, pin_in_place(|| run(context))).await;
        }

        let traced = Arc::make_mut(&mut context);
        replace_trace_headers(&mut traced.headers, &span);
        traced.log.span = span.clone();
        // The span is part of the run, because that can move to another task.
        let inner = span.clone();
        let run = Box::pin(run(context));
        let run = Box::pin(async move { inner.within(run).await });
        let (result, access) = scheduler.run(call, run).await;

        if let Err(problem) = &result {
            span.fail(problem);
        }
        span.end();
        (result, access)
    }
}

/// Checks that tasks and workflows run as such, and that nothing else does.
pub(crate) fn check_kind(
    class: &LoadedClass,
    method: &str,
    asked: MethodKind,
) -> Result<(), Problem> {
    let restore = "deploy code in which it is one, and retry its dead letter if it has one";
    let (what, hint) = match (asked, class.class.settings.kind_of(method)) {
        (asked, declared) if asked == declared => return Ok(()),
        (MethodKind::Task, _) => ("no longer a task", restore),
        (MethodKind::Workflow, _) => ("no longer a workflow", restore),
        (_, MethodKind::Task) => ("a task", "only a method of its class can start it"),
        _ => (
            "a workflow",
            "start it on an object, with an asynchronous call or a message",
        ),
    };
    Err(
        Problem::not_run(Code::Invalid, format!("`{method}` is {what}"))
            .public()
            .hint(hint),
    )
}

/// The guest sees the span of its own run: what it calls elsewhere belongs below that.
fn replace_trace_headers(headers: &mut Vec<Header>, span: &Span) {
    headers.retain(|header| header.name != TRACEPARENT && header.name != TRACESTATE);
    let values = [
        (TRACEPARENT, span.traceparent()),
        (TRACESTATE, span.tracestate()),
    ];
    for (name, value) in values {
        let name = name.to_owned();
        headers.extend(value.map(|value| Header { name, value }));
    }
}

/// What the guest of a call is given.
pub(crate) fn call_context(class: &LoadedClass, call: &MethodCall<'_>) -> CallContext {
    let invoke = call.invoke;
    let attempt = call.source.attempt_number();
    let kind = call.kind(&class.class.settings);
    // An instance that has served a caller could show that caller to all subscribers.
    let reuses = kind == MethodKind::Plain
        && class.class.settings.instances() == InstancePolicy::Reused
        && !invoke.is_shared();
    CallContext {
        kind,
        class: class.name.clone(),
        class_id: class.class.id,
        team: class.team,
        class_version: class.class.version,
        state_version: class.class.state_version(),
        given_up: (class.class.state.as_ref()).and_then(|state| state.given_up.clone()),
        exports: class.exports.clone(),
        method: call.method.clone(),
        object_key: oprc_wasm::fair_queue::flow_key(&invoke.object),
        payload: invoke.payload.clone(),
        form: invoke.form(),
        accept: invoke.result_form(),
        invocation: invoke.invocation.clone(),
        run_id: None,
        caller: invoke.caller.clone(),
        claims: invoke.claims.clone(),
        authorization: call.authorization(&class.class.settings),
        client_admission: call.client_admission(),
        is_for_client: call.is_for_client(),
        is_shared: invoke.is_shared(),
        headers: invoke.headers.clone(),
        limits: class.class.settings.limits,
        deadline: call.deadline,
        client: call.client.cloned(),
        keyed: attempt.is_some() || invoke.keyed,
        has_lasting_key: attempt.is_some() || has_lasting_key(invoke),
        attempts: attempt.unwrap_or_default(),
        is_replay: false,
        task_owner: None,
        chain: invoke.chain.clone(),
        age: invoke.age,
        calling_class: calling_class(invoke),
        connection: invoke.connection().copied().map(Box::new),
        access: class.access.clone(),
        egress: class.egress.clone(),
        config: class.config.clone(),
        reuse: reuses.then(|| class.revision.clone()),
        log: GuestLogContext::default(),
    }
}

/// The class whose code made the call or sent the message. `None` if a client did.
fn calling_class(invoke: &Invoke) -> Option<String> {
    let sender = Some(&invoke.sending_class).filter(|class| !class.is_empty());
    let caller = invoke.chain.last().map(|caller| &caller.class);
    caller.or(sender).cloned()
}

/// The reply of a run. Its version is not set.
pub(crate) fn reply(class: &LoadedClass, output: CallOutput) -> Invoked {
    Invoked {
        payload: output.payload,
        form: output.form as i32,
        class_version: Some(class.class.version),
        ..Invoked::default()
    }
}

/// Replaces the usual advice to retry.
const REPEATED_CALLS_HINT: &str =
    "read the state before you retry: some calls of the function may have taken effect";

/// Whether a second run of a function for a client would repeat the effects of the first run.
pub(crate) fn needs_claim(class: &LoadedClass, method: &MethodName) -> bool {
    !class.is_readonly(method) && !class.class.settings.is_deterministic(method.as_str())
}

/// Whether a function can run again under the same id, and nobody has declared it deterministic.
fn needs_log(class: &LoadedClass, call: &CallContext) -> bool {
    let is_for_method = call.chain.iter().any(|caller| caller.object.is_some());
    (call.keyed || is_for_method) && !class.class.settings.is_deterministic(call.method.as_str())
}

/// Runs a function. It acquires `claim` before its first effect.
///
/// # Errors
/// `suspended`; those of [`repeats_effects`] and of the claim; and what the function fails with.
pub(crate) async fn run_function(
    guests: &GuestRunner,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    claim: Option<&Arc<EffectClaim>>,
) -> Result<Invoked, Problem> {
    if class.class.settings.is_atomic(call.method.as_str()) {
        let detail =
            "the method is atomic, so it needs an object, whose partition decides about the commit";
        return Err(Problem::not_run(Code::Invalid, detail));
    }
    call.check_allowed(&guests.objects.catalog(), &class.name, None)?;

    if !(call.is_read() || class.is_readonly(call.method)) {
        return run_once(guests, class, call, claim, &mut None).await;
    }
    let mut contention = Contention::default();
    loop {
        let wall_ms = class.class.settings.limits.wall_ms;
        let mut session = Some(LazySession::of_reader(call.invoke, &contention, wall_ms));
        let mut outcome = run_once(guests, class, call, claim, &mut session).await;
        let session = session.unwrap_or_default();
        if session.finish(&mut outcome, call.deadline).await {
            return outcome;
        }
        guests.objects.metrics.record_conflict();
        Box::pin(contention.back_off(call.deadline)).await?;
    }
}

/// Runs a function once. A read-only function has a `session`, which has its reads afterwards.
async fn run_once(
    guests: &GuestRunner,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    claim: Option<&Arc<EffectClaim>>,
    session: &mut Option<LazySession>,
) -> Result<Invoked, Problem> {
    let reads_only = session.is_some();
    let mut access = Box::new(FunctionAccess::new(guests.objects.clone(), reads_only));
    access.external.session = session.take().unwrap_or_default();
    let live = access.external.record_if_live(call.invoke);
    access.external.claim = claim.cloned();
    access.external.record_clock(call.source.begun_ms());
    let mut context = call_context(class, call);
    let is_trusted_message = matches!(call.source, TurnSource::Message { .. })
        && is_trusted_sender(&guests.objects, class, &call.invoke.sending_class);
    let repeats_effects = repeats_effects(class, &context, is_trusted_message)?;
    // Without a key or a caller that can run again, no other run has this invocation id.
    if repeats_effects && (context.keyed || !context.chain.is_empty()) {
        context.run_id = Some(Uuid::new_v4().to_string());
        // No retry can ask for the outcomes of the calls.
        (context.keyed, context.has_lasting_key) = (false, false);
    }
    if !repeats_effects && !reads_only && needs_log(class, &context) {
        access.external.log = CallLog::open(&guests.objects, &context, context.attempts);
    }

    let has_effects = |access: &FunctionAccess| access.effects().any();
    let (mut result, mut access) = guests
        .attempt(class, call, context.into(), access, has_effects)
        .await;
    *session = Some(std::mem::take(&mut access.external.session));
    if let Some(log) = &access.external.log
        && result.as_ref().err().is_none_or(is_outcome)
    {
        result = Box::pin(log.check_complete(call.deadline))
            .await
            .and(result);
    }

    if let Some(live) = live {
        let mut outcome = result.map(|output| reply(class, output));
        live.report(Tag::default(), &mut outcome);
        return outcome;
    }

    if let Some(claim) = claim {
        if let Some(problem) = claim.failure() {
            return Err(problem);
        }
        if result.is_err() && claim.is_acquired() && allow_retry(&access.listed_effects()) {
            Box::pin(claim.release()).await;
        }
    }

    let effects = access.effects();
    let output = checked(call.invoke, effects, result).map_err(|problem| {
        let mut problem = with_effects(
            problem,
            &access.listed_effects(),
            is_from_other_team(call.invoke),
        );
        // A message to a function is the way to have a request retried with its key, also a slow
        // one. Calls would get new ids.
        if is_trusted_message && effects.calls == 0 && is_slow_request(&problem) {
            problem.counts_as_attempt = false;
        }
        let is_retry_unsafe = repeats_effects && effects.any() && is_unfinished(&problem);
        match (call.source.delivery(), is_retry_unsafe) {
            (Some(_), false) => problem, // the host runs it again
            // Each further run repeats the effects, so this one uses an attempt.
            (Some(_), true) => Problem {
                counts_as_attempt: true,
                ..Problem::new(Code::CallTimeout, problem.detail)
            },
            (None, false) => final_failure(effects, problem),
            (None, true) => final_failure(effects, problem).hint(REPEATED_CALLS_HINT),
        }
    })?;
    Ok(reply(class, output))
}

/// Runs one attempt of a task. `revived` says how often an operator has retried its dead letter,
/// and so has allowed calls with new random ids.
///
/// # Errors
/// `suspended`, and what the function fails with.
pub(crate) async fn run_task(
    guests: &GuestRunner,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    task: TaskContext,
    revived: u64,
) -> Result<CallOutput, Problem> {
    call.check_allowed(&guests.objects.catalog(), &class.name, None)?;
    let mut context = call_context(class, call);
    context.limits.wall_ms = context.limits.task_wall_ms;
    context.limits.cpu_ms = context.limits.task_cpu_ms;
    context.attempts = 0; // all attempts give the same call the same id
    context.task_owner = task.incarnation.map(|incarnation| TaskOwner {
        object: task.owner.to_string(),
        incarnation,
    });

    let sent_ms = call.source.delivery().map(|delivery| delivery.sent_ms);
    let mut access = FunctionAccess::of_task(guests.objects.clone(), task, sent_ms);
    access.external.log = CallLog::open(&guests.objects, &context, revived);
    let (result, access) = guests.call(class, context.into(), Box::new(access)).await;
    result.map_err(|problem| {
        let problem = with_effects(problem, &access.listed_effects(), false);
        // Each run repeats the requests of the task. So a run that has sent some uses an attempt,
        // whatever has ended it.
        if access.effects().requests > 0 && is_unfinished(&problem) {
            return Problem {
                counts_as_attempt: true,
                ..Problem::new(Code::CallTimeout, problem.detail)
            };
        }
        if problem.kind() == Code::Overloaded {
            return problem.retry_after_ms(TASK_OVERLOADED_PAUSE_MS);
        }
        problem
    })
}

/// Returns whether the class `sender` has the team of `class`, or none. Only then do all runs of
/// its message share their call ids.
///
/// The sender of a schedule is the class itself. A purged sender is not trusted, because its team
/// is unknown.
fn is_trusted_sender(objects: &ObjectClient, class: &LoadedClass, sender: &str) -> bool {
    if sender == class.name.as_str() {
        return true;
    }
    let is_trusted = |sender: &Class| {
        let mut teams = sender.variants().map(|version| version.settings.team());
        teams.all(|team| team.is_none() || team == class.team)
    };
    if let Some(deployed) = objects.catalog().class(sender) {
        return is_trusted(deployed);
    }
    let removed = ClassName::parse(sender).map(|name| objects.stored_versions(&name));
    removed.is_ok_and(|versions| versions.last().is_some_and(|last| is_trusted(last)))
}

/// Returns whether each run of a function makes all its calls and HTTP requests anew.
///
/// # Errors
/// `denied` if that could repeat an effect of a waiting method.
fn repeats_effects(
    class: &LoadedClass,
    call: &CallContext,
    is_trusted_message: bool,
) -> Result<bool, Problem> {
    // The host chooses the id of a message. Within a team, a nested function gets its id from its
    // caller.
    let has_trusted_id = is_trusted_message || call.trusted_callers().next().is_some();
    if has_trusted_id || class.class.settings.is_deterministic(call.method.as_str()) {
        return Ok(false);
    }

    let is_for_method = call.chain.iter().any(|caller| caller.object.is_some());
    if !is_for_method || class.is_readonly(&call.method) {
        return Ok(true);
    }
    let detail = "a method of another team waits for the function, and a replay of the method would repeat the function's calls";
    let hint = "call a method instead, or have the function's owner list it in `readonly` or `deterministic`";
    Err(Problem::not_run(Code::Denied, detail).hint(hint))
}

/// Runs a class's HTTP handler.
///
/// # Errors
/// `suspended`, and what the handler fails with.
pub(crate) async fn run_http_handler(
    guests: &GuestRunner,
    class: &LoadedClass,
    context: CallContext,
    request: HttpRequest,
) -> Result<(), Problem> {
    guests
        .objects
        .catalog()
        .check_method(&class.name, &context.method)?;

    let access = Box::new(FunctionAccess::new(guests.objects.clone(), false));
    let component = Arc::clone(&class.component);
    let run = |context| async move { component.serve(context, access, request).await };
    let (result, access) = guests.schedule(context.into(), run).await;
    result
        .map_err(|problem| final_failure(access.effects(), problem))
        .map_err(|problem| with_effects(problem, &access.listed_effects(), false))
}
