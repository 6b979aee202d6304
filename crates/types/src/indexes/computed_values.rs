//! The fields and members whose initial values only the code of a class can tell, such as a random
//! id. An object that lacks such a value needs an upgrade before a query can use the value.
//!
//! A *computed path* is the key of a field, as `serial`, or a key with the JSON pointer of a
//! member, as `meta#/id`.

use std::ptr;

use serde_json::Value;

use crate::catalog::{StateSchema, StoredTypes};
use crate::error::{Code, Problem};
use crate::limits::{INDEX_MEMBERS_MAX, MIB};
use crate::scalar::{first_missing_member, pointer_step};

/// The keyword of a state schema that marks a computed member.
pub(super) const COMPUTED_KEYWORD: &str = "computedDefault";

/// Total length of the paths that the search of one schema visits. A few named types that contain
/// each other can have exponentially many paths.
const VISITED_BYTES_MAX: usize = MIB;

/// A computed path, split into the key of its field and its JSON pointer.
#[derive(Debug, Clone, Copy)]
pub struct ComputedPath<'a> {
    /// The key of the field.
    pub key: &'a str,
    /// Empty if the whole field is computed.
    pointer: &'a str,
}

impl<'a> ComputedPath<'a> {
    /// Splits a computed path.
    pub fn parse(path: &'a str) -> Self {
        match path.find("#/") {
            Some(at) => Self {
                key: &path[..at],
                pointer: &path[at + 1..],
            },
            None => Self {
                key: path,
                pointer: "",
            },
        }
    }

    /// Whether an upgrade has yet to store the value, if the field has this `content`. A member is
    /// missing only from a record that exists.
    pub fn is_missing_in(self, content: Option<&[u8]>) -> bool {
        let depth = self.pointer.matches('/').count();
        match content {
            None => depth == 0,
            Some(_) if depth == 0 => false,
            Some(content) => str::from_utf8(content)
                .is_ok_and(|json| first_missing_member(json, self.pointer) == Some(depth)),
        }
    }
}

/// Returns the paths of the computed members in a state schema; `None` if the search exceeds
/// [`VISITED_BYTES_MAX`].
///
/// The search leaves out the entries of collections, which an upgrade does not rewrite. It enters
/// a union only if the union has one kind of JSON object, and a recursive type only once.
pub(super) fn computed_members(document: &Value) -> Option<Vec<String>> {
    let mut search = MemberSearch::default();
    for (key, schema) in StateSchema::root(document).properties() {
        if !key.contains(['/', '#']) {
            search.enter(&format!("{key}#"), schema);
        }
    }
    (search.visited_bytes <= VISITED_BYTES_MAX).then_some(search.found)
}

/// The refusal of a schema for which [`computed_members`] gives up.
pub(super) fn too_many_members() -> Problem {
    let detail = format!(
        "the state has members with computed initial values, and the paths to the members of its \
         nested records have more than {} MiB together",
        VISITED_BYTES_MAX / MIB
    );
    Problem::not_run(Code::InvalidComponent, detail)
        .hint("nest fewer record types in each other, or remove the computed initial values")
}

#[derive(Default)]
struct MemberSearch<'a> {
    /// The records that contain the current member.
    ancestors: Vec<&'a Value>,
    visited_bytes: usize,
    found: Vec<String>,
}

impl<'a> MemberSearch<'a> {
    fn enter(&mut self, path: &str, schema: StateSchema<'a>) {
        let Some(record) = StoredTypes::of([schema]).only_record() else {
            return;
        };
        let is_recursive = self.ancestors.iter().any(|it| ptr::eq(*it, record.node()));
        if is_recursive || self.ancestors.len() == INDEX_MEMBERS_MAX {
            return;
        }

        self.ancestors.push(record.node());
        for (name, member) in record.properties() {
            if self.visited_bytes > VISITED_BYTES_MAX {
                break;
            }
            let path = format!("{path}/{}", pointer_step(name));
            self.visited_bytes += path.len();
            if member.node()[COMPUTED_KEYWORD] == true {
                self.found.push(path.clone());
            }
            self.enter(&path, member);
        }
        self.ancestors.pop();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::catalog::StateShape;
    use crate::indexes::fit_indexes_to_state;
    use crate::version::ClusterVersion;

    #[test]
    fn members_are_found_where_an_upgrade_can_store_them() {
        let meta = json!({ "$ref": "#/$defs/Meta" });
        let document = json!({
            "properties": {
                "entries/*": meta,
                "list": { "type": "array", "items": meta },
                "mixed": { "anyOf": [meta, { "type": "object" }] },
                "optional": { "anyOf": [meta, { "type": "null" }] },
                "outer": { "type": "object", "properties": { "a/b": meta } },
                "tagged": { "anyOf": [{ "$ref": "#/$defs/Meta", "tag": "Meta" }] },
            },
            "$defs": { "Meta": { "type": "object", "properties": {
                "id": { "type": "string", "computedDefault": true },
                "parent": meta,
                "title": { "type": "string", "default": "" },
            } } },
        });
        assert_eq!(
            computed_members(&document).unwrap(),
            ["optional#/id", "outer#/a~1b/id"]
        );
    }

    #[test]
    fn too_many_paths_are_refused_only_with_a_computed_member() {
        for (keyword, expected) in [
            (COMPUTED_KEYWORD, Err(Code::InvalidComponent)),
            ("deprecated", Ok(())),
        ] {
            let level = |depth: usize| {
                let next = json!({ "$ref": format!("#/$defs/{}", depth + 1), keyword: true });
                let record = json!({ "type": "object", "properties": { "a": next, "b": next } });
                (depth.to_string(), record)
            };
            let document = json!({
                "properties": { "tree": { "$ref": "#/$defs/0" } },
                "$defs": (0..60).map(level).collect::<Value>(),
            });
            let state = StateShape {
                schema: document.to_string(),
                ..StateShape::default()
            };
            let fitted = fit_indexes_to_state(&mut [], Some(&state), ClusterVersion::NEWEST);
            assert_eq!(fitted.map_err(|problem| problem.kind()), expected);
        }
    }

    #[test]
    fn member_is_missing_only_from_a_record_that_exists() {
        for (path, content, expected) in [
            ("meta", None, true),
            ("meta", Some("{}"), false),
            ("meta#/id", None, false),
            ("meta#/id", Some("null"), false),
            ("meta#/id", Some("{}"), true),
            ("meta#/id", Some(r#"{"id":null}"#), false),
            ("meta#/inner/id", Some("{}"), false),
            ("meta#/inner/id", Some(r#"{"inner":{}}"#), true),
        ] {
            let is_missing = ComputedPath::parse(path).is_missing_in(content.map(str::as_bytes));
            assert_eq!(is_missing, expected, "{path} in {content:?}");
        }
    }
}
