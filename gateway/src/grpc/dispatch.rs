//! Dispatches gRPC requests to their services.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, Uri, Version};
use oprc_types::error::{Code, Execution};
use oprc_types::limits::REQUEST_BYTES_MAX;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;

use super::events::Events;
use super::invocations::Invocations;
use super::message_check::check_request;
use super::objects::Objects;
use super::pb::event_service_server::{self, EventServiceServer};
use super::pb::invocation_service_server::{self, InvocationServiceServer};
use super::pb::object_service_server::{self, ObjectServiceServer};
use super::{health, reflection, request_parsing, status};
use crate::admission::RequestKind;
use crate::http::api_error::ApiError;
use crate::http::client_address::{ClientSource, ConnectionEnds};
use crate::http::connection_places::PlaceClaim;
use crate::http::csrf_protection;
use crate::http::request::body::{RequestBody, read_to_end};
use crate::http::request::head_memory;
use crate::http::request::incoming_body::IncomingBody;
use crate::http::response::{ApiResponse, rpc};
use crate::metrics::{RequestOutcome, grpc_operation};
use crate::shared_state::GatewayState;

/// Maximum size of a request: the payload, and what its message adds to it.
const MESSAGE_BYTES_MAX: usize = REQUEST_BYTES_MAX + 64 * 1024;

/// Whether the request uses gRPC. The gateway does not support gRPC-Web, whose media types begin in the same
/// way.
pub(crate) fn is_grpc<B>(request: &Request<B>) -> bool {
    let media_type = request
        .headers()
        .get(CONTENT_TYPE)
        .map(HeaderValue::as_bytes);
    let suffix = media_type.and_then(|media_type| media_type.strip_prefix(b"application/grpc"));
    request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && suffix.is_some_and(|suffix| matches!(suffix.first(), None | Some(b'+' | b';')))
}

/// Handles one gRPC request.
pub(crate) async fn handle_request(
    state: &Arc<GatewayState>,
    ends: &ConnectionEnds,
    request: Request<IncomingBody>,
) -> ApiResponse {
    let (parts, body) = request.into_parts();
    let bytes_per_s_min = state.config.bytes_per_s_min;
    let source = state.config.trusted_proxies.source(ends, &parts.headers);
    let body = RequestBody::new(body, &parts, source, &state.body_discarder, bytes_per_s_min);
    let path = parts.uri.path().to_owned();
    let start = Instant::now();
    let service = path
        .strip_prefix('/')
        .and_then(|path| path.split_once('/'))
        .map_or("", |(name, _)| name);
    let mut caller_name = None;
    let handled = AssertUnwindSafe(dispatch(
        state,
        service,
        source,
        parts,
        body,
        &mut caller_name,
    ))
    .catch_unwind()
    .await;
    let result = handled.unwrap_or_else(|_| {
        let error = ApiError::new(Code::Internal, "the gateway panicked on this request");
        Err(status::from_error(
            error.execution(Execution::Unknown).on("call", &path),
        ))
    });
    // health and reflection streams have no end of their own
    let shutdown = service.starts_with("grpc.").then(|| state.shutdown.clone());
    let mut response = result.unwrap_or_else(Status::into_http);
    status::shorten_message(response.headers_mut());
    // the headers contain the status only if the call failed without a response message
    let code = response
        .headers()
        .get("grpc-status")
        .map_or(Some(0), |status| status.to_str().ok()?.parse().ok());
    if code == Some(tonic::Code::PermissionDenied as usize)
        && let Some(caller) = &caller_name
        && let Some(status) = Status::from_header_map(response.headers())
    {
        let reason = format!("call {path}: {}", status.message());
        state.rejections.denied(caller, source.address, &reason);
    }
    let outcome = RequestOutcome::Grpc(code.unwrap_or(usize::MAX));
    state
        .metrics
        .requests
        .record(grpc_operation(&path), outcome, start.elapsed());
    let mut response = rpc(response, shutdown);
    response.body_mut().count_for(caller_name);
    response
}

