//! Limits the lines that guests cause in the log of the process.
//!
//! All classes and Raft share the queue and the disk of this log. So each class has a budget for
//! each period. The lines that [`super::GuestLogs`] stores for `oprc logs` need no budget.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use oprc_types::limits::KIB;
use parking_lot::Mutex;

const PERIOD: Duration = Duration::from_secs(10);
/// Lines of one class in a period: about a quarter of the log's queue, and the output of two turns at their limit.
const PERIOD_LINES_MAX: usize = 2_048;
/// A line counts once more for each multiple of this size.
const LINE_BYTES: usize = KIB / 2;

/// The budgets of all classes of a host.
#[derive(Default)]
pub struct ProcessLogBudget(Mutex<Period>);

#[derive(Default)]
struct Period {
    /// `None` before the first line.
    end: Option<Instant>,
    classes: HashMap<String, Usage>,
}

#[derive(Default)]
struct Usage {
    lines: usize,
    dropped: u64,
}

impl ProcessLogBudget {
    /// Whether the log may get a line of a class with `bytes` of text. The first call after a period logs how many lines were
    /// dropped in it.
    pub fn admit(&self, class: &str, bytes: usize) -> bool {
        let mut period = self.0.lock();
        let ended = period.renew(Instant::now());
        let is_admitted = period.admit(class, bytes);
        drop(period);
        for (class, Usage { dropped, .. }) in ended {
            tracing::warn!(
                class,
                dropped,
                "dropped log lines of a class; `oprc logs` shows the output of guests"
            );
        }
        is_admitted
    }
}

impl Period {
    /// Begins a new period if this one has ended. Returns the usages of the old one that have dropped lines.
    fn renew(&mut self, now: Instant) -> Vec<(String, Usage)> {
        if self.end.is_some_and(|end| now < end) {
            return Vec::new();
        }
        let ended = std::mem::take(self);
        self.end = Some(now + PERIOD);
        let usages = ended.classes.into_iter();
        usages.filter(|(_, usage)| usage.dropped > 0).collect()
    }

    fn admit(&mut self, class: &str, bytes: usize) -> bool {
        let usage = self.classes.entry(class.to_owned()).or_default();
        let lines = usage.lines + 1 + bytes / LINE_BYTES;
        if lines <= PERIOD_LINES_MAX {
            usage.lines = lines;
            return true;
        }
        usage.dropped += 1;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(period: &mut Period, class: &str, bytes: usize) -> usize {
        (0..=PERIOD_LINES_MAX)
            .filter(|_| period.admit(class, bytes))
            .count()
    }

    #[test]
    fn each_class_has_a_budget() {
        let period = &mut Period::default();
        assert_eq!(admitted(period, "RedA", LINE_BYTES - 1), PERIOD_LINES_MAX);
        assert_eq!(admitted(period, "Blue", LINE_BYTES), PERIOD_LINES_MAX / 2);
        assert_eq!(admitted(period, "A", 0), PERIOD_LINES_MAX);
        assert_eq!(admitted(period, "B", 0), PERIOD_LINES_MAX);
    }

    #[test]
    fn next_period_reports_dropped_lines_and_has_a_new_budget() {
        let start = Instant::now();
        let period = &mut Period::default();
        period.renew(start);
        admitted(period, "A", 0);
        assert!(period.admit("B", 0));
        assert!(period.renew(start + PERIOD / 2).is_empty());
        assert!(!period.admit("A", 0));
        let ended = period.renew(start + PERIOD);
        let dropped: Vec<_> = ended
            .iter()
            .map(|(class, usage)| (class.as_str(), usage.dropped))
            .collect();
        assert_eq!(dropped, [("A", 2)]);
        assert!(period.admit("A", 0));
    }
}
