//! The keys of index rows: the values of an object's fields as bytes that sort like the values,
//! then its id.
//!
//! | value | bytes |
//! | --- | --- |
//! | none, or one that cannot be compared | `01` |
//! | `false`, `true` | `02`, and `00` or `01` |
//! | number | `03`, 8 bytes for the nearest double, 2 bytes for the difference of an integer from it |
//! | text | `04`, the escaped text up to [`INDEX_TEXT_BYTES_MAX`], and `01` if it is longer, otherwise `00` |
//! | time, in a field that has times | `05`, 8 bytes for the seconds since 1970, 4 bytes for the nanoseconds |
//!
//! In a descending field all bits are inverted. No value is a prefix of another one, so the order
//! of several fields is that of their bytes. They are on disks, and replicas compute them: they
//! never change.

use std::ops::Range;

use oprc_types::catalog::Index;
use oprc_types::float::parse_float;
use oprc_types::indexes::{IndexField, IndexTime};
use oprc_types::limits::{INDEX_TEXT_BYTES_MAX, INDEXED_VALUE_BYTES_MAX};
use oprc_types::scalar::Scalar;
use oprc_types::wire::Condition;
use oprc_types::wire::ConditionOperator::{
    AtLeast, AtMost, Equal, Greater, Less, NotEqual, Prefix,
};

use crate::storage::key_encoding::{prefix_end, push_bytes, push_text};

const NULL: u8 = 0x01;
const BOOL: u8 = 0x02;
const NUMBER: u8 = 0x03;
const TEXT: u8 = 0x04;
const TIME: u8 = 0x05;

/// Appends the value of a field to the values of an object.
pub(crate) fn push_field(values: &mut Vec<u8>, field: IndexField<'_>, value: Option<&[u8]>) {
    let value = value.filter(|value| value.len() <= INDEXED_VALUE_BYTES_MAX);
    let scalar = value.map_or(Scalar::Null, |value| {
        Scalar::of_field(value, field.pointer())
    });
    let begin = values.len();
    push_value(values, field, &scalar);
    if field.is_descending {
        invert(&mut values[begin..]);
    }
}

/// The key of an object's row. `rows` is the prefix of all rows of the index.
pub(crate) fn row_key(rows: Vec<u8>, values: &[u8], object: &str) -> Vec<u8> {
    let mut key = rows;
    key.extend_from_slice(values);
    push_text(&mut key, object);
    key
}

/// Inverts all bits, which reverses the order of the bytes.
pub(super) fn invert(bytes: &mut [u8]) {
    for byte in bytes {
        *byte = !*byte;
    }
}

/// Appends a value in ascending order.
fn push_value(key: &mut Vec<u8>, field: IndexField<'_>, scalar: &Scalar<'_>) {
    if field.is_time {
        push_time(key, scalar);
    } else {
        push_scalar(key, scalar);
    }
}

/// Appends a time. Any other value counts as missing.
fn push_time(key: &mut Vec<u8>, scalar: &Scalar<'_>) {
    if let Scalar::Text(text) = scalar
        && let Some(IndexTime {
            seconds,
            nanoseconds,
        }) = IndexTime::parse(text)
    {
        key.push(TIME);
        key.extend((seconds ^ i64::MIN).to_be_bytes()); // with the sign bit inverted, negative numbers come first
        key.extend(nanoseconds.to_be_bytes());
    } else {
        key.push(NULL);
    }
}

fn push_scalar(key: &mut Vec<u8>, scalar: &Scalar<'_>) {
    match scalar {
        Scalar::Null => key.push(NULL),
        Scalar::Bool(value) => key.extend([BOOL, u8::from(*value)]),
        Scalar::Number(text) => push_number(key, text),
        Scalar::Text(text) => {
            let text = text.as_bytes();
            key.push(TEXT);
            push_bytes(key, &text[..text.len().min(INDEX_TEXT_BYTES_MAX)]);
            key.push(u8::from(text.len() > INDEX_TEXT_BYTES_MAX));
        }
    }
}

/// Appends a number in the form of JSON. Doubles and 64-bit integers keep their exact order; other
/// numbers are rounded to doubles.
fn push_number(key: &mut Vec<u8>, text: &str) {
    let nearest = parse_float::<f64>(text).unwrap_or_default() + 0.0; // turns -0 into 0
    let integer = text
        .parse::<i64>()
        .map(i128::from)
        .or_else(|_| text.parse::<u64>().map(i128::from));
    // At most 1,024: doubles of this size are 2,048 apart.
    let difference = integer.map_or(0, |integer| integer - nearest as i128) as i16;
    let bits = nearest.to_bits();
    let ordered = if nearest.is_sign_negative() {
        !bits
    } else {
        bits | (1 << 63)
    };
    let [high, low] = difference.to_be_bytes();
    key.push(NUMBER);
    key.extend_from_slice(&ordered.to_be_bytes());
    key.extend([high ^ 0x80, low]);
}

