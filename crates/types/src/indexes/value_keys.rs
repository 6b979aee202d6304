//! Values as bytes that sort like the values. Indexes, scans and live methods all compare values by
//! these bytes. They are on disks, so they never change.
//!
//! | value | bytes |
//! | --- | --- |
//! | none, or one that cannot be compared | `01` |
//! | `false`, `true` | `02`, and `00` or `01` |
//! | number | `03`, `00` to `02` for its sign, then its magnitude: see [`push_number`] |
//! | text | `04`, the escaped text up to [`INDEX_TEXT_BYTES_MAX`], and `01` if it is longer, otherwise `00` |
//! | time, in a field that has times | `05`, 8 bytes for the seconds since 1970, 4 bytes for the nanoseconds |
//! | record | `06` |
//! | list | `07` |
//!
//! In a field with a [rule](FieldRule), texts and numbers are never cut. A decimal has the bytes of
//! its number, and the case of an ordered enum has the bytes of its position.

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;

use super::definition::IndexField;
use super::time::IndexTime;
use crate::catalog::{Collation, FieldRule};
use crate::limits::{INDEX_TEXT_BYTES_MAX, SUMMED_DIGITS_MAX};
use crate::ordered_text::{ESCAPE, ESCAPED_ZERO, push_bytes};
use crate::scalar::{Scalar, json_at};
use crate::wire::SortedValue;

/// The first byte of a missing value.
pub const NULL: u8 = 0x01;
/// The first byte of a boolean.
pub const BOOL: u8 = 0x02;
/// The first byte of a number.
pub const NUMBER: u8 = 0x03;
/// The first byte of a text.
pub const TEXT: u8 = 0x04;
/// The first byte of a time.
pub const TIME: u8 = 0x05;
/// The first byte of a record.
pub const RECORD: u8 = 0x06;
/// The first byte of a list.
pub const LIST: u8 = 0x07;
/// The bytes that follow the last character of a text.
const TEXT_END_BYTES: usize = 3;

/// Inverts all bits, which reverses the order of the bytes.
pub fn invert(bytes: &mut [u8]) {
    for byte in bytes {
        *byte = !*byte;
    }
}

/// Appends a value in ascending order.
pub fn push_value(key: &mut Vec<u8>, field: IndexField<'_>, scalar: &Scalar<'_>) {
    match (field.rule, scalar) {
        (Some(rule), Scalar::Text(text)) => push_collated(key, field, rule, text),
        (Some(_), Scalar::Number(number)) => push_number(key, number, usize::MAX),
        (None, _) if field.is_time && !matches!(scalar, Scalar::List(_)) => push_time(key, scalar),
        _ => push_scalar(key, scalar),
    }
}

/// Appends the bytes that the values of all texts with this prefix begin with.
pub fn push_prefix(key: &mut Vec<u8>, field: IndexField<'_>, prefix: &str) {
    let collation = field.rule.map_or(Collation::Utf8, FieldRule::collation);
    push_whole_text(key, collation, prefix);
    key.truncate(key.len() - TEXT_END_BYTES);
}

/// Removes the bytes of the first value from `values`, and returns them. They are inverted if its
/// field `is_descending`.
pub fn take_value<'v>(values: &mut &'v [u8], is_descending: bool) -> &'v [u8] {
    let mut rest = values.iter();
    let mut bytes = (rest.by_ref()).map(|byte| if is_descending { !*byte } else { *byte });
    match bytes.next() {
        Some(BOOL) => drop(bytes.next()),
        Some(TIME) => drop(bytes.nth(11)),
        Some(NUMBER) => match bytes.next() {
            Some(0) => drop(bytes.skip(4).find(|byte| !*byte <= 1)),
            Some(2) => drop(bytes.skip(4).find(|byte| *byte <= 1)),
            _ => {}
        },
        Some(TEXT) => {
            while bytes.any(|byte| byte == ESCAPE) && bytes.next() == Some(ESCAPED_ZERO) {}
            bytes.next();
        }
        _ => {}
    }
    let (first, rest) = values.split_at(values.len() - rest.len());
    *values = rest;
    first
}

