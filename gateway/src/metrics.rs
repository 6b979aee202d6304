//! The gateway's metrics for Prometheus: requests by operation and outcome, load, rejections and
//! TLS reloads.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::Mesh;
use oprc_telemetry::metrics::{
    CallMetricNames, CallMetrics, Encoder, Histogram, MetricSource, SECONDS, SERIES_LIMITS,
};
use oprc_types::limits::KIB;
use parking_lot::Mutex;

use crate::limits::Limits;
use crate::tls::ReloadCounters;

/// The interface that a request uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Rest,
    Grpc,
    Mesh,
    Mcp,
}

impl Protocol {
    const LABELS: [&str; 4] = ["rest", "grpc", "mesh", "mcp"];
}

const CALLS: CallMetricNames = CallMetricNames {
    counts: (
        "oprc_gateway_calls",
        "Calls of methods and functions, by outcome.",
    ),
    durations: (
        "oprc_gateway_call_duration_seconds",
        "Duration of calls from the first attempt to the outcome, with all retries.",
    ),
    source_label: "protocol",
    sources: &Protocol::LABELS,
};

/// The requests of one operation and protocol.
struct RequestSeries {
    by_outcome: BTreeMap<&'static str, u64>,
    durations: Histogram,
}

/// Source of the gateway's metrics.
pub(crate) struct Metrics {
    pub(crate) calls: CallMetrics,
    pub(crate) reloads: Arc<ReloadCounters>,
    /// The code fixes the operations and outcomes, so the number of series is bounded.
    requests: Mutex<BTreeMap<(&'static str, Protocol), RequestSeries>>,
    limits: Arc<Limits>,
    mesh: Mesh,
}

impl Metrics {
    pub(crate) fn new(limits: Arc<Limits>, mesh: Mesh) -> Self {
        Self {
            calls: CallMetrics::new(SERIES_LIMITS),
            reloads: Arc::default(),
            requests: Mutex::default(),
            limits,
            mesh,
        }
    }

    /// Counts a request. Its `outcome` is `ok`, the code of its error, or the name of its gRPC
    /// status.
    pub(crate) fn record_request(
        &self,
        operation: &'static str,
        protocol: Protocol,
        outcome: &'static str,
        elapsed: Duration,
    ) {
        let mut requests = self.requests.lock();
        let series = requests
            .entry((operation, protocol))
            .or_insert_with(|| RequestSeries {
                by_outcome: BTreeMap::new(),
                durations: Histogram::new(&SECONDS),
            });
        *series.by_outcome.entry(outcome).or_default() += 1;
        series.durations.observe_duration(elapsed);
    }

    fn encode_requests(&self, sheet: &mut Encoder<'_>) -> fmt::Result {
        let requests = self.requests.lock();
        let labelled = requests.iter().map(|((operation, protocol), series)| {
            let protocol = Protocol::LABELS[*protocol as usize];
            (("operation", *operation), ("protocol", protocol), series)
        });
        let counts = labelled.clone().flat_map(|(operation, protocol, series)| {
            let counts = series.by_outcome.iter();
            counts
                .map(move |(outcome, count)| ([operation, ("outcome", *outcome), protocol], *count))
        });
        let help = "Requests, by operation and outcome.";
        sheet.counters("oprc_gateway_requests", help, counts)?;
        let durations = labelled
            .map(|(operation, protocol, series)| ([operation, protocol], &series.durations));
        let help = "Duration of requests, from their head to the head of the response.";
        sheet.histograms("oprc_gateway_request_duration_seconds", help, durations)
    }

    fn encode_load(&self, sheet: &mut Encoder<'_>) -> fmt::Result {
        let Limits {
            connections,
            calls,
            streams,
            admin_requests,
            body_memory,
            ..
        } = &*self.limits;
        let help = "Calls in progress.";
        sheet.gauge("oprc_gateway_requests_in_flight", help, calls.in_use())?;
        let help = "Limit of calls in progress.";
        sheet.gauge(
            "oprc_gateway_requests_in_flight_max",
            help,
            calls.units_max(),
        )?;
        let help = "Memory that request bodies use, without the first 64 KiB of each.";
        sheet.gauge(
            "oprc_gateway_request_buffer_bytes",
            help,
            body_memory.in_use() * KIB,
        )?;
        let help = "Limit of the memory for request bodies.";
        sheet.gauge(
            "oprc_gateway_request_buffer_max_bytes",
            help,
            body_memory.units_max() * KIB,
        )?;
        let help = "Open event streams, gRPC listings and waits for asynchronous results.";
        sheet.gauge("oprc_gateway_open_streams", help, streams.in_use())?;
        let help = "Limit of open streams.";
        sheet.gauge("oprc_gateway_open_streams_max", help, streams.units_max())?;
        let pools = [
            ("calls", calls),
            ("bodies", body_memory),
            ("streams", streams),
            ("admin", admin_requests),
            ("connections", connections),
        ];
        let rejected = pools.map(|(reason, pool)| ([("reason", reason)], pool.rejected.get()));
        let help = "Requests and connections rejected because of overload, by exhausted resource.";
        sheet.counters("oprc_gateway_shed", help, rejected)
    }
}

impl MetricSource for Metrics {
    fn encode(&self, sheet: &mut Encoder<'_>) -> fmt::Result {
        self.calls
            .encode(&self.mesh.directory().catalog(), &CALLS, sheet)?;
        self.encode_requests(sheet)?;
        self.encode_load(sheet)?;
        let ReloadCounters { succeeded, failed } = &*self.reloads;
        let reloads = [("ok", succeeded), ("failed", failed)];
        let reloads = reloads.map(|(result, count)| ([("result", result)], count.get()));
        let help = "Reloads of changed TLS files, by result.";
        sheet.counters("oprc_gateway_tls_reloads", help, reloads)
    }
}
