//! Traces and logs requests: a span for each sampled request, and a line in the log at level `debug`. Both
//! are derived from the head of the request and of the response, so handlers need no tracing code.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request};
use oprc_telemetry::trace;
use oprc_telemetry::trace::{KeyValue, Span};
use oprc_types::error::Code;

use crate::grpc::is_grpc;
use crate::http::api_error::ApiError;
use crate::http::client_address::ConnectionEnds;
use crate::http::dispatch::handle_request;
use crate::http::request::incoming_body::IncomingBody;
use crate::http::response::ApiResponse;
use crate::http::router::{Resource, parse_path};
use crate::shared_state::GatewayState;

const TRACEPARENT: HeaderName = HeaderName::from_static(trace::TRACEPARENT);
const TRACESTATE: HeaderName = HeaderName::from_static(trace::TRACESTATE);
/// Status of a gRPC call that failed before its first message; otherwise it is in the trailers.
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// Longest service or method name; longer ones in a gRPC path are unknown and not traced.
const RPC_NAME_BYTES_MAX: usize = 64;

/// Handles one request, in a span if it is sampled.
pub(crate) async fn handle_traced(
    state: &Arc<GatewayState>,
    ends: &ConnectionEnds,
    request: Request<IncomingBody>,
) -> ApiResponse {
    let (span, labels) = match begin_span(&request) {
        Some((span, labels)) => (span, Some(labels)),
        None if tracing::enabled!(tracing::Level::DEBUG) => {
            (Span::default(), RequestLabels::of(&request))
        }
        // boxed, because the future is large and moves into several others
        None => return Box::pin(handle_request(state, ends, request)).await,
    };
    Box::pin(handle_in_span(state, ends, request, span, labels)).await
}

/// Runs the handler of a query on the mesh, in a span if it is sampled. `headers` are the attributes of the
/// query.
///
/// # Errors
/// The errors of `handler`.
pub(crate) async fn trace_query<T>(
    headers: &HeaderMap,
    operation: &'static str,
    handler: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let Some(sampled) = incoming_context(headers).sample() else {
        return handler.await;
    };
    let span = Span::server(sampled, || format!("oprc/api {operation}").into());
    span.set(|| {
        [
            KeyValue::new("rpc.system", "zenoh"),
            KeyValue::new("rpc.method", operation),
        ]
    });
    let result = span.within(handler).await;
    if let Err(error) = &result {
        record_error(&span, error.problem().kind());
    }
    span.end();
    result
}

/// Sets the error type of a span. Only errors of the server mark the span as failed (OpenTelemetry HTTP
/// conventions).
fn record_error(span: &Span, code: Code) {
    if code.http_status() >= 500 {
        span.fail_as(code.as_str());
    } else {
        span.set(|| [KeyValue::new("error.type", code.as_str())]);
    }
}

/// Name and attributes of a request, with few distinct values.
#[derive(Debug, PartialEq, Eq)]
struct RequestLabels {
    method: Method,
    /// REST: the path with placeholders for identifiers. gRPC: service and method.
    route: Cow<'static, str>,
    is_grpc: bool,
}

impl RequestLabels {
    /// Returns `None` for probes and unknown paths, which are neither traced nor logged.
    fn of<B>(request: &Request<B>) -> Option<Self> {
        let method = request.method().clone();
        let path = request.uri().path();
        if is_grpc(request) {
            let route = grpc_route(path)?.to_owned().into();
            return Some(Self {
                method,
                route,
                is_grpc: true,
            });
        }
        let route = parse_path(path)
            .ok()
            .and_then(|resource| rest_route(&resource))?
            .into();
        Some(Self {
            method,
            route,
            is_grpc: false,
        })
    }

    fn span_name(&self) -> Cow<'static, str> {
        if self.is_grpc {
            self.route.clone()
        } else {
            format!("{} {}", self.method, self.route).into()
        }
    }

    fn set_attributes(&self, span: &Span) {
        if let Some((service, method)) = self.route.split_once('/').filter(|_| self.is_grpc) {
            return span.set(|| {
                [
                    KeyValue::new("rpc.system", "grpc"),
                    KeyValue::new("rpc.service", service.to_owned()),
                    KeyValue::new("rpc.method", method.to_owned()),
                ]
            });
        }
        span.set(|| {
            [
                KeyValue::new("http.request.method", self.method.to_string()),
                KeyValue::new("http.route", self.route.clone()),
                // the actual path contains identifiers, which may be confidential
                KeyValue::new("url.path", self.route.clone()),
            ]
        });
    }
}

/// Starts a span if the request is sampled. The sampling decision comes first, because it is cheap.
fn begin_span<B>(request: &Request<B>) -> Option<(Span, RequestLabels)> {
    let sampled = incoming_context(request.headers()).sample()?;
    let labels = RequestLabels::of(request)?;
    let span = Span::server(sampled, || labels.span_name());
    labels.set_attributes(&span);
    (!span.is_none()).then_some((span, labels))
}

