//! Asynchronous calls: a call with `Prefer: respond-async` (RFC 7240) returns an id, and `GET
//! /invocations/{id}` returns the state and the result.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use oprc_types::access::Action;
use oprc_types::error::excerpt;
use oprc_types::limits::INVOCATION_WAIT_MS_MAX;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, INVOCATION_ID, Result};
use crate::http::{Json, Path, Query, accepted, header_value};
use crate::operations::async_calls::{
    InvocationDocument, cancel_call, submit, wait_until_finished,
};
use crate::operations::async_id::AsyncInvocationId;
use crate::operations::call::InvocationRequest;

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
}
