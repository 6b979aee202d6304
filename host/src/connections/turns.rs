//! Runs the steps of a connection as turns of its object, also if their methods are read-only.

use oprc_telemetry::trace::{Span, SpanKind};
use oprc_types::access::CONNECT_METHOD;
use oprc_types::catalog::CallTarget;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::wire::{CloseConnection, ConnectionCall, ConnectionStep, Invoke, Invoked, Purpose};
use tokio::time::Instant;

use crate::components::class_registry::LoadedClass;
use crate::executor::TurnExecutor;
use crate::metrics::CallSource;
use crate::problems::is_unfinished;
use crate::turn::request::{MethodCall, TurnBody, TurnRequest, TurnSource};
use crate::turn::retry_policy::attempt_deadline;
use crate::turn::span_attributes::{describe, run_name};

/// Runs a gateway's call that opens a connection, or has a message of it.
///
/// # Errors
/// Those of the turn; `conflict` if the gateway has missed that the class has `on_connect`.
pub(crate) async fn run_call(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: MethodCall<'_>,
) -> Result<Invoked, Problem> {
    let mut request = TurnRequest::method(&class.name, object, call);
    if call.method.as_str() == CONNECT_METHOD {
        let socket = class.class.settings.socket.as_ref();
        if socket.is_none_or(|socket| socket.connect.is_some()) {
            let detail = "a deployment has changed how the class admits connections";
            return Err(Problem::not_run(Code::Conflict, detail).hint("connect again"));
        }
        request.body = TurnBody::Connection(call.invoke);
    }

    let outcome = turns.execute(&request, None).await?;
    Ok(Invoked {
        incarnation: outcome.tag.map_or(0, |tag| tag.incarnation),
        ..outcome.into_invoked()?
    })
}

/// Runs `on_close` as the client of a connection, and removes the connection even if that method
/// fails. Does nothing if the object no longer has it.
///
/// # Errors
/// A failure that has nothing to do with the method, such as overload. The connection may remain.
pub(crate) async fn close(turns: &TurnExecutor, request: &CloseConnection) -> Result<(), Problem> {
    if turns.locator.is_purged(request.class_id) {
        return Ok(());
    }
    let id = request.id;
    let name = ClassName::parse(&request.class)?;
    let object = ObjectId::parse(&request.object)?;
    let (class, location) = turns.locator.find(&name, &object)?;
    location.partition.leader_term()?;
    let stored = location
        .partition
        .reader()
        .connection(request.class_id, &object, id)?;
    let Some(connection) = stored else {
        return Ok(());
    };

    let settings = &class.serving(CallTarget::Object(&object)).settings;
    let on_close = settings
        .socket
        .as_ref()
        .and_then(|socket| socket.close.as_ref());
    let method = MethodName::parse(on_close.map_or(CONNECT_METHOD, String::as_str))?;
    let close = ConnectionCall::new(id, ConnectionStep::Close);
    let invoke = Invoke {
        class: name.shared(),
        class_id: request.class_id,
        object: Some(object.shared()),
        method: method.shared(),
        payload: format!(r#"{{"connection":"{id}"}}"#).into(),
        // The same in each attempt, so that a method that has failed does not repeat its effects.
        invocation: format!("close-{id}").into(),
        caller: connection.caller,
        claims: connection.claims,
        readonly: on_close.map(|name| settings.readonly.contains(name)),
        purpose: Some(Purpose::Connection(Box::new(close))),
        ..Invoke::default()
    };
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        client: None,
        source: TurnSource::Caller,
        deadline: attempt_deadline(&settings.limits),
    };
    let mut turn = TurnRequest::method(&name, &object, call);

    if on_close.is_some() {
        let begun = Instant::now();
        let span = Span::current().child(SpanKind::Internal, || {
            run_name(name.as_str(), method.as_str())
        });
        let id = Some(object.as_str());
        describe(
            &span,
            name.as_str(),
            id,
            method.as_str(),
            &invoke.invocation,
        );
        let result = span
            .run(Box::pin(turns.execute(&turn, None)))
            .await
            .map(drop);
        let failed = result.as_ref().err().map(Problem::kind);
        turns.record_call(
            name.as_str(),
            method.as_str(),
            CallSource::Call,
            failed,
            begun,
        );
        if !result.as_ref().is_err_and(is_failure_of_method) {
            return result;
        }
    }

    turn.body = TurnBody::Connection(&invoke);
    turn.key = None;
    turns.execute(&turn, None).await.map(drop)
}

/// Whether `on_close` is not tried again. After a timeout with effects, the recovery finishes it,
/// and the next turn waits for that.
fn is_failure_of_method(problem: &Problem) -> bool {
    !is_unfinished(problem) || problem.kind() == Code::CallTimeout
}
