//! Finds what a type has lost when it has read JSON that another class has written, possibly in
//! another language. Serde skips a member in another spelling, and rounds an integer to a float,
//! both without an error.

use std::any::type_name;
use std::cell::LazyCell;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Serialize;
use serde_json::{Map, Number, Value as Json};

type Members = Map<String, Json>;

/// Up to this magnitude, a double holds each integer.
const EXACT_MAX: u128 = 1 << f64::MANTISSA_DIGITS;

/// What the spellings of a name have in common, such as `unit_price`, `unitPrice` and `unit-price`.
pub(crate) fn letters(name: &str) -> String {
    name.replace(['-', '_'], "").to_ascii_lowercase()
}

/// Checks that `value` has all that it declares of the `json` that it was read from. The JSON can
/// have further members. The error continues a sentence whose subject is the JSON.
pub(crate) fn check_kept<T: Serialize + JsonSchema>(json: &[u8], value: &T) -> Result<(), String> {
    let own = serde_json::to_vec(value).unwrap_or_default();
    if own == json {
        return Ok(());
    }

    let [received, own] = [json, &own].map(|json| serde_json::from_slice(json).unwrap_or_default());
    let comparison = Comparison {
        type_name: type_name::<T>(),
        schema: LazyCell::new(written_schema::<T>),
    };
    comparison.check(&received, &own)
}

fn written_schema<T: JsonSchema>() -> Json {
    let generator = SchemaSettings::default().for_serialize().into_generator();
    generator.into_root_schema_for::<T>().into()
}

/// Compares received JSON with the JSON of the value that was read from it.
struct Comparison {
    type_name: &'static str,
    /// Names the members that the value's JSON leaves out, as with `skip_serializing_if`.
    schema: LazyCell<Json>,
}

impl Comparison {
    fn check(&self, received: &Json, own: &Json) -> Result<(), String> {
        match (received, own) {
            (Json::Array(received), Json::Array(own)) => {
                let mut pairs = received.iter().zip(own);
                pairs.try_for_each(|(received, own)| self.check(received, own))
            }
            (Json::Object(received), Json::Object(own)) => {
                let mut members = received.iter();
                members.try_for_each(|(name, member)| match own.get(name) {
                    Some(kept) => self.check(member, kept),
                    None => self.check_skipped(name, received, own),
                })
            }
            (Json::Number(received), Json::Number(own)) if is_rounded(received, own) => {
                Err(format!(
                    "has the integer {received}, which a float in {} would round; declare an \
                     integer type, such as u64",
                    self.type_name
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks the member `name`, which is in `received` and not in `own`.
    fn check_skipped(&self, name: &str, received: &Members, own: &Members) -> Result<(), String> {
        let wanted = letters(name);
        let is_spelling = |it: &String| !received.contains_key(it) && letters(it) == wanted;
        let spelling = match own.iter().find(|(it, _)| is_spelling(it)) {
            // With `#[serde(alias)]`, the value has arrived.
            Some((_, kept)) if *kept == received[name] => None,
            Some((spelling, _)) => Some(spelling),
            None => omitted_member(&self.schema, own, &is_spelling),
        };
        spelling.map_or(Ok(()), |spelling| {
            Err(format!(
                "has the member `{name}`, which {} spells `{spelling}`; use the spelling of the \
                 other class, such as with #[serde(rename_all = \"camelCase\")] or \"kebab-case\"",
                self.type_name
            ))
        })
    }
}

/// Finds a wanted member in any struct of `schema` that can have been written as `own`.
fn omitted_member<'s>(
    schema: &'s Json,
    own: &Members,
    is_wanted: &dyn Fn(&String) -> bool,
) -> Option<&'s String> {
    let inner = |part| omitted_member(part, own, is_wanted);
    let keywords = match schema {
        Json::Object(keywords) => keywords,
        Json::Array(parts) => return parts.iter().find_map(inner),
        _ => return None,
    };
    let mut required = schema["required"].as_array().into_iter().flatten();
    let fits = required.all(|name| name.as_str().is_some_and(|name| own.contains_key(name)));
    let properties = schema["properties"].as_object().filter(|_| fits);
    let found = properties.and_then(|members| members.keys().find(|name| is_wanted(name)));
    found.or_else(|| keywords.values().find_map(inner))
}

/// Whether a large integer has become a float with other digits. JavaScript writes a large float as
/// its shortest digits followed by zeros, so that form counts as exact too.
fn is_rounded(received: &Number, own: &Number) -> bool {
    let is_large = |integer: &i128| integer.unsigned_abs() > EXACT_MAX;
    let integer = received.as_i128().filter(is_large);
    let float = own.as_f64().filter(|_| own.is_f64());
    integer.zip(float).is_some_and(|(integer, float)| {
        float as i128 != integer && float.to_string() != integer.to_string()
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde::de::DeserializeOwned;

    use super::*;

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Note {
        due_date: Option<u8>,
        #[serde(skip_serializing_if = "Option::is_none")]
        unit_price: Option<u8>,
        #[serde(alias = "createdBy")]
        created_by: Option<u8>,
    }

    fn read<T: Serialize + DeserializeOwned + JsonSchema>(json: &str) -> Result<(), String> {
        check_kept(json.as_bytes(), &serde_json::from_str::<T>(json).unwrap())
    }

    #[test]
    fn member_in_another_spelling_is_not_dropped() {
        for name in ["due-date", "dueDate", "unit-price", "unitPrice"] {
            let detail = read::<Vec<Note>>(&format!(r#"[{{"{name}": 1}}]"#)).unwrap_err();
            assert!(detail.contains(&format!("`{name}`")), "{detail}");
        }
        let json = r#"[{"due_date": 1, "unit_price": null, "createdBy": 2, "title": "a"}]"#;
        assert_eq!(read::<Vec<Note>>(json), Ok(()));
    }

    #[test]
    fn integer_is_not_rounded() {
        let detail = read::<Vec<f64>>("[9007199254740993]").unwrap_err();
        assert!(detail.contains("9007199254740993"), "{detail}");
        let exact = "[9007199254740992, 9223372036854775808, 9223372036854776000]";
        assert_eq!(read::<Vec<f64>>(exact), Ok(()));
        assert_eq!(read::<Json>("[ 18446744073709551615 ]"), Ok(()));
    }
}
