//! Times relative to now, for tables.

use std::time::Duration;

use oprc_types::clock::now_ms;

/// The time since `at_ms` by the clock of this machine, such as `3m`.
pub(crate) fn age(at_ms: u64) -> String {
    short((now_ms() / 1_000).saturating_sub(at_ms / 1_000))
}

/// The time until `at_ms`, such as `in 12h`, or `expired`.
pub(crate) fn expiry(at_ms: u64) -> String {
    match at_ms.checked_sub(now_ms()) {
        None | Some(0) => "expired".to_owned(),
        Some(ms) => format!("in {}", short(ms.div_ceil(1_000))),
    }
}

/// The time from `from_ms` to `to_ms` in up to two units, such as `40ms` or `2days 23h`.
pub(crate) fn between(from_ms: u64, to_ms: u64) -> String {
    let time = Duration::from_millis(to_ms.saturating_sub(from_ms));
    let text = humantime::format_duration(time).to_string();
    text.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// A time in the largest unit that gives at least 2.
fn short(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3_600, 'h'), (60, 'm')];
    let unit = units.into_iter().find(|(length, _)| seconds >= 2 * length);
    unit.map_or_else(
        || format!("{seconds}s"),
        |(length, name)| format!("{}{name}", seconds / length),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_grows_with_the_time() {
        for (seconds, text) in [
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (7_200, "2h"),
            (172_800, "2d"),
        ] {
            assert_eq!(short(seconds), text);
        }
    }
}
