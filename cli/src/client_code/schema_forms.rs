//! Recognises the types of programming languages in the JSON Schemas that describe them.

use std::collections::BTreeSet;

use oprc_types::schema::{JsonType, Schema};
use serde_json::{Number, Value};

use super::types::Type;

/// The branches of a union, or `schema` itself. Of two forms of one type, only the main one is
/// returned.
pub(super) fn distinct_branches(schema: &Schema) -> Vec<&Schema> {
    if schema.any_of.is_empty() {
        return vec![schema];
    }
    let branches = schema.any_of.iter();
    branches
        .filter(|branch| {
            !schema
                .any_of
                .iter()
                .any(|main| is_second_form(branch, main))
        })
        .flat_map(distinct_branches)
        .collect()
}

/// Whether `branch` is another way to write the type of `main`: a number as a string of digits, a
/// time without an offset, or a map as an object.
fn is_second_form(branch: &Schema, main: &Schema) -> bool {
    let has_pattern = branch.pattern.is_some() && !branch.is_bytes();
    match main.format.as_deref() {
        Some("int64" | "uint64") => {
            has_pattern && main.pattern.is_none() && branch.format == main.format
        }
        Some("decimal" | "date-time" | "time") => has_pattern && branch.format.is_none(),
        _ => {
            let is_plain_object =
                branch.ty == Some(JsonType::Object) && branch.properties.is_empty();
            is_plain_object && map_entry(main).is_some()
        }
    }
}

/// The key and the value of a map that is an array of pairs.
pub(super) fn map_entry(schema: &Schema) -> Option<[&Schema; 2]> {
    match (
        schema.format.as_deref()?,
        schema.items.as_ref()?.prefix_items.as_slice(),
    ) {
        ("map", [key, value]) => Some([key, value]),
        _ => None,
    }
}

/// The names and payloads of several cases, if each branch has strings, or objects with one member.
pub(super) fn as_variant<'a>(
    branches: &[&'a Schema],
) -> Option<Vec<(&'a str, Option<&'a Schema>)>> {
    let mut cases = Vec::new();
    for &branch in branches {
        for constant in branch.constants() {
            cases.push((constant.as_str()?, None));
        }
        if branch.constants().is_empty() {
            let (name, payload) = branch.properties.first()?;
            let has_more = branch.properties.len() > 1 || branch.other_members().is_some();
            if has_more || !branch.requires(name) {
                return None;
            }
            cases.push((name.as_str(), Some(payload)));
        }
    }
    let names: BTreeSet<&str> = cases.iter().map(|&(name, _)| name).collect();
    (cases.len() > 1 && names.len() == cases.len()).then_some(cases)
}

/// Only the numbers that all languages have as exact literals stay literals.
pub(super) fn literal_type(value: &Value) -> Type {
    match value.as_number().map(Number::as_i128) {
        Some(None) => Type::Number,
        Some(Some(integer)) if integer.abs() >= 1 << f64::MANTISSA_DIGITS => {
            integer_type(integer, integer)
        }
        _ => Type::Literal(value.clone()),
    }
}

/// The type of a schema without parts, which is `whole` or one of its branches.
pub(super) fn scalar_type(schema: &Schema, whole: &Schema) -> Type {
    match (schema.ty, schema.format.as_deref().unwrap_or_default()) {
        (Some(JsonType::Null), _) => Type::NULL,
        (Some(JsonType::Boolean), _) => Type::Boolean,
        (Some(JsonType::Integer), _) => {
            let minimum = schema.minimum.as_ref().and_then(Number::as_i128);
            let maximum = schema.maximum.as_ref().and_then(Number::as_i128);
            integer_type(minimum.unwrap_or(i128::MIN), maximum.unwrap_or(i128::MAX))
        }
        (Some(JsonType::Number), "decimal") => Type::Decimal,
        (Some(JsonType::Number), _) => Type::Number,
        (Some(JsonType::String), _) if schema.is_bytes() => Type::Bytes,
        (Some(JsonType::String), "date-time") => Type::DateTime {
            may_be_local: whole
                .any_of
                .iter()
                .any(|branch| is_second_form(branch, schema)),
        },
        (Some(JsonType::String), "date") => Type::Date,
        (Some(JsonType::String), "time") => Type::Time,
        (Some(JsonType::String), "uuid") => Type::Uuid,
        (Some(JsonType::String), _) => Type::String,
        _ => Type::Any,
    }
}

fn integer_type(minimum: i128, maximum: i128) -> Type {
    let is_signed = minimum < 0;
    let bits = [8_u32, 16, 32, 64].into_iter().find(|bits| {
        let end = 1_i128 << (bits - u32::from(is_signed));
        -end <= minimum && maximum < end
    });
    Type::Integer {
        is_signed,
        bits: bits.unwrap_or(128),
    }
}
