//! The types that can be passed and stored, and their JSON.

use std::any::type_name;
use std::fmt::Display;

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use crate::failure::abort;
use crate::{foreign, json};

/// The number of characters that an error quotes from the JSON parser. The parser can repeat a
/// whole value of another class.
const PARSE_ERROR_CHARS_MAX: usize = 200;

/// A type of arguments, results, errors and state. Your own types become that with
/// `#[derive(Serialize, Deserialize, JsonSchema)]`, of the crates `serde` and `schemars`.
///
/// A value is passed and stored as its JSON. One that would not come back as it is, such as NaN,
/// ends the call.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be passed or stored",
    label = "arguments, results, errors and state travel as JSON",
    note = "add `#[derive(Serialize, Deserialize, JsonSchema)]` to your own types; for a type of another crate, turn on its features for `serde` and `schemars`"
)]
pub trait Value: Serialize + DeserializeOwned + JsonSchema + 'static {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + JsonSchema + 'static> Value for T {}

/// Returns the JSON of `what`. A value that JSON would change ends the call.
pub(crate) fn to_json(what: impl Display, value: &(impl Serialize + ?Sized)) -> String {
    json::exact(value).unwrap_or_else(|error| abort(&format!("{what} has no JSON form: {error}")))
}

/// Parses `what`, which other code has sent. No bytes stand for `null`. The error describes how it
/// differs from a `T`.
pub(crate) fn parse<T: DeserializeOwned>(what: impl Display, json: &[u8]) -> Result<T, String> {
    let json = if json.is_empty() { b"null" } else { json };
    json::parse(json).or_else(|error| {
        // For JSON Schema and other languages, `1.0` is an integer too.
        let tree = serde_json::from_slice(json).map(with_integers);
        let again = tree.and_then(|tree| serde_json::from_slice(tree.to_string().as_bytes()));
        again.map_err(|_| {
            let (expected, error) = (type_name::<T>(), error.to_string());
            format!("{what} is no {expected}: {error:.PARSE_ERROR_CHARS_MAX$}")
        })
    })
}

/// Like [`parse`], for what a callee has returned. The callee can have more members than `T`. But
/// a member that `T` only spells differently is an error, and so is an integer that `T` rounds.
pub(crate) fn parse_answer<T: Value>(what: impl Display, json: &[u8]) -> Result<T, String> {
    let value = parse::<T>(&what, json)?;
    foreign::check_kept(json, &value).map_err(|loss| format!("{what} {loss}"))?;
    Ok(value)
}

/// Writes each whole number that a float holds exactly without a fraction.
fn with_integers(tree: Json) -> Json {
    const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
    match tree {
        Json::Array(items) => items.into_iter().map(with_integers).collect(),
        Json::Object(members) => {
            let members = members.into_iter();
            members
                .map(|(name, it)| (name, with_integers(it)))
                .collect()
        }
        scalar => match scalar.as_f64().filter(|_| scalar.is_f64()) {
            Some(float) if float.fract() == 0.0 && float.abs() <= EXACT_MAX => {
                (float as i64).into()
            }
            _ => scalar,
        },
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
    struct Note {
        due_date: Option<u8>,
    }

    #[test]
    fn whole_float_is_an_integer() {
        assert_eq!(parse("it", b"[7.0, 1e2]"), Ok([7_u8, 100]));
        assert_eq!(parse("it", b""), Ok(()));
    }

    #[test]
    fn value_of_another_type_is_described_briefly() {
        let long_text = format!("{:?}", "x".repeat(100_000));
        let deep = "[".repeat(100_000);
        for json in ["", "256", "1.5", &long_text, &deep] {
            let detail = parse::<u8>("the result", json.as_bytes()).unwrap_err();
            let reason = detail.strip_prefix("the result is no u8: ");
            assert!(reason.unwrap().len() <= PARSE_ERROR_CHARS_MAX, "{detail}");
        }
    }

    #[test]
    fn member_in_another_spelling_is_not_dropped() {
        let notes = |json: &str| parse_answer::<Vec<Note>>("the result", json.as_bytes());
        for name in ["due-date", "dueDate"] {
            let detail = notes(&format!(r#"[{{"{name}": 1}}]"#)).unwrap_err();
            assert!(detail.contains(&format!("`{name}`")), "{detail}");
        }
        let expected = vec![Note { due_date: Some(1) }];
        assert_eq!(notes(r#"[{"due_date": 1, "title": "a"}]"#), Ok(expected));
    }
}
