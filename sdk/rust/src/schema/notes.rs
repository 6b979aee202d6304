//! What `#[oprc::class]` has read in the source of a crate's types, and what their schemas lack.

use serde_json::{Map, Value as Json};

/// A fact about a type. A member or variant has its name in the source, unless it has a `rename`.
#[derive(PartialEq, Eq)]
pub enum Note {
    /// The enum derives `PartialOrd`. These are its variants in ascending order.
    Ascending(&'static [&'static str]),
    /// The struct has one member, and derives its order and its JSON from that member.
    Newtype,
    /// The type has a hand-written order, or a conversion that cannot refuse a value.
    UnknownOrder,
    /// A member or variant, and an alias of it.
    Alias(&'static str, &'static str),
    /// The variant with `#[serde(other)]`.
    Other(&'static str),
    /// A member whose default is a literal.
    LiteralDefault(&'static str),
    /// A member whose default runs other code than a plain `new()` or `default()`.
    ComputedDefault(&'static str),
    /// A member with `skip_serializing_if`, and the JSON of its default, which `schemars` omits.
    OmittedDefault(&'static str, &'static str),
}

/// The notes of one crate, each with the name of its type.
pub struct Notes(pub &'static [(&'static str, Note)]);

inventory::collect!(Notes);

/// Returns the notes of the type with this name. `schemars` appends a number to a name that it has
/// used for another type, such as another instance of a generic type.
pub(super) fn of(name: &str) -> Vec<&'static Note> {
    let named = |name: &str| {
        let all = inventory::iter::<Notes>.into_iter().flat_map(|it| it.0);
        let mut found = Vec::new();
        for (_, note) in all.filter(|(owner, _)| *owner == name) {
            // Each class of a crate has the same notes.
            if !found.contains(&note) {
                found.push(note);
            }
        }
        found
    };
    let exact = named(name);
    if exact.is_empty() {
        return named(name.trim_end_matches(|c: char| c.is_ascii_digit()));
    }
    exact
}

/// Whether `rename_all` can turn the name in the source into the stored name.
pub(super) fn is_spelling(source: &str, stored: &str) -> bool {
    let letters = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    letters(source) == letters(stored)
}

/// The keywords whose value is a list of alternatives or parts of the same value.
pub(super) const COMBINATIONS: [&str; 3] = ["anyOf", "oneOf", "allOf"];

/// Calls `visit` with a schema and with each schema that is written inside it, innermost first. The
/// flag says whether the schema describes a member, entry or element.
pub(super) fn walk(schema: &mut Json, visit: &mut dyn FnMut(&mut Map<String, Json>, bool)) {
    walk_from(schema, false, visit);
}

fn walk_from(
    schema: &mut Json,
    is_part: bool,
    visit: &mut dyn FnMut(&mut Map<String, Json>, bool),
) {
    let Json::Object(keywords) = schema else {
        return;
    };
    for (keyword, value) in keywords.iter_mut() {
        let inner = match (keyword.as_str(), value) {
            ("properties" | "patternProperties", Json::Object(all)) => all.values_mut().collect(),
            ("prefixItems" | "anyOf" | "oneOf" | "allOf", Json::Array(all)) => {
                all.iter_mut().collect()
            }
            ("items" | "additionalProperties" | "unevaluatedProperties", one) => vec![one],
            _ => Vec::new(),
        };
        for schema in inner {
            walk_from(schema, !COMBINATIONS.contains(&keyword.as_str()), visit);
        }
    }
    visit(keywords, is_part);
}
