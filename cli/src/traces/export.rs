//! The export of a server's spans.

use std::time::Duration;

use opentelemetry::trace::TracerProvider as _;
use opentelemetry::{KeyValue, global::BoxedTracer};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracerProvider,
};

use super::span_queue::{BoundedProcessor, QUEUE_SPANS_MAX, ReportingExporter};
use crate::args::TraceArgs;
use crate::failure::Failure;

/// Timeout of one request; its spans are lost.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two batches, unless a batch is full earlier.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
const BATCH_SPANS_MAX: usize = 512;
/// Time to export the remaining spans when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a server and exports its spans if the flags name a collector. `command` is an attribute of the spans.
///
/// # Errors
/// The server fails, or the address of the collector is not valid.
pub(crate) async fn export_during(
    args: TraceArgs,
    command: &'static str,
    server: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let provider = start(&args, command)?;
    let result = server.await;
    if let Some(provider) = provider {
        flush(provider).await;
    }
    result
}

fn start(args: &TraceArgs, command: &'static str) -> Result<Option<SdkTracerProvider>, Failure> {
    let Some(endpoint) = &args.otlp_endpoint else {
        return Ok(None);
    };
    let exporter = SpanExporter::builder()
        .with_tonic()
        .with_endpoint(endpoint.as_str());
    let exporter = exporter.with_timeout(EXPORT_TIMEOUT).build();
    let exporter = exporter
        .map_err(|error| Failure::operation(format!("exporting traces to {endpoint}"), error))?;
    let (exporter, queue) = ReportingExporter::new(exporter, endpoint.to_string());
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
        .with_span_processor(BoundedProcessor::new(batches, queue))
        .build();
    let tracer = BoxedTracer::new(Box::new(provider.tracer("oprc")));
    oprc_telemetry::trace::install(tracer, args.trace_sample_ratio);
    tracing::info!(%endpoint, sample = args.trace_sample_ratio, "exporting traces");
    Ok(Some(provider))
}

/// Exports the remaining spans for up to [`FLUSH_TIMEOUT`]. The shutdown blocks, so it has its own thread,
/// which is abandoned after the timeout.
async fn flush(provider: SdkTracerProvider) {
    let (sender, finished) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new()
        .name("oprc-traces".into())
        .spawn(move || {
            let _ = sender.send(provider.shutdown_with_timeout(FLUSH_TIMEOUT)); // fails after the timeout below
        });
    let result = match thread {
        Ok(_) => tokio::time::timeout(FLUSH_TIMEOUT, finished).await,
        Err(error) => return tracing::warn!(%error, "the last spans were not exported"),
    };
    match result {
        Ok(Ok(Ok(()))) => {}
        Ok(Ok(Err(error))) => tracing::warn!(%error, "the last spans were not exported"),
        Ok(Err(_)) | Err(_) => tracing::warn!("the last spans were not exported in time"),
    }
}
