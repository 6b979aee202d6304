//! The times of a schedule: a cron expression in a time zone.
//!
//! What happens when the clocks change follows cron and systemd: a schedule that runs in every hour
//! follows the elapsed time, and any other schedule runs once for each of its times of day.

use std::sync::LazyLock;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};

use super::cron_expression::CronExpression;
use crate::catalog::Schedule;

const MINUTE_MS: u64 = 60_000;
const MINUTE_S: i64 = 60;

/// The rules of this build. Those of the operating system could differ between hosts, or be
/// missing.
static TIME_ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

/// The times of a schedule, each at the beginning of a minute.
#[derive(Debug, Clone)]
pub struct Timetable {
    times: CronExpression,
    zone: TimeZone,
}

impl Timetable {
    /// Parses a cron expression with five fields, and the IANA name of a time zone.
    ///
    /// # Errors
    /// What is wrong, and what is allowed.
    pub fn parse(cron: &str, timezone: &str) -> Result<Self, String> {
        let times =
            CronExpression::parse(cron).map_err(|error| format!("cron = {cron:?}: {error}"))?;
        let zone = TIME_ZONES
            .get(timezone)
            .ok()
            .filter(|zone| !zone.is_unknown());
        let zone = zone.ok_or_else(|| {
            format!("timezone = {timezone:?} is unknown; it may be an IANA name, such as \"Europe/Berlin\"")
        })?;
        Ok(Self { times, zone })
    }

    /// The times of a schedule.
    ///
    /// # Errors
    /// This build does not know the time zone.
    pub fn of(schedule: &Schedule) -> Result<Self, String> {
        Self::parse(&schedule.cron, &schedule.timezone)
    }

    /// The first time after `after_ms`, both in milliseconds since the Unix epoch. `None` if it is
    /// beyond the year 4999.
    pub fn next_after(&self, after_ms: u64) -> Option<u64> {
        let minute_s = i64::try_from(after_ms / MINUTE_MS)
            .ok()?
            .checked_mul(MINUTE_S)?;
        let mut from = Timestamp::from_second(minute_s).ok()?;
        let mut offset = self.zone.to_offset(from);
        // The next minute, as if the clocks did not change at its beginning.
        let mut local = offset.to_datetime(Timestamp::from_second(minute_s + MINUTE_S).ok()?);
        let mut searched = local;
        let mut found = self.times.next(local)?;
        loop {
            // A time can be decades away. The search for it is not repeated after each change of
            // the clocks.
            if !(searched..=found).contains(&local) {
                searched = local;
                found = self.times.next(local)?;
            }
            let at = offset.to_timestamp(found).ok()?;
            let change = self
                .zone
                .following(from)
                .next()
                .filter(|change| change.timestamp() <= at);
            if let Some(change) = change {
                from = change.timestamp();
                offset = change.offset();
                local = offset.to_datetime(from);
                let is_skipped = found < local;
                if is_skipped && !self.times.has_every_hour() {
                    return to_ms(from);
                }
            } else if self.times.has_every_hour() || !self.is_repeated(found, offset) {
                return to_ms(at);
            } else {
                local = offset.to_datetime(Timestamp::from_second(at.as_second() + MINUTE_S).ok()?);
            }
        }
    }

    /// The last time after `after_ms`, up to `until_ms`.
    pub fn last_between(&self, after_ms: u64, until_ms: u64) -> Option<u64> {
        let next = |after_ms| self.next_after(after_ms).filter(|next| *next <= until_ms);
        let mut last = next(after_ms)?;
        // There is no time after this one.
        let mut end_ms = until_ms;
        while end_ms - last >= MINUTE_MS {
            let middle_ms = last.midpoint(end_ms);
            match next(middle_ms) {
                Some(later) => last = later,
                None => end_ms = middle_ms,
            }
        }
        Some(last)
    }

    /// Whether the clocks showed this time before, with another offset.
    fn is_repeated(&self, local: DateTime, offset: Offset) -> bool {
        let possible = self.zone.to_ambiguous_timestamp(local).offset();
        matches!(possible, AmbiguousOffset::Fold { after, .. } if after == offset)
    }
}

