//! Asynchronous calls: a call with `Prefer: respond-async` (RFC 7240) returns an id, and `GET
//! /invocations/{id}` returns the state and the result.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::error::{Code, Execution, excerpt};
use oprc_types::id::ClassName;
use oprc_types::limits::{DEADLINE_MS_DEFAULT, INVOCATION_WAIT_MS_MAX};
use oprc_types::wire::{Consistency, Invocation, Invoked, PayloadForm, ReadInvocation, Submit};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};

use super::async_id::AsyncInvocationId;
use super::request::{InvocationRequest, MethodAddress};
use crate::audit::record;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, INVOCATION_ID, ProblemDocument, Result};
use crate::http::{Json, Path, Query, accepted, header_value};

/// If the client set a deadline, the response leaves this much earlier.
const RESPONSE_MARGIN_MS: u64 = 100;

/// Submits a call and returns its id and state once it is durable. Only the caller can use the id.
pub(crate) async fn submit(
    request: &mut InvocationRequest<'_>,
) -> Result<(AsyncInvocationId, Invocation)> {
    let context = request.context;
    let method = request.address.resolve(context).await?;
    request.id.add_caller(context.caller.name());
    let MethodAddress { class, object, .. } = request.address;
    let id = &request.id.invocation;
    let operation = |revision| Submit {
        invoke: request.invoke(&method, None, Consistency::Lease, revision),
    };
    let target = Target::Invocation(class, object, id);
    let answer = context.call(target, Idempotency::Idempotent, operation);
    let invocation = disclose(context, class, id, answer.await)?;
    let id = AsyncInvocationId::new(class, object, id, &invocation.fingerprint);
    Ok((id.ok_or_else(ApiError::malformed_answer)?, invocation))
}

/// Submits a call and responds with 202 and the URL of its state.
pub(super) async fn respond_accepted(mut request: InvocationRequest<'_>) -> Result<Response> {
    let (id, invocation) = submit(&mut request).await?;
    let state = Json(InvocationDocument::new(&id, &invocation));
    let response = accepted(state, format!("/api/v1/invocations/{id}"))?;
    request.id.add_headers(response, invocation.replayed)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WaitParam {
    /// Wait for the end of the call, for up to this time. The maximum is 60 s.
    #[param(pattern = "^[0-9]{1,9}(ms|s|m)$", example = "30s")]
    wait: Option<String>,
}

/// Read the state of an asynchronous call
#[utoipa::path(get, path = "/api/v1/invocations/{invocation}", operation_id = "readInvocation", params(WaitParam),
    responses((status = 200, description = "The state, with the result or the error of a finished call.", body = InvocationDocument,
        headers(("Oprc-Invocation-Id")))))]
pub(crate) async fn read(
    context: Context,
    Path(id): Path<AsyncInvocationId>,
    Query(query): Query<WaitParam>,
) -> Result<Response> {
    context.check(Permission::InClass(Action::Call, &id.class))?;
    let wait = query
        .wait
        .as_deref()
        .map_or(Ok(Duration::ZERO), parse_wait)?;
    let invocation = wait_until_finished(&context, &id, wait).await?;
    let state = Json(InvocationDocument::new(&id, &invocation));
    Ok(([(INVOCATION_ID, header_value(id.invocation)?)], state).into_response())
}

/// Cancel an asynchronous call
///
/// The call fails with `conflict` and takes no effect, and the calls that wait behind it run. A
/// call that has finished does not change. A workflow stays `running` until its code has handled
/// the cancellation, and decides its outcome itself. Administrators can cancel the calls of others.
#[utoipa::path(post, path = "/api/v1/invocations/{invocation}/cancel", operation_id = "cancelInvocation",
    responses((status = 200, description = "The state afterwards.", body = InvocationDocument)))]
pub(crate) async fn cancel(
    context: Context,
    Path(id): Path<AsyncInvocationId>,
) -> Result<Json<InvocationDocument>> {
    let invocation = cancel_call(&context, &id).await?;
    Ok(Json(InvocationDocument::new(&id, &invocation)))
}

