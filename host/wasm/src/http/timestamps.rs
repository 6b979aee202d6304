//! Leaves timestamps out of what identifies a request, so that each attempt of a task sends
//! `{ "amount": 5, "at": Date.now() }` under the same `Idempotency-Key`.
//!
//! The rule depends only on the text and on when the work was created, and not on when an attempt
//! runs. So a time that all attempts send, such as a due date, never changes the key. Requests that
//! differ only in their timestamps are told apart by their order.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::LazyLock;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use regex::bytes::{Captures, Regex};

const DAY_SECONDS: i64 = 86_400;
/// How long after the creation of its work an attempt can run with the same keys.
const LATER_DAYS: i64 = 31;
/// Stands for each timestamp. No text of JSON or of a URL contains it.
const PLACEHOLDER: &[u8] = b"\0";

/// A Unix time in seconds, with up to nine more digits; or a date and time of RFC 3339, whose
/// colons may be percent-encoded.
#[allow(clippy::expect_used, reason = "the pattern is a constant")]
static TIMESTAMP: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r"(?x-u)
        \b(?<unix>\d{10})(?:\d{3}){0,3}(?:\.\d+)?\b
        | \b(?<date>\d{4}-\d\d-\d\d)[T\x20+]\d\d(?::|%3A)\d\d(?::|%3A)\d\d(?:\.\d+)?",
    )
    .expect("the pattern is valid")
});

/// The times, in seconds since the Unix epoch, that an attempt can read from the clock. The default
/// has none.
#[derive(Clone, Default)]
pub(super) struct AttemptTimes(Range<i64>);

impl AttemptTimes {
    /// The times of work that was created at `begun_ms`. They begin two days earlier, because only
    /// the date of a timestamp is compared, and that can be in any time zone.
    pub(super) fn since(begun_ms: u64) -> Self {
        let begun = (begun_ms / 1_000).cast_signed();
        Self(begun - 2 * DAY_SECONDS..begun + LATER_DAYS * DAY_SECONDS)
    }

    /// Replaces each timestamp that is among these times.
    pub(super) fn mask<'t>(&self, text: &'t [u8]) -> Cow<'t, [u8]> {
        if self.0.is_empty() {
            return Cow::Borrowed(text);
        }
        TIMESTAMP.replace_all(text, |found: &Captures<'_>| {
            let is_own = seconds_of(found).is_some_and(|seconds| self.0.contains(&seconds));
            if is_own { PLACEHOLDER } else { &found[0] }.to_vec()
        })
    }
}

fn seconds_of(found: &Captures<'_>) -> Option<i64> {
    let text = |name| str::from_utf8(found.name(name)?.as_bytes()).ok();
    if let Some(digits) = text("unix") {
        return digits.parse().ok();
    }
    let midnight: DateTime = text("date")?.parse().ok()?;
    Some(Offset::UTC.to_timestamp(midnight).ok()?.as_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-15T08:00:00Z
    const BEGUN_MS: u64 = 1_800_000_000_000;

    fn masked(text: &str) -> String {
        let masked = AttemptTimes::since(BEGUN_MS).mask(text.as_bytes());
        String::from_utf8_lossy(&masked).replace('\0', "_")
    }

    #[test]
    fn masked_timestamps_never_change() {
        for (text, expected) in [
            (r#"{"cents":5,"at":1800000000123}"#, r#"{"cents":5,"at":_}"#),
            ("t=1800003600&u=1800003600.25", "t=_&u=_"),
            ("1800000000123456 1800000000123456789", "_ _"),
            ("2027-01-15T08:00:01.500Z", "_Z"),
            ("2027-01-14 23:00:01-09:00", "_-09:00"),
            ("?at=2027-02-01T08%3A00%3A01Z", "?at=_Z"),
        ] {
            assert_eq!(masked(text), expected);
        }
    }

    #[test]
    fn other_numbers_and_times_stay() {
        for text in [
            "1700000000 1900000000123",
            "18000000001 x1800000000",
            "2027-01-15 2026-12-01T08:00:00Z 2027-03-01T08:00:00Z 2027-13-45T08:00:00Z",
        ] {
            assert_eq!(masked(text), text);
        }
        let now = b"1800000000";
        assert_eq!(&*AttemptTimes::default().mask(now), now);
    }
}
