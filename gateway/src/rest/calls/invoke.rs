//! Calls of methods and functions over REST. The gateway forwards arguments and results as bytes;
//! the host converts them from and to JSON.

use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::json::parse_document;
use oprc_types::wire::{Consistency, Invoked, PayloadForm};
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};

use super::asynchronous;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::etag::write_condition;
use crate::http::header_parameter::header;
use crate::http::{
    ConsistencyParam, IdempotencyKey, JSON, JsonText, OCTETS, Octets, Prefer, Query,
    WriteCondition, accepted_form, body_form, bytes, json_text, path, prefers_async,
    with_staleness,
};
use crate::logs;
use crate::metrics::Protocol;
use crate::operations::async_calls::InvocationDocument;
use crate::operations::call::{InvocationRequest, MethodAddress};
use crate::operations::call_document::{InvokeDocument, ParsedCall};
use crate::operations::guest_headers::guest_headers;

/// Response header with the object's version after the call.
const VERSION: HeaderName = HeaderName::from_static("oprc-version");
/// Response header of a host that does not lead the object. It names no address: a client tries the
/// next one that it was given.
const LEADER: HeaderName = HeaderName::from_static("oprc-leader");
/// Response header with the version of the class that ran.
const CLASS_VERSION: HeaderName = HeaderName::from_static("oprc-class-version");

/// The headers that a method receives, for the OpenAPI document.
pub(super) struct GuestHeaders;

impl IntoParams for GuestHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let text = "The trace context. The method receives it together with `tracestate`, `baggage`, and all `x-*` headers \
            except credentials.";
        vec![header("traceparent", ".*", text)]
    }
}

/// Call a method of an object
///
/// The body contains the arguments: an object by parameter name, or an array by position. Without
/// arguments the body is optional. If the only parameter is a `list<u8>`, the body may also be raw
/// bytes. The call of a workflow is always asynchronous.
#[utoipa::path(post, path = "/api/v1/classes/{class}/objects/{id}/invoke/{method}", operation_id = "invokeMethod",
    params(ConsistencyParam, WriteCondition, IdempotencyKey, Prefer, GuestHeaders),
    request_body(content((Option<Value> = JSON), (Option<Octets> = OCTETS))),
    responses(
        (status = 200, description = "The result.", content((Value = JSON), (Octets = OCTETS)), headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 204, description = "The method has no result.", headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 202, description = "The asynchronous call is stored durably and will run.", body = InvocationDocument, headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Location"), ("Preference-Applied")))))]
pub(crate) async fn method(
    context: Context,
    Query(consistency): Query<ConsistencyParam>,
    parts: Parts,
    body: Bytes,
) -> Result<Response> {
    serve(&context, &parts, body, consistency.get()).await
}

/// Call a function
///
/// The body contains the arguments, as for a method.
#[utoipa::path(post, path = "/api/v1/classes/{class}/functions/{function}", operation_id = "invokeFunction",
    params(IdempotencyKey, Prefer, GuestHeaders),
    request_body(content((Option<Value> = JSON), (Option<Octets> = OCTETS))),
    responses(
        (status = 200, description = "The result.", content((Value = JSON), (Octets = OCTETS)), headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 204, description = "The method has no result.", headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 202, description = "The asynchronous call is stored durably and will run.", body = InvocationDocument, headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Location"), ("Preference-Applied")))))]
pub(crate) async fn function(context: Context, parts: Parts, body: Bytes) -> Result<Response> {
    serve(&context, &parts, body, None).await
}

/// The class, the object and the method in the path of [`method`] or [`function`], not yet decoded.
fn segments(path: &str) -> Option<(&str, Option<&str>, &str)> {
    let (class, rest) = path.strip_prefix("/api/v1/classes/")?.split_once('/')?;
    if let Some(function) = rest.strip_prefix("functions/") {
        return Some((class, None, function));
    }
    let (object, rest) = rest.strip_prefix("objects/")?.split_once('/')?;
    Some((class, Some(object), rest.strip_prefix("invoke/")?))
}

/// The route of [`method`] or [`function`], if `path` matches it. Paths with empty segments are
/// left to the router.
pub(crate) fn route_of(path: &str) -> Option<&'static str> {
    match segments(path)? {
        ("", ..) | (_, Some(""), _) | (.., "") => None,
        (.., method) if method.contains('/') => None,
        (_, Some(_), _) => Some("/api/v1/classes/{class}/objects/{id}/invoke/{method}"),
        (_, None, _) => Some("/api/v1/classes/{class}/functions/{function}"),
    }
}

/// Serves a request of [`method`] or [`function`].
pub(crate) async fn serve(
    context: &Context,
    parts: &Parts,
    body: Bytes,
    consistency: Option<Consistency>,
) -> Result<Response> {
    let (class, object, method) = segments(parts.uri.path()).unwrap_or_default();
    let class = path::parse(class)?;
    let object = object.map(path::parse).transpose()?;
    let address = MethodAddress {
        class: &class,
        object: object.as_ref(),
        method: &path::parse(method)?,
    };
    let payload = payload(&parts.headers, body)?;
    let mut response = run(context, address, &parts.headers, payload, consistency).await?;
    if let Some(object) = &object
        && context.state.mesh.is_led_elsewhere(&class, object)
    {
        response
            .headers_mut()
            .insert(LEADER, HeaderValue::from_static("elsewhere"));
    }
    Ok(response)
}

/// Call a method or function that the body names
#[utoipa::path(post, path = "/api/v1/invoke", operation_id = "invoke",
    params(ConsistencyParam, WriteCondition, IdempotencyKey, Prefer, GuestHeaders),
    request_body = InvokeDocument,
    responses(
        (status = 200, description = "The result.", content((Value = JSON), (Octets = OCTETS)), headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 204, description = "The method has no result.", headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Oprc-Version"), ("Oprc-Class-Version"), ("Oprc-Stale-Ms"))),
        (status = 202, description = "The asynchronous call is stored durably and will run.", body = InvocationDocument, headers(
            ("Oprc-Invocation-Id"), ("Idempotency-Replayed"), ("Location"), ("Preference-Applied")))))]
pub(crate) async fn from_body(
    context: Context,
    Query(consistency): Query<ConsistencyParam>,
    headers: HeaderMap,
    JsonText(text): JsonText,
) -> Result<Response> {
    let document: InvokeDocument<'_> = parse_document(&text, "payload").map_err(|error| {
        let hint = r#"send {"class": ..., "object": ..., "method": ..., "payload": ...}; object and payload are optional"#;
        ApiError::invalid(format!("invalid request body: {error}")).hint(hint).on("invoke", "invoke")
    })?;
    let call = ParsedCall::new(&document)?;
    let address = call.address();
    let result = async {
        address.check_consistency(consistency.get())?;
        context.check(Permission::InClass(Action::Call, &call.class))?;
        let payload = (call.payload.clone(), PayloadForm::Json);
        run(&context, address, &headers, payload, consistency.get()).await
    };
    result.await.map_err(|error| error.on("invoke", address))
}

