//! The outermost layer. It traces, logs and counts a request, and renders its error.

use std::time::Instant;

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, Method, Uri};
use axum::response::Response;
use oprc_telemetry::metrics::OVERFLOW;
use oprc_telemetry::trace::{KeyValue, Span};
use oprc_types::error::Code;
use oprc_types::text::truncated;

use super::event_source::{ended_stream, is_event_source, is_transient};
use crate::error::{ApiError, public};
use crate::grpc;
use crate::http::operation::{Operation, SHOWN_BYTES_MAX};
use crate::limits::Load;
use crate::log_budget::log_if_internal;
use crate::metrics::Protocol;
use crate::spans::{record_error, server_span};
use crate::state::GatewayState;

const TRACEPARENT: HeaderName = HeaderName::from_static(oprc_telemetry::trace::TRACEPARENT);

/// A request in progress.
pub(super) struct Observation<'a> {
    operation: Option<&'a Operation>,
    pub(super) span: Span,
    start: Instant,
    is_grpc: bool,
    is_event_source: bool,
    method: Method,
    uri: Uri,
}

impl<'a> Observation<'a> {
    pub(super) fn begin(operation: Option<&'a Operation>, request: &Request) -> Self {
        let span = traced(operation).map(|operation| begin_span(request, operation));
        Self {
            operation,
            span: span.unwrap_or_default(),
            start: Instant::now(),
            is_grpc: grpc::is_grpc(request),
            is_event_source: is_event_source(request),
            method: request.method().clone(),
            uri: request.uri().clone(),
        }
    }

    pub(super) fn end(&self, state: &GatewayState, mut response: Response) -> Response {
        let operation = self.operation;
        let is_grpc = self.is_grpc;
        let elapsed = self.start.elapsed();
        let method = &self.method;
        let uri = &self.uri;
        let span = &self.span;
        let error = response.extensions_mut().remove::<ApiError>();
        let code = error.as_ref().map(|error| error.problem().kind());
        if let Some(error) = error {
            let path = truncated(uri.path(), SHOWN_BYTES_MAX);
            let error = match operation {
                _ if is_grpc => error.on("call", path),
                Some(operation) => error.on(operation.name, operation.subject(uri.path())),
                // HEAD and GET must return the same head
                None if method == Method::HEAD => error.on("GET", path),
                None => error.on(method.as_str(), path),
            };
            self.render(error, &mut response);
        }

        let (protocol, outcome) = if is_grpc {
            (Protocol::Grpc, grpc::status_name(response.headers()))
        } else {
            (Protocol::Rest, code.map_or("ok", Code::as_str))
        };
        let name = operation.map_or(OVERFLOW, |operation| operation.name);
        state
            .metrics
            .record_request(name, protocol, outcome, elapsed);
        if let Some(operation) = traced(operation) {
            let code = code.map(public);
            end_span(span, is_grpc, code, &mut response);
            let route = operation.span_route();
            let status = response.status().as_u16();
            let code = code.map(Code::as_str);
            let ms = elapsed.as_millis() as u64;
            tracing::debug!(%method, %route, status, code, ms, trace_id = span.trace_id(), "request handled");
        }
        response
    }

    /// Turns the response that has carried `error` into its document, its gRPC status, or the end
    /// of an event stream. The headers of the inner layers stay.
    fn render(&self, error: ApiError, response: &mut Response) {
        let mut rendered = if self.is_event_source
            && is_transient(response.status())
            && let Some(operation) = traced(self.operation)
        {
            ended_stream(&error, operation)
        } else if !self.is_grpc {
            log_if_internal(error.problem());
            error.into_problem_response()
        } else if self.operation.is_none() && error.problem().kind() == Code::NotFound {
            tonic::Status::unimplemented("the gateway has no method of this name").into_http()
        } else {
            grpc::status_of(error).into_http()
        };
        rendered
            .headers_mut()
            .extend(std::mem::take(response.headers_mut()));
        *response = rendered;
    }
}

/// Probes and unknown paths are neither traced nor logged.
fn traced(operation: Option<&Operation>) -> Option<&Operation> {
    operation.filter(|operation| operation.load != Load::Probe)
}

/// Starts a span if the request is sampled. It has the route, because the path contains
/// identifiers, which may be confidential.
fn begin_span(request: &Request, operation: &Operation) -> Span {
    let method = request.method();
    let route = operation.span_route();
    let name = || {
        if operation.is_grpc() {
            route.to_owned()
        } else {
            format!("{method} {route}")
        }
    };
    let span = server_span(request.headers(), name);
    span.set(
        || match route.split_once('/').filter(|_| operation.is_grpc()) {
            Some((service, method)) => [
                KeyValue::new("rpc.system", "grpc"),
                KeyValue::new("rpc.service", service.to_owned()),
                KeyValue::new("rpc.method", method.to_owned()),
            ],
            None => [
                KeyValue::new("http.request.method", method.to_string()),
                KeyValue::new("http.route", route.to_owned()),
                KeyValue::new("url.path", route.to_owned()),
            ],
        },
    );
    span
}

/// Records the outcome, and tells the client the span.
fn end_span(span: &Span, is_grpc: bool, code: Option<Code>, response: &mut Response) {
    if is_grpc {
        let status = grpc::status_code(response.headers());
        span.set(|| [KeyValue::new("rpc.grpc.status_code", status as i64)]);
        if status != tonic::Code::Ok {
            span.fail_as(code.map_or("grpc", Code::as_str));
        }
    } else {
        let status = i64::from(response.status().as_u16());
        span.set(|| [KeyValue::new("http.response.status_code", status)]);
        if let Some(code) = code {
            record_error(span, code);
        }
    }
    if span.is_recorded()
        && let Some(Ok(header)) = span.traceparent().map(HeaderValue::try_from)
    {
        response.headers_mut().insert(TRACEPARENT, header);
    }
    span.end();
}