/// Cancels a call, and returns its state afterwards.
pub(crate) async fn cancel_call(context: &Context, id: &AsyncInvocationId) -> Result<Invocation> {
    let operation = |revision| ReadInvocation {
        cancel: true,
        ..read_request(id, revision)
    };
    if id.belongs_to(context.caller.name()) {
        context.check(Permission::InClass(Action::Call, &id.class))?;
    } else if context.caller.is_admin() {
        record(context, &operation(0)).await?;
    } else {
        return Err(of_another_caller());
    }
    let target = Target::Invocation(&id.class, id.object.as_ref(), &id.invocation);
    let answer = context.call(target, Idempotency::Idempotent, operation);
    disclose(context, &id.class, &id.invocation, answer.await)
}

/// Returns the state of a call once it has finished, or after `wait`. A request that waits counts
/// as an open stream, not as a running call, so that it does not take capacity from calls.
///
/// # Errors
/// `not-found` if another caller made the call; otherwise those of the partition that stores it.
pub(crate) async fn wait_until_finished(
    context: &Context,
    id: &AsyncInvocationId,
    wait: Duration,
) -> Result<Invocation> {
    if !id.belongs_to(context.caller.name()) {
        return Err(of_another_caller());
    }
    if wait.is_zero() {
        let _permit = context.admit_call(&id.class)?;
        return read_state(context, id, context.deadline.at, Instant::now()).await;
    }
    let _permit = context.state.limits.admit_stream(&context.caller)?;
    let deadline = context
        .deadline
        .with_default_ms(wait.as_millis() as u64 + DEADLINE_MS_DEFAULT);
    let until = (Instant::now() + wait).min(deadline - Duration::from_millis(RESPONSE_MARGIN_MS));
    tokio::select! {
        result = read_state(context, id, deadline, until) => result,
        error = context.permission_lost(Action::Call, &id.class) => Err(error),
        // the gateway shuts down: respond with the present state
        () = context.state.shutdown.cancelled() => read_state(context, id, deadline, Instant::now()).await,
    }
}

/// Reads the state from the partition that stores the call. The partition responds when the call
/// finishes, or at `wait_until`.
async fn read_state(
    context: &Context,
    id: &AsyncInvocationId,
    deadline: Instant,
    wait_until: Instant,
) -> Result<Invocation> {
    let target = Target::Invocation(&id.class, id.object.as_ref(), &id.invocation);
    let operation = |revision| {
        let wait = wait_until.saturating_duration_since(Instant::now());
        ReadInvocation {
            wait_ms: wait.as_millis() as u64,
            ..read_request(id, revision)
        }
    };
    let answer = context
        .state
        .call(target, deadline, Idempotency::Safe, operation);
    disclose(context, &id.class, &id.invocation, answer.await)
}

/// Applies [`Context::disclose`] to a host's answer about the call `id`, and to the problem in it.
fn disclose(
    context: &Context,
    class: &ClassName,
    id: &str,
    answer: Result<Invocation>,
) -> Result<Invocation> {
    let disclosed = |error: ApiError| context.disclose(Some(class), error.invocation(id));
    let mut invocation = answer.map_err(disclosed)?;
    if let Some(problem) = invocation.problem.take() {
        invocation.problem = Some(disclosed(problem.into()).problem().clone());
    }
    Ok(invocation)
}

/// A request for the present state of a call.
fn read_request(id: &AsyncInvocationId, revision: u64) -> ReadInvocation {
    ReadInvocation {
        class: id.class.as_str().to_owned(),
        object: id.object.as_ref().map(|object| object.as_str().to_owned()),
        invocation: id.invocation.clone(),
        fingerprint: id.fingerprint.clone(),
        revision,
        ..ReadInvocation::default()
    }
}

/// Parses the query parameter `wait`: a whole number with the unit `ms`, `s` or `m`.
fn parse_wait(text: &str) -> Result<Duration> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let unit_ms = match unit {
        "ms" => Some(1),
        "s" => Some(1_000),
        "m" => Some(60_000),
        _ => None,
    };
    let ms = number
        .parse::<u64>()
        .ok()
        .zip(unit_ms)
        .and_then(|(number, unit)| number.checked_mul(unit));
    ms.filter(|ms| *ms <= INVOCATION_WAIT_MS_MAX).map(Duration::from_millis).ok_or_else(|| {
        let text = excerpt(text);
        ApiError::invalid(format!("query parameter wait = {text:?} is not allowed")).hint(format!(
            "send a whole number with ms, s or m, such as 30s, up to {INVOCATION_WAIT_MS_MAX}ms; \
             repeat the request to wait longer"
        ))
    })
}

