//! Exports the metrics of this host in the `OpenMetrics` format.

use std::fmt;
use std::sync::Arc;

use oprc_telemetry::metrics::{CallMetricNames, Counter, Encoder, MetricSource};

use crate::executor::TurnExecutor;
use crate::metrics::{AttemptResult, CallSource, Metrics, RETRY_CAUSES};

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
}

impl MetricSource for HostMetrics {
    fn encode(&self, out: &mut Encoder<'_>) -> fmt::Result {
        let view = self.turns.locator.catalog();
        let metrics = &self.turns.metrics;
        metrics.calls.encode(&view, &TURNS, out)?;
        let help = "Peak memory of each run.";
        metrics
            .calls
            .encode_sizes(&view, "oprc_host_guest_memory_peak_bytes", help, out)?;
        self.encode_turns(metrics, out)?;
        self.encode_memo(out)?;
        self.encode_runtime(out)?;
        let attempts = labeled(AttemptResult::LABELS, &metrics.attempts, "result");
        let help = "Runs of messages and asynchronous calls, by result.";
        out.counters("oprc_host_message_attempts", help, attempts)?;
        let workers = &self.turns.guests.workers;
        let help = "Runs of external functions and tasks that wait for a worker.";
        out.gauge(
            "oprc_host_worker_runs_waiting",
            help,
            workers.waiting_runs(),
        )?;
        let help = "Runs that workers have taken, and that have not ended.";
        out.gauge("oprc_host_worker_runs", help, workers.leased_runs())?;
        let help = "Requests that read events or wait for them.";
        out.gauge("oprc_host_event_readers", help, metrics.event_readers.len())
    }
}

impl HostMetrics {
    fn encode_turns(&self, metrics: &Metrics, out: &mut Encoder<'_>) -> fmt::Result {
        let help = "Committed turns, including writes over REST.";
        out.counter("oprc_host_turns_committed", help, metrics.committed.get())?;
        let retries = labeled(RETRY_CAUSES, &metrics.retries, "cause");
        let help = "Turns that ran again, by what had changed since their start.";
        out.counters("oprc_host_turns_retried", help, retries)?;
        let help = "Turns that restarted, because they and another turn waited for each other.";
        out.counter("oprc_host_turns_yielded", help, metrics.yields.get())?;
        let help = "Steps of workflows that were replayed, because their instance had not stayed.";
        out.counter(
            "oprc_host_workflow_steps_replayed",
            help,
            metrics.replayed_steps.get(),
        )?;
        let help = "Locks of objects that began because their turns call others.";
        out.counter("oprc_host_locks", help, metrics.locks.get())?;
        let help = "Locks that ended without an effect, because their turns restarted.";
        out.counter(
            "oprc_host_locks_given_up",
            help,
            metrics.aborted_locks.get(),
        )?;
        let help = "Durable turns whose run was lost, and that are to be finished.";
        out.gauge(
            "oprc_host_unfinished_turns",
            help,
            self.turns.durable.unfinished.len(),
        )?;
        let help = "Calls answered with a stored outcome.";
        out.counter("oprc_host_deduplicated_calls", help, metrics.replays.get())?;
        let counts = self.turns.mailboxes.counts();
        let help = "Objects with running turns or pending commits.";
        out.gauge("oprc_host_mailboxes", help, counts.mailboxes)?;
        let help = "Turns that wait for an earlier turn of their object.";
        out.gauge("oprc_host_turns_queued", help, counts.waiting)
    }

    fn encode_memo(&self, out: &mut Encoder<'_>) -> fmt::Result {
        let memo = &self.turns.memo;
        let help = "Calls of read-only methods that got a memoized result.";
        out.counter("oprc_host_memo_hits", help, memo.hits.get())?;
        let help = "Calls of read-only methods that looked for a memoized result, and found none.";
        out.counter("oprc_host_memo_misses", help, memo.misses.get())?;
        let help = "Memory of the memoized results.";
        out.gauge("oprc_host_memo_used_bytes", help, memo.bytes())
    }

    fn encode_runtime(&self, out: &mut Encoder<'_>) -> fmt::Result {
        let usage = self.turns.classes.runtime.usage();
        let help = "Component instances in use.";
        out.gauge("oprc_host_instances_running", help, usage.slots.in_use)?;
        let help = "Limit on component instances.";
        out.gauge("oprc_host_instances_max", help, usage.slots.max)?;
        let help = "Memory of all running guests.";
        out.gauge(
            "oprc_host_guest_memory_used_bytes",
            help,
            usage.memory.in_use,
        )?;
        let help = "Limit on the memory of all running guests.";
        out.gauge("oprc_host_guest_memory_limit_bytes", help, usage.memory.max)?;
        let help = "Memory of all running tasks.";
        out.gauge("oprc_host_task_memory_used_bytes", help, usage.task_bytes)?;
        let help = "Memory of the loaded components.";
        out.gauge("oprc_host_code_memory_used_bytes", help, usage.code_bytes)?;
        let help = "Limit on the memory of the loaded components.";
        out.gauge(
            "oprc_host_code_memory_limit_bytes",
            help,
            usage.code_bytes_max,
        )?;
        let loads = usage
            .loads
            .map(|(source, count)| ([("from", source)], count));
        let help = "Loaded components, by source: memory, compiled code on disk, or a compilation.";
        out.counters("oprc_host_module_loads", help, loads)?;
        let help = "Components that are being compiled or wait for it.";
        out.gauge("oprc_host_compilations", help, usage.compilations)?;
        let help = "Compilations that ended at a limit, or in a crash.";
        out.counter("oprc_host_compilations_refused", help, usage.refused)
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
