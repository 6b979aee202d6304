//! Leaves readings of the clock out of what identifies a request or a call, so that each attempt of
//! a task sends `{ "amount": 5, "at": Date.now() }` under the same idempotency key.
//!
//! The rule depends only on the text and on when the work was created, and not on when an attempt
//! runs. So a time that all attempts send never changes the key. Requests that differ only in such
//! timestamps are told apart by their order. For that reason, the rule keeps the times that are
//! probably data: past times, distant times, and round times such as an appointment at 10:30.

use std::borrow::Cow;
use std::sync::LazyLock;

use jiff::Timestamp;
use regex::bytes::{Captures, Regex};

/// The clock of an attempt can be this far behind the clock that has stamped its work.
const SKEW_SECONDS: i64 = 60;
/// Services and called objects usually forget a key after a day, so later attempts gain nothing.
const LATER_SECONDS: i64 = 2 * 86_400;
/// A time is round if it is a multiple of this.
const ROUND_SECONDS: i64 = 5 * 60;
/// Stands for each timestamp. No text of JSON or of a URL contains it.
const PLACEHOLDER: &[u8] = b"\0";

/// A Unix time in seconds, with up to nine more digits; or a date and time of RFC 3339, whose
/// colons may be percent-encoded and whose offset may be missing.
#[allow(clippy::expect_used, reason = "the pattern is a constant")]
static TIMESTAMP: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r"(?x-u)
        \b(?:
            (?<unix>\d{10}) (?<digits>(?:\d{3}){0,3}(?:\.\d+)?) \b
            | (?<civil>\d{4}-\d\d-\d\d[T\x20]\d\d(?::|%3A)\d\d(?::|%3A)\d\d)
              (?<fraction>\.\d+)? (?<offset>[+-]\d\d:\d\d)?
        )",
    )
    .expect("the pattern is valid")
});

/// The times that the attempts of one task or message can read from the clock. The default has
/// none.
#[derive(Clone, Copy, Default)]
pub struct AttemptTimes {
    /// In seconds since the Unix epoch.
    begun: Option<i64>,
}

impl AttemptTimes {
    /// The times of work that was created at `begun_ms`, in milliseconds since the Unix epoch.
    pub fn since(begun_ms: u64) -> Self {
        let begun = Some((begun_ms / 1_000).cast_signed());
        Self { begun }
    }

    /// Replaces each timestamp in `text` that is among these times.
    pub fn mask(self, text: &[u8]) -> Cow<'_, [u8]> {
        let Some(begun) = self.begun else {
            return Cow::Borrowed(text);
        };
        TIMESTAMP.replace_all(text, |found: &Captures<'_>| {
            let is_reading = is_clock_reading(found, begun) == Some(true);
            if is_reading { PLACEHOLDER } else { &found[0] }.to_vec()
        })
    }
}

/// Whether a match of [`TIMESTAMP`] can be a reading of the clock by work from the second `begun`.
/// `None` if it is no valid time.
fn is_clock_reading(found: &Captures<'_>, begun: i64) -> Option<bool> {
    let text = |name| str::from_utf8(found.name(name)?.as_bytes()).ok();
    let seconds: i64 = if let Some(digits) = text("unix") {
        digits.parse().ok()?
    } else {
        let time = text("civil")?.replace("%3A", ":") + text("offset").unwrap_or("Z");
        time.parse::<Timestamp>().ok()?.as_second()
    };
    let fraction = text("digits").or(text("fraction")).unwrap_or_default();
    let is_round = seconds % ROUND_SECONDS == 0 && fraction.trim_matches(['0', '.']).is_empty();

    // A schedule starts its work at a round time.
    let later = if is_round {
        SKEW_SECONDS
    } else {
        LATER_SECONDS
    };
    Some((-SKEW_SECONDS..=later).contains(&(seconds - begun)))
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
            ("t=1800000000&u=1800003601&v=1800003600.25", "t=_&u=_&v=_"),
            ("1800000000123456 1800000000123456789", "_ _"),
            ("2027-01-15T09:00:00.500Z", "_Z"),
            ("2027-01-14 23:00:01-09:00", "_"),
            ("?at=2027-01-16T08%3A00%3A01Z", "?at=_Z"),
        ] {
            assert_eq!(masked(text), expected);
        }
    }

    #[test]
    fn kept_numbers_and_times_never_change() {
        for text in [
            "1799999000 1800200001123",
            "18000000001 x1800000000",
            "1800003600 1800003600000 2027-01-15T10:30:00.000Z",
            "2027-01-15 2027-01-15T07:00:01Z 2027-01-18T08:00:01Z 2027-13-45T08:00:00Z",
        ] {
            assert_eq!(masked(text), text);
        }
        let now = b"1800000000";
        assert_eq!(&*AttemptTimes::default().mask(now), now);
    }
}
