//! Cron expressions with five fields, as in POSIX `crontab`, with steps and names.
//!
//! `croner` parses them and finds their times. It only sees local times, so its results depend on
//! no clock and no time zone. The catalog stores expressions as text, whose meaning must not
//! change. This module therefore keeps to the dialect of Vixie cron where that of `croner` differs.

use croner::parser::CronParser;
use croner::{Cron, YEAR_UPPER_LIMIT};
use jiff::civil::{DateTime, date};

/// The name, the first value and the last value of each field.
const FIELDS: [(&str, u8, u8); 5] = [
    ("minute", 0, 59),
    ("hour", 0, 23),
    ("day of the month", 1, 31),
    ("month", 1, 12),
    ("day of the week", 0, 7),
];
/// Where the check that an expression has any time begins. Each date falls on each day of the week
/// within 40 years, so a search that finds nothing ends soon, at the last year of `croner`.
const CHECK_START: DateTime = date(YEAR_UPPER_LIMIT as i16 - 41, 1, 1).at(0, 0, 0, 0);

/// A parsed expression that matches at least once in 40 years.
#[derive(Debug, Clone)]
pub(super) struct CronExpression(Cron);

impl CronExpression {
    /// Parses an expression such as `*/15 8-18 * * mon-fri`.
    ///
    /// # Errors
    /// What is wrong.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let fields: Vec<&str> = text.split_ascii_whitespace().collect();
        let [minute, hour, day, month, weekday] = fields[..] else {
            return Err(format!(
                "it has {} fields; it needs 5: minute, hour, day of the month, month, day of the week",
                fields.len()
            ));
        };
        for (field, (name, first, last)) in fields.iter().zip(FIELDS) {
            if let Some(word) = unsupported_word(field, last) {
                return Err(format!(
                    "{name}: {word:?} is not allowed; it may be {first} to {last}"
                ));
            }
        }

        // Both day fields must match if one begins with a star, also if a step follows the star.
        let needs_both_days = day.starts_with('*') || weekday.starts_with('*');
        let weekdays: Vec<String> = weekday.split(',').map(with_sunday_as_number).collect();
        let expression = CronParser::builder()
            .dom_and_dow(needs_both_days)
            .build()
            .parse(&[minute, hour, day, month, &weekdays.join(",")].join(" "))
            .map(Self)
            .map_err(|error| error.to_string())?;

        if expression.next(CHECK_START).is_none() {
            return Err(format!("no month in {month:?} has a day in {day:?}"));
        }
        Ok(expression)
    }

    /// Whether it matches in every hour of a day.
    pub(super) fn has_every_hour(&self) -> bool {
        (0..24).all(|hour| matches!(self.0.pattern.hour_match(hour), Ok(true)))
    }

    /// The first matching minute that does not begin before the minute of `from`. The search ends
    /// with `None` at the year [`YEAR_UPPER_LIMIT`].
    pub(super) fn next(&self, from: DateTime) -> Option<DateTime> {
        let minute = from.date().at(from.hour(), from.minute(), 0, 0);
        self.0.find_next_occurrence(&minute, true).ok()
    }
}

/// Finds a word of a field that is neither a star, a name, nor a number up to `last`, or a step
/// that is no number.
///
/// `croner` would accept extensions such as `L` and `5#2`. It would also accept `*/90` for the
/// minute, which does not mean every 90 minutes.
fn unsupported_word(field: &str, last: u8) -> Option<&str> {
    let is_supported = |word: &str| match word.as_bytes() {
        b"*" => true,
        [b'0'..=b'9'] | [b'0'..=b'9', _] => word.parse().is_ok_and(|number: u8| number <= last),
        name => name.len() == 3 && name.iter().all(u8::is_ascii_alphabetic),
    };
    let mut words = field.split([',', '-', '/']);
    let mut steps = field.split(',').filter_map(|part| part.split('/').nth(1));
    words
        .find(|word| !is_supported(word))
        .or_else(|| steps.find(|step| step.parse::<u8>().is_err()))
}

/// Writes Sunday at the end of a range as 7, or as 0 if the range also begins with it. `croner`
/// would reject `5-0`, and take `0-sun` for the whole week.
fn with_sunday_as_number(part: &str) -> String {
    let is_sunday = |day: &str| day.parse() == Ok(0_u8) || day.eq_ignore_ascii_case("sun");
    let (range, step) = part.split_at(part.find('/').unwrap_or(part.len()));
    match range.split_once('-') {
        Some((first, last)) if is_sunday(last) => {
            let last = if is_sunday(first) { 0 } else { 7 };
            format!("{first}-{last}{step}")
        }
        _ => part.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first `count` times from the beginning of 2026 on, which was a Thursday.
    fn times(text: &str, count: usize) -> Vec<String> {
        let expression = CronExpression::parse(text).unwrap();
        let mut from = date(2026, 1, 1).at(0, 0, 0, 0);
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
            ("0-sun", "0"),
            ("1-0/3", "0,1,4"),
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
            ("* * 0 * *", "out of bounds"),
            ("* * 32 * *", "1 to 31"),
            ("* * * 13 *", "1 to 12"),
            ("* * * * 8", "0 to 7"),
            ("+1 * * * *", "\"+1\""),
            ("001 * * * *", "\"001\""),
            ("1, * * * *", "\"\""),
            ("5-1 * * * *", "Range out of bounds"),
            ("*/0 * * * *", "Step cannot be zero"),
            ("* * * */feb *", "\"feb\" is not allowed"),
            ("*/60 * * * *", "\"60\" is not allowed"),
            ("5/10 * * * *", "X-Y/10"),
            ("* * * jan-may/x *", "month: \"x\""),
            ("0 0 L * *", "\"L\""),
            ("0 0 15W * *", "\"15W\""),
            ("0 0 ? * *", "\"?\""),
            ("0 0 * * 5#2", "\"5#2\""),
            ("0 0 1 * +mon", "\"+mon\""),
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
