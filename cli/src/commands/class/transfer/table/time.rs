//! Converts dates and times as people write them to the stored forms of ISO 8601.

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use super::Fault;
use super::declared::OffsetRule;
use super::flags::DateOrder;
use super::notation::Notation;

/// Dates that have only one meaning. The full name of a month comes before its abbreviation, which
/// would match a prefix.
const CLEAR_DATES: [&str; 12] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%Y%m%d",
    "%d %B %Y",
    "%d %b %Y",
    "%d-%b-%Y",
    "%B %d, %Y",
    "%b %d, %Y",
    "%B %d %Y",
    "%b %d %Y",
    "%A, %B %d, %Y",
];
const DAY_FIRST_DATES: [&str; 3] = ["%d/%m/%Y", "%d-%m-%Y", "%d.%m.%Y"];
const MONTH_FIRST_DATES: [&str; 3] = ["%m/%d/%Y", "%m-%d-%Y", "%m.%d.%Y"];
const CLOCKS: [&str; 5] = [
    "%I:%M:%S%.f %p",
    "%I:%M %p",
    "%I %p",
    "%H:%M:%S%.f",
    "%H:%M",
];
/// A smaller year is an abbreviation, whose century is unknown.
const YEAR_MIN: i16 = 1_000;

/// What a cell says.
#[derive(Clone, Copy, PartialEq)]
struct Moment {
    date: Date,
    time: Option<Time>,
    offset: Option<Offset>,
}

/// Returns a date as `2026-12-24`.
pub(super) fn read_date(text: &str, notation: &Notation) -> Result<String, Fault> {
    let moment = read_moment(text, notation)?;
    if moment.time.is_some_and(|time| time != Time::midnight()) {
        let predicate = "has a time of day, but the field holds only a date";
        return Err(Fault::of_text(text, predicate, "remove the time"));
    }
    Ok(moment.date.to_string())
}

/// Returns a time of day as `18:00:00`; `None` for any other form, such as one with an offset.
pub(super) fn read_clock(text: &str) -> Option<String> {
    let (time, rest) = clock_prefix(text)?;
    rest.is_empty().then(|| time.to_string())
}

/// Returns a date with a time, in RFC 3339 or without an offset.
pub(super) fn read_date_time(
    text: &str,
    rule: OffsetRule,
    notation: &Notation,
) -> Result<String, Fault> {
    let moment = read_moment(text, notation)?;
    let local = moment
        .date
        .to_datetime(moment.time.unwrap_or(Time::midnight()));
    // The SDKs spell the same time differently, and an export keeps their spelling.
    let is_stored_form = notation.is_export
        && text.starts_with(&local.strftime("%Y-%m-%dT%H:%M:%S").to_string())
        && Pieces::parse(text).is_ok()
        && (moment.offset.is_some() || rule != OffsetRule::Required);
    if is_stored_form {
        return Ok(text.to_owned());
    }

    let offset = match (rule, moment.offset, &notation.time_zone) {
        (OffsetRule::Forbidden, Some(_), _) => {
            let predicate = "has an offset from UTC, but the field holds a local time";
            return Err(Fault::of_text(text, predicate, "remove the offset"));
        }
        (OffsetRule::Forbidden, None, _) | (OffsetRule::Optional, None, None) => {
            return Ok(local.to_string());
        }
        (_, Some(offset), _) => offset,
        (_, None, Some(zone)) => {
            let zoned = zone.to_ambiguous_zoned_datetime(local).unambiguous();
            let predicate = "occurs twice or never in this time zone, because the clocks change";
            let hint = "add the offset from UTC, such as +02:00";
            zoned
                .map_err(|_| Fault::of_text(text, predicate, hint))?
                .offset()
        }
        // JavaScript has no type for a date, and reads one as midnight in UTC.
        (OffsetRule::Required, None, None) if moment.time.is_none() => Offset::UTC,
        (OffsetRule::Required, None, None) => {
            let hint = "pass --time-zone, such as --time-zone UTC or --time-zone Europe/Berlin";
            return Err(Fault::of_text(text, "has no time zone", hint));
        }
    };
    Ok(with_offset(local, offset))
}

