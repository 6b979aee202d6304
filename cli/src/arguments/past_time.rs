//! A time on the command line: `2026-12-01T14:05:00Z`, or `10m ago`.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use oprc_types::clock::now_ms;
use oprc_types::indexes::IndexTime;

use super::duration;

/// The end of the year 9999. RFC 3339 has no later times.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// Milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PastTime(pub(crate) u64);

impl FromStr for PastTime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(age) = text.strip_suffix(" ago") {
            let age_ms = u64::try_from(duration::parse(age)?.as_millis()).unwrap_or(u64::MAX);
            return Ok(Self(now_ms().saturating_sub(age_ms)));
        }
        let time_ms = IndexTime::parse(text).and_then(|time| {
            let seconds = u64::try_from(time.seconds).ok()?;
            Some(seconds * 1_000 + u64::from(time.nanoseconds / 1_000_000))
        });
        time_ms.map(Self).ok_or_else(|| {
            format!(
                "{text:?} is not a time; expected one with its zone, such as 2026-12-01T14:05:00Z or 2026-12-01T15:05:00+01:00, or '10m ago'"
            )
        })
    }
}

impl fmt::Display for PastTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = UNIX_EPOCH + Duration::from_millis(self.0.min(TIME_MS_MAX));
        humantime::format_rfc3339_millis(time).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn time_has_a_zone_or_is_relative() {
        let time: PastTime = "2026-12-01T15:05:00.25+01:00".parse().unwrap();
        assert_eq!(time.to_string(), "2026-12-01T14:05:00.250Z");
        assert_eq!("100years ago".parse(), Ok(PastTime(0)));
        assert_eq!(PastTime(u64::MAX).to_string(), "9999-12-31T23:59:59.999Z");
        for text in [
            "2026-12-01T15:05:00",
            "1969-12-31T00:00:00Z",
            "10m",
            "x ago",
        ] {
            assert!(text.parse::<PastTime>().is_err(), "{text}");
        }
    }
}
