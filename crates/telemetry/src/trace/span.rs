//! Spans. A [`Span`] may be one of this process, the context of one in another process, or empty.
//! Callers treat all alike.
//!
//! Clients and guests control names, attributes and events, and no quota counts their memory. So
//! all of them are limited here.

use std::borrow::Cow;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use opentelemetry::global::{BoxedSpan, BoxedTracer};
use opentelemetry::trace::{
    Link, Span as _, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt as _, Tracer as _,
};
use opentelemetry::{Context, KeyValue, Value};
use parking_lot::Mutex;
use tokio::task::futures::TaskLocalFuture;

use super::context;
use super::context::TraceParent;
use oprc_types::error::Problem;
use oprc_types::wire;

/// A longer name or attribute of a span is truncated.
const TEXT_BYTES_MAX: usize = 1024;
/// The text in all events of a span. The SDK limits their number.
const EVENT_TEXT_BYTES_MAX: usize = 32 * 1024;

/// The tracer of this process. Without one, no spans are created.
static TRACER: OnceLock<InstalledTracer> = OnceLock::new();

tokio::task_local! {
    static CURRENT: Span;
}

struct InstalledTracer {
    tracer: BoxedTracer,
    /// The fraction of the calls that start here to trace, from 0 to 1.
    sample_ratio: f64,
}

/// Installs the tracer of this process, and the fraction of new traces to record, from 0 to 1.
/// Later calls have no effect.
pub fn install(tracer: BoxedTracer, sample_ratio: f64) {
    let _ = TRACER.set(InstalledTracer {
        tracer,
        sample_ratio,
    });
}

/// A span, a remote span's context, or nothing. Clones refer to the same span. It ends with
/// [`Span::end`] or when its last clone is dropped.
#[derive(Clone, Default)]
pub struct Span(Option<Arc<SpanData>>);

struct SpanData {
    context: SpanContext,
    /// `None` for a span of another process.
    recorder: Option<Mutex<BoxedSpan>>,
    /// The text in all events, including dropped ones.
    event_text_bytes: AtomicUsize,
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Span").field(&self.traceparent()).finish()
    }
}

impl Span {
    /// The span of this task; empty if the task is not traced.
    pub fn current() -> Self {
        CURRENT.try_with(Clone::clone).unwrap_or_default()
    }

    fn remote(context: SpanContext) -> Self {
        Self(Some(Arc::new(SpanData {
            context,
            recorder: None,
            event_text_bytes: AtomicUsize::new(0),
        })))
    }

    /// The context of a stored `traceparent`.
    pub fn from_traceparent(traceparent: &str) -> Self {
        match TraceParent::from_traceparent(traceparent) {
            TraceParent::Sampled(context) => Self::remote(context),
            TraceParent::Absent | TraceParent::Unsampled => Self::default(),
        }
    }

    /// The span of a client's request: a child of the client's span, or the first one of a new
    /// trace.
    pub fn server(request: SampledRequest, name: impl FnOnce() -> Cow<'static, str>) -> Self {
        if let Some(parent) = request.0 {
            return parent.child(SpanKind::Server, name);
        }
        let Some(tracer) = TRACER.get() else {
            return Self::default();
        };
        tracer.span(
            SpanBuilder::from_name(name()).with_kind(SpanKind::Server),
            None,
        )
    }

    /// Creates a child of this span; empty if this span is empty. Without a tracer, it has the
    /// context of this span.
    #[must_use]
    pub fn child(&self, kind: SpanKind, name: impl FnOnce() -> Cow<'static, str>) -> Self {
        let Some(parent) = &self.0 else {
            return Self::default();
        };
        let Some(tracer) = TRACER.get() else {
            return self.clone();
        };
        tracer.span(
            SpanBuilder::from_name(name()).with_kind(kind),
            Some(&parent.context),
        )
    }

    /// Creates the first span of a new trace, with a link to this one, for work that runs much
    /// later. Empty if this span is empty.
    #[must_use]
    pub fn linked_span(&self, kind: SpanKind, name: impl FnOnce() -> Cow<'static, str>) -> Self {
        let Some(context) = self.context() else {
            return Self::default();
        };
        let Some(tracer) = TRACER.get() else {
            return Self::default();
        };
        let links = vec![Link::with_context(context.clone())];
        tracer.span(
            SpanBuilder::from_name(name())
                .with_kind(kind)
                .with_links(links),
            None,
        )
    }

