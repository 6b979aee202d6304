//! The metrics of one method: its calls by source and outcome, and their durations. Also the sizes
//! of one class.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::call_history::{CallHistory, CallTotals};
use super::cardinality_limit::{OUTCOMES, SOURCES_MAX, SeriesBudget};
use super::histogram::{Histogram, SECONDS, SIZES};
use oprc_types::error::Code;
use oprc_types::wire::CallInterval;

/// Counters by outcome.
#[derive(Debug)]
pub struct OutcomeCounters([AtomicU64; OUTCOMES]);

impl Default for OutcomeCounters {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl OutcomeCounters {
    /// Counts one outcome: an error, or success.
    pub fn record(&self, error: Option<Code>) {
        self.0[outcome_index(error)].fetch_add(1, Ordering::Relaxed);
    }

    /// The outcomes that occurred, by name; success is `ok` and comes first.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let errors = Code::ALL.iter().map(|code| (Some(*code), code.as_str()));
        let outcomes = std::iter::once((None, "ok")).chain(errors);
        outcomes
            .map(|(error, name)| (name, self.count(error)))
            .filter(|(_, count)| *count > 0)
    }

    fn count(&self, error: Option<Code>) -> u64 {
        self.0[outcome_index(error)].load(Ordering::Relaxed)
    }
}

fn outcome_index(error: Option<Code>) -> usize {
    error.map_or(0, |code| code as usize + 1)
}

/// The metrics of one method, or of all calls without series of their own.
#[derive(Debug)]
pub(super) struct MethodMetrics {
    sources: [SourceCounters; SOURCES_MAX],
    durations: Histogram,
    history: CallHistory,
    /// Where the series were reserved; `None` for the overflow series.
    budget: Option<Arc<SeriesBudget>>,
}

#[derive(Debug, Default)]
struct SourceCounters {
    /// One bit for each outcome that has a series.
    series: AtomicU64,
    outcomes: OutcomeCounters,
}

impl MethodMetrics {
    fn with_budget(budget: Option<Arc<SeriesBudget>>) -> Self {
        Self {
            sources: Default::default(),
            durations: Histogram::new(&SECONDS),
            history: CallHistory::default(),
            budget,
        }
    }

    /// The overflow series, which need no budget.
    pub(super) fn overflow() -> Self {
        Self::with_budget(None)
    }

    /// Series of a method; `None` if the limit of methods is reached.
    pub(super) fn new(budget: &Arc<SeriesBudget>) -> Option<Self> {
        budget
            .methods
            .reserve()
            .then(|| Self::with_budget(Some(budget.clone())))
    }

    /// Must precede the records of a call, so that its interval contains it.
    pub(super) fn before_call(&self, now_ms: u64) {
        self.history.before_call(now_ms, || self.totals());
    }

    /// The calls of the last hour. Errors that are counted as overflow are missing.
    pub(super) fn recent_calls(&self, now_ms: u64) -> Vec<CallInterval> {
        self.history.intervals(now_ms, &self.totals())
    }

    fn totals(&self) -> CallTotals {
        let failed = |code: &Code| {
            self.sources
                .iter()
                .map(|source| source.outcomes.count(Some(*code)))
                .sum::<u64>()
        };
        CallTotals {
            durations: self.durations.bucket_counts().collect(),
            errors: Code::ALL.iter().map(failed).collect(),
        }
    }

    /// Counts a call. Returns false if the limit of series is reached and its outcome has none yet.
    pub(super) fn record_outcome(&self, source: usize, error: Option<Code>) -> bool {
        let source = &self.sources[source % SOURCES_MAX];
        if let Some(budget) = &self.budget {
            let bit = 1 << outcome_index(error);
            if source.series.load(Ordering::Relaxed) & bit == 0 {
                if !budget.series.reserve() {
                    return false;
                }
                if source.series.fetch_or(bit, Ordering::Relaxed) & bit != 0 {
                    budget.series.release(1); // a concurrent call reserved it too
                }
            }
        }
        source.outcomes.record(error);
        true
    }

    pub(super) fn record_duration(&self, duration: Duration) {
        self.durations.observe_duration(duration);
    }

    pub(super) fn durations(&self) -> &Histogram {
        &self.durations
    }

    /// Number of calls by source and outcome.
    pub(super) fn counts(&self) -> impl Iterator<Item = (usize, &'static str, u64)> {
        self.sources
            .iter()
            .enumerate()
            .flat_map(|(source, counters)| {
                counters
                    .outcomes
                    .counts()
                    .map(move |(outcome, count)| (source, outcome, count))
            })
    }
}

impl Drop for MethodMetrics {
    fn drop(&mut self) {
        let Some(budget) = &self.budget else { return };
        let series_of =
            |source: &SourceCounters| source.series.load(Ordering::Relaxed).count_ones();
        let series: u32 = self.sources.iter().map(series_of).sum();
        budget.series.release(series as usize);
        budget.methods.release(1);
    }
}

/// The sizes of one class.
#[derive(Debug)]
pub(super) struct SizeMetrics {
    pub(super) histogram: Histogram,
    budget: Arc<SeriesBudget>,
}

impl SizeMetrics {
    /// A histogram of a class; `None` if the limit of classes is reached.
    pub(super) fn new(budget: &Arc<SeriesBudget>) -> Option<Self> {
        let new = || Self {
            histogram: Histogram::new(&SIZES),
            budget: budget.clone(),
        };
        budget.classes.reserve().then(new)
    }
}

impl Drop for SizeMetrics {
    fn drop(&mut self) {
        self.budget.classes.release(1);
    }
}
