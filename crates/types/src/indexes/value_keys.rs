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

use super::definition::IndexField;
use super::time::IndexTime;
use crate::limits::INDEX_TEXT_BYTES_MAX;
use crate::ordered_text::push_bytes;
use crate::scalar::Scalar;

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

/// Inverts all bits, which reverses the order of the bytes.
pub fn invert(bytes: &mut [u8]) {
    for byte in bytes {
        *byte = !*byte;
    }
}

/// Appends a value in ascending order.
pub fn push_value(key: &mut Vec<u8>, field: IndexField<'_>, scalar: &Scalar<'_>) {
    if field.is_time && !matches!(scalar, Scalar::List(_)) {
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
        }) = IndexTime::parse_or_utc(text)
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
        Scalar::Record => key.push(RECORD),
        Scalar::List(_) => key.push(LIST),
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

/// Appends a number in the form of JSON, by its exact decimal value.
///
/// The magnitude is `0.DIGITS` times a power of ten, without zeros at either end of the digits. Its
/// bytes are 4 for the exponent, the digits up to [`INDEX_TEXT_BYTES_MAX`], and `01` if there are
/// more, otherwise `00`. They are inverted for a negative number, and zero has none. Conditions
/// have neither more digits nor larger exponents than fit, so each comparison with them is exact.
fn push_number(key: &mut Vec<u8>, text: &str) {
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
    key.extend(digits.iter().take(INDEX_TEXT_BYTES_MAX));
    key.push(u8::from(digits.len() > INDEX_TEXT_BYTES_MAX));
    if is_negative {
        invert(&mut key[begin..]);
    }
}
