//! Durations with a unit: `500ms`, `5s`, `2m`, `1.5h`, `90d`.

use std::time::Duration;

/// Parses numbers with units, such as `1h 30m`. A number without a unit is an error.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(Duration::ZERO) => Err("a duration must be longer than 0".to_owned()),
        Ok(duration) => Ok(duration),
        Err(_) => Err(format!(
            "{text:?} is not a duration; expected a number with ms, s, m, h or d, such as 500ms or 5s"
        )),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn each_unit_is_parsed() {
        for (text, ms) in [
            ("500ms", 500),
            ("5s", 5_000),
            ("2m", 120_000),
            ("1.5s", 1_500),
            ("2h", 7_200_000),
            ("1d", 86_400_000),
            ("1h 30m", 5_400_000),
        ] {
            assert_eq!(parse(text).unwrap().as_millis(), ms, "{text}");
        }
    }

    #[test]
    fn invalid_durations_are_rejected_with_an_example() {
        for text in [
            "",
            "5",
            "s",
            "5x",
            "-1s",
            "1.2.3s",
            "0s",
            "99999999999999999999999s",
        ] {
            assert!(parse(text).is_err(), "{text:?}");
        }
        assert!(parse("5").unwrap_err().contains("500ms"));
    }
}
