//! The spans of requests, for all protocols.

use axum::http::{HeaderMap, HeaderValue};
use futures::FutureExt as _;
use oprc_telemetry::trace::{KeyValue, Span, TRACEPARENT, TRACESTATE, TraceParent};
use oprc_types::error::Code;

use crate::error::{Result, public};

/// Starts the span of a request with these headers, if it is sampled.
pub(crate) fn server_span(headers: &HeaderMap, name: impl FnOnce() -> String) -> Span {
    let values = |name| headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let parent = TraceParent::parse(values(TRACEPARENT), values(TRACESTATE));
    sampled_span(parent, name)
}

/// Starts the span of a request on a WebSocket, if it is sampled. It is no child of the handshake,
/// whose trace would last as long as the socket.
pub(crate) fn socket_span(parent: TraceParent, request: &'static str) -> Span {
    let span = sampled_span(parent, || format!("ws {request}"));
    span.set(|| {
        [
            KeyValue::new("rpc.system", "websocket"),
            KeyValue::new("rpc.method", request),
        ]
    });
    span
}

/// Starts a span below `parent`, or the first one of a trace, if it is sampled.
pub(crate) fn sampled_span(parent: TraceParent, name: impl FnOnce() -> String) -> Span {
    parent.sample().map_or_else(Span::default, |sampled| {
        Span::server(sampled, || name().into())
    })
}

/// Runs `work` within `span`, and ends the span with its result.
pub(crate) fn traced<T>(
    span: Span,
    work: impl Future<Output = Result<T>>,
) -> impl Future<Output = Result<T>> {
    // not `async`, because that future would contain `work` twice
    span.within(work).inspect(move |result| {
        if let Err(error) = result {
            record_error(&span, public(error.problem().kind()));
        }
        span.end();
    })
}

/// Sets the error type of a span. Only errors of the server mark the span as failed (OpenTelemetry
/// HTTP conventions).
pub(crate) fn record_error(span: &Span, code: Code) {
    if code.http_status() >= 500 {
        span.fail_as(code.as_str());
    } else {
        span.set(|| [KeyValue::new("error.type", code.as_str())]);
    }
}
