//! Runs a class's code with the context of its call, and attaches the run's logs and trace.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_telemetry::trace::{Span, SpanKind, TRACEPARENT, TRACESTATE};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::{Header, Invoke, Invoked};
use oprc_wasm::logs::{GuestLogContext, GuestLogs};
use oprc_wasm::{CallContext, CallOutput, HttpRequest, ObjectAccess, ScheduledCall};
use uuid::Uuid;

use super::atomic::transaction_scope::TransactionScope;
use super::request::{MethodCall, TurnSource};
use super::run_outcome::{checked, failed_attempt, final_failure, is_unfinished};
use super::transaction::function_access::FunctionAccess;
use super::transaction::object_client::ObjectClient;
use crate::components::class_registry::LoadedClass;

/// A timeout before this time uses no attempt, because a failover can cause it.
const SLOW_RUN_MIN: Duration = Duration::from_millis(250);

/// Runs guests of this host.
pub(crate) struct GuestRunner {
    /// How guests reach other objects.
    pub(crate) objects: Arc<ObjectClient>,
    /// What guests print.
    pub(crate) logs: Arc<GuestLogs>,
}

impl GuestRunner {
    pub(super) fn new(objects: Arc<ObjectClient>) -> Self {
        Self {
            objects,
            logs: Arc::default(),
        }
    }

    /// Runs a method or function. Returns `access` with everything that the run did.
    pub(super) async fn call<A: ObjectAccess>(
        &self,
        class: &LoadedClass,
        mut context: CallContext,
        access: A,
    ) -> (Result<CallOutput, Problem>, A) {
        let span = self.attach(class, &mut context);
        let call = ScheduledCall::new(&context);
        let component = Arc::clone(&class.component);
        let run = Box::pin(async move { component.call(context, access).await });
        let (result, access) = self.schedule(call, &span, run).await;
        end_span(&span, &result);
        (result, access)
    }

    /// Like [`Self::call`], for a call that can be that of a message.
    ///
    /// A timeout in a nested call or read usually uses no attempt. The asynchronous call of an outside caller is the exception,
    /// because it blocks the queue of its object for other callers. Its timeout counts if it had no effects and all hosts are alive.
    pub(super) async fn attempt<A: ObjectAccess>(
        &self,
        class: &LoadedClass,
        call: &MethodCall<'_>,
        context: CallContext,
        access: A,
        has_effects: fn(&A) -> bool,
    ) -> (Result<CallOutput, Problem>, A) {
        let is_invocation = matches!(call.source, TurnSource::AsyncInvocation { .. });
        let begun = (is_invocation && call.invoke.is_from_outside).then(Instant::now);
        let wall = Duration::from_millis(context.limits.wall_ms);
        let (mut result, access) = self.call(class, context, access).await;
        if let (Err(problem), Some(begun)) = (&mut result, begun) {
            problem.counts_as_attempt |=
                matches!(problem.kind(), Code::CallTimeout | Code::WallLimit)
                    && begun.elapsed() >= SLOW_RUN_MIN.min(wall / 2)
                    && !has_effects(&access)
                    && self.objects.are_all_alive();
        }
        (result, access)
    }

    /// Runs the class's HTTP handler in the same way.
    pub(super) async fn serve_http<A: ObjectAccess>(
        &self,
        class: &LoadedClass,
        mut context: CallContext,
        access: A,
        request: HttpRequest,
    ) -> (Result<(), Problem>, A) {
        let span = self.attach(class, &mut context);
        let call = ScheduledCall::new(&context);
        let component = Arc::clone(&class.component);
        let run = Box::pin(async move { component.serve(context, access, request).await });
        let (result, access) = self.schedule(call, &span, run).await;
        end_span(&span, &result);
        (result, access)
    }

    /// Drives a run to its end. The span is part of the run, because that can move to another task.
    async fn schedule<F>(&self, call: ScheduledCall, span: &Span, run: Pin<Box<F>>) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let scheduler = self.objects.runtime.scheduler();
        if span.is_none() {
            return scheduler.run(call, run).await;
        }
        let span = span.clone();
        let run = Box::pin(async move { span.within(run).await });
        scheduler.run(call, run).await
    }

    /// Begins the run's span, and attaches it and the host's logs to the context.
    fn attach(&self, class: &LoadedClass, context: &mut CallContext) -> Span {
        context.log.class_id = class.class.id;
        context.log.logs = Some(self.logs.clone());
        let span = Span::current().child(SpanKind::Internal, || "guest".into());
        if !span.is_none() {
            replace_trace_headers(&mut context.headers, &span);
            context.log.span = span.clone();
        }
        span
    }
}

fn end_span<T>(span: &Span, result: &Result<T, Problem>) {
    if let Err(problem) = result {
        span.fail(problem);
    }
    span.end();
}

/// The guest sees the span of its own run: what it calls elsewhere belongs below that.
fn replace_trace_headers(headers: &mut Vec<Header>, span: &Span) {
    headers.retain(|header| header.name != TRACEPARENT && header.name != TRACESTATE);
    let values = [
        (TRACEPARENT, span.traceparent()),
        (TRACESTATE, span.tracestate()),
    ];
    let values = values
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    headers.extend(values.map(|(name, value)| Header {
        name: name.to_owned(),
        value,
    }));
}

