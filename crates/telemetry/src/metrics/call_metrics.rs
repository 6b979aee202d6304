//! Metrics of calls by class and method.
//!
//! Only classes and methods of the catalog get series of their own, and only once they are called.
//! All other calls are counted in one overflow series, as OpenTelemetry does beyond a cardinality
//! limit.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;

use super::cardinality_limit::{OVERFLOW, SERIES_LIMITS, SeriesBudget, SeriesLimits};
use super::encoder::Encoder;
use super::histogram::{Histogram, SIZES};
use super::method_metrics::MethodMetrics;
use super::method_registry::{ClassEntry, MethodRegistry};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::wire::{ClassStatistics, MethodStatistics, RecentCalls};

/// Counts and durations of calls. Recording costs a lookup by name, a read of the clock and three
/// atomic additions; only the first call of an interval takes a lock. Memory is allocated only at
/// the first call of a method, and at the first one of an interval.
pub struct CallMetrics {
    registry: ArcSwap<MethodRegistry>,
    /// Locked while the registry is replaced.
    budget: Mutex<Arc<SeriesBudget>>,
    overflow: MethodMetrics,
    overflow_sizes: Histogram,
}

/// The names under which call metrics are written.
#[derive(Debug, Clone, Copy)]
pub struct CallMetricNames {
    /// Name and help text of the counters.
    pub counts: (&'static str, &'static str),
    /// Name and help text of the duration histograms.
    pub durations: (&'static str, &'static str),
    /// The label for the source of a call, for example the protocol.
    pub source_label: &'static str,
    /// Its values, by index.
    pub sources: &'static [&'static str],
}

impl Default for CallMetrics {
    fn default() -> Self {
        Self::new(SERIES_LIMITS)
    }
}

impl CallMetrics {
    /// Creates empty metrics.
    pub fn new(limits: SeriesLimits) -> Self {
        Self {
            registry: ArcSwap::default(),
            budget: Mutex::new(Arc::new(SeriesBudget::new(limits))),
            overflow: MethodMetrics::overflow(),
            overflow_sizes: Histogram::new(&SIZES),
        }
    }

    /// Records a completed call of a method. `source` is an index into
    /// [`CallMetricNames::sources`].
    pub fn record(
        &self,
        view: &CatalogView,
        class: &str,
        method: &str,
        source: usize,
        error: Option<Code>,
        duration: Duration,
    ) {
        let registry = self.current_registry(view);
        let own_metrics = registry
            .class(class)
            .and_then(|class| class.method_metrics(method));
        let metrics = own_metrics.unwrap_or(&self.overflow);
        metrics.before_call(now_ms());
        metrics.record_duration(duration);
        if !metrics.record_outcome(source, error) {
            self.overflow.record_outcome(source, error);
        }
    }

    /// The calls of a class's methods in the last hour.
    pub fn recent_calls(&self, view: &CatalogView, class: &str) -> ClassStatistics {
        let registry = self.current_registry(view);
        let now_ms = now_ms();
        let called = registry
            .class(class)
            .into_iter()
            .flat_map(ClassEntry::called_methods);
        let statistics = called.map(|(method, metrics)| MethodStatistics {
            method: method.to_owned(),
            intervals: metrics.recent_calls(now_ms),
        });
        let mut methods: Vec<_> = statistics
            .filter(|method| !method.intervals.is_empty())
            .collect();
        methods.sort_unstable_by(|one, other| one.method.cmp(&other.method));
        ClassStatistics {
            methods,
            storage: None,
        }
    }

    /// The totals of the last hour, for each method of any class that was called then.
    pub fn recent_totals(&self, view: &CatalogView) -> Vec<RecentCalls> {
        let registry = self.current_registry(view);
        let now_ms = now_ms();
        let mut totals = Vec::new();
        for (class, method, metrics) in registry.methods() {
            let statistics = MethodStatistics {
                method: method.to_owned(),
                intervals: metrics.recent_calls(now_ms),
            };
            totals.push(RecentCalls::new(class, statistics));
        }
        totals.retain(|total| total.calls > 0);
        totals
    }

    /// Records a size in bytes for a class.
    pub fn record_size(&self, view: &CatalogView, class: &str, bytes: u64) {
        let registry = self.current_registry(view);
        let own_sizes = registry.class(class).and_then(ClassEntry::size_histogram);
        own_sizes.unwrap_or(&self.overflow_sizes).observe(bytes);
    }

    /// Writes the counters and durations of all calls.
    ///
    /// # Errors
    /// Those of the encoder.
    pub fn encode(
        &self,
        view: &CatalogView,
        names: &CallMetricNames,
        encoder: &mut Encoder<'_>,
    ) -> fmt::Result {
        let registry = self.current_registry(view);
        let mut methods = registry.methods();
        methods.push((OVERFLOW, OVERFLOW, &self.overflow));
        let counts = methods.iter().flat_map(|(class, method, metrics)| {
            metrics.counts().map(move |(source, outcome, count)| {
                let labels = [
                    ("class", *class),
                    ("method", *method),
                    ("outcome", outcome),
                    (
                        names.source_label,
                        names.sources.get(source).copied().unwrap_or(OVERFLOW),
                    ),
                ];
                (labels, count)
            })
        });
        encoder.counters(names.counts.0, names.counts.1, counts)?;
        let durations = methods
            .iter()
            .map(|(class, method, metrics)| {
                (
                    [("class", *class), ("method", *method)],
                    metrics.durations(),
                )
            })
            .filter(|(_, durations)| durations.count() > 0);
        encoder.histograms(names.durations.0, names.durations.1, durations)
    }

    /// Writes the sizes under this name and help text.
    ///
    /// # Errors
    /// Those of the encoder.
    pub fn encode_sizes(
        &self,
        view: &CatalogView,
        name: &str,
        help: &str,
        encoder: &mut Encoder<'_>,
    ) -> fmt::Result {
        let registry = self.current_registry(view);
        let mut sizes = registry.sizes();
        sizes.push((OVERFLOW, &self.overflow_sizes));
        let series = sizes
            .into_iter()
            .map(|(class, sizes)| ([("class", class)], sizes));
        encoder.histograms(name, help, series.filter(|(_, sizes)| sizes.count() > 0))
    }

    /// The registry for `view` or a later revision.
    fn current_registry(&self, view: &CatalogView) -> Guard<Arc<MethodRegistry>> {
        let current = self.registry.load();
        if current.revision >= view.revision {
            return current;
        }
        drop(current);
        let budget = self.budget.lock();
        let previous = self.registry.load_full();
        if previous.revision < view.revision {
            let registry = MethodRegistry::from_catalog(view, &previous, &budget);
            self.registry.store(Arc::new(registry));
        }
        self.registry.load()
    }
}

#[cfg(test)]
#[path = "call_metrics_tests.rs"]
mod tests;
