//! Names and attributes of the spans of turns.

use std::borrow::Cow;

use oprc_odgm::{MessageKind, OutgoingMessage};
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::id::PartitionId;

/// The span name of a method's or function's run.
pub(crate) fn run_name(class: &str, method: &str) -> Cow<'static, str> {
    format!("turn {class}/{method}").into()
}

/// Sets the attributes that say what a span runs. Empty ones are left out.
pub(crate) fn describe(
    span: &Span,
    class: &str,
    object: Option<&str>,
    method: &str,
    invocation: &str,
) {
    span.set(|| [KeyValue::new("oprc.class", class.to_owned())]);
    if let Some(object) = object {
        span.set(|| [KeyValue::new("oprc.object", object.to_owned())]);
    }
    for (key, value) in [("oprc.method", method), ("oprc.invocation", invocation)] {
        if !value.is_empty() {
            span.set(|| [KeyValue::new(key, value.to_owned())]);
        }
    }
}

/// The attribute for a partition.
pub(crate) fn partition(id: PartitionId) -> KeyValue {
    KeyValue::new("oprc.partition", id.0.cast_signed())
}

/// Stores the current span in messages, so that their delivery belongs to its trace.
pub(crate) fn mark_messages(messages: &mut [OutgoingMessage]) {
    let sender = Span::current().traceparent().unwrap_or_default();
    for outgoing in messages {
        let message = &mut outgoing.message;
        if outgoing.due_ms > 0 && message.kind() == MessageKind::Workflow {
            // Each run of a delayed message begins a trace. That of a workflow begins here, so that
            // all its turns share it.
            let name = || format!("timer {}/{}", message.class, message.method).into();
            let root = Span::current().linked_span(SpanKind::Producer, name);
            message.traceparent = root.traceparent().unwrap_or_default();
            root.end();
        } else {
            message.traceparent.clone_from(&sender);
            message.delayed = outgoing.due_ms > 0;
        }
    }
}
