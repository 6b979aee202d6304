//! Bounds on the number and size of the spans that wait to be exported, and warnings about lost spans.
//!
//! The batch processor of the SDK drops spans without a report when its queue is full. Here
//! [`BoundedProcessor`] counts the spans in front of it, and [`ReportingExporter`] behind it logs how many
//! were lost.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanExporter, SpanProcessor};
use oprc_telemetry::trace::text_of;
use oprc_types::limits::MIB;

/// Capacity of the queue, including the batch that is being exported.
pub(super) const QUEUE_SPANS_MAX: usize = 8_192;
/// Capacity of the queue, in [`span_bytes`].
const QUEUE_BYTES_MAX: usize = 32 * MIB;
/// Above this size of the queue, spans lose their events. Otherwise, the output of one guest could displace all other spans.
const QUEUE_WITH_EVENTS_BYTES_MAX: usize = QUEUE_BYTES_MAX / 2;
/// Size of one request to the collector, in [`span_bytes`]. Collectors reject more than 4 MiB by default.
const REQUEST_BYTES_MAX: usize = 2 * MIB;
/// Minimum time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// The spans in the queue, and the number of those that did not fit.
#[derive(Debug, Default)]
pub(super) struct QueueCount {
    queued: Mutex<SpanCount>,
    /// Dropped spans that were not reported yet.
    dropped: AtomicU64,
}

#[derive(Debug, Default, Clone, Copy)]
struct SpanCount {
    spans: usize,
    bytes: usize,
}

impl QueueCount {
    /// Counts a span, and returns whether it fits into the queue. Removes its events if the queue is half full.
    fn enter(&self, span: &mut SpanData) -> bool {
        let mut bytes = span_bytes(span);
        let mut queued = self.queued.lock().unwrap_or_else(PoisonError::into_inner);
        if queued.bytes + bytes > QUEUE_WITH_EVENTS_BYTES_MAX {
            let events = std::mem::take(&mut span.events.events);
            span.events.dropped_count += events.len() as u32;
            bytes = span_bytes(span);
        }
        let fits = queued.spans < QUEUE_SPANS_MAX && queued.bytes + bytes <= QUEUE_BYTES_MAX;
        if fits {
            queued.spans += 1;
            queued.bytes += bytes;
        } else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        fits
    }

    fn leave(&self, count: SpanCount) {
        let mut queued = self.queued.lock().unwrap_or_else(PoisonError::into_inner);
        queued.spans -= count.spans;
        queued.bytes -= count.bytes;
    }
}

/// Estimates the memory of a span. Its encoding is smaller.
fn span_bytes(span: &SpanData) -> usize {
    let attribute_bytes = |attributes: &[KeyValue]| -> usize {
        let bytes = |pair: &KeyValue| {
            size_of::<KeyValue>() + pair.key.as_str().len() + text_of(&pair.value).len()
        };
        attributes.iter().map(bytes).sum()
    };
    let events = span.events.iter();
    let events = events.map(|event| size_of_val(event) + attribute_bytes(&event.attributes));
    let state = span.span_context.trace_state().into_iter();
    let state = state.map(|(key, value)| 2 * size_of::<String>() + key.len() + value.len());
    size_of::<SpanData>()
        + span.name.len()
        + attribute_bytes(&span.attributes)
        + size_of_val(span.links.links.as_slice())
        + events.chain(state).sum::<usize>()
}

/// The spans at the start of `batch` that fit into one request; at least one.
fn first_request(batch: &[SpanData]) -> SpanCount {
    let mut request = SpanCount::default();
    for bytes in batch.iter().map(span_bytes) {
        if request.spans > 0 && request.bytes + bytes > REQUEST_BYTES_MAX {
            break;
        }
        request.spans += 1;
        request.bytes += bytes;
    }
    request
}

/// Exports spans and logs a warning when some were lost.
#[derive(Debug)]
pub(super) struct ReportingExporter<E> {
    exporter: E,
    endpoint: String,
    queue: Arc<QueueCount>,
    report: Mutex<LossReport>,
}

#[derive(Debug, Default)]
struct LossReport {
    /// Spans of failed exports that were not reported yet.
    lost: u64,
    last_warning: Option<Instant>,
}

impl<E> ReportingExporter<E> {
    /// Also returns the count for a [`BoundedProcessor`] in front of the exporter.
    pub(super) fn new(exporter: E, endpoint: String) -> (Self, Arc<QueueCount>) {
        let queue = Arc::new(QueueCount::default());
        (
            Self {
                exporter,
                endpoint,
                queue: queue.clone(),
                report: Mutex::default(),
            },
            queue,
        )
    }

    /// Logs lost spans after an export, unless the last warning was less than [`WARNING_INTERVAL`] ago.
    fn report_loss(&self, spans: usize, result: &OTelSdkResult) {
        let mut report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let endpoint = &self.endpoint;
        if let Err(error) = result {
            report.lost += spans as u64;
            if report.is_due(now) {
                let lost = std::mem::take(&mut report.lost);
                tracing::warn!(%endpoint, lost, %error, "spans could not be sent");
            }
        }
        let dropped = self.queue.dropped.load(Ordering::Relaxed);
        if dropped > 0 && report.is_due(now) {
            self.queue.dropped.fetch_sub(dropped, Ordering::Relaxed);
            tracing::warn!(%endpoint, dropped, "spans were dropped because the export queue was full");
        }
    }
}

impl LossReport {
    /// Whether a warning may be logged now. Both warnings of one export may.
    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = self
            .last_warning
            .is_none_or(|last| last == now || now - last >= WARNING_INTERVAL);
        if is_due {
            self.last_warning = Some(now);
        }
        is_due
    }
}