    /// Whether the span is empty.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// Whether this process records the span.
    pub fn is_recorded(&self) -> bool {
        self.recorder().is_some()
    }

    fn recorder(&self) -> Option<&Mutex<BoxedSpan>> {
        self.0.as_ref()?.recorder.as_ref()
    }

    fn context(&self) -> Option<&SpanContext> {
        self.0.as_ref().map(|node| &node.context)
    }

    /// The context as a `traceparent` header.
    pub fn traceparent(&self) -> Option<String> {
        self.context().map(context::traceparent)
    }

    /// The context's `tracestate` header; `None` if it has no content.
    pub fn tracestate(&self) -> Option<String> {
        self.context()
            .map(|context| context.trace_state().header())
            .filter(|state| !state.is_empty())
    }

    /// The trace id as 32 hexadecimal digits.
    pub fn trace_id(&self) -> Option<String> {
        self.context()
            .map(|context| format!("{:032x}", context.trace_id()))
    }

    /// The span id as 16 hexadecimal digits.
    pub fn span_id(&self) -> Option<String> {
        self.context()
            .map(|context| format!("{:016x}", context.span_id()))
    }

    /// The context as a field of a mesh request.
    pub fn to_wire(&self) -> Option<wire::Trace> {
        self.context().map(context::to_wire)
    }

    /// The context of a mesh request.
    pub fn from_wire(trace: Option<&wire::Trace>) -> Self {
        trace
            .and_then(context::from_wire)
            .map(Self::remote)
            .unwrap_or_default()
    }

    /// Adds attributes. They are only created if the span is recorded. Long texts are truncated.
    pub fn set<const N: usize>(&self, attributes: impl FnOnce() -> [KeyValue; N]) {
        if let Some(recorder) = self.recorder() {
            let mut attributes = attributes();
            for KeyValue { value, .. } in &mut attributes {
                if let Some(text) = truncated(text_of(value)) {
                    *value = text.into();
                }
            }
            recorder.lock().set_attributes(attributes);
        }
    }

    /// Adds an event, unless the events of the span then have too much text.
    pub fn event<const N: usize>(
        &self,
        name: &'static str,
        attributes: impl FnOnce() -> [KeyValue; N],
    ) {
        let Some((data, recorder)) = self.0.as_ref().zip(self.recorder()) else {
            return;
        };
        let attributes = attributes();
        let texts = attributes.iter().map(|pair| text_of(&pair.value));
        let bytes = texts.map(str::len).sum();
        let earlier = data.event_text_bytes.fetch_add(bytes, Ordering::Relaxed);
        if earlier + bytes <= EVENT_TEXT_BYTES_MAX {
            recorder.lock().add_event(name, attributes.into());
        }
    }

    /// Marks the span as failed with `problem`.
    pub fn fail(&self, problem: &Problem) {
        self.fail_as(problem.kind().as_str());
    }

    /// Marks the span as failed with an error code.
    pub fn fail_as(&self, code: &'static str) {
        if let Some(recorder) = self.recorder() {
            let mut span = recorder.lock();
            span.set_attribute(KeyValue::new("error.type", code));
            span.set_status(Status::error(code));
        }
    }

    /// Ends the span, even if clones of it exist.
    pub fn end(&self) {
        if let Some(recorder) = self.recorder() {
            recorder.lock().end();
        }
    }

    /// Makes this the current span while `work` runs.
    pub fn within<F: Future>(&self, work: F) -> TaskLocalFuture<Self, F> {
        CURRENT.scope(self.clone(), work)
    }

    /// Runs `work` within this span, and ends the span with its result.
    ///
    /// # Errors
    /// Those of `work`.
    pub async fn run<T>(self, work: BoxFuture<'_, Result<T, Problem>>) -> Result<T, Problem> {
        let result = self.within(work).await;
        if let Err(problem) = &result {
            self.fail(problem);
        }
        self.end();
        result
    }
}

/// A client's request that is traced: as part of the client's trace, or as the start of a new one.
pub struct SampledRequest(Option<Span>);

