//! Asynchronous calls: a call with `Prefer: respond-async` (RFC 7240) returns an id, and `GET
//! /invocations/{id}` returns the state and the result.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName, HeaderValue, LOCATION};
use hyper::http::request::Parts;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::for_caller;
use oprc_types::access::Action;
use oprc_types::error::{Code, Execution};
use oprc_types::limits::{DEADLINE_MS_DEFAULT, INVOCATION_WAIT_MS_MAX};
use oprc_types::wire::{
    Answer, Consistency, Invocation, Invoked, Op, PayloadForm, ReadInvocation, Submit,
};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json as json_value};
use tokio::time::Instant;

use crate::admission::InvocationWait;
use crate::auth::{Caller, Permission};
use crate::handlers::async_invocation_id::AsyncInvocationId;
use crate::handlers::audit::record;
use crate::handlers::invocation_request::{InvocationRequest, MethodAddress};
use crate::http::api_error::{ApiError, ProblemDocument, problem_document};
use crate::http::request::deadline::Deadline;
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};
use crate::shared_state::GatewayState;

const PREFER: HeaderName = HeaderName::from_static("prefer");
const PREFERENCE_APPLIED: HeaderName = HeaderName::from_static("preference-applied");
const RESPOND_ASYNC: &str = "respond-async";
/// If the client set a deadline, the response leaves this much earlier.
const RESPONSE_MARGIN_MS: u64 = 100;

/// Whether the request has the preference `respond-async`. Other preferences are ignored.
pub(crate) fn prefers_async(headers: &HeaderMap) -> bool {
    headers.get_all(PREFER).iter().any(|value| {
        let preferences = value.to_str().unwrap_or_default().split(',');
        let mut names =
            preferences.map(|preference| preference.split([';', '=']).next().unwrap_or_default());
        names.any(|name| name.trim().eq_ignore_ascii_case(RESPOND_ASYNC))
    })
}

/// Submits a call and returns its id and state once it is durable. Only the caller can use the id.
pub(crate) async fn submit(
    state: &GatewayState,
    deadline: Instant,
    request: &mut InvocationRequest<'_>,
) -> Result<(AsyncInvocationId, Invocation), ApiError> {
    let caller = request.caller;
    request
        .address
        .check_callable(state, caller, deadline)
        .await?;
    request.id.add_caller(caller.name());
    let MethodAddress { class, object, .. } = request.address;
    let id = &request.id.invocation;
    let target = Target::Invocation(class, object, id);
    let team = caller.storage_account(class);
    let operation = |revision| {
        Op::Submit(Submit {
            is_from_team: team.is_some(),
            team: team.clone(),
            invoke: request.invoke(None, Consistency::Lease, revision),
        })
    };
    let invocation = match state
        .call(
            caller.name(),
            target,
            deadline,
            Idempotency::Deduplicated,
            operation,
        )
        .await
    {
        Ok(Answer::Submitted(invocation)) => invocation,
        Ok(_) => return Err(ApiError::unexpected_answer()),
        Err(error) => return Err(error.invocation(id)),
    };
    let id = AsyncInvocationId::new(class, object, id, &invocation.fingerprint)
        .ok_or_else(ApiError::unexpected_answer)?;
    Ok((id, invocation))
}

/// Submits a call and responds with 202 and the URL of its state.
pub(crate) async fn respond_accepted(
    context: &RequestContext<'_>,
    mut request: InvocationRequest<'_>,
) -> Result<ApiResponse, ApiError> {
    let (id, invocation) = submit(context.state, context.deadline.at, &mut request).await?;
    let id = id.to_string();
    let location = format!("/api/v1/invocations/{id}");
    let replayed = invocation.replayed;
    let response = state_response(context.state, context.caller, id, invocation).await?;
    request
        .id
        .add_headers(into_accepted(response, location)?, replayed)
}

/// The response with the state of the call `id`.
async fn state_response(
    state: &GatewayState,
    caller: &Caller,
    id: String,
    invocation: Invocation,
) -> Result<ApiResponse, ApiError> {
    let answer_bytes = invocation.encoded_len();
    let encode = move || {
        Ok(json(
            StatusCode::OK,
            &InvocationDocument::new(&id, &invocation),
        )?)
    };
    let response = state.encoder.run(caller.name(), answer_bytes, encode).await;
    // the call exists, so `not-run` would be wrong
    response.map_err(|error| error.execution(Execution::Unknown))
}