fn to_ms(time: Timestamp) -> Option<u64> {
    u64::try_from(time.as_millisecond()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(time: &str) -> u64 {
        to_ms(time.parse().unwrap()).unwrap()
    }

    /// The first `count` times after `after`, in UTC.
    fn times(cron: &str, timezone: &str, after: &str, count: usize) -> Vec<String> {
        let timetable = Timetable::parse(cron, timezone).unwrap();
        let times = std::iter::successors(Some(ms(after)), |time| timetable.next_after(*time));
        let text = |time: u64| {
            Timestamp::from_millisecond(i64::try_from(time).unwrap())
                .unwrap()
                .to_string()
        };
        times.skip(1).take(count).map(text).collect()
    }

    #[test]
    fn times_are_local() {
        let berlin = times("0 3 * * *", "Europe/Berlin", "2026-01-10T02:00:00Z", 2);
        assert_eq!(berlin, ["2026-01-11T02:00:00Z", "2026-01-12T02:00:00Z"]);
        let utc = times("0 3 * * *", "UTC", "2026-01-10T02:59:59.999Z", 1);
        assert_eq!(utc, ["2026-01-10T03:00:00Z"]);
        let kathmandu = times("0 0 * * *", "Asia/Kathmandu", "2026-01-10T00:00:00Z", 1);
        assert_eq!(kathmandu, ["2026-01-10T18:15:00Z"]);
    }

    /// In Berlin, 2:00 to 2:59 did not exist on 2026-03-29.
    #[test]
    fn skipped_time_runs_when_the_clocks_change() {
        let run = |cron| times(cron, "Europe/Berlin", "2026-03-28T12:00:00Z", 2);
        assert_eq!(
            run("30 2 * * *"),
            ["2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]
        );
        assert_eq!(
            run("0,30 2 * * *"),
            ["2026-03-29T01:00:00Z", "2026-03-30T00:00:00Z"]
        );
        assert_eq!(
            run("0 2,3 * * *"),
            ["2026-03-29T01:00:00Z", "2026-03-30T00:00:00Z"],
            "both are at 3:00"
        );
        let just_before = times("30 2 * * *", "Europe/Berlin", "2026-03-29T00:59:59Z", 1);
        assert_eq!(just_before, ["2026-03-29T01:00:00Z"]);
        assert_eq!(
            run("59 1 * * *"),
            ["2026-03-29T00:59:00Z", "2026-03-29T23:59:00Z"]
        );
    }

    /// In Berlin, 2:00 to 2:59 occurred twice on 2026-10-25.
    #[test]
    fn repeated_time_runs_once() {
        let run = |cron| times(cron, "Europe/Berlin", "2026-10-24T12:00:00Z", 2);
        assert_eq!(
            run("30 2 * * *"),
            ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]
        );
        assert_eq!(
            run("0 3 * * *"),
            ["2026-10-25T02:00:00Z", "2026-10-26T02:00:00Z"]
        );
        let second = times("30 2 * * *", "Europe/Berlin", "2026-10-25T01:10:00Z", 1);
        assert_eq!(
            second,
            ["2026-10-26T01:30:00Z"],
            "the clocks show 2:10 for the second time"
        );
    }

    #[test]
    fn schedule_for_every_hour_follows_the_elapsed_time() {
        let run = |after| times("30 * * * *", "Europe/Berlin", after, 3);
        assert_eq!(
            run("2026-03-29T00:00:00Z"),
            [
                "2026-03-29T00:30:00Z",
                "2026-03-29T01:30:00Z",
                "2026-03-29T02:30:00Z"
            ]
        );
        assert_eq!(
            run("2026-10-25T00:00:00Z"),
            [
                "2026-10-25T00:30:00Z",
                "2026-10-25T01:30:00Z",
                "2026-10-25T02:30:00Z"
            ]
        );
        // On Lord Howe Island, the clocks moved by half an hour, from 2:00 to 2:30.
        let skipped = times(
            "10 * * * *",
            "Australia/Lord_Howe",
            "2026-10-03T14:50:00Z",
            2,
        );
        assert_eq!(skipped, ["2026-10-03T16:10:00Z", "2026-10-03T17:10:00Z"]);
    }

    #[test]
    fn last_time_of_a_period_is_found() {
        let timetable = Timetable::parse("*/10 3 * * *", "UTC").unwrap();
        let last = |after: &str, until: &str| timetable.last_between(ms(after), ms(until));
        assert_eq!(
            last("2026-01-01T00:00:00Z", "2027-01-01T00:00:00Z"),
            Some(ms("2026-12-31T03:50:00Z"))
        );
        assert_eq!(
            last("2026-01-01T00:00:00Z", "2026-01-01T03:20:00Z"),
            Some(ms("2026-01-01T03:20:00Z"))
        );
        assert_eq!(last("2026-01-01T03:20:00Z", "2026-01-01T03:29:59Z"), None);
        assert_eq!(
            last("2026-01-01T00:00:00Z", "2026-01-01T03:00:00Z"),
            Some(ms("2026-01-01T03:00:00Z"))
        );
    }

    #[test]
    fn time_after_many_changes_of_the_clocks_is_found() {
        let sundays = times("0 0 29 2 */7", "Europe/Berlin", "2026-01-01T00:00:00Z", 2);
        assert_eq!(sundays, ["2032-02-28T23:00:00Z", "2060-02-28T23:00:00Z"]);
    }

    #[test]
    fn distant_times_end() {
        let timetable = Timetable::parse("* * * * *", "UTC").unwrap();
        assert_eq!(timetable.next_after(u64::MAX), None);
        assert_eq!(timetable.next_after(ms("9999-12-30T22:00:00Z") + 1), None);
        assert_eq!(timetable.next_after(0), Some(MINUTE_MS));
    }

    #[test]
    fn unknown_time_zones_are_rejected() {
        for timezone in [
            "",
            "Berlin",
            "Europe",
            "+01:00",
            "Etc/Unknown",
            "Europe/Berlin ",
        ] {
            let error = Timetable::parse("* * * * *", timezone).unwrap_err();
            assert!(error.contains("Europe/Berlin"), "{error}");
        }
        let error = Timetable::parse("* * * *", "UTC").unwrap_err();
        assert!(
            error.contains("cron = \"* * * *\": it has 4 fields"),
            "{error}"
        );
    }
}
