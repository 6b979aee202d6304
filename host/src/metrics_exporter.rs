//! Exports the metrics of this host in the `OpenMetrics` format.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oprc_telemetry::metrics::{CallMetricNames, Counter, Encoder, MetricSource};
use oprc_wasm::Runtime;

use crate::metrics::{AttemptResult, CallSource, Metrics, RETRY_CAUSES};
use crate::turn::TurnExecutor;

const TURNS: CallMetricNames = CallMetricNames {
    counts: (
        "oprc_host_turns",
        "Runs of methods and functions, by outcome.",
    ),
    durations: (
        "oprc_host_turn_duration_seconds",
        "Time from the arrival of a call at this host to its outcome, including waits.",
    ),
    source_label: "via",
    sources: &CallSource::LABELS,
};

/// The metrics of a host's turns, messages and runtime.
pub(crate) struct HostMetrics {
    pub(crate) turns: Arc<TurnExecutor>,
    pub(crate) runtime: Runtime,
    pub(crate) draining: Arc<AtomicBool>,
}

impl MetricSource for HostMetrics {
    fn encode(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let view = self.turns.locator.catalog();
        let metrics = &self.turns.metrics;
        metrics.calls.encode(&view, &TURNS, encoder)?;
        let help = "Peak memory of each run.";
        metrics
            .calls
            .encode_sizes(&view, "oprc_host_guest_memory_peak_bytes", help, encoder)?;
        self.encode_turns(metrics, encoder)?;
        self.encode_runtime(encoder)?;
        let attempts = labeled(AttemptResult::LABELS, &metrics.attempts, "result");
        let help = "Runs of messages and asynchronous calls, by result.";
        encoder.counters("oprc_host_message_attempts", help, attempts)?;
        let help = "Requests that read events or wait for them.";
        encoder.gauge("oprc_host_event_readers", help, metrics.event_readers())?;
        let draining = u64::from(self.draining.load(Ordering::Relaxed));
        encoder.gauge(
            "oprc_host_draining",
            "1 while the host drains before it stops.",
            draining,
        )
    }
}

impl HostMetrics {
    fn encode_turns(&self, metrics: &Metrics, encoder: &mut Encoder<'_>) -> fmt::Result {
        let name = "oprc_host_turns_committed";
        encoder.counter(
            name,
            "Committed turns, including writes over REST.",
            self.turns.committed(),
        )?;
        let retries = labeled(RETRY_CAUSES, &metrics.retries, "cause");
        let help = "Turns that ran again, by what had changed since their start.";
        encoder.counters("oprc_host_turns_retried", help, retries)?;
        let help = "Turns that began anew, because they and another turn waited for each other.";
        encoder.counter("oprc_host_turns_yielded", help, metrics.yields.get())?;
        let help = "Holds of objects that began because their turns call others.";
        encoder.counter("oprc_host_holds", help, metrics.holds.get())?;
        let help = "Holds that ended without an effect, because their turns began anew.";
        encoder.counter(
            "oprc_host_holds_given_up",
            help,
            metrics.holds_given_up.get(),
        )?;
        let help = "Held turns whose run was lost, and that are to be finished.";
        encoder.gauge(
            "oprc_host_unfinished_turns",
            help,
            self.turns.durable.unfinished.len(),
        )?;
        let name = "oprc_host_deduplicated_calls";
        encoder.counter(
            name,
            "Calls answered with a stored outcome.",
            metrics.replays.get(),
        )?;
        let counts = self.turns.mailbox_counts();
        let help = "Objects with running turns or pending commits.";
        encoder.gauge("oprc_host_mailboxes", help, counts.mailboxes)?;
        let help = "Turns that wait for an earlier turn of their object.";
        encoder.gauge("oprc_host_turns_queued", help, counts.waiting)
    }

    fn encode_runtime(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let usage = self.runtime.usage();
        encoder.gauge(
            "oprc_host_instances_running",
            "Component instances in use.",
            usage.instances,
        )?;
        encoder.gauge(
            "oprc_host_instances_max",
            "Limit on component instances.",
            usage.instances_max,
        )?;
        let help = "Memory of all running guests.";
        encoder.gauge(
            "oprc_host_guest_memory_used_bytes",
            help,
            usage.memory_bytes,
        )?;
        let help = "Limit on the memory of all running guests.";
        encoder.gauge(
            "oprc_host_guest_memory_limit_bytes",
            help,
            usage.memory_bytes_max,
        )?;
        let help = "Memory of the loaded components.";
        encoder.gauge("oprc_host_code_memory_used_bytes", help, usage.code_bytes)?;
        let help = "Limit on the memory of the loaded components.";
        encoder.gauge(
            "oprc_host_code_memory_limit_bytes",
            help,
            usage.code_bytes_max,
        )?;
        let loads = usage
            .loads
            .map(|(source, count)| ([("from", source)], count));
        let help = "Loaded components, by source: memory, compiled code on disk, or a compilation.";
        encoder.counters("oprc_host_module_loads", help, loads)?;
        let help = "Components that are being compiled or wait for it.";
        encoder.gauge("oprc_host_compilations", help, usage.compilations)?;
        let help = "Compilations that ended at a limit, or in a crash.";
        encoder.counter("oprc_host_compilations_refused", help, usage.refused)
    }
}

/// Pairs the values of a label with their counters.
fn labeled<'c, const N: usize>(
    values: [&'static str; N],
    counts: &'c [Counter; N],
    label: &'static str,
) -> impl Iterator<Item = ([(&'static str, &'static str); 1], u64)> + use<'c, N> {
    values
        .into_iter()
        .zip(counts)
        .map(move |(value, count)| ([(label, value)], count.get()))
}
