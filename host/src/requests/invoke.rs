//! A call of a method or function: decides whether it runs as a turn, on a snapshot, or without an
//! object.

use oprc_telemetry::trace::{Span, SpanKind};
use oprc_types::catalog::CallTarget;
use oprc_types::error::{Code, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::wire::{Consistency, Invoke, Invoked};
use oprc_wasm::ClientGuard;
use tokio::time::Instant;

use super::async_calls::InvocationLocation;
use crate::components::class_registry::{LoadedClass, find_class};
use crate::connections;
use crate::executor::keyed_functions::{run_keyed, stores_outcome};
use crate::executor::{TurnExecutor, run_read_only};
use crate::guest::call_log;
use crate::guest::live_reads::cannot_be_live;
use crate::guest::runner::run_function;
use crate::metrics::CallSource;
use crate::turn::object_location::check_class;
use crate::turn::request::{MethodCall, TurnRequest, TurnSource};
use crate::turn::span_attributes::{describe, run_name};

/// Serves a call.
///
/// # Errors
/// `not-found` for class or method, `invalid` for names and arguments, `not-leader`, `overloaded`,
/// the function's own error, and every limit of a turn.
pub(crate) async fn invoke(
    turns: &TurnExecutor,
    mut invoke: Invoke,
    deadline: Instant,
) -> Result<Invoked, Problem> {
    if call_log::is_entry_request(&invoke) {
        return Box::pin(serve_log_entry(turns, &invoke, deadline)).await;
    }
    let span = Span::current().child(SpanKind::Internal, || {
        run_name(&invoke.class, &invoke.method)
    });
    describe(
        &span,
        &invoke.class,
        invoke.object.as_deref(),
        &invoke.method,
        &invoke.invocation,
    );
    // the ids of nested calls are derived from this one
    if invoke.invocation.is_empty() {
        invoke.invocation = uuid::Uuid::new_v4().to_string().into();
    }
    let result = if span.is_none() {
        serve(turns, &invoke, deadline).await
    } else {
        span.run(Box::pin(serve(turns, &invoke, deadline))).await
    };
    result.map_err(|problem| problem.on("invoke", callee(&invoke)))
}

/// The subject of a call in problems, such as `Counter/alice.increment`.
pub(crate) fn callee(invoke: &Invoke) -> String {
    match &invoke.object {
        Some(object) => format!("{}/{object}.{}", invoke.class, invoke.method),
        None => format!("{}.{}", invoke.class, invoke.method),
    }
}

async fn serve_log_entry(
    turns: &TurnExecutor,
    request: &Invoke,
    deadline: Instant,
) -> Result<Invoked, Problem> {
    let name = ClassName::parse(&request.class)?;
    turns
        .classes
        .wait_for_class(&name, request.revision, deadline)
        .await?;
    let limits = find_class(&turns.locator.catalog(), &name)?.settings.limits;
    let at = InvocationLocation::find(turns, &name, None, &request.invocation)?;
    call_log::serve(&at.partition, request, &limits, deadline).await
}

async fn serve(
    turns: &TurnExecutor,
    invoke: &Invoke,
    deadline: Instant,
) -> Result<Invoked, Problem> {
    let (class, object, method) = invoke.names()?;
    let begun = Instant::now();
    let call = MethodCall {
        method: &method,
        invoke,
        client: None,
        source: TurnSource::Caller,
        deadline,
    };
    let result = run(turns, &class, object.as_ref(), call).await;
    let replayed = result
        .as_ref()
        .map_or_else(|problem| problem.replayed, |invoked| invoked.replayed);
    if replayed {
        turns.metrics.replays.increment();
    }
    let failed = result.as_ref().err().map(Problem::kind);
    let class = class.as_str();
    let method = method.as_str();
    turns.record_call(class, method, CallSource::Call, failed, begun);
    result
}

async fn run(
    turns: &TurnExecutor,
    name: &ClassName,
    object: Option<&ObjectId>,
    call: MethodCall<'_>,
) -> Result<Invoked, Problem> {
    let method = call.method;
    let invoke = call.invoke;
    turns
        .classes
        .wait_for_class(name, invoke.revision, call.deadline)
        .await?;
    if object.is_none() || invoke.consistency() == Consistency::Stale {
        turns.classes.check_warm(name)?;
    }
    let class = turns
        .classes
        .resolve(name, CallTarget::new(object, &invoke.invocation))
        .await?;
    check_class(invoke.class_id, class.class.id)?;
    if invoke.is_live() && !invoke.only_authorizes() && !class.is_readonly(method) {
        return Err(cannot_be_live(method));
    }
    if invoke.chain.is_empty()
        && !invoke.only_authorizes()
        && !class.is_readonly(method)
        && let Err(refusal) = turns.locator.check_share(invoke)
        && !has_outcome(turns, &class, object, invoke)?
    {
        return Err(refusal);
    }

    // A wait for a worker says nothing about the load of this host, so it must shed no other calls.
    let is_local = !class.class.settings.is_external(method.as_str());
    let register = || class.component.register_client(name, method, call.deadline);
    let guard = (is_local && invoke.chain.is_empty()).then(register);
    let client = guard.as_ref().map(ClientGuard::call);
    let result = dispatch(turns, name, class, object, MethodCall { client, ..call }).await;
    if let Some(guard) = guard {
        guard.finish(&result);
    }
    result
}

/// Runs a call. It pauses before and after its guest, so that the guests of concurrent calls run
/// back to back, without the system calls of requests and replies between them. For a turn, the
/// second pause is the wait for its commit.
async fn dispatch(
    turns: &TurnExecutor,
    name: &ClassName,
    class: LoadedClass,
    object: Option<&ObjectId>,
    call: MethodCall<'_>,
) -> Result<Invoked, Problem> {
    call.yield_to_other_calls().await;

    let method = call.method;
    let invoke = call.invoke;
    let Some(object) = object else {
        if invoke.only_authorizes() {
            return Ok(Invoked::default()); // a function has no object that could refuse it
        }
        if stores_outcome(turns, &class, &call) {
            let at = InvocationLocation::find(turns, name, None, &invoke.invocation)?;
            return Box::pin(run_keyed(turns, &class, &call, &at.partition, &at.key)).await;
        }
        // A nested call is always admitted, because its caller may have to finish on this host.
        let is_outermost = invoke.chain.is_empty();
        let _running = is_outermost
            .then(|| turns.unbound_calls.admit())
            .transpose()?;
        let result = run_function(&turns.guests, &class, &call, None).await;
        call.yield_to_other_calls().await;
        return result;
    };
    let readonly = invoke.only_authorizes() || class.is_readonly(method);
    call.check_readonly(readonly)?;
    if invoke.connection().is_some() {
        return Box::pin(connections::run_call(turns, &class, object, call)).await;
    }
    if readonly {
        let result = run_read_only(turns, &class, object, &call).await;
        call.yield_to_other_calls().await;
        return result;
    }
    if invoke.consistency() == Consistency::Stale {
        return Err(not_readonly(method));
    }
    let request = TurnRequest::method(name, object, call);
    pin_in_place(|| turns.execute(&request, Some(class)))
        .await?
        .into_invoked()
}

fn not_readonly(method: &MethodName) -> Problem {
    let detail = format!("method {method} may write: it cannot run on a stale replica");
    Problem::not_run(Code::Invalid, detail).public()
        .hint("list it as `readonly` in the manifest if it only reads, or call it without consistency=stale")
}

/// Whether a call repeats one whose outcome is stored, so that it stores nothing more.
fn has_outcome(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: Option<&ObjectId>,
    invoke: &Invoke,
) -> Result<bool, Problem> {
    let Some(object) = object else {
        let at = InvocationLocation::find(turns, &class.name, None, &invoke.invocation);
        return at.map_or(Ok(false), |at| Ok(at.key.outcome(&at.partition)?.is_some()));
    };
    let location = turns
        .locator
        .locate_for(&class.class, &class.name, object)?;
    location.partition.leader_term()?;
    let stored =
        location
            .partition
            .stored_outcome(location.class, object.as_str(), &invoke.invocation);
    Ok(stored?.is_some())
}
