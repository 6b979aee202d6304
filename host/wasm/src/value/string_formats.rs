//! The formats of strings that the host enforces. Other formats are annotations.

use std::sync::LazyLock;

use jiff::civil::Date;
use regex::Regex;
use uuid::fmt::Hyphenated;

/// The formats of times without an offset, which Python can store.
pub(super) const LOCAL_DATE_TIME: &str = "local date-time";
pub(super) const LOCAL_TIME: &str = "local time";

/// `full-time` of RFC 3339, without leap seconds, which the types of guests lack. An offset can
/// have seconds, as in Python.
#[expect(clippy::expect_used, reason = "the pattern is constant")]
static TIME: LazyLock<Regex> = LazyLock::new(|| {
    let hour_and_minute = "([01][0-9]|2[0-3]):[0-5][0-9]";
    let offset = format!("[Zz]|[+-]{hour_and_minute}(:[0-5][0-9])?");
    let pattern = format!(r"^{hour_and_minute}:[0-5][0-9](\.[0-9]+)?({offset})$");
    Regex::new(&pattern).expect("the pattern is valid")
});

/// Checks that `text` has a format. The error is an example of one that has.
pub(super) fn check_format(format: &str, text: &str) -> Result<(), &'static str> {
    let (is_valid, example) = match format {
        "date-time" => (is_date_time(text), "2026-12-24T18:00:00Z"),
        "date" => (is_date(text), "2026-12-24"),
        "time" => (TIME.is_match(text), "18:00:00Z"),
        LOCAL_DATE_TIME => (is_date_time(&format!("{text}Z")), "2026-12-24T18:00:00"),
        LOCAL_TIME => (TIME.is_match(&format!("{text}Z")), "18:00:00"),
        "uuid" => (
            text.parse::<Hyphenated>().is_ok(),
            "0193f0a2-6f00-7000-8000-000000000000",
        ),
        _ => return Ok(()),
    };
    is_valid.then_some(()).ok_or(example)
}

fn is_date_time(text: &str) -> bool {
    text.split_once(['T', 't']).is_some_and(|(date, time)| {
        (is_date(date) || is_expanded_date(date)) && TIME.is_match(time)
    })
}

/// A date whose year has a sign and six digits, as JavaScript writes those outside 0 to 9999
/// (ECMA-262, section 21.4.1.32.1).
fn is_expanded_date(text: &str) -> bool {
    let parts = text.strip_prefix(['+', '-']);
    let parts = parts.and_then(|unsigned| unsigned.split_at_checked(2));
    // The last four digits of a year tell whether it is a leap year.
    parts.is_some_and(|(high, date)| high.bytes().all(|it| it.is_ascii_digit()) && is_date(date))
}

/// The parser also reads other forms of ISO 8601, which have other lengths.
fn is_date(text: &str) -> bool {
    text.len() == "2026-12-24".len() && text.parse::<Date>().is_ok()
}