/// What the guest of a call is given.
pub(super) fn call_context(class: &LoadedClass, call: &MethodCall<'_>) -> CallContext {
    let MethodCall {
        method,
        invoke,
        source,
        deadline,
    } = *call;
    let attempt = source.attempt_number();
    CallContext {
        class: class.name.clone(),
        class_id: class.class.id,
        team: class.team,
        state_version: class.class.state_version(),
        method: method.clone(),
        payload: invoke.payload.clone(),
        form: invoke.form(),
        accept: invoke.result_form(),
        invocation: invoke.invocation.clone(),
        run_id: None,
        caller: invoke.caller.clone(),
        headers: invoke.headers.clone(),
        limits: class.class.settings.limits,
        deadline,
        keyed: invoke.keyed || attempt.is_some(),
        attempts: attempt.unwrap_or_default(),
        is_replay: false,
        chain: invoke.chain.clone(),
        age: invoke.age,
        calling_class: calling_class(invoke),
        access: class.access.clone(),
        egress: class.egress.clone(),
        config: class.config.clone(),
        reuse: class.reuse.clone(),
        log: GuestLogContext::default(),
    }
}

/// The class whose code made the call or sent the message. `None` if a client did.
fn calling_class(invoke: &Invoke) -> Option<String> {
    let sender = Some(&invoke.sending_class).filter(|class| !class.is_empty());
    invoke
        .chain
        .last()
        .map(|caller| &caller.class)
        .or(sender)
        .cloned()
}

/// The reply of a run. Its version is not set.
pub(super) fn reply(class: &LoadedClass, output: CallOutput) -> Invoked {
    let class_version = Some(class.class.version);
    let mut invoked = Invoked {
        payload: output.payload,
        class_version,
        ..Invoked::default()
    };
    invoked.set_form(output.form);
    invoked
}

/// Replaces the usual advice to retry.
const REPEATED_CALLS_HINT: &str = "read the state before you retry: the function would repeat its calls, because the \
                                   manifest does not list it in `deterministic`";

/// Runs a function.
///
/// # Errors
/// `suspended`; those of [`repeats_effects`]; and what the function fails with.
pub(crate) async fn run_function(
    guests: &GuestRunner,
    class: &LoadedClass,
    call: &MethodCall<'_>,
) -> Result<Invoked, Problem> {
    if class.class.settings.is_atomic(call.method.as_str()) {
        let detail =
            "the method is atomic, so it needs an object, whose partition decides about the commit";
        return Err(Problem::new(Code::Invalid, detail).with_execution(Execution::NotRun));
    }
    call.check_allowed(&guests.objects.catalog(), &class.name, None)?;
    let access = FunctionAccess::new(guests.objects.clone(), class.is_readonly(call.method));
    let mut context = call_context(class, call);
    let is_trusted_message = matches!(call.source, TurnSource::Message { .. })
        && is_trusted_sender(&guests.objects, class, &call.invoke.sending_class);
    let repeats_effects = repeats_effects(class, &context, is_trusted_message)?;
    // Without a key or a caller that can run again, no other run has this invocation id.
    if repeats_effects && (context.keyed || !context.chain.is_empty()) {
        context.run_id = Some(Uuid::new_v4().to_string());
        context.keyed = false; // no retry can ask for the outcomes of the calls
    }
    let has_effects = |access: &FunctionAccess| access.effects().any();
    let (result, access) = guests
        .attempt(class, call, context, access, has_effects)
        .await;
    let effects = access.effects();
    let output = checked(call.invoke, effects, result).map_err(|problem| {
        let is_retry_unsafe = repeats_effects && effects.any() && is_unfinished(&problem);
        match (call.source.delivery(), is_retry_unsafe) {
            (Some(_), false) => problem, // the host runs it again
            (Some(_), true) => failed_attempt(problem),
            (None, false) => final_failure(effects, problem),
            (None, true) => final_failure(effects, problem).hint(REPEATED_CALLS_HINT),
        }
    })?;
    Ok(reply(class, output))
}

/// Returns whether the class `sender` has the team of `class`, or none. Another team could cause replays on purpose.
///
/// The sender of a schedule is the class itself. A purged sender is not trusted, because its team is unknown.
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
    // The host chooses the id of a message. Within a team, a nested function gets its id from its caller.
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
    Err(Problem::new(Code::Denied, detail)
        .with_execution(Execution::NotRun)
        .hint(hint))
}

/// Runs a function that an atomic method has called. What it calls is part of the transaction.
///
/// # Errors
/// `suspended`, and what the function fails with.
pub(crate) async fn run_function_in_transaction(
    guests: &GuestRunner,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    scope: Arc<TransactionScope>,
) -> Result<Invoked, Problem> {
    call.check_allowed(&guests.objects.catalog(), &class.name, None)?;
    let access = FunctionAccess::in_transaction(guests.objects.clone(), scope);
    let (result, _) = guests.call(class, call_context(class, call), access).await;
    Ok(reply(class, result?))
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
    let access = FunctionAccess::new(guests.objects.clone(), false);
    let (result, access) = guests.serve_http(class, context, access, request).await;
    result.map_err(|problem| final_failure(access.effects(), problem))
}