/// The same for calls that exist and for others.
fn of_another_caller() -> ApiError {
    ApiError::new(Code::NotFound, "there is no such call of this caller")
        .hint("use the key or token with which the call was made")
        .execution(Execution::NotRun)
}

/// An asynchronous call.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Invocation)]
pub struct InvocationDocument {
    /// The id for `GET /api/v1/invocations/{id}`.
    pub id: String,
    /// `pending` until the call runs and between attempts, or `running`. `done` and `failed` are
    /// final. A workflow is `paused` from its last attempt until an operator retries it.
    pub state: String,
    /// The object's version after the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The result of a successful call. Absent if the method has none, or if it was too large to
    /// store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub result: Option<ResultDocument>,
    /// The error of a failed call, or of the last attempt of a pending or paused one. Also present
    /// if the result was too large to store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ProblemDocument>, nullable = false)]
    pub problem: Option<Box<RawValue>>,
    /// The number of failed attempts of a pending call, or of one that has used them up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// When the attempt after a failed one is due, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due_at_ms: Option<u64>,
    /// The id of the workflow that the call runs, until the call has finished. The response that
    /// accepts the call can lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
}

/// JSON results as they are; other bytes as `{"$base64": "..."}`, like field values.
#[derive(Serialize, Deserialize)]
pub struct ResultDocument(Box<RawValue>);

impl InvocationDocument {
    pub(crate) fn new(id: &AsyncInvocationId, invocation: &Invocation) -> Self {
        let invoked = invocation.invoked.as_ref();
        let error = invocation.problem.clone().map(ApiError::from);
        Self {
            id: id.to_string(),
            state: invocation.state().as_str().to_owned(),
            version: invoked.and_then(|invoked| invoked.version),
            result: invoked.and_then(ResultDocument::new),
            problem: error.and_then(|error| error.invocation(&id.invocation).embedded_document()),
            attempts: Some(invocation.attempts).filter(|attempts| *attempts > 0),
            due_at_ms: invocation.next_attempt_ms,
            workflow: invocation.workflow.clone(),
        }
    }
}

impl ResultDocument {
    /// `None` for a method without a result.
    pub(crate) fn new(invoked: &Invoked) -> Option<Self> {
        let payload = invoked.payload.as_ref()?;
        let text = std::str::from_utf8(payload)
            .ok()
            .filter(|_| invoked.form() == PayloadForm::Json);
        let json = text.and_then(|text| RawValue::from_string(text.to_owned()).ok());
        let bytes = || to_raw_value(&json!({ "$base64": STANDARD.encode(payload) })).ok();
        json.or_else(bytes).map(Self)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn wait_is_accepted_up_to_its_limit() {
        let wait = |text: &str| parse_wait(text).map(|wait| wait.as_millis());
        for (text, ms) in [
            ("30s", 30_000),
            ("500ms", 500),
            ("1m", 60_000),
            ("60000ms", 60_000),
            ("0s", 0),
        ] {
            assert_eq!(wait(text).unwrap(), ms, "{text}");
        }
        for invalid in [
            "",
            "5",
            "s",
            "-1s",
            "1.5s",
            "61s",
            "60001ms",
            "2m",
            "1h",
            "99999999999999999999s",
            "9999999999999999m",
        ] {
            assert!(wait(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn results_are_json_or_base64() {
        let serialize = |payload: &'static [u8], form: PayloadForm| {
            let invoked = Invoked {
                payload: Some(payload.into()),
                form: form as i32,
                ..Invoked::default()
            };
            serde_json::to_string(&ResultDocument::new(&invoked)).unwrap()
        };
        assert_eq!(
            serialize(b"{\"a\": 1.50}", PayloadForm::Json),
            "{\"a\": 1.50}"
        );
        assert_eq!(serialize(b"5", PayloadForm::Raw), "{\"$base64\":\"NQ==\"}");
        assert!(ResultDocument::new(&Invoked::default()).is_none());
    }
}
