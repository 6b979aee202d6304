//! Adds up the time that a held turn or a message has waited for classes of other owners, over all of its runs. Pure.

use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::limits::NESTED_CALL_RETENTION_MS;
use tokio::time::Instant;

use super::foreign_waits::{FOREIGN_WAIT_MAX, foreign_cause, progress_of};

/// The limit for runs that get further each time. The number of calls has no limit, so progress alone could go on forever.
const TOTAL_MAX: Duration = Duration::from_mins(10);
// Each run needs the stored outcomes of the first run's calls.
const _: () = assert!(TOTAL_MAX.as_secs() * 2_000 < NESTED_CALL_RETENTION_MS);
/// The rest of a longer pause has another cause, such as a wait for memory.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Counts the runs that fail because of another owner, and the pauses between two such runs.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ForeignWaitClock {
    /// The time since a run last got further.
    waited: Duration,
    total: Duration,
    /// The highest [`progress_of`] a run.
    furthest: Vec<u64>,
    /// The end of the last run, if it has counted.
    paused_at: Option<Instant>,
}

impl ForeignWaitClock {
    /// Records a run from `begun` to `now` that has failed with `problem`.
    pub(crate) fn record(&mut self, problem: &Problem, begun: Instant, now: Instant) {
        let paused_at = self.paused_at.take();
        if foreign_cause(problem).is_none() {
            return;
        }
        let pause = paused_at.map_or(Duration::ZERO, |at| (begun - at).min(PAUSE_MAX));
        let time = pause + (now - begun);
        // One failure is not enough, unless the run has waited for a busy object until its deadline.
        let is_first = self.total.is_zero() && problem.kind() != Code::Deadline;
        if self.is_progress(problem) || is_first {
            self.waited = Duration::ZERO;
            self.furthest = progress_of(problem);
        } else {
            self.waited += time;
        }
        self.total += time;
        self.paused_at = Some(now);
    }

    /// Whether the run that has failed with `problem` restarts the clock.
    pub(crate) fn is_progress(&self, problem: &Problem) -> bool {
        self.total < TOTAL_MAX && progress_of(problem) > self.furthest
    }

    /// Whether the runs have waited for `limit` without progress, or for [`TOTAL_MAX`] in all.
    pub(crate) fn has_reached(&self, limit: Duration) -> bool {
        self.waited >= limit || self.total >= TOTAL_MAX
    }

    /// [`Self::has_reached`] for [`FOREIGN_WAIT_MAX`].
    pub(crate) fn is_over(&self) -> bool {
        self.has_reached(FOREIGN_WAIT_MAX)
    }

    /// Uses up the time. With `forgets_progress`, the next run gets further than the earlier ones.
    #[cfg(test)]
    pub(crate) fn expire(&mut self, forgets_progress: bool) {
        assert!(!self.total.is_zero(), "no run has counted");
        self.waited = FOREIGN_WAIT_MAX;
        if forgets_progress {
            self.furthest.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::turn::foreign_waits::{caused_by, with_progress};

    fn own() -> Problem {
        Problem::new(Code::CallTimeout, "x")
    }

    fn foreign(steps: u64) -> Problem {
        with_progress(caused_by(own(), "Pay"), steps)
    }

    /// The second in which the time is over. Run `n` takes 5 s and fails with `failure(n)`. A pause of `pause` seconds follows.
    fn end(pause: u64, failure: impl Fn(u64) -> Problem) -> Option<u64> {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut clock = ForeignWaitClock::default();
        (0..1_000).find_map(|n| {
            let begun = n * (5 + pause);
            clock.record(&failure(n), at(begun), at(begun + 5));
            clock.is_over().then_some(begun + 5)
        })
    }

    #[test]
    fn only_runs_and_pauses_with_a_foreign_cause_count() {
        assert_eq!(end(1, |_| own()), None);
        assert_eq!(end(1, |_| foreign(1)), Some(65));
        let after_outage = |n| if n < 20 { own() } else { foreign(1) };
        assert_eq!(end(1, after_outage), Some(120 + 65));
        let around_outage = |n| if n == 0 { foreign(1) } else { after_outage(n) };
        assert_eq!(end(1, around_outage), Some(120 + 65));
        let alternating = |n| if n % 2 == 0 { foreign(1) } else { own() };
        assert_eq!(end(1, alternating), Some(12 * 12 + 5));
        assert_eq!(end(95, |_| foreign(1)), Some(405));
    }

    #[test]
    fn progress_restarts_the_clock_up_to_the_total_limit() {
        assert_eq!(end(1, |n| foreign(n.min(25))), Some(150 + 65));
        assert_eq!(end(1, |n| foreign(n % 2)), Some(6 + 65));
        assert_eq!(end(1, foreign), Some(605));
    }

    #[test]
    fn progress_of_a_callee_counts_and_begins_anew_with_the_next_call() {
        let nested = |n: u64| with_progress(foreign(n % 20), n / 20);
        assert_eq!(end(1, nested), Some(605));
    }
}
