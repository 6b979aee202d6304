//! Adds the arguments that serde accepts and `schemars` leaves out: those with an `alias`, and the
//! unknown variants of an enum with `#[serde(other)]`. The host would refuse them otherwise.

use serde_json::{Map, Value as Json, json};

use super::notes::{self, Note, is_spelling};

type Keywords = Map<String, Json>;

/// Widens the named types of a method's parameters.
pub(super) fn widen(definitions: &mut Keywords) {
    for (name, schema) in definitions {
        for note in notes::of(name) {
            notes::walk(schema, &mut |schema, _| match note {
                Note::Alias(name, alias) => {
                    add_member_alias(schema, name, alias);
                    add_case_alias(schema, name, alias);
                }
                Note::Other(variant) => accept_other_variants(schema, variant),
                _ => {}
            });
        }
    }
}

/// Serde refuses a value that has both spellings of a member, or neither.
fn add_member_alias(schema: &mut Keywords, name: &str, alias: &str) {
    let Some(Json::Object(members)) = schema.get_mut("properties") else {
        return;
    };
    let Some((key, member)) = members.iter().find(|(key, _)| is_spelling(name, key)) else {
        return;
    };
    let (key, member) = (key.clone(), member.clone());
    members.entry(alias).or_insert(member);
    if let Some(Json::Array(required)) = schema.get_mut("required") {
        required.retain(|it| *it != key);
    }
}

fn add_case_alias(schema: &mut Keywords, name: &str, alias: &str) {
    if has_case(schema, name) {
        let constant = schema.remove("const");
        let cases = schema.entry("enum").or_insert_with(|| json!([constant]));
        if let Json::Array(cases) = cases {
            cases.push(alias.into());
        }
    }
}

/// An unknown variant has any tag, and any members beside the tag.
fn accept_other_variants(schema: &mut Keywords, variant: &str) {
    let members = schema.get_mut("properties").and_then(Json::as_object_mut);
    let mut members = members.into_iter().flat_map(Map::values_mut);
    let is_tag = |member: &mut Json| member.as_object_mut().and_then(|it| it.remove(IS_OPEN));
    if members.find_map(is_tag).is_some() {
        schema.insert("additionalProperties".to_owned(), true.into());
    } else if has_case(schema, variant) {
        schema.remove("const");
        schema.remove("enum");
        schema.insert(IS_OPEN.to_owned(), true.into());
    }
}

/// Marks the schema of a tag for the visit of its object, which follows. `portable` drops it.
const IS_OPEN: &str = "isOpen";

fn has_case(schema: &Keywords, name: &str) -> bool {
    let listed = schema.get("enum").and_then(Json::as_array);
    let cases = schema
        .get("const")
        .into_iter()
        .chain(listed.into_iter().flatten());
    let mut cases = cases.filter_map(Json::as_str);
    cases.any(|case| is_spelling(name, case))
}