/// The keys of the rows whose objects meet the conditions other than `!=`. `rows` is the prefix of
/// all rows of the index.
///
/// The conditions must be for the first fields. All of these except the last one have a condition
/// with `=`.
pub(super) fn matching_rows(
    mut rows: Vec<u8>,
    index: &Index,
    conditions: &[Condition],
) -> Range<Vec<u8>> {
    for field in index.parsed_fields() {
        let of_field: Vec<&Condition> = conditions
            .iter()
            .filter(|condition| condition.field == field.path)
            .collect();
        match of_field[..] {
            [] => break,
            [only] if only.operator() == Equal => {
                let field = IndexField { path: "", ..field }; // The pointer does not apply to the condition's value.
                push_field(&mut rows, field, Some(only.value.as_bytes()));
            }
            _ => {
                let ranges = of_field
                    .iter()
                    .filter(|condition| condition.operator() != NotEqual)
                    .map(|condition| range(&rows, field, condition));
                return ranges.fold(all_with(rows.clone()), intersection);
            }
        }
    }
    all_with(rows)
}

/// The rows of [`matching_rows`] that remain without those which conditions with `!=` exclude, as
/// ranges in key order.
pub(super) fn matching_ranges(
    rows: &[u8],
    index: &Index,
    conditions: &[Condition],
) -> Vec<Range<Vec<u8>>> {
    let is_equal = |condition: &&Condition| condition.operator() == Equal;
    let mut ranges = vec![matching_rows(rows.to_vec(), index, conditions)];
    for excluding in conditions.iter().filter(|it| it.operator() == NotEqual) {
        let equal = Condition {
            operator: Equal as i32,
            ..excluding.clone()
        };
        let excluded: Vec<_> = conditions
            .iter()
            .filter(is_equal)
            .cloned()
            .chain([equal])
            .collect();
        let gap = matching_rows(rows.to_vec(), index, &excluded);
        let around = |Range { start, end }: Range<Vec<u8>>| {
            [
                start.clone()..end.clone().min(gap.start.clone()),
                start.max(gap.end.clone())..end,
            ]
        };
        ranges = ranges
            .into_iter()
            .flat_map(around)
            .filter(|range| !range.is_empty())
            .collect();
    }
    ranges
}

/// Whether the value of a condition's field meets the condition, exactly as in an index.
pub(super) fn meets_condition(condition: &Condition, value: Option<&[u8]>) -> bool {
    let field = field_of(condition);
    let mut row = vec![0]; // stands for the prefix of an index's rows
    let matching = range(&row, field, condition);
    push_field(&mut row, field, value);
    matching.contains(&row) != (condition.operator() == NotEqual)
}

/// The field that a condition compares.
pub(super) fn field_of(condition: &Condition) -> IndexField<'_> {
    IndexField {
        path: &condition.field,
        is_descending: false,
        is_time: condition.is_time,
    }
}

/// All keys that begin with `prefix`.
fn all_with(prefix: Vec<u8>) -> Range<Vec<u8>> {
    // There is an end, because keys begin with the number of a partition.
    prefix.clone()..prefix_end(prefix).unwrap_or_default()
}

fn intersection(left: Range<Vec<u8>>, right: Range<Vec<u8>>) -> Range<Vec<u8>> {
    left.start.max(right.start)..left.end.min(right.end)
}

/// The keys that begin with `rows` and then have a value of `field` that meets the condition. For
/// `!=`, those that do not.
fn range(rows: &[u8], field: IndexField<'_>, condition: &Condition) -> Range<Vec<u8>> {
    let mut value = Vec::new();
    if condition.operator() == Prefix {
        value.push(TEXT);
        push_text(&mut value, &condition.value);
        value.truncate(value.len() - 2); // without the end of the text
    } else {
        push_value(
            &mut value,
            field,
            &Scalar::of_field(condition.value.as_bytes(), ""),
        );
    }
    if field.is_descending {
        invert(&mut value);
    }
    let equal = all_with([rows, &value].concat());
    let same_type = all_with([rows, &value[..1]].concat());
    match (condition.operator(), field.is_descending) {
        (Equal | NotEqual | Prefix, _) => equal,
        (Less, false) | (Greater, true) => same_type.start..equal.start,
        (AtMost, false) | (AtLeast, true) => same_type.start..equal.end,
        (Greater, false) | (Less, true) => equal.end..same_type.end,
        (AtLeast, false) | (AtMost, true) => equal.start..same_type.end,
    }
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