/// The number with these bytes in ascending order. `None` for another type, and for a number with
/// more than [`SUMMED_DIGITS_MAX`] digits before or after its point.
pub fn number_of(key: &[u8]) -> Option<BigDecimal> {
    let [NUMBER, sign, magnitude @ ..] = key else {
        return None;
    };
    if *sign == 1 {
        return Some(BigDecimal::default());
    }
    let mut magnitude = magnitude.to_vec();
    if *sign == 0 {
        invert(&mut magnitude);
    }

    let (exponent, rest) = magnitude.split_first_chunk()?;
    let exponent = i64::from(i32::from_be_bytes(*exponent) ^ i32::MIN);
    let (_, digits) = rest.split_last()?;
    let scale = i64::try_from(digits.len()).ok()? - exponent;
    if usize::try_from(exponent.max(scale)).ok()? > SUMMED_DIGITS_MAX {
        return None;
    }
    let number = BigDecimal::new(BigInt::parse_bytes(digits, 10)?, scale);
    Some(if *sign == 0 { -number } else { number })
}

/// The value in the `content` of a field. Null, a list and a record have no JSON in the result.
pub fn sorted_value(field: IndexField<'_>, content: Option<&[u8]>) -> SortedValue {
    let value = field.value(content);
    let document = content.and_then(|content| std::str::from_utf8(content).ok());
    let stored = document.and_then(|document| json_at(document, field.pointer()));
    sorted(field, &value, stored)
}

/// The distinct elements of a list in the `content` of a field, in ascending order.
pub fn sorted_elements(field: IndexField<'_>, content: Option<&[u8]>) -> Vec<SortedValue> {
    let written = field.value(content).written_elements();
    let element = |json: &str| sorted(field, &Scalar::of_field(json.as_bytes(), ""), Some(json));
    let mut elements: Vec<_> = written.map(element).collect();
    elements.sort_by(|left, right| left.key.cmp(&right.key));
    elements.dedup_by(|left, right| left.key == right.key);
    elements
}

fn sorted(field: IndexField<'_>, value: &Scalar<'_>, stored: Option<&str>) -> SortedValue {
    let mut key = Vec::new();
    push_value(&mut key, field, value);
    // A single value that is stored as a JSON object has the `$type` of an SDK.
    let tagged = stored.filter(|json| json.starts_with('{'));
    let json = value
        .to_json()
        .map(|json| tagged.map_or(json, str::to_owned));
    SortedValue {
        key,
        json: json.unwrap_or_default(),
    }
}

