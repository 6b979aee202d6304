//! Cron expressions with five fields, as in POSIX `crontab`, with steps and names.

use jiff::civil::{Date, DateTime};

/// Days of each month, in a leap year.
const MONTH_DAYS: [u8; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
/// Sunday, written as the last day of the week.
const SUNDAY_LAST: u8 = 7;

const MINUTE: Field = Field {
    name: "minute",
    first: 0,
    last: 59,
    names: &[],
};
const HOUR: Field = Field {
    name: "hour",
    first: 0,
    last: 23,
    names: &[],
};
const DAY: Field = Field {
    name: "day of the month",
    first: 1,
    last: 31,
    names: &[],
};
const MONTH: Field = Field {
    name: "month",
    first: 1,
    last: 12,
    names: &[
        "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
    ],
};
const WEEKDAY: Field = Field {
    name: "day of the week",
    first: 0,
    last: SUNDAY_LAST,
    names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
};

/// One of the five fields.
struct Field {
    name: &'static str,
    first: u8,
    last: u8,
    /// Names of the values, from `first` on.
    names: &'static [&'static str],
}

/// A parsed expression. Each number has one bit for each value that matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CronExpression {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    /// Sunday is 0.
    weekdays: u64,
    /// A date matches if its day of the month or its day of the week does. Otherwise both must match.
    either_day: bool,
}

impl CronExpression {
    /// Parses an expression such as `*/15 8-18 * * mon-fri`.
    ///
    /// # Errors
    /// What is wrong, and what is allowed.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let fields: Vec<&str> = text.split_ascii_whitespace().collect();
        let [minute, hour, day, month, weekday] = fields[..] else {
            return Err(format!(
                "it has {} fields; it needs 5: minute, hour, day of the month, month, day of the week",
                fields.len()
            ));
        };
        let weekdays = WEEKDAY.parse(weekday)?;
        let sunday = weekdays >> SUNDAY_LAST;
        let expression = Self {
            minutes: MINUTE.parse(minute)?,
            hours: HOUR.parse(hour)?,
            days: DAY.parse(day)?,
            months: MONTH.parse(month)?,
            weekdays: (weekdays | sunday) & !(1_u64 << SUNDAY_LAST),
            either_day: !day.starts_with('*') && !weekday.starts_with('*'),
        };
        if expression.has_dates() {
            Ok(expression)
        } else {
            Err(format!("no month in {month:?} has a day in {day:?}"))
        }
    }

    /// Whether some date can match.
    fn has_dates(&self) -> bool {
        let first_day = self.days.trailing_zeros();
        let mut months = (1_u8..).zip(MONTH_DAYS);
        self.either_day
            || months.any(|(month, days)| has(self.months, month) && first_day <= u32::from(days))
    }

    /// Whether it matches in every hour of a day.
    pub(super) fn has_every_hour(&self) -> bool {
        self.hours == (1 << 24) - 1
    }

    /// The first matching minute that does not begin before the minute of `from`.
    pub(super) fn next(&self, from: DateTime) -> Option<DateTime> {
        let mut date = from.date();
        let mut earliest = (from.hour(), from.minute());
        loop {
            let has_month = has(self.months, date.month());
            if has_month
                && self.has_date(date)
                && let Some((hour, minute)) = self.next_time(earliest)
            {
                return Some(date.at(hour, minute, 0, 0));
            }
            let last = if has_month {
                date
            } else {
                date.last_of_month()
            };
            date = last.tomorrow().ok()?;
            earliest = (0, 0);
        }
    }

    fn has_date(&self, date: Date) -> bool {
        let has_day = has(self.days, date.day());
        let has_weekday = has(self.weekdays, date.weekday().to_sunday_zero_offset());
        if self.either_day {
            has_day || has_weekday
        } else {
            has_day && has_weekday
        }
    }

    /// The first matching hour and minute of a day, not before `earliest`.
    fn next_time(&self, earliest: (i8, i8)) -> Option<(i8, i8)> {
        let (first_hour, first_minute) = earliest;
        (first_hour..24)
            .filter(|hour| has(self.hours, *hour))
            .find_map(|hour| {
                let from = if hour == first_hour { first_minute } else { 0 };
                let minute = (from..60).find(|minute| has(self.minutes, *minute))?;
                Some((hour, minute))
            })
    }
}