/// The arguments in a body, and their form.
fn payload(headers: &HeaderMap, body: Bytes) -> Result<(Bytes, PayloadForm)> {
    Ok(match body_form(headers)? {
        PayloadForm::Json => (json_text(headers, &body)?, PayloadForm::Json),
        PayloadForm::Raw => (body, PayloadForm::Raw),
    })
}

async fn run(
    context: &Context,
    address: MethodAddress<'_>,
    headers: &HeaderMap,
    (payload, form): (Bytes, PayloadForm),
    consistency: Option<Consistency>,
) -> Result<Response> {
    let request = InvocationRequest {
        address,
        payload,
        form,
        accept: accepted_form(headers),
        id: IdempotencyKey::from_headers(headers, context.caller.name())?,
        context,
        headers: guest_headers(headers)?,
        protocol: Protocol::Rest,
    };
    if headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH) {
        return Box::pin(run_conditional(request, headers, consistency)).await;
    }
    if !prefers_async(headers) {
        match request.run_unless_workflow(consistency).await {
            Ok(Some(invoked)) => return respond(invoked, request.id),
            Ok(None) => {}
            Err(error) => {
                let MethodAddress { class, object, .. } = address;
                return Err(Box::pin(logs::add_output(context, class, object, error)).await);
            }
        }
    }
    if consistency == Some(Consistency::Stale) {
        let error = ApiError::invalid("an asynchronous call cannot be stale");
        return Err(error.hint("omit the parameter consistency"));
    }
    // boxed, like the error above, to keep the future of the common call small
    Box::pin(asynchronous::respond_accepted(request)).await
}

/// Runs a call with `If-Match` or `If-None-Match`. The host checks them before `authorize`, and a
/// refusal tells the version of the object. So the caller must be allowed to read the object.
async fn run_conditional(
    request: InvocationRequest<'_>,
    headers: &HeaderMap,
    consistency: Option<Consistency>,
) -> Result<Response> {
    let context = request.context;
    let MethodAddress { class, object, .. } = request.address;
    context.check(Permission::InClass(Action::Read, class))?;
    if prefers_async(headers) {
        let error = ApiError::invalid("an asynchronous call cannot have a precondition");
        return Err(error.hint("omit If-Match and If-None-Match"));
    }
    let precondition = write_condition(context, headers).await?.unwrap_or_default();
    match request.run_if(precondition, consistency).await {
        Ok(invoked) => respond(invoked, request.id),
        Err(error) => Err(logs::add_output(context, class, object, error).await),
    }
}

/// 200 with the result as the body, or 204 for a method without a result.
pub(super) fn respond(invoked: Invoked, id: IdempotencyKey) -> Result<Response> {
    let content_type = if invoked.form() == PayloadForm::Raw {
        OCTETS
    } else {
        JSON
    };
    let mut response = match invoked.payload {
        Some(payload) => bytes(content_type, payload),
        None => StatusCode::NO_CONTENT.into_response(),
    };
    for (name, version) in [
        (VERSION, invoked.version),
        (CLASS_VERSION, invoked.class_version),
    ] {
        if let Some(version) = version {
            response.headers_mut().insert(name, version.into());
        }
    }
    id.add_headers(with_staleness(response, invoked.stale_ms), invoked.replayed)
}
