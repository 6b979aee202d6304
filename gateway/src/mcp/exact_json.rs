//! Parses JSON without changing its numbers. `rmcp` needs arguments and results as [`Value`]s, but
//! the parser of `serde_json` can get the last digit of a double wrong, and rounds integers beyond
//! 64 bits.

use std::collections::BTreeMap;

use oprc_types::error::excerpt;
use serde::de::Error as _;
use serde_json::value::RawValue;
use serde_json::{Error, Number, Result, Value};

/// Levels of arrays and objects. Each level reads its text once more, and takes a frame of the
/// stack.
const LEVELS_MAX: usize = 64;
/// `rmcp` parses with `serde_json`, which takes the string in a member of this name for JSON,
/// without a limit on such nesting.
const RESERVED_NAME: &str = "$serde_json::private::RawValue";

/// Returns the value of a JSON text. The members of its objects are sorted.
///
/// # Errors
/// For malformed JSON, too many levels, a reserved name, and a number that is neither an integer of
/// 64 bits nor a double.
pub(super) fn parse(json: &[u8]) -> Result<Value> {
    parse_at(serde_json::from_slice::<&RawValue>(json)?.get(), 0)
}

fn parse_at(text: &str, level: usize) -> Result<Value> {
    if level > LEVELS_MAX {
        return Err(Error::custom(format!(
            "the JSON has more than {LEVELS_MAX} levels"
        )));
    }
    let inner = |json: &RawValue| parse_at(json.get(), level + 1);
    match text.as_bytes().first() {
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text)?;
            items.into_iter().map(inner).collect()
        }
        Some(b'{') => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
            if members.contains_key(RESERVED_NAME) {
                return Err(Error::custom(format!(
                    "the name {RESERVED_NAME} is reserved"
                )));
            }
            members
                .into_iter()
                .map(|(name, json)| inner(json).map(|value| (name, value)))
                .collect()
        }
        Some(b'-' | b'0'..=b'9') => number(text).map(Value::Number).ok_or_else(|| {
            Error::custom(format!(
                "the number {} does not fit into 64 bits",
                excerpt(text)
            ))
        }),
        _ => serde_json::from_str(text),
    }
}

fn number(text: &str) -> Option<Number> {
    if let Some(integer) = text
        .parse::<Number>()
        .ok()
        .filter(|number| !number.is_f64())
    {
        return Some(integer);
    }
    let double: f64 = text.parse().ok()?;
    // JavaScript writes doubles below 1e21 without an exponent.
    let is_double = text.contains(['.', 'e', 'E']) || double.to_string() == text;
    Number::from_f64(double).filter(|_| is_double)
}