/// Whether a text is a decimal number, such as `-9.50` or `1e3`.
pub(super) fn is_decimal(text: &str) -> bool {
    fn unsigned(text: &str) -> &str {
        text.strip_prefix(['+', '-']).unwrap_or(text)
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let mantissa = unsigned(mantissa);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    [whole, fraction, unsigned(exponent)]
        .into_iter()
        .all(is_digits)
}

/// Appends a text in the order of its rule. A text that does not fit the rule stays a text.
fn push_collated(key: &mut Vec<u8>, field: IndexField<'_>, rule: &FieldRule, text: &str) {
    if field.is_time
        && let Some(time) = IndexTime::parse_extended(text)
    {
        push_instant(key, time);
    } else if rule.collation() == Collation::Decimal && is_decimal(text) {
        push_number(key, text.trim_start_matches('+'), usize::MAX);
    } else if let Some(position) = rule.cases.iter().position(|case| case == text) {
        push_number(key, &position.to_string(), usize::MAX);
    } else {
        push_whole_text(key, rule.collation(), text);
    }
}

fn push_whole_text(key: &mut Vec<u8>, collation: Collation, text: &str) {
    key.push(TEXT);
    let begin = key.len();
    push_bytes(key, text.as_bytes());
    if collation == Collation::Utf16 {
        // In UTF-16, U+E000 to U+FFFF sort after the surrogate pairs of all higher code points. So
        // their first bytes move behind `f4`, which is the highest first byte of UTF-8.
        for byte in &mut key[begin..] {
            if matches!(*byte, 0xee | 0xef) {
                *byte += 0xf5 - 0xee;
            }
        }
    }
    key.push(0);
}

fn push_instant(key: &mut Vec<u8>, time: IndexTime) {
    key.push(TIME);
    // With the sign bit inverted, negative numbers come first.
    key.extend((time.seconds ^ i64::MIN).to_be_bytes());
    key.extend(time.nanoseconds.to_be_bytes());
}

/// Appends a time. Any other value counts as missing.
fn push_time(key: &mut Vec<u8>, scalar: &Scalar<'_>) {
    if let Scalar::Text(text) = scalar
        && let Some(time) = IndexTime::parse_or_utc(text)
    {
        push_instant(key, time);
    } else {
        key.push(NULL);
    }
}

fn push_scalar(key: &mut Vec<u8>, scalar: &Scalar<'_>) {
    match scalar {
        Scalar::Null => key.push(NULL),
        Scalar::Record => key.push(RECORD),
        Scalar::List(_) => key.push(LIST),
        Scalar::Bool(value) => key.extend([BOOL, u8::from(*value)]),
        Scalar::Number(text) => push_number(key, text, INDEX_TEXT_BYTES_MAX),
        Scalar::Text(text) => {
            let text = text.as_bytes();
            key.push(TEXT);
            push_bytes(key, &text[..text.len().min(INDEX_TEXT_BYTES_MAX)]);
            key.push(u8::from(text.len() > INDEX_TEXT_BYTES_MAX));
        }
    }
}

/// Appends a number in the form of JSON, by its exact decimal value.
///
/// The magnitude is `0.DIGITS` times a power of ten, without zeros at either end of the digits. Its
/// bytes are 4 for the exponent, the digits up to `digits_max`, and `01` if there are
/// more, otherwise `00`. They are inverted for a negative number, and zero has none. Conditions
/// have neither more digits nor larger exponents than fit, so each comparison with them is exact.
fn push_number(key: &mut Vec<u8>, text: &str, digits_max: usize) {
    let is_negative = text.starts_with('-');
    let magnitude = text.trim_start_matches('-');
    let (mantissa, exponent) = magnitude.split_once(['e', 'E']).unwrap_or((magnitude, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let written = [whole, fraction].concat();
    let significant = written.trim_start_matches('0');
    let digits = significant.trim_end_matches('0').as_bytes();
    if digits.is_empty() {
        key.extend([NUMBER, 1]);
        return;
    }

    let length = |digits: &str| i32::try_from(digits.len()).unwrap_or(i32::MAX);
    let overflow = if exponent.starts_with('-') {
        i32::MIN
    } else {
        i32::MAX
    };
    let exponent = exponent.parse::<i32>().unwrap_or(overflow);
    let exponent = exponent.saturating_add(length(significant) - length(fraction));

    key.extend([NUMBER, if is_negative { 0 } else { 2 }]);
    let begin = key.len();
    key.extend((exponent ^ i32::MIN).to_be_bytes());
    key.extend(digits.iter().take(digits_max));
    key.push(u8::from(digits.len() > digits_max));
    if is_negative {
        invert(&mut key[begin..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(json: &str) -> Vec<u8> {
        let rule = FieldRule::default();
        let field = IndexField {
            rule: Some(&rule),
            ..IndexField::ascending("a")
        };
        let mut key = Vec::new();
        push_value(&mut key, field, &Scalar::of_field(json.as_bytes(), ""));
        key
    }

    #[test]
    fn number_is_read_back_exactly() {
        for json in ["0", "-0.0", "12.50", "-0.001", "1e300", "-9007199254740993"] {
            assert_eq!(number_of(&key(json)), json.parse().ok(), "{json}");
        }
        for json in ["1e400", "1e-401", "\"1\"", "null"] {
            assert_eq!(number_of(&key(json)), None, "{json}");
        }
    }

    #[test]
    fn values_keep_their_json() {
        let field = IndexField::ascending("a");
        let tagged = r#"{"$type":"bigint","$value":5}"#;
        let value = sorted_value(field, Some(tagged.as_bytes()));
        assert_eq!((value.key, &*value.json), (key("5"), tagged));

        let elements = sorted_elements(field, Some(b"[5.0, null, 4, 5]"));
        let json: Vec<_> = elements.iter().map(|element| &*element.json).collect();
        assert_eq!(json, ["", "4", "5.0"]);
    }

    #[test]
    fn values_are_split_in_both_directions() {
        let keys = ["null", "true", "-1.5", "0", "7", "\"a\\u0000\"", "[1]"].map(key);
        for is_descending in [false, true] {
            let mut joined = keys.concat();
            if is_descending {
                invert(&mut joined);
            }
            let mut rest = &joined[..];
            for key in &keys {
                assert_eq!(take_value(&mut rest, is_descending).len(), key.len());
            }
        }
    }
}
