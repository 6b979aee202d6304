//! Exports the spans of a server to an OpenTelemetry collector, by OTLP over gRPC.
//!
//! Calls do not wait for the export: finished spans go into the bounded queue of the SDK's batch
//! processor, whose thread sends them. When the collector is unavailable or slow, spans are
//! dropped.

use std::future::Future;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracerProvider,
};

use super::failure_log::LoggingExporter;
use super::trace_flags::TraceArgs;
use crate::failure::{Failure, Result};

/// Timeout of one request; its spans are lost.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two batches, unless a batch is full earlier.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Collectors reject requests above 4 MiB by default. A batch reaches that only if its spans have
/// about the most text that they may.
const BATCH_SPANS_MAX: usize = 128;
/// Capacity of the queue.
const QUEUE_SPANS_MAX: usize = 8_192;
/// Time to export the remaining spans when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a server and exports its spans if the flags name a collector. `command` is an attribute of
/// the spans.
///
/// # Errors
/// The server fails, or the address of the collector is not valid.
pub(crate) async fn export_during(
    args: TraceArgs,
    command: &'static str,
    server: impl Future<Output = Result<()>>,
) -> Result<()> {
    let provider = start(&args, command)?;
    let result = server.await;
    if let Some(provider) = provider {
        flush(provider).await;
    }
    result
}

fn start(args: &TraceArgs, command: &'static str) -> Result<Option<SdkTracerProvider>> {
    let Some(endpoint) = &args.otlp_endpoint else {
        return Ok(None);
    };
    let exporter = SpanExporter::builder()
        .with_tonic()
        .with_endpoint(endpoint.as_str());
    let exporter = exporter.with_timeout(EXPORT_TIMEOUT).build();
    let exporter = exporter
        .map_err(|error| Failure::operation(format!("exporting traces to {endpoint}"), error))?;
    let exporter = LoggingExporter::new(exporter, endpoint.to_string());
    let batches = BatchConfigBuilder::default()
        .with_max_queue_size(QUEUE_SPANS_MAX)
        .with_max_export_batch_size(BATCH_SPANS_MAX)
        .with_scheduled_delay(BATCH_INTERVAL)
        .build();
    let batches = BatchSpanProcessor::builder(exporter)
        .with_batch_config(batches)
        .build();
    let resource = Resource::builder()
        .with_service_name(args.trace_service.clone())
        .with_attributes([
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("oprc.role", command),
        ])
        .build();
    let provider = SdkTracerProvider::builder()
        .with_resource(resource)
        // the sampling decision is made earlier: a call that is not sampled has no span
        .with_sampler(Sampler::AlwaysOn)
        .with_span_processor(batches)
        .build();
    let tracer = BoxedTracer::new(Box::new(provider.tracer("oprc")));
    oprc_telemetry::trace::install(tracer, args.trace_sample_ratio);
    tracing::info!(%endpoint, sample = args.trace_sample_ratio, "exporting traces");
    Ok(Some(provider))
}

/// Exports the remaining spans for up to [`FLUSH_TIMEOUT`].
async fn flush(provider: SdkTracerProvider) {
    let shutdown = move || provider.shutdown_with_timeout(FLUSH_TIMEOUT);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(shutdown).await {
        tracing::warn!(%error, "the last spans were not exported");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::SpanData;
    use oprc_telemetry::trace::{self, SpanKind};
    use oprc_types::limits::KIB;

    use super::*;

    #[derive(Debug, Default, Clone)]
    struct ExportedSpans(Arc<Mutex<Vec<SpanData>>>);

    impl opentelemetry_sdk::trace::SpanExporter for ExportedSpans {
        fn export(&self, batch: Vec<SpanData>) -> impl Future<Output = OTelSdkResult> + Send {
            self.0.lock().unwrap().extend(batch);
            std::future::ready(Ok(()))
        }
    }

    #[test]
    fn texts_of_a_span_are_limited() {
        let exported = ExportedSpans::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exported.clone());
        let tracer = provider.build().tracer("test");
        trace::install(BoxedTracer::new(Box::new(tracer)), 0.0);
        // Each character has 3 bytes.
        let text = || String::from_utf8_lossy(&[0xff; 4 * KIB]).into_owned();
        let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let span = trace::Span::from_traceparent(parent);
        let span = span.child(SpanKind::Internal, || text().into());
        span.set(|| [KeyValue::new("attribute", text())]);
        for _ in 0..32 {
            span.event("log", || [KeyValue::new("message", text())]);
        }
        span.end();
        let span = exported.0.lock().unwrap().remove(0);
        assert_eq!(span.name.len(), KIB - 1);
        assert_eq!(span.attributes[0].value.as_str().len(), KIB - 1);
        assert_eq!(span.events.len(), 2);
    }
}