fn incoming_context(headers: &HeaderMap) -> trace::TraceParent {
    let values = |name: HeaderName| headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    trace::TraceParent::parse(values(TRACEPARENT), values(TRACESTATE))
}

async fn handle_in_span(
    state: &Arc<GatewayState>,
    ends: &ConnectionEnds,
    request: Request<IncomingBody>,
    span: Span,
    labels: Option<RequestLabels>,
) -> ApiResponse {
    let start = Instant::now();
    let mut response = span.within(handle_request(state, ends, request)).await;
    let status = response.status().as_u16();
    let code = response.extensions().get::<Code>().copied();
    if labels.as_ref().is_some_and(|labels| labels.is_grpc) {
        let status = response
            .headers()
            .get(GRPC_STATUS)
            .and_then(|value| value.to_str().ok()?.parse().ok());
        let status: i64 = status.unwrap_or(0);
        span.set(|| [KeyValue::new("rpc.grpc.status_code", status)]);
        if status != 0 {
            span.fail_as(code.map_or("grpc", Code::as_str));
        }
    } else {
        span.set(|| {
            [KeyValue::new(
                "http.response.status_code",
                i64::from(status),
            )]
        });
        if let Some(code) = code {
            record_error(&span, code);
        }
    }
    if span.is_recorded()
        && let Some(header) = span
            .traceparent()
            .and_then(|header| HeaderValue::try_from(header).ok())
    {
        response.headers_mut().insert(TRACEPARENT, header);
    }
    span.end();
    if let Some(RequestLabels { method, route, .. }) = &labels {
        let code = code.map(Code::as_str);
        let ms = start.elapsed().as_millis() as u64;
        let trace_id = span.trace_id();
        tracing::debug!(%method, %route, status, code, ms, trace_id, "request handled");
    }
    response
}

/// Returns service and method of a gRPC path, or `None` for unknown services. Health checks and reflection
/// are left out, because machines send them all the time.
fn grpc_route(path: &str) -> Option<&str> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let is_name = |name: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'_';
        (1..=RPC_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
    };
    (service.starts_with("oprc.") && is_name(service) && is_name(method)).then(|| &path[1..])
}

