//! Leaves a run's readings of the clock out of what identifies its requests and calls, so that each
//! attempt of a task sends `{ "amount": 5, "at": Date.now() }` under the same idempotency key.
//!
//! A time that the run has not read from the clock is data. It still identifies the request.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use regex::bytes::{Captures, Regex};

/// The different milliseconds that are remembered of one run. Older readings are forgotten.
const READINGS_MAX: usize = 10_000;
/// Replaces each timestamp. No valid JSON or URL contains it.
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

/// The times that one run has read from the clock, in milliseconds since the Unix epoch. Clones
/// share the readings.
#[derive(Clone)]
pub struct ClockReadings {
    /// When the task or message was created. This counts as a reading of every attempt. Otherwise
    /// a time in its arguments could equal a reading of the first attempt only, and change the key.
    begun_ms: u64,
    read_ms: Arc<Mutex<BTreeSet<u64>>>,
}

impl ClockReadings {
    /// For an attempt of a task or message that was created at `begun_ms`.
    pub fn since(begun_ms: u64) -> Self {
        let read_ms = Arc::default();
        Self { begun_ms, read_ms }
    }

    /// Notes that the guest has read this time.
    pub(super) fn add(&self, time: Duration) {
        let mut read_ms = self.read_ms.lock();
        read_ms.insert(time.as_millis() as u64);
        if read_ms.len() > READINGS_MAX {
            read_ms.pop_first();
        }
    }

    /// Replaces each timestamp in `text` that is one of the readings.
    pub fn mask<'t>(&self, text: &'t [u8]) -> Cow<'t, [u8]> {
        let is_read = |times: RangeInclusive<u64>| {
            times.contains(&self.begun_ms) || self.read_ms.lock().range(times).next().is_some()
        };
        TIMESTAMP.replace_all(text, |found: &Captures<'_>| {
            let is_reading = possible_readings(found).is_some_and(is_read);
            if is_reading { PLACEHOLDER } else { &found[0] }.to_vec()
        })
    }
}

/// The milliseconds that a program can have truncated or rounded to a match of [`TIMESTAMP`].
/// `None` if the match is no valid time.
fn possible_readings(found: &Captures<'_>) -> Option<RangeInclusive<u64>> {
    let text = |name| str::from_utf8(found.name(name)?.as_bytes()).ok();
    let seconds: u64 = if let Some(digits) = text("unix") {
        digits.parse().ok()?
    } else {
        let time = text("civil")?.replace("%3A", ":") + text("offset").unwrap_or("Z");
        time.parse::<Timestamp>()
            .ok()?
            .as_second()
            .try_into()
            .ok()?
    };
    let fraction = text("digits").or(text("fraction")).unwrap_or_default();
    let whole_ms = seconds * 1_000;
    if fraction.is_empty() {
        return Some(whole_ms.checked_sub(500)?..=whole_ms + 999);
    }
    let millis = format!("{:0<3.3}", fraction.trim_start_matches('.'));
    let ms = whole_ms + millis.parse::<u64>().ok()?;
    Some(ms.checked_sub(1)?..=ms + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The work begins at 2027-01-15T08:00:00.200Z, and its run reads the clock 100 days later.
    fn masked(text: &str) -> String {
        let readings = ClockReadings::since(1_800_000_000_200);
        readings.add(Duration::from_micros(1_808_640_000_500_250));
        String::from_utf8_lossy(&readings.mask(text.as_bytes())).replace('\0', "_")
    }

    #[test]
    fn masked_timestamps_never_change() {
        for (text, expected) in [
            (r#"{"cents":5,"at":1808640000500}"#, r#"{"cents":5,"at":_}"#),
            ("t=1808640000&u=1808640001&v=1808640000.5", "t=_&u=_&v=_"),
            ("1808640000500250 1808640000500250000", "_ _"),
            ("2027-04-25T08:00:00.500Z", "_Z"),
            ("2027-04-24 23:00:00-09:00", "_"),
            ("?at=2027-04-25T08%3A00%3A00Z", "?at=_Z"),
            ("1800000000 1800000000200", "_ _"),
        ] {
            assert_eq!(masked(text), expected);
        }
    }

    #[test]
    fn kept_numbers_and_times_never_change() {
        for text in [
            "1808640002 1808640000503 1800000000100",
            "18086400001 x1808640000",
            "2027-04-25 2027-04-25T08:00:00.000Z 2027-04-25T08:00:02Z 2027-13-45T08:00:00Z",
        ] {
            assert_eq!(masked(text), text);
        }
    }
}