impl TraceParent {
    /// Decides whether to trace a request: like the trace that it belongs to, otherwise at random.
    pub fn sample(self) -> Option<SampledRequest> {
        match self {
            Self::Unsampled => None,
            Self::Sampled(context) => Some(SampledRequest(Some(Span::remote(context)))),
            Self::Absent => {
                let tracer = TRACER.get()?;
                (rand::random::<f64>() < tracer.sample_ratio).then_some(SampledRequest(None))
            }
        }
    }
}

impl InstalledTracer {
    fn span(&self, mut builder: SpanBuilder, parent: Option<&SpanContext>) -> Span {
        if let Some(name) = truncated(&builder.name) {
            builder.name = name.into();
        }
        let parent_context = match parent {
            Some(parent) => Context::new().with_remote_span_context(parent.clone()),
            None => Context::new(),
        };
        let span = self.tracer.build_with_context(builder, &parent_context);
        let context = span.span_context().clone();
        if context.is_sampled() {
            return Span(Some(Arc::new(SpanData {
                context,
                recorder: Some(Mutex::new(span)),
                event_text_bytes: AtomicUsize::new(0),
            })));
        }
        // the tracer was shut down
        parent.cloned().map(Span::remote).unwrap_or_default()
    }
}

/// The text of an attribute; empty for a value of another type.
fn text_of(value: &Value) -> &str {
    match value {
        Value::String(text) => text.as_str(),
        _ => "",
    }
}

/// Returns the beginning of a text that is too long. It is a copy, so that the memory of the rest
/// is freed.
fn truncated(text: &str) -> Option<String> {
    (text.len() > TEXT_BYTES_MAX).then(|| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into())
}

/// Runs `work`, usually in a task of its own, within the span that is current here.
pub fn in_current_span<F: Future>(work: F) -> TaskLocalFuture<Span, F> {
    Span::current().within(work)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote_span() -> Span {
        let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        Span::from_traceparent(header)
    }

    // no test here installs a tracer, so they show a process without one

    #[tokio::test]
    async fn process_without_tracer_passes_the_context_on() {
        let never = || -> Cow<'static, str> { panic!("no span is created") };
        assert!(
            TraceParent::Absent.sample().is_none() && TraceParent::Unsampled.sample().is_none()
        );
        let request = SampledRequest(Some(remote_span()));
        let span = Span::server(request, never).child(SpanKind::Internal, never);
        assert_eq!(
            (span.traceparent(), span.is_recorded()),
            (remote_span().traceparent(), false)
        );
        assert!(span.linked_span(SpanKind::Internal, never).is_none());
        span.set::<1>(|| panic!("the span is not recorded"));
        span.event::<1>("x", || panic!("the span is not recorded"));
    }

    #[test]
    fn context_survives_round_trip_over_the_mesh() {
        let span = remote_span();
        assert_eq!(
            span.trace_id().as_deref(),
            Some("4bf92f3577b34da6a3ce929d0e0e4736")
        );
        assert_eq!(
            (span.span_id().as_deref(), span.tracestate()),
            (Some("00f067aa0ba902b7"), None)
        );
        assert_eq!(
            Span::from_wire(span.to_wire().as_ref()).traceparent(),
            span.traceparent()
        );
        assert!(Span::from_wire(None).is_none() && Span::default().to_wire().is_none());
        assert!(Span::from_traceparent("").is_none() && Span::from_traceparent("00-x").is_none());
    }

    #[tokio::test]
    async fn current_span_is_passed_to_another_task_explicitly() {
        assert!(Span::current().is_none());
        let span = remote_span();
        let traceparents = span.within(async {
            let with_span = tokio::spawn(in_current_span(async { crate::trace::traceparent() }));
            let without_span = tokio::spawn(async { crate::trace::traceparent() });
            (
                crate::trace::traceparent(),
                with_span.await.unwrap(),
                without_span.await.unwrap(),
            )
        });
        assert_eq!(
            traceparents.await,
            (span.traceparent(), span.traceparent(), None)
        );
        assert!(Span::current().is_none());
        let untraced = Span::default().within(async { Span::current().is_none() });
        assert!(
            span.within(untraced).await,
            "an empty span replaces the current one"
        );
    }
}
