//! Parses JSON without changing its numbers. `rmcp` needs arguments and results as [`Value`]s, but
//! the parser of `serde_json` can get the last digit of a double wrong, and rounds integers beyond
//! 64 bits.

use oprc_types::error::excerpt;
use oprc_types::plain_json::{ValueRules, build_value};
use serde::de;
use serde_json::{Deserializer, Map, Number, Value};

/// Levels of arrays and objects. Each level takes a frame of the stack.
const LEVELS_MAX: usize = 64;
/// `rmcp` parses with `serde_json`, which takes the string in a member of this name for JSON,
/// without a limit on such nesting.
const RESERVED_NAME: &str = "$serde_json::private::RawValue";

/// Returns the value of a JSON text. The members of its objects are sorted.
///
/// # Errors
/// For malformed JSON, too many levels, a reserved name, and a number that is neither an integer of
/// 64 bits nor a double.
pub(super) fn parse(json: &[u8]) -> serde_json::Result<Value> {
    // Checked as a whole, so that the parser does not check each string.
    let text = str::from_utf8(json).map_err(<serde_json::Error as de::Error>::custom)?;
    let mut parser = Deserializer::from_str(text);
    let numbers = &mut NumberTexts {
        rest: text,
        integers: 0,
    };
    let value = build_value(&mut parser, numbers)?;
    parser.end().map(|()| value)
}

/// Finds the text of a number, which the parser does not give to a visitor.
struct NumberTexts<'j> {
    /// The JSON after the last number that was looked up.
    rest: &'j str,
    /// The numbers in `rest` that the parser has passed. They are integers, and so are exact.
    integers: usize,
}

impl<'j> NumberTexts<'j> {
    /// The text of the number that the parser has just read. The JSON is valid up to its end.
    fn current(&mut self) -> &'j str {
        for _ in 0..std::mem::take(&mut self.integers) {
            self.advance();
        }
        self.advance()
    }

    /// Passes the next number outside a string, and returns it.
    fn advance(&mut self) -> &'j str {
        let (mut is_in_string, mut is_escaped) = (false, false);
        let start = self.rest.bytes().position(|byte| {
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            !is_in_string && matches!(byte, b'-' | b'0'..=b'9')
        });
        let rest = &self.rest[start.unwrap_or_default()..];
        let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let (text, rest) = rest.split_at(rest.bytes().take_while(is_part).count());
        self.rest = rest;
        text
    }
}

impl ValueRules for NumberTexts<'_> {
    const LEVELS_MAX: usize = LEVELS_MAX;

    fn integer(&mut self) {
        self.integers += 1;
    }

    fn double(&mut self, _rounded: f64) -> Result<Value, String> {
        let text = self.current();
        let exact = double(text).map(Value::Number);
        exact.ok_or_else(|| format!("the number {} does not fit into 64 bits", excerpt(text)))
    }

    fn object(&mut self, mut members: Map<String, Value>) -> Result<Value, String> {
        if members.contains_key(RESERVED_NAME) {
            return Err(format!("the name {RESERVED_NAME} is reserved"));
        }
        // The feature `preserve_order` of `serde_json` would keep the order of the text.
        members.sort_keys();
        Ok(members.into())
    }
}

/// Parses a number that is no integer of 64 bits. `None` if it is a larger integer.
fn double(text: &str) -> Option<Number> {
    let double: f64 = text.parse().ok()?;
    // JavaScript writes doubles below 1e21 without an exponent.
    let is_double = text.contains(['.', 'e', 'E']) || double.to_string() == text;
    Number::from_f64(double).filter(|_| is_double)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;

    #[test]
    fn doubles_are_exact_among_integers_and_digits_in_strings() {
        // `serde_json` parses this double as its neighbour
        let hard = 51.248_178_375_505_404;
        let value = json!([1, "2 \" 3.5 \\", hard, -4, { "5e1": -hard, "é": u64::MAX }, true, 1e-7, f64::MAX]);
        assert_eq!(parse(value.to_string().as_bytes()).unwrap(), value);
        for double in [1e20, 1e300, f64::MIN_POSITIVE, -0.0] {
            assert_eq!(
                parse(format!("[0, {double}]").as_bytes()).unwrap(),
                json!([0, double])
            );
        }
    }

    #[test]
    fn members_are_sorted_and_the_last_of_a_name_counts() {
        let value = parse(br#"{"b": 1.5, "a": {"d": 2, "c": 3}, "b": 2.5}"#).unwrap();
        assert_eq!(value.to_string(), r#"{"a":{"c":3,"d":2},"b":2.5}"#);
    }

    #[test]
    fn inexact_deep_reserved_and_malformed_texts_are_rejected() {
        let nested = |levels| "[".repeat(levels) + "0" + &"]".repeat(levels);
        assert!(parse(nested(LEVELS_MAX).as_bytes()).is_ok());
        for text in [
            nested(LEVELS_MAX + 1).as_bytes(),
            b"[1, 18446744073709551617]",
            b"1e999",
            br#"{"\u0024serde_json::private::RawValue": "1"}"#,
            b"[1.5-2]",
            b"1 2",
            b"\"\xff\"",
        ] {
            assert!(parse(text).is_err(), "{}", text.escape_ascii());
        }
    }
}
