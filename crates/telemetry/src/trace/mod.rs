//! Traces: spans and their context, within a process and across processes (W3C Trace Context,
//! OpenTelemetry).
//!
//! The gateway decides whether a call is traced ([`TraceParent::sample`]), and all other processes
//! follow. The current span is stored in a task-local variable ([`Span::within`],
//! [`in_current_span`]) and sent with each request over the mesh. A call that is not traced only
//! costs a look at this variable.
//!
//! This crate does not export spans. The process installs a tracer for that ([`install`]). Without
//! one, it creates no spans and passes the received context on.

mod context;
mod span;

pub use opentelemetry::KeyValue;
pub use opentelemetry::trace::SpanKind;

pub use context::TraceParent;
pub use span::{SampledRequest, Span, in_current_span, install};

/// The header with the ids of the trace and the span.
pub const TRACEPARENT: &str = "traceparent";
/// The header with data of tracing systems.
pub const TRACESTATE: &str = "tracestate";

/// The `traceparent` header for a request of the current span; `None` if it is not traced.
pub fn traceparent() -> Option<String> {
    Span::current().traceparent()
}
