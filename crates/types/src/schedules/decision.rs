//! Decides whether a schedule runs now.

use super::timetable::Timetable;
use crate::catalog::MissedRuns;
use crate::limits::SCHEDULE_DELAY_MS_MAX;

/// What to do about a schedule. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScheduleDecision {
    /// Nothing until this time; `None` if it has no further time.
    Wait(Option<u64>),
    /// Run it once, for all its times up to this one.
    Run(u64),
    /// Do not run it for its times up to this one.
    Skip(u64),
}

/// Decides about the next time of a schedule. All its times up to `decided_ms` were decided before.
pub fn decide(
    timetable: &Timetable,
    missed: MissedRuns,
    decided_ms: u64,
    now_ms: u64,
) -> ScheduleDecision {
    let next = timetable.next_after(decided_ms);
    let Some(next_ms) = next.filter(|next_ms| *next_ms <= now_ms) else {
        return ScheduleDecision::Wait(next);
    };
    let missed_ms = now_ms.saturating_sub(SCHEDULE_DELAY_MS_MAX + 1);
    match (timetable.last_between(decided_ms, missed_ms), missed) {
        (None, _) => ScheduleDecision::Run(next_ms),
        (Some(last_ms), MissedRuns::RunOnce) => ScheduleDecision::Run(last_ms),
        (Some(last_ms), MissedRuns::Skip) => ScheduleDecision::Skip(last_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::ScheduleDecision::{Run, Skip, Wait};
    use super::*;

    const MINUTE_MS: u64 = 60_000;

    /// The decisions until the schedule waits again.
    fn decisions(
        cron: &str,
        missed: MissedRuns,
        mut decided_ms: u64,
        now_ms: u64,
    ) -> Vec<ScheduleDecision> {
        let timetable = Timetable::parse(cron, "UTC").unwrap();
        let mut decisions = Vec::new();
        loop {
            let decision = decide(&timetable, missed, decided_ms, now_ms);
            decisions.push(decision);
            match decision {
                Wait(_) => return decisions,
                Run(through_ms) | Skip(through_ms) => {
                    assert!(
                        (decided_ms + 1..=now_ms).contains(&through_ms),
                        "{decisions:?}"
                    );
                    decided_ms = through_ms;
                }
            }
        }
    }

    #[test]
    fn schedule_runs_at_its_time_and_not_before() {
        for missed in [MissedRuns::RunOnce, MissedRuns::Skip] {
            let hourly = |now_ms| decisions("0 * * * *", missed, 0, now_ms);
            let hour = 60 * MINUTE_MS;
            assert_eq!(hourly(hour - 1), [Wait(Some(hour))]);
            assert_eq!(hourly(hour), [Run(hour), Wait(Some(2 * hour))]);
            assert_eq!(
                hourly(hour + SCHEDULE_DELAY_MS_MAX),
                [Run(hour), Wait(Some(2 * hour))],
                "not missed"
            );
        }
    }

    #[test]
    fn missed_times_run_once_or_not_at_all() {
        let hour = 60 * MINUTE_MS;
        let late = 3 * hour + SCHEDULE_DELAY_MS_MAX + 1;
        let hourly = |missed| decisions("0 * * * *", missed, 0, late);
        assert_eq!(
            hourly(MissedRuns::RunOnce),
            [Run(3 * hour), Wait(Some(4 * hour))]
        );
        assert_eq!(
            hourly(MissedRuns::Skip),
            [Skip(3 * hour), Wait(Some(4 * hour))]
        );
    }

    #[test]
    fn time_after_missed_ones_runs_as_well() {
        let now = 10 * MINUTE_MS + 1;
        let each_minute = |missed| decisions("* * * * *", missed, 0, now);
        let rest = [Run(10 * MINUTE_MS), Wait(Some(11 * MINUTE_MS))];
        assert_eq!(each_minute(MissedRuns::RunOnce)[..1], [Run(9 * MINUTE_MS)]);
        assert_eq!(each_minute(MissedRuns::RunOnce)[1..], rest);
        assert_eq!(each_minute(MissedRuns::Skip)[..1], [Skip(9 * MINUTE_MS)]);
        assert_eq!(each_minute(MissedRuns::Skip)[1..], rest);
    }

    #[test]
    fn clock_that_goes_back_repeats_nothing() {
        let decided = 5 * MINUTE_MS;
        let decisions = decisions("* * * * *", MissedRuns::RunOnce, decided, 2 * MINUTE_MS);
        assert_eq!(decisions, [Wait(Some(6 * MINUTE_MS))]);
    }
}
