//! Times in indexes: texts of RFC 3339 (section 5.6), as instants.
//!
//! Replicas compute the rows of indexes from these instants, so the same text must give the same
//! instant in every version. Therefore no library decides which texts are times.

use jiff::civil::Date;

const UNIX_EPOCH: Date = Date::constant(1970, 1, 1);
const NANOSECOND_DIGITS: usize = 9;
/// The Gregorian calendar repeats after this many years.
const CYCLE_YEARS: i64 = 400;
const CYCLE_SECONDS: i64 = 146_097 * 86_400;

/// An instant, ordered from the past to the future.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexTime {
    /// Whole seconds since 1970-01-01T00:00:00Z.
    pub seconds: i64,
    /// Nanoseconds after them.
    pub nanoseconds: u32,
}

impl IndexTime {
    /// Like [`Self::parse_or_utc`], with the extensions that languages write: a year with a sign
    /// and 4 to 6 digits (ISO 8601), an offset with seconds, and a time zone in brackets (RFC
    /// 9557), which is ignored.
    pub fn parse_extended(text: &str) -> Option<Self> {
        Self::parse_or_utc(text).or_else(|| {
            let text = match text.split_once('[') {
                Some((time, zone)) => zone.ends_with(']').then_some(time)?,
                None => text,
            };
            let (text, offset_seconds) = split_offset_seconds(text);
            let (year, rest) = split_year(text)?;
            let mut time =
                Self::parse_or_utc(&format!("{:04}{rest}", year.rem_euclid(CYCLE_YEARS)))?;
            time.seconds += year.div_euclid(CYCLE_YEARS) * CYCLE_SECONDS - offset_seconds;
            Some(time)
        })
    }

    /// Like [`Self::parse`], but a time without an offset is in UTC, as a date is. Python stores
    /// such times.
    pub fn parse_or_utc(text: &str) -> Option<Self> {
        Self::parse(text).or_else(|| Self::parse(&format!("{text}Z")))
    }

    /// Reads a time such as `2026-12-24T18:00:00.5+01:00`. Returns `None` for other texts.
    ///
    /// A date alone is its midnight in UTC. Digits below a nanosecond are ignored. A leap second is
    /// the same as the second after it.
    pub fn parse(text: &str) -> Option<Self> {
        let (date, rest) = text.split_at_checked("2026-12-24".len())?;
        let midnight = date_seconds(date)?;
        if rest.is_empty() {
            return Some(Self {
                seconds: midnight,
                nanoseconds: 0,
            });
        }
        let rest = rest.strip_prefix(['T', 't', ' '])?;
        let (time, offset) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
        let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let (minute, second) = time.rsplit_once(':')?;
        let second = number(second, 2).filter(|second| *second <= 60)?;
        let seconds =
            midnight + clock_seconds(minute)? + i64::from(second) - offset_seconds(offset)?;
        Some(Self {
            seconds,
            nanoseconds: nanoseconds(fraction)?,
        })
    }
}

/// Splits the year from a text such as `+10000-01-01`.
fn split_year(text: &str) -> Option<(i64, &str)> {
    let sign_bytes = usize::from(text.starts_with(['+', '-']));
    let digits = text[sign_bytes..].find('-')?;
    let (year, rest) = text.split_at(sign_bytes + digits);
    let is_year = (4..=4 + 2 * sign_bytes).contains(&digits) && is_digits(&year[sign_bytes..]);
    Some((year.parse().ok().filter(|_| is_year)?, rest))
}

/// Splits the seconds from an offset such as `+00:49:56` at the end of a time.
fn split_offset_seconds(text: &str) -> (&str, i64) {
    let split = || {
        let (rest, seconds) = text.rsplit_once(':')?;
        let seconds = i64::from(number(seconds, 2)?);
        match rest
            .as_bytes()
            .get(rest.len().checked_sub("+00:49".len())?)?
        {
            b'+' => Some((rest, seconds)),
            b'-' => Some((rest, -seconds)),
            _ => None,
        }
    };
    split().unwrap_or((text, 0))
}

