//! The calls of one method in the last hour, by interval.
//!
//! The counters of a method only grow. The first call of an interval stores their values, and the
//! calls of an interval are the difference to the next stored values. So all other calls cost one
//! comparison.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::error::Code;
use oprc_types::limits::{STATISTICS_INTERVAL_MS, STATISTICS_INTERVALS};
use oprc_types::wire::{CallInterval, DurationCount, ErrorCount};
use parking_lot::Mutex;

use super::histogram::SECONDS;

/// The counters of a method at one time.
#[derive(Debug, Default)]
pub(super) struct CallTotals {
    /// Calls by bucket of [`SECONDS`].
    pub(super) durations: Vec<u64>,
    /// Failed calls, in the order of [`Code::ALL`].
    pub(super) errors: Vec<u64>,
}

/// The counters at the beginning of each interval with calls, up to [`STATISTICS_INTERVALS`].
#[derive(Debug, Default)]
pub(super) struct CallHistory {
    /// The number of the newest interval.
    newest: AtomicU64,
    /// Oldest first.
    starts: Mutex<VecDeque<IntervalStart>>,
}

#[derive(Debug)]
struct IntervalStart {
    /// Intervals since the Unix epoch.
    number: u64,
    totals: CallTotals,
}

impl CallHistory {
    /// Stores the counters if this is the first call of an interval. They must not contain the call
    /// yet.
    pub(super) fn before_call(&self, now_ms: u64, totals: impl FnOnce() -> CallTotals) {
        let number = now_ms / STATISTICS_INTERVAL_MS;
        if number <= self.newest.load(Ordering::Relaxed) {
            return;
        }
        let mut starts = self.starts.lock();
        if number <= self.newest.load(Ordering::Relaxed) {
            return; // a concurrent call was faster
        }
        if starts.len() == STATISTICS_INTERVALS {
            starts.pop_front();
        }
        starts.push_back(IntervalStart {
            number,
            totals: totals(),
        });
        self.newest.store(number, Ordering::Relaxed);
    }

    /// The intervals of the last hour that have calls, oldest first. `current` has the present
    /// counters.
    pub(super) fn intervals(&self, now_ms: u64, current: &CallTotals) -> Vec<CallInterval> {
        let end = now_ms / STATISTICS_INTERVAL_MS + 1;
        let starts = self.starts.lock();
        let next = starts
            .iter()
            .skip(1)
            .map(|start| &start.totals)
            .chain([current]);
        let recent = starts.iter().zip(next);
        let recent = recent.filter(|(start, _)| start.number + STATISTICS_INTERVALS as u64 >= end);
        recent
            .map(|(start, next)| start.calls_until(next))
            .collect()
    }
}

impl IntervalStart {
    fn calls_until(&self, next: &CallTotals) -> CallInterval {
        // `next` can be older than these totals if it was read before a concurrent call
        let calls = |before: &[u64], after: &[u64]| -> Vec<(usize, u64)> {
            let counts = before
                .iter()
                .zip(after)
                .map(|(before, after)| after.saturating_sub(*before));
            counts.enumerate().filter(|(_, count)| *count > 0).collect()
        };
        let durations = calls(&self.totals.durations, &next.durations);
        let errors = calls(&self.totals.errors, &next.errors);
        let duration = |(bucket, count)| DurationCount {
            up_to_ns: SECONDS.upper_bound(bucket),
            count,
        };
        let error = |(at, count): (usize, u64)| ErrorCount {
            code: Code::ALL[at] as i32,
            count,
        };
        CallInterval {
            start_ms: self.number * STATISTICS_INTERVAL_MS,
            durations: durations.into_iter().map(duration).collect(),
            errors: errors.into_iter().map(error).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const HOUR_MS: u64 = STATISTICS_INTERVAL_MS * STATISTICS_INTERVALS as u64;

    /// Counters after this many calls, all of them fast and failed.
    fn totals(calls: u64) -> CallTotals {
        CallTotals {
            durations: vec![calls, 0],
            errors: vec![calls],
        }
    }

    /// The start and the number of calls of each interval.
    fn listed(history: &CallHistory, now_ms: u64, calls: u64) -> Vec<(u64, u64)> {
        let intervals = history.intervals(now_ms, &totals(calls));
        intervals
            .iter()
            .map(|interval| (interval.start_ms, interval.durations[0].count))
            .collect()
    }

    #[test]
    fn calls_belong_to_the_interval_in_which_they_end() {
        let history = CallHistory::default();
        for (calls, now_ms) in [HOUR_MS, HOUR_MS + 1, HOUR_MS + STATISTICS_INTERVAL_MS]
            .into_iter()
            .enumerate()
        {
            history.before_call(now_ms, || totals(calls as u64));
        }
        let now_ms = HOUR_MS + STATISTICS_INTERVAL_MS;
        assert_eq!(listed(&history, now_ms, 3), [(HOUR_MS, 2), (now_ms, 1)]);
        let interval = history.intervals(now_ms, &totals(3)).remove(0);
        assert_eq!(
            interval.durations,
            [DurationCount {
                up_to_ns: SECONDS.upper_bound(0),
                count: 2
            }]
        );
        assert_eq!(
            interval.errors,
            [ErrorCount {
                code: Code::ALL[0] as i32,
                count: 2
            }]
        );
    }

    #[test]
    fn history_has_the_intervals_of_an_hour() {
        let history = CallHistory::default();
        let intervals = STATISTICS_INTERVALS as u64;
        let start_ms = |number: u64| HOUR_MS + number * STATISTICS_INTERVAL_MS;
        for number in 0..intervals {
            history.before_call(start_ms(number), || totals(number));
        }
        assert_eq!(
            listed(&history, start_ms(intervals - 1), intervals).len(),
            STATISTICS_INTERVALS
        );
        // the first one is older than an hour now, also if no further call replaces it
        assert_eq!(
            listed(&history, start_ms(intervals), intervals)[0],
            (start_ms(1), 1)
        );
        history.before_call(start_ms(intervals), || totals(intervals));
        assert_eq!(history.starts.lock().len(), STATISTICS_INTERVALS);
        assert_eq!(
            listed(&history, start_ms(intervals), intervals + 1).len(),
            STATISTICS_INTERVALS
        );
        assert!(listed(&history, start_ms(3 * intervals), intervals + 1).is_empty());
    }

    #[test]
    fn clock_that_goes_back_begins_no_interval() {
        let history = CallHistory::default();
        history.before_call(2 * HOUR_MS, || totals(0));
        history.before_call(HOUR_MS, || totals(1));
        assert_eq!(listed(&history, 2 * HOUR_MS, 2), [(2 * HOUR_MS, 2)]);
    }
}
