//! Limits the lines that guests cause in the log of the process.
//!
//! All teams and Raft share the queue and the disk of this log. So each team, and each class without one, has a budget for
//! each period. The lines that [`super::GuestLogs`] stores for `oprc logs` need no budget.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use oprc_types::access::Team;
use oprc_types::limits::KIB;
use parking_lot::Mutex;

const PERIOD: Duration = Duration::from_secs(10);
/// Lines of one team or class in a period: about a quarter of the log's queue, and the output of two turns at their limit.
const PERIOD_LINES_MAX: usize = 2_048;
/// A line counts once more for each multiple of this size.
const LINE_BYTES: usize = KIB / 2;

/// The budgets of all teams and classes of a host.
#[derive(Default)]
pub(crate) struct ProcessLogBudget(Mutex<Period>);

#[derive(Default)]
struct Period {
    /// `None` before the first line.
    end: Option<Instant>,
    teams: HashMap<Team, Usage>,
    classes: HashMap<String, Usage>,
}

#[derive(Default)]
struct Usage {
    lines: usize,
    dropped: u64,
    /// The class of the first dropped line.
    class: String,
}

impl ProcessLogBudget {
    /// Whether the log may get a line of a class with `bytes` of text. The first call after a period logs how many lines were
    /// dropped in it.
    pub(crate) fn admit(&self, class: &str, team: Option<Team>, bytes: usize) -> bool {
        let mut period = self.0.lock();
        let ended = period.renew(Instant::now());
        let is_admitted = period.admit(class, team, bytes);
        drop(period);
        for Usage { dropped, class, .. } in ended {
            tracing::warn!(
                class,
                dropped,
                "dropped log lines of a class or its team; `oprc logs` shows the output of guests"
            );
        }
        is_admitted
    }
}

impl Period {
    /// Begins a new period if this one has ended. Returns the usages of the old one that have dropped lines.
    fn renew(&mut self, now: Instant) -> Vec<Usage> {
        if self.end.is_some_and(|end| now < end) {
            return Vec::new();
        }
        let ended = std::mem::take(self);
        self.end = Some(now + PERIOD);
        let usages = ended.teams.into_values().chain(ended.classes.into_values());
        usages.filter(|usage| usage.dropped > 0).collect()
    }

    fn admit(&mut self, class: &str, team: Option<Team>, bytes: usize) -> bool {
        let usage = match team {
            Some(team) => self.teams.entry(team).or_default(),
            None => self.classes.entry(class.to_owned()).or_default(),
        };
        let lines = usage.lines + 1 + bytes / LINE_BYTES;
        if lines <= PERIOD_LINES_MAX {
            usage.lines = lines;
            return true;
        }
        if usage.dropped == 0 {
            class.clone_into(&mut usage.class);
        }
        usage.dropped += 1;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(period: &mut Period, class: &str, team: Option<Team>, bytes: usize) -> usize {
        (0..=PERIOD_LINES_MAX)
            .filter(|_| period.admit(class, team, bytes))
            .count()
    }

    #[test]
    fn each_team_and_each_class_without_one_has_a_budget() {
        let red = Team::from_number(u64::MAX);
        let blue = Team::from_number(u64::MAX - 1);
        let period = &mut Period::default();
        assert_eq!(
            admitted(period, "RedA", red, LINE_BYTES - 1),
            PERIOD_LINES_MAX
        );
        assert_eq!(admitted(period, "RedB", red, 0), 0);
        assert_eq!(
            admitted(period, "Blue", blue, LINE_BYTES),
            PERIOD_LINES_MAX / 2
        );
        assert_eq!(admitted(period, "A", None, 0), PERIOD_LINES_MAX);
        assert_eq!(admitted(period, "B", None, 0), PERIOD_LINES_MAX);
    }

    #[test]
    fn next_period_reports_dropped_lines_and_has_a_new_budget() {
        let start = Instant::now();
        let period = &mut Period::default();
        period.renew(start);
        admitted(period, "A", None, 0);
        assert!(period.admit("B", None, 0));
        assert!(period.renew(start + PERIOD / 2).is_empty());
        assert!(!period.admit("A", None, 0));
        let ended = period.renew(start + PERIOD);
        let dropped: Vec<_> = ended
            .iter()
            .map(|usage| (&*usage.class, usage.dropped))
            .collect();
        assert_eq!(dropped, [("A", 2)]);
        assert!(period.admit("A", None, 0));
    }
}
