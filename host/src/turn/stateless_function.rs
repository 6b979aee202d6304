//! Runs functions and HTTP handlers: code without an object. They commit nothing themselves.

use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Invoked;

use super::atomic::transaction_scope::TransactionScope;
use super::guest_run::{GuestRunner, call_context, reply};
use super::request::MethodCall;
use super::run_result::{checked, final_failure};
use super::transaction::function_access::FunctionAccess;
use crate::components::class_registry::LoadedClass;
use crate::wasm::{CallContext, HttpRequest};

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
    let (result, access) = guests.call(class, call_context(class, call), access).await;
    let result = checked(call.invoke, access.effects(), result);
    let output = match call.source.delivery() {
        Some(_) => result?, // the host runs it again
        None => result.map_err(|problem| final_failure(access.effects(), problem))?,
    };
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
