//! Runs functions and HTTP handlers: code without an object. They commit nothing themselves.
//!
//! A function has no journal, so another run can choose other calls. If both runs used the same ids, the second one could skip a
//! withdrawal and make a new deposit. So each run makes all its calls, unless the manifest lists the function in `deterministic`.

use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Invoked;
use uuid::Uuid;

use super::atomic::transaction_scope::TransactionScope;
use super::guest_run::{GuestRunner, call_context, reply};
use super::request::MethodCall;
use super::run_result::{checked, failed_attempt, final_failure, is_unfinished};
use super::transaction::function_access::FunctionAccess;
use crate::components::class_registry::LoadedClass;
use crate::wasm::{CallContext, HttpRequest};

/// Replaces the usual advice to retry.
const REPEATED_CALLS_HINT: &str = "read the state before you retry: the function would repeat its calls, because the \
                                   manifest does not list it in `deterministic`";

/// Runs a function.
///
/// # Errors
/// `suspended`, and what the function fails with.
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
    guests
        .objects
        .catalog()
        .check_method(&class.name, call.method)?;
    let access = FunctionAccess::new(guests.objects.clone(), class.is_readonly(call.method));
    let mut context = call_context(class, call);
    // Within a team, a nested function gets its id from its caller. With new ids of its own, a rerun would repeat only a part of the calls.
    let repeats_effects = context.trusted_callers().next().is_none()
        && !class.class.settings.is_deterministic(call.method.as_str());
    // Without a key or a caller that can run again, no other run has this invocation id.
    if repeats_effects && (context.keyed || !context.chain.is_empty()) {
        context.run_id = Some(Uuid::new_v4().to_string());
        context.keyed = false; // no retry can ask for the outcomes of the calls
    }
    let (result, access) = guests.call(class, context, access).await;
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
    guests
        .objects
        .catalog()
        .check_method(&class.name, call.method)?;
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