/// The seconds from 1970 to the beginning of a date such as `2026-12-24`.
fn date_seconds(text: &str) -> Option<i64> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let date = Date::new(
        number(year, 4)?,
        number(month, 2)? as i8,
        number(day, 2)? as i8,
    )
    .ok()?;
    Some(date.duration_since(UNIX_EPOCH).as_secs())
}

/// The seconds in hours and minutes such as `18:30`.
fn clock_seconds(text: &str) -> Option<i64> {
    let (hour, minute) = text.split_once(':')?;
    let hour = number(hour, 2).filter(|hour| *hour < 24)?;
    let minute = number(minute, 2).filter(|minute| *minute < 60)?;
    Some(i64::from(hour * 60 + minute) * 60)
}

/// The seconds that an offset such as `+01:00` is ahead of UTC.
fn offset_seconds(text: &str) -> Option<i64> {
    match text.split_at_checked(1)? {
        ("Z" | "z", "") => Some(0),
        ("+", ahead) => clock_seconds(ahead),
        ("-", behind) => Some(-clock_seconds(behind)?),
        _ => None,
    }
}

/// The nanoseconds in the digits after the decimal point.
fn nanoseconds(fraction: &str) -> Option<u32> {
    let digits = fraction
        .bytes()
        .chain(std::iter::repeat(b'0'))
        .take(NANOSECOND_DIGITS);
    is_digits(fraction).then(|| digits.fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0')))
}

/// A number with exactly this count of digits.
fn number(text: &str, digits: usize) -> Option<i16> {
    text.parse()
        .ok()
        .filter(|_| text.len() == digits && is_digits(text))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_read_as_its_instant() {
        for (text, seconds, nanoseconds) in [
            ("1970-01-01", 0, 0),
            ("1970-01-01T00:00:01Z", 1, 0),
            ("1970-01-01t00:00:00.5z", 0, 500_000_000),
            ("1970-01-01 00:00:00.0000000019Z", 0, 1),
            ("1970-01-01T00:00:00.25+01:30", -5_400, 250_000_000),
            ("1969-12-31T23:00:00-01:00", 0, 0),
            ("1969-12-31T23:59:60Z", 0, 0),
            ("2024-02-29T00:00:00Z", 1_709_164_800, 0),
            ("0000-01-01T00:00:00+23:59", -62_167_305_540, 0),
            ("9999-12-31T23:59:59-23:59", 253_402_387_139, 0),
        ] {
            assert_eq!(
                IndexTime::parse(text),
                Some(IndexTime {
                    seconds,
                    nanoseconds
                }),
                "{text}"
            );
        }
    }

    #[test]
    fn other_texts_are_no_times() {
        for text in [
            "",
            "2026-02-29",
            "2026-13-01",
            "+026-12-24",
            "2026-12-2\u{e9}",
            "2026-12-24T",
            "2026-12-24T18:00Z",
            "2026-12-24T18:00:00",
            "2026-12-24T24:00:00Z",
            "2026-12-24T18:60:00Z",
            "2026-12-24T18:00:61Z",
            "2026-12-24T18:00:00.Z",
            "2026-12-24T18:00:00Z ",
            "2026-12-24T18:00:00+01",
            "2026-12-24T18:00:00 01:00",
        ] {
            assert_eq!(IndexTime::parse(text), None, "{text}");
        }
    }
}

#[cfg(test)]
mod fuzz_tests {
    use proptest::prelude::*;

    use super::*;

    /// Texts that are nearly times, without leap seconds. Years stay in the range of
    /// [`jiff::Timestamp`].
    const NEARLY_TIME: &str = "[0-8][0-9]{3}-[01][0-9]-[0-3][0-9]T[0-2][0-9]:[0-6][0-9]:[0-5][0-9](\\.[0-9]{0,9})?\
                               (Z|[+-][0-2][0-9]:[0-6][0-9]|[^\\[]{0,2})";

    proptest! {
        #[test]
        fn text_is_rejected_or_has_the_instant_of_another_parser(text in NEARLY_TIME) {
            let Some(IndexTime { seconds, nanoseconds }) = IndexTime::parse(&text) else { return Ok(()) };
            let expected = text.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_nanosecond);
            prop_assert_eq!(Some(i128::from(seconds) * 1_000_000_000 + i128::from(nanoseconds)), expected);
        }
    }
}
