//! Converts the sums and averages of the host, which are decimal numbers of any size, to the
//! user's types.

use std::any::TypeId;

use crate::json;
use crate::value::Value;

/// Returns the number in `json` as a `T`; none if `T` would change it. Only `f32` and `f64` round.
pub(super) fn exact<T: Value>(json: &str) -> Option<T> {
    let is_float = [TypeId::of::<f32>(), TypeId::of::<f64>()].contains(&TypeId::of::<T>());
    let expected = normalized(json);
    readings(json).find_map(|(value, own)| {
        (is_float || (expected.is_some() && normalized(&own) == expected)).then_some(value)
    })
}

/// Returns the number in `json` as a `T`, which may round it; none if `T` refuses it.
pub(super) fn rounded<T: Value>(json: &str) -> Option<T> {
    readings(json).next().map(|(value, _)| value)
}

/// Parses a number as a JSON string, and then as a JSON number. Returns each `T` with its own JSON.
/// The string is first, because a decimal type reads a JSON number through a float.
fn readings<T: Value>(json: &str) -> impl Iterator<Item = (T, String)> {
    let digits = json.trim_matches('"');
    let forms = [format!("\"{digits}\""), digits.to_owned()];
    forms.into_iter().filter_map(|form| {
        let value = json::parse(form.as_bytes()).ok()?;
        let own = json::exact(&value).ok()?;
        Some((value, own))
    })
}

/// Returns the sign, the significant digits and the exponent of a number, so that equal numbers
/// have equal results.
fn normalized(json: &str) -> Option<(bool, String, i64)> {
    let text = json.trim_matches('"');
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let magnitude = mantissa.trim_start_matches('-');
    let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
    let digits = [whole, fraction].concat();
    let leading = digits.trim_end_matches('0');
    if leading.is_empty() {
        return Some((false, String::new(), 0));
    }

    let shift = i64::try_from(whole.len()).ok()? - i64::try_from(leading.len()).ok()?;
    let exponent = exponent.parse::<i64>().ok()?.checked_add(shift)?;
    let significant = leading.trim_start_matches('0').to_owned();
    Some((mantissa.starts_with('-'), significant, exponent))
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
    struct Approximate(f64);

    #[test]
    fn sum_that_its_type_cannot_hold_is_refused() {
        assert_eq!(exact::<u64>("18446744073709551615"), Some(u64::MAX));
        assert_eq!(exact::<u64>("18446744073709551616"), None);
        assert_eq!(exact::<u128>("18446744073709551616"), Some(1 << 64));
        assert_eq!(exact::<u8>("-1"), None);
        assert_eq!(exact::<i64>("\"1.5\""), None);
        assert_eq!(exact::<Approximate>("9007199254740993"), None);
        assert_eq!(exact::<Approximate>("-1200"), Some(Approximate(-1200.0)));
        assert_eq!(exact::<String>("0.25"), Some("0.25".to_owned()));
    }

    #[test]
    fn float_is_rounded_but_stays_finite() {
        assert_eq!(exact::<f64>("\"0.30000000000000000001\""), Some(0.3));
        assert_eq!(exact::<f32>(&"9".repeat(50)), None);
        assert_eq!(rounded::<f64>("4.5"), Some(4.5));
        assert_eq!(rounded::<u64>("4.5"), None);
    }

    #[test]
    fn spellings_of_one_number_are_equal() {
        for (left, right) in [("1200", "1.20E+3"), ("0.05", "5e-2"), ("0", "\"-0.00\"")] {
            assert_eq!(normalized(left), normalized(right));
        }
        assert_ne!(normalized("12"), normalized("1.2"));
        assert_ne!(normalized("12"), normalized("-12"));
    }
}
