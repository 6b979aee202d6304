//! Logs when the export of spans begins to fail, and when it works again.
//!
//! The SDK has logs of its own behind the feature `internal-logs`. They would have a line for each
//! batch, and so for each second.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};

/// An exporter that logs the first of its failures in a row.
#[derive(Debug)]
pub(super) struct LoggingExporter<E> {
    exporter: E,
    endpoint: String,
    is_failing: AtomicBool,
}

impl<E> LoggingExporter<E> {
    pub(super) fn new(exporter: E, endpoint: String) -> Self {
        Self {
            exporter,
            endpoint,
            is_failing: AtomicBool::new(false),
        }
    }
}

impl<E: SpanExporter> SpanExporter for LoggingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.exporter.export(batch).await;
        let was_failing = self.is_failing.swap(result.is_err(), Ordering::Relaxed);
        let endpoint = &self.endpoint;
        match (&result, was_failing) {
            (Err(error), false) => tracing::warn!(%endpoint, %error, "spans could not be sent"),
            (Ok(()), true) => tracing::info!(%endpoint, "spans are sent again"),
            _ => {}
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