fn has<N>(values: u64, value: N) -> bool
where
    u64: std::ops::Shr<N, Output = u64>,
{
    (values >> value) & 1 == 1
}

impl Field {
    /// Parses a list of values, ranges and steps. Returns one bit for each value.
    fn parse(&self, text: &str) -> Result<u64, String> {
        let mut values = 0_u64;
        for part in text.split(',') {
            let (range, step) = match part.split_once('/') {
                Some((range, step)) => (range, Some(step)),
                None => (part, None),
            };
            let (first, last) = self.parse_range(range, step.is_some())?;
            let step = step.map_or(Ok(1), |step| self.parse_step(step))?;
            for value in (first..=last).step_by(usize::from(step)) {
                values |= 1_u64 << value;
            }
        }
        Ok(values)
    }

    fn parse_range(&self, text: &str, has_step: bool) -> Result<(u8, u8), String> {
        if text == "*" {
            return Ok((self.first, self.last));
        }
        let Some((first, last)) = text.split_once('-') else {
            let value = self.parse_value(text)?;
            return if has_step {
                Err(format!(
                    "{}: a step needs a range or a star, as in {value}-{}/2",
                    self.name, self.last
                ))
            } else {
                Ok((value, value))
            };
        };
        let mut range = (self.parse_value(first)?, self.parse_value(last)?);
        // Sunday is 0 and 7: at the end of a range that begins later, it is 7.
        if range.0 > 0 && range.1 == 0 && self.names.first() == Some(&"sun") {
            range.1 = self.last;
        }
        if range.0 <= range.1 {
            Ok(range)
        } else {
            Err(format!(
                "{}: the range {text} ends before it begins",
                self.name
            ))
        }
    }

    fn parse_value(&self, text: &str) -> Result<u8, String> {
        let value = match self
            .names
            .iter()
            .position(|name| name.eq_ignore_ascii_case(text))
        {
            Some(position) => u8::try_from(position)
                .ok()
                .map(|position| position + self.first),
            None => parse_number(text),
        };
        value
            .filter(|value| (self.first..=self.last).contains(value))
            .ok_or_else(|| {
                let names = match self.names {
                    [first, .., last] => format!(", or {first} to {last}"),
                    _ => String::new(),
                };
                format!(
                    "{}: {text:?} is not allowed; it may be {} to {}{names}",
                    self.name, self.first, self.last
                )
            })
    }

    fn parse_step(&self, text: &str) -> Result<u8, String> {
        parse_number(text)
            .filter(|step| (1..=self.last).contains(step))
            .ok_or_else(|| {
                format!(
                    "{}: the step {text:?} is not allowed; it may be 1 to {}",
                    self.name, self.last
                )
            })
    }
}