/// Turns a response with a state into the answer to `Prefer: respond-async`. `location` is the path of the state.
pub(crate) fn into_accepted(
    mut response: ApiResponse,
    location: String,
) -> Result<ApiResponse, ApiError> {
    let location = HeaderValue::try_from(location)
        .map_err(|error| ApiError::new(Code::Internal, error.to_string()))?;
    *response.status_mut() = StatusCode::ACCEPTED;
    let headers = response.headers_mut();
    headers.insert(LOCATION, location);
    headers.insert(PREFERENCE_APPLIED, HeaderValue::from_static(RESPOND_ASYNC));
    Ok(response)
}

/// `GET /invocations/{id}`.
pub(crate) async fn read(
    state: &Arc<GatewayState>,
    parts: &Parts,
    caller: &Caller,
    id: &AsyncInvocationId,
) -> Result<ApiResponse, ApiError> {
    let deadline = Deadline::from_headers(&parts.headers)?;
    let wait = parse_wait(&Query::parse(parts.uri.query(), &["wait"])?)?;
    let invocation = wait_until_finished(state, caller, deadline, id, wait).await?;
    let response = state_response(state, caller, id.to_string(), invocation).await?;
    IdempotencyKey {
        invocation: id.invocation.clone(),
        from_client: true,
    }
    .add_headers(response, false)
}

