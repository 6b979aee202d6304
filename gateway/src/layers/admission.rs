//! Checks the form of the request, applies the limits of the caller, reads the body, and applies the limits of the gateway.

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;

use super::request::{check_form, operation};
use crate::context::Context;
use crate::error::Result;
use crate::http::read_to_end;

/// The permits last until the head of the response is ready.
pub(super) async fn admit(request: Request, next: Next) -> Result<Response> {
    let operation = operation(request.extensions())?;
    check_form(&operation, &request)?;
    let (mut parts, mut body) = request.into_parts();
    let context = Context::of(&parts.extensions)?;
    let limits = context.state.limits.clone();
    let slot = limits.admit_caller(&context.caller, operation.load)?;
    let Some(bytes_max) = operation.body_bytes_max else {
        // The handler reads the body, and applies the limits of the gateway when it has it.
        parts.extensions.insert(slot.clone());
        return Ok(next.run(Request::from_parts(parts, body)).await);
    };
    let _memory = if body.is_end_stream() {
        Vec::new()
    } else {
        let (bytes, memory) = read_to_end(context, body, bytes_max).await?;
        operation.authorize_again(context, parts.uri.path())?;
        body = Body::from(bytes);
        memory
    };
    let _permit = limits.admit_load(operation.load)?;
    Ok(next.run(Request::from_parts(parts, body)).await)
}
