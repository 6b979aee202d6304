//! The spans of requests, for all protocols.

use axum::http::{HeaderMap, HeaderValue};
use oprc_telemetry::trace::{KeyValue, Span, TRACEPARENT, TRACESTATE, TraceParent};
use oprc_types::error::Code;

/// Starts the span of a request with these headers, if it is sampled.
pub(crate) fn server_span(headers: &HeaderMap, name: impl FnOnce() -> String) -> Span {
    let values = |name| headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let sampled = TraceParent::parse(values(TRACEPARENT), values(TRACESTATE)).sample();
    sampled.map_or_else(Span::default, |sampled| {
        Span::server(sampled, || name().into())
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