/// `POST /invocations/{id}/cancel`: cancels a call unless it has finished, and returns its state. Administrators can cancel
/// the calls of others.
pub(crate) async fn cancel(
    context: &RequestContext<'_>,
    id: &AsyncInvocationId,
) -> Result<ApiResponse, ApiError> {
    let request = |revision| ReadInvocation {
        cancel: true,
        ..read_request(id, revision)
    };
    if id.belongs_to(context.caller.name()) {
        context
            .caller
            .check(Permission::InClass(Action::Call, &id.class))?;
    } else {
        context
            .caller
            .check(Permission::Everywhere(Action::Admin))
            .map_err(|_| of_another_caller())?;
        record(context, &Op::ReadInvocation(request(0))).await?;
    }
    let target = Target::Invocation(&id.class, id.object.as_ref(), &id.invocation);
    let operation = |revision| Op::ReadInvocation(request(revision));
    match context
        .call(target, Idempotency::Natural, operation)
        .await?
    {
        Answer::Invocation(invocation) => {
            state_response(context.state, context.caller, id.to_string(), invocation).await
        }
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// Returns the state of a call once it has finished, or after `wait`. A request that waits counts as an open
/// stream, not as a running call, so that it does not take capacity from calls.
///
/// # Errors
/// `not-found` if another caller made the call; otherwise those of the partition that stores it.
pub(crate) async fn wait_until_finished(
    state: &Arc<GatewayState>,
    caller: &Caller,
    deadline: Deadline,
    id: &AsyncInvocationId,
    wait: Duration,
) -> Result<Invocation, ApiError> {
    if !id.belongs_to(caller.name()) {
        return Err(of_another_caller());
    }
    let read = pin!(admit_and_wait(state, caller, deadline, id, wait));
    for_caller(caller.name(), read).await
}

/// As [`wait_until_finished`], for a call that belongs to `caller`.
async fn admit_and_wait(
    state: &Arc<GatewayState>,
    caller: &Caller,
    deadline: Deadline,
    id: &AsyncInvocationId,
    wait: Duration,
) -> Result<Invocation, ApiError> {
    if wait.is_zero() {
        let _permit = state.admit_call(caller.name(), Target::Function(&id.class))?;
        return read_state(state, id, deadline.at, Instant::now()).await;
    }
    let permit = state.hubs.acquire_permit(caller.name());
    let _permit = permit.map_err(|reached| reached.error("open streams and waiting requests"))?;
    let deadline = deadline.with_default_ms(wait.as_millis() as u64 + DEADLINE_MS_DEFAULT);
    let wait_until =
        (Instant::now() + wait).min(deadline - Duration::from_millis(RESPONSE_MARGIN_MS));
    let permission_lost = state.authenticator.permission_lost(
        caller,
        Action::Call,
        &id.class,
        state.mesh.directory(),
    );
    let id_text = id.to_string();
    let run_until = |until| {
        let wait = InvocationWait {
            caller: caller.name(),
            id: &id_text,
            until,
            deadline,
        };
        let read = move |until| read_state(state, id, deadline, until);
        state.invocation_waits.run(wait, read)
    };
    tokio::select! {
        result = run_until(wait_until) => result,
        error = permission_lost => Err(error),
        // the gateway shuts down: respond with the present state
        () = state.shutdown.cancelled() => run_until(Instant::now()).await,
    }
}

/// Reads the state from the partition that stores the call. The partition responds when the call finishes, or
/// at `wait_until`.
async fn read_state(
    state: &GatewayState,
    id: &AsyncInvocationId,
    deadline: Instant,
    wait_until: Instant,
) -> Result<Invocation, ApiError> {
    let target = Target::Invocation(&id.class, id.object.as_ref(), &id.invocation);
    let operation = |revision| {
        let wait = wait_until.saturating_duration_since(Instant::now());
        Op::ReadInvocation(ReadInvocation {
            wait_ms: wait.as_millis() as u64,
            ..read_request(id, revision)
        })
    };
    match state
        .call_admitted(target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Invocation(invocation) => Ok(invocation),
        _ => Err(ApiError::unexpected_answer()),
    }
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
fn parse_wait(query: &Query<'_>) -> Result<Duration, ApiError> {
    let Some(text) = query.one("wait")? else {
        return Ok(Duration::ZERO);
    };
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
        let text: String = text.chars().take(64).collect();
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
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Invocation")]
pub(crate) struct InvocationDocument<'a> {
    /// The id for `GET /api/v1/invocations/{id}`.
    id: &'a str,
    /// `pending` until the call runs and between attempts. `done` and `failed` are final.
    #[schemars(extend("enum" = ["pending", "running", "done", "failed"]))]
    state: &'static str,
    /// The object's version after the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    version: Option<u64>,
    /// The result of a successful call. Absent if the method has none, or if it was too large to store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Value")]
    result: Option<ResultDocument>,
    /// The error of a failed call, or of the last attempt of a pending one. Also present if the result was too large to store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ProblemDocument<'static>")]
    problem: Option<Box<RawValue>>,
    /// The number of failed attempts of a pending call, or of one that failed because it used them up.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32")]
    attempts: Option<u32>,
}

/// JSON results as they are; other bytes as `{"$base64": "..."}`, like field values.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum ResultDocument {
    Json(Box<RawValue>),
    Bytes(Value),
}

impl<'a> InvocationDocument<'a> {
    fn new(id: &'a str, invocation: &Invocation) -> Self {
        let invoked = invocation.invoked.as_ref();
        Self {
            id,
            state: invocation.state().as_str(),
            version: invoked.and_then(|invoked| invoked.version),
            result: invoked.and_then(ResultDocument::new),
            problem: invocation.problem.as_ref().and_then(problem_document),
            attempts: Some(invocation.attempts).filter(|attempts| *attempts > 0),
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
        let bytes = || Self::Bytes(json_value!({ "$base64": STANDARD.encode(payload) }));
        Some(json.map_or_else(bytes, Self::Json))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    #[test]
    fn respond_async_is_found_among_other_preferences() {
        for value in [
            "respond-async",
            "Respond-Async",
            "wait=10, respond-async",
            "respond-async; x=y",
            "a;b=c,respond-async",
        ] {
            assert!(prefers_async(&headers(&[("prefer", value)])), "{value}");
        }
        assert!(prefers_async(&headers(&[
            ("prefer", "return=minimal"),
            ("prefer", "respond-async")
        ])));
        for value in [
            "",
            "respond",
            "respond-async-2",
            "return=respond-async",
            "wait=10",
        ] {
            assert!(!prefers_async(&headers(&[("prefer", value)])), "{value}");
        }
        assert!(!prefers_async(&HeaderMap::new()));
    }

    #[test]
    fn wait_is_accepted_up_to_its_limit() {
        let wait = |text: &str| {
            let query = format!("wait={text}");
            parse_wait(&Query::parse(Some(&query), &["wait"]).unwrap()).map(|wait| wait.as_millis())
        };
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
        assert_eq!(
            parse_wait(&Query::parse(None, &["wait"]).unwrap()).unwrap(),
            Duration::ZERO
        );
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
