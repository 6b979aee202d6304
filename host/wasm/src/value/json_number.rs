//! The exact value of a JSON number, however it is written.

use std::cmp::Ordering;
use std::fmt;

use oprc_types::float::parse_float;
use serde_json::Number;

/// What an error says about a type that refuses a number because of [`is_rounded_integer`].
pub(super) const ROUNDED_INTEGER: &str = "a float, which would round this integer";

/// A double holds each integer with at most this number of digits.
const EXACT_DIGITS: usize = 15;

/// Returns whether `json` is an integer of up to 128 bits that would come back from a double with
/// other digits. JavaScript writes a large double as its shortest digits followed by zeros, so that
/// form counts as exact too.
pub(super) fn is_rounded_integer(json: &str) -> bool {
    json.len() > EXACT_DIGITS
        && json.parse::<i128>().is_ok()
        && parse_float::<f64>(json)
            .is_some_and(|double| double.to_string() != json && format!("{double:.0}") != json)
}

/// A number as `digits` times ten to the power of `exponent`. Equal numbers have equal parts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct JsonNumber {
    is_negative: bool,
    /// Without zeros at either end, so empty for 0.
    digits: String,
    exponent: i64,
}

impl JsonNumber {
    /// Reads a valid JSON value. `None` if it is no number, or its exponent exceeds 32 bits.
    pub(super) fn parse(json: &str) -> Option<Self> {
        let unsigned = json.strip_prefix('-').unwrap_or(json);
        if !unsigned.starts_with(|first: char| first.is_ascii_digit()) {
            return None;
        }
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

        let all = [whole, fraction].concat();
        let significant = all.trim_end_matches('0');
        if significant.is_empty() {
            return Some(Self::default());
        }
        let shift = i64::try_from(whole.len()).ok()? - i64::try_from(significant.len()).ok()?;
        Some(Self {
            is_negative: json.starts_with('-'),
            digits: significant.trim_start_matches('0').to_owned(),
            exponent: i64::from(exponent.parse::<i32>().ok()?) + shift,
        })
    }

    pub(super) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// `None` for a fraction, and outside the range of the type.
    pub(super) fn to_integer(&self) -> Option<i128> {
        if self.digits.is_empty() {
            return Some(0);
        }
        let scale = 10_i128.checked_pow(self.exponent.try_into().ok()?)?;
        let magnitude = self.digits.parse::<i128>().ok()?.checked_mul(scale)?;
        Some(if self.is_negative {
            -magnitude
        } else {
            magnitude
        })
    }

    /// Compares with a number in a schema, which is an integer of 64 bits or a double.
    pub(super) fn compare(&self, other: &Number) -> Option<Ordering> {
        match self.to_integer().zip(other.as_i128()) {
            Some((own, other)) => Some(own.cmp(&other)),
            None => parse_float::<f64>(&self.to_string())?.partial_cmp(&other.as_f64()?),
        }
    }
}

impl fmt::Display for JsonNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        write!(f, "{sign}{:0>1}e{}", self.digits, self.exponent)
    }
}
