//! Limits the log lines that clients can cause. Each sender has its own limit, so that a flood
//! hides no other sender.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use oprc_types::error::{Code, Problem};
use oprc_types::text::truncated;
use parking_lot::Mutex;

/// The limits apply to periods of this length.
const PERIOD: Duration = Duration::from_mins(1);
/// Lines about one sender in a period.
const LINES_MAX: u32 = 10;
/// Senders that get lines in a period.
const SENDERS_MAX: usize = 100;

/// The lines of each sender in the present period.
#[derive(Default)]
pub(crate) struct LineBudget<S> {
    period_end: Option<Instant>,
    lines: HashMap<S, u32>,
    /// Lines that were omitted since the last one.
    omitted: u64,
}

impl<S: Eq + Hash> LineBudget<S> {
    /// Counts a line, and returns the number of lines that were omitted before it. Returns `None`
    /// if it is omitted too.
    pub(crate) fn take(&mut self, sender: S, now: Instant) -> Option<u64> {
        if self.period_end.is_none_or(|end| now >= end) {
            self.period_end = Some(now + PERIOD);
            self.lines.clear();
        }
        let has_capacity = match self.lines.get(&sender) {
            Some(lines) => *lines < LINES_MAX,
            None => self.lines.len() < SENDERS_MAX,
        };
        if !has_capacity {
            self.omitted += 1;
            return None;
        }
        *self.lines.entry(sender).or_default() += 1;
        Some(std::mem::take(&mut self.omitted))
    }
}

/// Logs the problem of a failed request if it is `internal`. Errors whose details begin alike share
/// a limit.
pub(crate) fn log_if_internal(problem: &Problem) {
    static BUDGET: LazyLock<Mutex<LineBudget<String>>> = LazyLock::new(Mutex::default);
    if problem.kind() == Code::Internal
        && let Some(omitted) = BUDGET
            .lock()
            .take(truncated(&problem.detail, 32), Instant::now())
    {
        let omitted = (omitted > 0).then_some(omitted);
        tracing::error!(%problem, omitted, "request failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_for_each_sender_and_period() {
        let mut budget = LineBudget::default();
        let now = Instant::now();
        for _ in 0..LINES_MAX {
            assert_eq!(budget.take(0, now), Some(0));
        }
        assert_eq!(budget.take(0, now), None);
        assert_eq!(budget.take(1, now), Some(1));
        for sender in 2..SENDERS_MAX {
            assert_eq!(budget.take(sender, now), Some(0));
        }
        assert_eq!(budget.take(SENDERS_MAX, now), None);
        assert_eq!(budget.take(0, now + PERIOD), Some(1));
    }
}
