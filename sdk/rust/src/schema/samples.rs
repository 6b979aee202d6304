//! Tests whether the `PartialOrd` of a type agrees with an order of the host, on values for which
//! common orders differ.

use std::cmp::Ordering;

use serde_json::Value as Json;

use crate::traits::Comparer;

/// An order in which the host can sort stored values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Collation {
    /// Numbers, or `false` before `true`.
    Number,
    /// Strings by their UTF-8 bytes.
    Text,
    Decimal,
    Time,
}

/// The result of a test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    Agrees,
    Differs,
    /// The type accepts fewer than two of the samples.
    Untested,
}

/// The samples of each list are separated by spaces.
const NUMBERS: &str = "false true -100 -9 -1.5 -1 0 0.5 1 2 3 9 9.99 10 100 2000 70000";
/// In ascending order, each on another day.
const TIMES: &str = "1969-12-31 1999-01-02 1999-01-03T10:00:00 1999-01-04T09:00:00.5 \
    1999-01-05T10:00:00Z 1999-01-06T09:00:00.5+02:00 1999-01-07T10:00:00+00:00[UTC] \
    1999-01-08T09:00:00+00:00[UTC]";
/// Case, accents, lengths, paths, versions, addresses, ids, and fractions of a second.
const TEXTS: &str = "a B b ab z ä a-b a/b a10 a9 1.9.0 1.10.0 9.0.0.1:80 10.0.0.1:80 [::9]:80 \
    [::10]:80 a@example.com B@example.com c@example.com http://a.example/ http://b.example/ \
    09:00:00 10:00:00 10:00:00.5 2000-01-01T00:00:00Z 2000-01-01T00:00:00.5Z \
    0a000000-0000-4000-8000-00000000000f 90000000-0000-4000-8000-000000000001";

/// Sorts the samples that the type accepts as the host would, and compares the neighbours.
pub(super) fn fit(collation: Collation, comparer: Comparer) -> Fit {
    let strings = |list: &str| Vec::from_iter(list.split(' ').map(Json::from));
    let samples = match collation {
        Collation::Number => NUMBERS.split(' ').flat_map(str::parse).collect(),
        Collation::Text => [TEXTS, NUMBERS, TIMES].map(strings).concat(),
        Collation::Decimal => strings(NUMBERS),
        Collation::Time => strings(TIMES),
    };
    let mut stored = Vec::from_iter(samples.iter().filter_map(comparer.stored));
    let has_form = match collation {
        Collation::Number | Collation::Decimal => {
            let key = |value: &Json| number(value).unwrap_or_default();
            stored.sort_by(|left, right| key(left).total_cmp(&key(right)));
            stored.iter().all(|value| number(value).is_some())
        }
        Collation::Text => {
            stored.sort_by(|left, right| left.as_str().cmp(&right.as_str()));
            stored.iter().all(Json::is_string)
        }
        Collation::Time => stored.iter().all(is_time),
    };
    stored.dedup();

    let is_less =
        |left: &Json, right: &Json| (comparer.compare)(left, right) == Some(Ordering::Less);
    if !has_form || !stored.is_sorted_by(is_less) {
        Fit::Differs
    } else if stored.len() < 2 {
        Fit::Untested
    } else {
        Fit::Agrees
    }
}

fn number(value: &Json) -> Option<f64> {
    match value {
        Json::Bool(flag) => Some(u8::from(*flag).into()),
        Json::String(digits) => digits.parse().ok(),
        _ => value.as_f64(),
    }
}

/// Whether a value begins like an ISO 8601 date, which only a `T` can follow.
fn is_time(value: &Json) -> bool {
    let text = value.as_str().unwrap_or_default().as_bytes();
    matches!(text, [_, _, _, _, b'-', _, _, b'-', _, _, ..])
        && text.get(10).is_none_or(|separator| *separator == b'T')
}