/// Parses one or two digits. `u8::from_str` would also accept a sign.
fn parse_number(text: &str) -> Option<u8> {
    let is_number = (1..=2).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first `count` times from the beginning of 2026 on, which was a Thursday.
    fn times(text: &str, count: usize) -> Vec<String> {
        let expression = CronExpression::parse(text).unwrap();
        let mut from = Date::constant(2026, 1, 1).at(0, 0, 0, 0);
        let next = || {
            let found = expression.next(from).unwrap();
            from = found
                .checked_add(jiff::SignedDuration::from_mins(1))
                .unwrap();
            found.to_string()
        };
        std::iter::repeat_with(next).take(count).collect()
    }

    #[test]
    fn fields_select_times() {
        for (text, expected) in [
            ("* * * * *", ["2026-01-01T00:00:00", "2026-01-01T00:01:00"]),
            ("0 3 * * *", ["2026-01-01T03:00:00", "2026-01-02T03:00:00"]),
            (
                "59 23 31 * *",
                ["2026-01-31T23:59:00", "2026-03-31T23:59:00"],
            ),
            (
                "5,10-12 0 * * *",
                ["2026-01-01T00:05:00", "2026-01-01T00:10:00"],
            ),
            (
                "*/45 * * * *",
                ["2026-01-01T00:00:00", "2026-01-01T00:45:00"],
            ),
            (
                "7-59/50 1 * * *",
                ["2026-01-01T01:07:00", "2026-01-01T01:57:00"],
            ),
            (
                "0 0 * FEB,dec *",
                ["2026-02-01T00:00:00", "2026-02-02T00:00:00"],
            ),
            (
                "0 12 * * Mon-Fri",
                ["2026-01-01T12:00:00", "2026-01-02T12:00:00"],
            ),
            (
                "0 12 * * sat",
                ["2026-01-03T12:00:00", "2026-01-10T12:00:00"],
            ),
            ("0 0 29 2 *", ["2028-02-29T00:00:00", "2032-02-29T00:00:00"]),
        ] {
            assert_eq!(times(text, 2), expected, "{text}");
        }
    }

    #[test]
    fn sunday_is_0_and_7() {
        let sundays = times("0 0 * * 0", 3);
        assert_eq!(sundays[0], "2026-01-04T00:00:00");
        assert_eq!(times("0 0 * * 7", 3), sundays);
        assert_eq!(times("0 0 * * sun", 3), sundays);
        assert_eq!(
            times("0 0 * * 6-7", 2),
            ["2026-01-03T00:00:00", "2026-01-04T00:00:00"]
        );
    }

    #[test]
    fn one_of_two_day_fields_is_enough_unless_one_begins_with_a_star() {
        assert_eq!(
            times("0 0 3 * fri", 3),
            [
                "2026-01-02T00:00:00",
                "2026-01-03T00:00:00",
                "2026-01-09T00:00:00"
            ]
        );
        assert_eq!(
            times("0 0 */2 * fri", 2),
            ["2026-01-09T00:00:00", "2026-01-23T00:00:00"]
        );
    }

    #[test]
    fn range_of_days_can_end_with_sunday() {
        for (range, days) in [
            ("sat-sun", "0,6"),
            ("5-0", "0,5,6"),
            ("sun-sun", "0"),
            ("mon-sun", "0-6"),
        ] {
            assert_eq!(
                times(&format!("0 9 * * {range}"), 8),
                times(&format!("0 9 * * {days}"), 8)
            );
        }
    }

    #[test]
    fn wrong_expressions_are_rejected() {
        for (text, error) in [
            ("", "0 fields"),
            ("* * * *", "4 fields"),
            ("0 * * * * *", "6 fields"),
            ("@daily", "1 fields"),
            (
                "60 * * * *",
                "minute: \"60\" is not allowed; it may be 0 to 59",
            ),
            ("* 24 * * *", "0 to 23"),
            ("* * 0 * *", "1 to 31"),
            ("* * 32 * *", "1 to 31"),
            ("* * * 13 *", "1 to 12, or jan to dec"),
            ("* * * * 8", "0 to 7, or sun to sat"),
            ("+1 * * * *", "\"+1\""),
            ("001 * * * *", "\"001\""),
            ("1, * * * *", "\"\""),
            ("5-1 * * * *", "ends before it begins"),
            ("*/0 * * * *", "the step \"0\""),
            ("*/60 * * * *", "it may be 1 to 59"),
            ("5/10 * * * *", "5-59/2"),
            ("* * * jan-may/x *", "the step \"x\""),
            ("0 0 31 2,4 *", "no month in \"2,4\" has a day in \"31\""),
        ] {
            let found = CronExpression::parse(text).unwrap_err();
            assert!(found.contains(error), "{text}: {found}");
        }
        assert!(
            CronExpression::parse("0 0 31 2 mon").is_ok(),
            "each Monday of February"
        );
    }
}