/// Returns the path of a resource with placeholders, as in the OpenAPI document. Probes and the files of the console have none.
const fn rest_route(resource: &Resource) -> Option<&'static str> {
    Some(match resource {
        Resource::Health | Resource::Ready | Resource::Metrics | Resource::Console(..) => {
            return None;
        }
        Resource::Document => "/openapi.json",
        Resource::AuditLog => "/api/v1/audit",
        Resource::Cluster => "/api/v1/cluster",
        Resource::Verify => "/api/v1/cluster/verify",
        Resource::Split => "/api/v1/cluster/split",
        Resource::Merge => "/api/v1/cluster/merge",
        Resource::Backup => "/api/v1/cluster/backup",
        Resource::Archive => "/api/v1/cluster/archive",
        Resource::Node(..) => "/api/v1/cluster/nodes/{node}/{action}",
        Resource::Invoke => "/api/v1/invoke",
        Resource::WebSocket => "/api/v1/ws",
        Resource::Invocation(..) => "/api/v1/invocations/{invocation}",
        Resource::CancelInvocation(..) => "/api/v1/invocations/{invocation}/cancel",
        Resource::Classes => "/api/v1/classes",
        Resource::Class(..) => "/api/v1/classes/{class}",
        Resource::Versions(..) => "/api/v1/classes/{class}/versions",
        Resource::Deployment(..) => "/api/v1/classes/{class}/deployments/{deployment}",
        Resource::Statistics(..) => "/api/v1/classes/{class}/statistics",
        Resource::ClassDocument(..) => "/api/v1/classes/{class}/openapi.json",
        Resource::Config(..) => "/api/v1/classes/{class}/config",
        Resource::Secrets(..) => "/api/v1/classes/{class}/secrets",
        Resource::Suspension(_, None) => "/api/v1/classes/{class}/read-only",
        Resource::Suspension(_, Some(_)) => "/api/v1/classes/{class}/quarantine/{method}",
        Resource::Rollback(..) => "/api/v1/classes/{class}/rollback",
        Resource::Promote(..) => "/api/v1/classes/{class}/promote",
        Resource::Http(..) => "/api/v1/classes/{class}/http/{path}",
        Resource::Logs(..) => "/api/v1/classes/{class}/logs",
        Resource::Calls(_, None, _) => "/api/v1/classes/{class}/inbox",
        Resource::Calls(_, Some(_), _) => "/api/v1/classes/{class}/objects/{id}/{listing}",
        Resource::DeadLetters(..) => "/api/v1/classes/{class}/dead-letters",
        Resource::ChangeDeadLetters(..) => "/api/v1/classes/{class}/dead-letters/{action}",
        Resource::HeldTurns(..) => "/api/v1/classes/{class}/held",
        Resource::HeldTurn(..) => "/api/v1/classes/{class}/held/{id}",
        Resource::ChangeHeldTurn(..) => "/api/v1/classes/{class}/held/{id}/{action}",
        Resource::Function(..) => "/api/v1/classes/{class}/functions/{function}",
        Resource::Objects(..) => "/api/v1/classes/{class}/objects",
        Resource::ObjectCount(..) => "/api/v1/classes/{class}/object-count",
        Resource::Object(..) => "/api/v1/classes/{class}/objects/{id}",
        Resource::Call(..) => "/api/v1/classes/{class}/objects/{id}/invoke/{method}",
        Resource::Fields(..) => "/api/v1/classes/{class}/objects/{id}/fields",
        Resource::Field(..) => "/api/v1/classes/{class}/objects/{id}/fields/{key}",
        Resource::Timers(..) => "/api/v1/classes/{class}/objects/{id}/timers",
        Resource::Timer(..) => "/api/v1/classes/{class}/objects/{id}/timers/{timer}",
        Resource::ObjectEvents(..) => "/api/v1/classes/{class}/objects/{id}/events",
        Resource::ObjectSocket(..) => "/api/v1/classes/{class}/objects/{id}/socket",
        Resource::ClassEvents(..) => "/api/v1/classes/{class}/events",
        Resource::LiveQuery(..) => "/api/v1/classes/{class}/live-query",
        Resource::Keys => "/api/v1/keys",
        Resource::Key(..) => "/api/v1/keys/{name}",
        Resource::RotateKey(..) => "/api/v1/keys/{name}/rotate",
        Resource::ConfirmKey(..) => "/api/v1/keys/{name}/confirm",
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use hyper::Version;
    use hyper::header::CONTENT_TYPE;

    #[test]
    fn rest_route_is_the_path_with_placeholders() {
        for path in [
            "/openapi.json",
            "/api/v1/cluster",
            "/api/v1/cluster/nodes/ab/drain",
            "/api/v1/invoke",
            "/api/v1/invocations/ATEyMzQ1Njc4QwBvAGs",
            "/api/v1/invocations/ATEyMzQ1Njc4QwBvAGs/cancel",
            "/api/v1/classes",
            "/api/v1/classes/A",
            "/api/v1/classes/A/versions",
            "/api/v1/classes/A/statistics",
            "/api/v1/classes/A/config",
            "/api/v1/classes/A/secrets",
            "/api/v1/classes/A/read-only",
            "/api/v1/classes/A/quarantine/m",
            "/api/v1/classes/A/openapi.json",
            "/api/v1/classes/A/rollback",
            "/api/v1/classes/A/promote",
            "/api/v1/classes/A/logs",
            "/api/v1/classes/A/dead-letters",
            "/api/v1/classes/A/dead-letters/retry",
            "/api/v1/classes/A/inbox",
            "/api/v1/classes/A/objects/b/mailbox",
            "/api/v1/classes/A/held",
            "/api/v1/classes/A/held/b",
            "/api/v1/classes/A/held/b/retry",
            "/api/v1/classes/A/functions/f",
            "/api/v1/classes/A/objects",
            "/api/v1/classes/A/objects/b",
            "/api/v1/classes/A/objects/b/invoke/m",
            "/api/v1/classes/A/objects/b/fields",
            "/api/v1/classes/A/objects/b/fields/k",
            "/api/v1/classes/A/objects/b/timers",
            "/api/v1/classes/A/objects/b/timers/k",
            "/api/v1/classes/A/objects/b/events",
            "/api/v1/classes/A/objects/b/socket",
            "/api/v1/classes/A/events",
            "/api/v1/classes/A/live-query",
            "/api/v1/ws",
            "/api/v1/keys",
            "/api/v1/keys/k",
            "/api/v1/keys/k/rotate",
            "/api/v1/keys/k/confirm",
        ] {
            let route = rest_route(&parse_path(path).unwrap()).unwrap();
            assert_eq!(
                path.split('/').count(),
                route.split('/').count(),
                "{path} {route}"
            );
            for (segment, placeholder) in path.split('/').zip(route.split('/')) {
                assert!(
                    segment == placeholder || placeholder.starts_with('{'),
                    "{path} {route}"
                );
            }
        }
        for path in ["/healthz", "/readyz"] {
            assert_eq!(rest_route(&parse_path(path).unwrap()), None);
        }
    }

    #[test]
    fn grpc_route_is_service_and_method() {
        let request = |path: &str| {
            let request = Request::post(path).version(Version::HTTP_2);
            request
                .header(CONTENT_TYPE, "application/grpc")
                .body(())
                .unwrap()
        };
        let labels = RequestLabels::of(&request("/oprc.v1.InvocationService/Invoke")).unwrap();
        assert_eq!(
            (&*labels.span_name(), labels.is_grpc),
            ("oprc.v1.InvocationService/Invoke", true)
        );
        let long = format!("/oprc.v1.X/{}", "y".repeat(65));
        for path in [
            "/grpc.health.v1.Health/Check",
            "/oprc.v1.X",
            "/oprc.v1.X/a-b",
            &long,
            "/oprc.v1.X/",
        ] {
            assert_eq!(RequestLabels::of(&request(path)), None, "{path}");
        }
    }
}