/// Calls the service. Sets `caller_name` once it is known.
async fn dispatch(
    state: &Arc<GatewayState>,
    service: &str,
    source: ClientSource,
    parts: Parts,
    body: RequestBody,
    caller_name: &mut Option<Arc<str>>,
) -> Result<Response<Body>, Status> {
    csrf_protection::check(&state.config, &parts)
        .map_err(|error| status::from_error(error.on("call", parts.uri.path())))?;
    match service {
        invocation_service_server::SERVICE_NAME
        | object_service_server::SERVICE_NAME
        | event_service_server::SERVICE_NAME => {
            let path = parts.uri.path().to_owned();
            let result = admit_and_call(state, service, source, parts, body, caller_name).await;
            result.map_err(|error| status::from_error(error.on("call", path)))
        }
        // not subject to admission control, so that it also works under overload
        "grpc.health.v1.Health" => {
            health::handle_request(state, source, without_head(parts, body)).await
        }
        _ if service.starts_with("grpc.reflection.") => {
            reflection::handle_request(state, service, source, without_head(parts, body)).await
        }
        _ => Err(status::unknown_service()),
    }
}

/// A request with only a copy of the path, for the services without credentials. They wait for their messages, and must not keep
/// the head meanwhile: with HPACK, a few bytes of a client stand for a large one.
fn without_head(parts: Parts, body: RequestBody) -> Request<Body> {
    let Parts { method, uri, .. } = parts;
    let mut request = Request::new(Body::new(body));
    *request.method_mut() = method;
    *request.uri_mut() = Uri::try_from(uri.path()).unwrap_or_default();
    request
}

/// Calls one of oprc's own services. Reads the whole request first, within the limits on time, size and
/// memory.
async fn admit_and_call(
    state: &Arc<GatewayState>,
    service: &str,
    source: ClientSource,
    parts: Parts,
    body: RequestBody,
    caller_name: &mut Option<Arc<str>>,
) -> Result<Response<Body>, ApiError> {
    let deadline = request_parsing::deadline(&parts.headers)?;
    let caller = state.authenticate(&parts.headers, source).await?;
    PlaceClaim::take_for(&parts, &caller)?;
    *caller_name = caller.shared_name();
    // `GetInvocation` may wait for the end of a call
    let is_stream = parts.uri.path().ends_with("/GetInvocation")
        || service == event_service_server::SERVICE_NAME;
    let kind = if is_stream {
        RequestKind::Stream
    } else {
        RequestKind::Call
    };
    state.admission.check_response_memory(kind, caller.name())?;
    let _permit = state
        .admission
        .admit_request(kind, caller.name(), caller.rate_limits())?;
    let _head = head_memory::reserve(&state.admission, caller.name(), &parts)?;
    let body_deadline = Instant::now() + Duration::from_millis(state.config.body_ms);
    let bytes_max = caller.body_bytes_max(MESSAGE_BYTES_MAX);
    let body_deadline = deadline.at.min(body_deadline);
    let body_place = state.admission.admit_body(caller.name())?;
    let body = read_to_end(
        body,
        bytes_max,
        body_deadline,
        &state.admission,
        caller.name(),
    )
    .await?;
    drop(body_place);
    check_request(parts.uri.path(), &body.bytes)?;
    let mut request = Request::from_parts(parts, Full::new(body.bytes.clone()));
    request.extensions_mut().insert(deadline);
    // the key may have been revoked while the body arrived
    let caller = state.authenticator.revalidate(&caller, &state.catalog())?;
    request.extensions_mut().insert(caller);
    let state = state.clone();
    let Ok(response) = match service {
        object_service_server::SERVICE_NAME => {
            let server = ObjectServiceServer::new(Objects(state));
            server
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .call(request)
                .await
        }
        event_service_server::SERVICE_NAME => {
            EventServiceServer::new(Events(state)).call(request).await
        }
        _ => {
            let server = InvocationServiceServer::new(Invocations(state));
            server
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .call(request)
                .await
        }
    };
    Ok(response)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn grpc_is_a_post_over_http2_with_its_media_type() {
        let request = |media_type: &str, version, method: &Method| {
            let request = Request::builder()
                .method(method)
                .version(version)
                .header(CONTENT_TYPE, media_type);
            is_grpc(&request.body(()).unwrap())
        };
        for media_type in [
            "application/grpc",
            "application/grpc+proto",
            "application/grpc;x=y",
        ] {
            assert!(
                request(media_type, Version::HTTP_2, &Method::POST),
                "{media_type}"
            );
            assert!(
                !request(media_type, Version::HTTP_11, &Method::POST),
                "{media_type}"
            );
            assert!(
                !request(media_type, Version::HTTP_2, &Method::GET),
                "{media_type}"
            );
        }
        for media_type in [
            "application/grpc-web",
            "application/grpcx",
            "application/json",
            "",
        ] {
            assert!(
                !request(media_type, Version::HTTP_2, &Method::POST),
                "{media_type}"
            );
        }
    }
}