/// The order of a date that is valid in only one of the two orders.
pub(super) fn evident_order(text: &str) -> Option<DateOrder> {
    let fits = |formats: &[&str]| spelled(text, formats).is_some();
    match (fits(&DAY_FIRST_DATES), fits(&MONTH_FIRST_DATES)) {
        (true, false) => Some(DateOrder::Dmy),
        (false, true) => Some(DateOrder::Mdy),
        _ => None,
    }
}

fn read_moment(text: &str, notation: &Notation) -> Result<Moment, Fault> {
    if let Some(moment) = iso_moment(text).or_else(|| spelled(text, &CLEAR_DATES)) {
        return Ok(moment);
    }
    let day_first = spelled(text, &DAY_FIRST_DATES);
    let month_first = spelled(text, &MONTH_FIRST_DATES);
    match (notation.date_order, day_first, month_first) {
        (_, None, None) => Err(Fault::of_text(
            text,
            "is not a valid date with a year of four digits",
            "write it as 2026-12-24, or as 2026-12-24 18:00",
        )),
        (Some(DateOrder::Dmy), Some(moment), _)
        | (Some(DateOrder::Mdy), _, Some(moment))
        | (None, Some(moment), None)
        | (None, None, Some(moment)) => Ok(moment),
        (Some(_), ..) => Err(Fault::of_text(
            text,
            "has another order of day and month than the rest of the file",
            "use one order in the whole file, and name it with --date-order",
        )),
        (None, Some(day_first), Some(month_first)) => {
            // The countries that write dates with points put the day first.
            let separator = text.chars().find(|it| !it.is_ascii_digit());
            if day_first == month_first || separator == Some('.') {
                return Ok(day_first);
            }
            let predicate = format!("can be {} or {}", day_first.date, month_first.date);
            let hint = "pass --date-order dmy if the day is first, or --date-order mdy";
            Err(Fault::of_text(text, &predicate, hint))
        }
    }
}

fn iso_moment(text: &str) -> Option<Moment> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset();
    let loses_zone = offset.is_none() && pieces.time_zone_annotation().is_some();
    (!loses_zone).then(|| Moment {
        date: pieces.date(),
        time: pieces.time(),
        offset,
    })
}

/// Reads a date in one of the `formats`, which a time and an offset may follow.
fn spelled(text: &str, formats: &[&str]) -> Option<Moment> {
    // Recent locale data has a narrow space before AM and PM.
    let text = text.replace(['\u{a0}', '\u{202f}'], " ");
    formats.iter().find_map(|format| {
        let (parsed, length) = BrokenDownTime::parse_prefix(format, &text).ok()?;
        let date = parsed.to_date().ok().filter(|it| it.year() >= YEAR_MIN)?;
        let (time, offset) = match text.get(length..)? {
            "" => (None, None),
            rest => {
                let clock = rest.strip_prefix([' ', ',', 'T'])?.trim_start();
                let (time, zone) = clock_prefix(clock)?;
                let offset = match zone.trim_start() {
                    "" => None,
                    "Z" | "UTC" | "GMT" => Some(Offset::UTC),
                    zone => Some(numeric_offset(zone)?),
                };
                (Some(time), offset)
            }
        };
        Some(Moment { date, time, offset })
    })
}

/// Returns the time of day at the start of a text, and the rest of the text.
fn clock_prefix(text: &str) -> Option<(Time, &str)> {
    CLOCKS.iter().find_map(|format| {
        let (parsed, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
        Some((parsed.to_time().ok()?, text.get(length..)?))
    })
}

fn numeric_offset(text: &str) -> Option<Offset> {
    let parse = |format| BrokenDownTime::parse(format, text).ok()?.offset();
    ["%:z", "%z"].into_iter().find_map(parse)
}

/// Has at least milliseconds, as JavaScript writes a time.
fn with_offset(local: DateTime, offset: Offset) -> String {
    let has_only_milliseconds = local.subsec_nanosecond() % 1_000_000 == 0;
    let digits = if has_only_milliseconds { 3 } else { 9 };
    if offset == Offset::UTC {
        return format!("{local:.digits$}Z");
    }
    let sign = if offset.is_negative() { '-' } else { '+' };
    let seconds = offset.seconds().unsigned_abs();
    let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
    match seconds % 60 {
        0 => format!("{local:.digits$}{sign}{hours:02}:{minutes:02}"),
        rest => format!("{local:.digits$}{sign}{hours:02}:{minutes:02}:{rest:02}"),
    }
}
