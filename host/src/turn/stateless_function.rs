//! Runs functions and HTTP handlers: code without an object. They commit nothing themselves.
//!
//! A function has no journal, so another run can choose other calls. If both runs used the same ids, the second one could skip a
//! withdrawal and make a new deposit. So each run for a client or another team makes all its calls, unless the manifest lists the
//! function in `deterministic`. A method must take effect once, so it cannot wait for such a run.

use std::sync::Arc;

use oprc_types::catalog::Class;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::Invoked;
use oprc_wasm::{CallContext, HttpRequest};
use uuid::Uuid;

use super::atomic::transaction_scope::TransactionScope;
use super::guest_run::{GuestRunner, call_context, reply};
use super::request::{MethodCall, TurnSource};
use super::run_result::{checked, failed_attempt, final_failure, is_unfinished};
use super::transaction::function_access::FunctionAccess;
use super::transaction::remote_objects::ObjectClient;
use crate::components::class_registry::LoadedClass;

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