impl<E: SpanExporter> SpanExporter for ReportingExporter<E> {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        let mut batch_result = Ok(());
        while !batch.is_empty() {
            let request = first_request(&batch);
            let rest = batch.split_off(request.spans);
            let result = self.exporter.export(batch).await;
            self.queue.leave(request);
            self.report_loss(request.spans, &result);
            batch_result = batch_result.and(result);
            batch = rest;
        }
        batch_result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

/// Drops spans that do not fit into the queue.
#[derive(Debug)]
pub(super) struct BoundedProcessor<P> {
    processor: P,
    queue: Arc<QueueCount>,
}

impl<P> BoundedProcessor<P> {
    pub(super) fn new(processor: P, queue: Arc<QueueCount>) -> Self {
        Self { processor, queue }
    }
}

impl<P: SpanProcessor> SpanProcessor for BoundedProcessor<P> {
    fn on_start(&self, span: &mut Span, context: &Context) {
        self.processor.on_start(span, context);
    }

    fn on_end(&self, mut span: SpanData) {
        if self.queue.enter(&mut span) {
            self.processor.on_end(span);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.processor.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.processor.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.processor.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use opentelemetry::global::BoxedTracer;
    use opentelemetry::trace::TracerProvider as _;
    use opentelemetry_sdk::trace::SdkTracerProvider;
    use oprc_telemetry::trace::{self, SpanKind};
    use oprc_types::limits::KIB;

    use super::*;

    /// Stores the spans of each request.
    #[derive(Debug, Default, Clone)]
    struct Requests(Arc<Mutex<Vec<Vec<SpanData>>>>);

    impl SpanExporter for Requests {
        fn export(&self, batch: Vec<SpanData>) -> impl Future<Output = OTelSdkResult> + Send {
            self.0.lock().unwrap().push(batch);
            std::future::ready(Ok(()))
        }
    }

    /// A span whose name, attribute and events were far too long.
    static LARGE: LazyLock<SpanData> = LazyLock::new(|| {
        let requests = Requests::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(requests.clone());
        let tracer = provider.build().tracer("test");
        trace::install(BoxedTracer::new(Box::new(tracer)), 0.0);
        let text = || String::from_utf8_lossy(&[0xff; 4 * KIB]).into_owned();
        let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let span = trace::Span::from_traceparent(parent);
        let span = span.child(SpanKind::Internal, || text().into());
        span.set(|| [KeyValue::new("attribute", text())]);
        for _ in 0..32 {
            span.event("log", || [KeyValue::new("message", text())]);
        }
        span.end();
        requests.0.lock().unwrap().remove(0).remove(0)
    });

    #[test]
    fn texts_of_a_span_are_limited() {
        // a character has 3 bytes
        assert_eq!(LARGE.name.len(), KIB - 1);
        assert_eq!(text_of(&LARGE.attributes[0].value).len(), KIB - 1);
        assert_eq!(LARGE.events.len(), 2);
    }

    #[test]
    fn span_beyond_the_capacity_is_dropped() {
        let queue = QueueCount::default();
        let mut span = LARGE.clone();
        span.events.events.clear();
        for _ in 0..QUEUE_SPANS_MAX {
            assert!(queue.enter(&mut span));
        }
        assert!(!queue.enter(&mut span) && !queue.enter(&mut span));
        assert_eq!(queue.dropped.load(Ordering::Relaxed), 2);
        queue.leave(first_request(std::slice::from_ref(&span)));
        assert!(queue.enter(&mut span) && !queue.enter(&mut span));
    }

    #[test]
    fn full_queue_drops_events_first_and_then_spans() {
        let queue = QueueCount::default();
        let spans = std::iter::repeat_with(|| LARGE.clone());
        let queued: Vec<_> = spans
            .map_while(|mut span| queue.enter(&mut span).then_some(span))
            .collect();
        let with_events = queued.iter().filter(|span| !span.events.is_empty());
        assert_eq!(
            with_events.count(),
            QUEUE_WITH_EVENTS_BYTES_MAX / span_bytes(&LARGE)
        );
        let last = queued.last().unwrap();
        assert_eq!(last.events.dropped_count, 2);
        let bytes: usize = queued.iter().map(span_bytes).sum();
        assert!(bytes <= QUEUE_BYTES_MAX && bytes + span_bytes(last) > QUEUE_BYTES_MAX);
    }

    #[tokio::test]
    async fn large_batch_is_sent_in_several_requests() {
        let requests = Requests::default();
        let (exporter, queue) = ReportingExporter::new(requests.clone(), String::new());
        assert!(span_bytes(&LARGE) > 26 * KIB);
        let fitting = REQUEST_BYTES_MAX / span_bytes(&LARGE);
        let mut batch = vec![LARGE.clone(); 2 * fitting + 1];
        assert!(batch.iter_mut().all(|span| queue.enter(span)));
        exporter.export(batch).await.unwrap();
        let sizes: Vec<_> = requests.0.lock().unwrap().iter().map(Vec::len).collect();
        assert_eq!(sizes, [fitting, fitting, 1]);
        let queued = *queue.queued.lock().unwrap();
        assert_eq!((queued.spans, queued.bytes), (0, 0));
    }

    #[test]
    fn first_warning_is_immediate_and_later_ones_are_limited() {
        let mut report = LossReport::default();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let times = [0, 0, 1, 59_999, 60_000, 60_001, 120_000];
        let due = times.map(|ms| report.is_due(after(ms)));
        assert_eq!(due, [true, true, false, false, true, false, true]);
    }
}
