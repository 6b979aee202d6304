//! Finds the members that a stored value lacks, and that `#[serde(default)]` computes at each read.
//!
//! The type does not tell whether a default is computed. But a random value differs between two
//! reads, and a time has a long number. A constant default is not stored, because a scan of a large
//! map would then write each entry.

use serde_json::Value as Json;

use crate::json;
use crate::value::Value;

/// The digits of a year.
const YEAR_DIGITS: usize = 4;
/// The digits of a date such as 2026-12-24. A Unix time has more.
const DATE_DIGITS: usize = 8;

/// Whether the next read of `stored` could give another value than `value`. It also holds for a
/// constant with four digits.
pub(super) fn may_be_computed<T: Value>(stored: &[u8], value: &T) -> bool {
    has_computed(stored, value, YEAR_DIGITS)
}

/// Like [`may_be_computed`], but a time must have at least the digits of a date.
pub(crate) fn is_computed<T: Value>(stored: &[u8], value: &T) -> bool {
    has_computed(stored, value, DATE_DIGITS)
}

/// Whether a record in the JSON `read` has a member that the same record in `stored` lacks. It does
/// not look into lists.
pub(super) fn has_new_member(stored: &[u8], read: &[u8]) -> bool {
    fn lacks(stored: &Json, read: &Json) -> bool {
        let (Json::Object(stored), Json::Object(read)) = (stored, read) else {
            return false;
        };
        (read.iter()).any(|(key, member)| stored.get(key).is_none_or(|old| lacks(old, member)))
    }

    stored != read
        && json::parse(stored)
            .is_ok_and(|stored| json::parse(read).is_ok_and(|read| lacks(&stored, &read)))
}

fn has_computed<T: Value>(stored: &[u8], value: &T, time_digits: usize) -> bool {
    let defaults = defaults_in(stored, value);
    let is_time = |default: &String| {
        let digits = default.replace('-', "");
        let mut numbers = digits.split(|c: char| !c.is_ascii_digit());
        numbers.any(|number| number.len() >= time_digits)
    };
    let differs = || json::parse::<T>(stored).is_ok_and(|it| defaults_in(stored, &it) != defaults);
    !defaults.is_empty() && (defaults.iter().any(is_time) || differs())
}

/// Returns the JSON of each member that `value` has and `stored` lacks, at any depth.
fn defaults_in<T: Value>(stored: &[u8], value: &T) -> Vec<String> {
    let mut defaults = Vec::new();
    if stored.contains(&b'{')
        && let Ok(read) = serde_json::to_vec(value)
        && !are_equal(&read, stored)
        && let (Ok(stored), Ok(read)) = (json::parse(stored), json::parse(&read))
    {
        collect(&stored, &read, &mut defaults);
    }
    defaults
}

/// Like `==`, which in WebAssembly compares one byte at a time. A scan calls this for each entry.
fn are_equal(left: &[u8], right: &[u8]) -> bool {
    let ((left, left_rest), (right, right_rest)) = (left.as_chunks(), right.as_chunks());
    let word = |bytes: &[u8; 8]| u64::from_ne_bytes(*bytes);
    left.iter().map(word).eq(right.iter().map(word)) && left_rest == right_rest
}

fn collect(stored: &Json, read: &Json, defaults: &mut Vec<String>) {
    match (stored, read) {
        (Json::Object(stored), Json::Object(read)) => {
            // A member with `#[serde(alias)]` is stored under another key.
            let is_renamed = |member: &Json| {
                stored
                    .iter()
                    .any(|(key, old)| old == member && !read.contains_key(key))
            };
            for (key, member) in read {
                match stored.get(key) {
                    Some(old) => collect(old, member, defaults),
                    None if is_renamed(member) => {}
                    None => defaults.push(member.to_string()),
                }
            }
        }
        (Json::Array(stored), Json::Array(read)) => {
            for (old, element) in stored.iter().zip(read) {
                collect(old, element, defaults);
            }
        }
        _ => {}
    }
}
