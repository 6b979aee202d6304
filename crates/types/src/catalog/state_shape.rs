//! What the objects of a class store, as its component declares it by `oprc:odgm/stored-state`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::given_up_fields::GivenUpFields;
use super::state_schema::{Comparison, MemberSearch, Schema};
use crate::error::{Code, Problem};
use crate::limits::KIB;
use crate::version::ClusterVersion;

/// The field with the state version of an object, as a decimal number. An object without it has
/// version 1.
pub const STATE_VERSION_FIELD: &str = "$state-version";
/// An object has this field from the first to the last commit of its import, if it needs several.
pub const IMPORT_FIELD: &str = "$unfinished-import";
/// The method that only upgrades the state of its object. Each class that declares its state has
/// it.
pub const UPGRADE_METHOD: &str = "oprc.upgrade";
/// The size of a schema. The catalog stores one for each version of a class.
const SCHEMA_BYTES_MAX: usize = 256 * KIB;

/// The declared state of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StateShape {
    /// The state version, from 1.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// A JSON Schema whose properties are the fields of an object.
    #[prost(string, tag = "2")]
    pub schema: String,
    /// The fields that the upgrade hook may delete without reading them. `None` if the version was
    /// deployed before `Feature::StoredValueChecks`; its hook may delete any field.
    #[prost(message, optional, tag = "3")]
    pub given_up: Option<GivenUpFields>,
}

impl StateShape {
    /// Checks what a component has declared.
    ///
    /// # Errors
    /// `invalid-component` for the version 0, and for a schema that is too large or no JSON object.
    pub fn new(version: u32, schema: String) -> Result<Self, Problem> {
        let shape = Self {
            version,
            schema,
            given_up: None,
        };
        let fault = if version == 0 {
            "the version 0; versions begin with 1".to_owned()
        } else if shape.schema.len() > SCHEMA_BYTES_MAX {
            format!("a schema of more than {SCHEMA_BYTES_MAX} bytes")
        } else if !shape.document().is_object() {
            "a schema that is no JSON object".to_owned()
        } else {
            return Ok(shape);
        };
        let detail = format!("the component declares its state with {fault}");
        Err(Problem::new(Code::InvalidComponent, detail))
    }

    /// The type of each field, as a short text for people.
    pub fn fields(&self) -> BTreeMap<String, String> {
        let document = self.document();
        let fields = Schema::root(&document).properties();
        fields
            .map(|(name, field)| (name.to_owned(), field.text()))
            .collect()
    }

    /// Describes each change by which code with the shape `next` would lose or misread what code
    /// with this shape has stored, by the name of the field. `rules` is the version of the cluster,
    /// because the catalog must replay an old deployment with the result that it had.
    pub fn breaking_changes(&self, next: &Self, rules: ClusterVersion) -> BTreeMap<String, String> {
        let stored = self.document();
        let read = next.document();
        Comparison::new(rules).of_fields(Schema::root(&stored), Schema::root(&read))
    }

    /// Finds the members that code with this shape can store, and that code with the shape `reader`
    /// would drop when it writes their record. Returns the path of one such member for each field.
    ///
    /// A field that `reader` lacks stays stored, and so does not count. The result is empty if the
    /// schema of `reader` has `"keepsUnknownMembers": true`.
    pub fn members_dropped_by(&self, reader: &Self) -> BTreeMap<String, String> {
        let stored = self.document();
        let read = reader.document();
        if read["keepsUnknownMembers"] == true {
            return BTreeMap::new();
        }
        MemberSearch::of_fields(Schema::root(&stored), Schema::root(&read))
    }

    pub(crate) fn document(&self) -> Value {
        serde_json::from_str(&self.schema).unwrap_or_default()
    }
}

/// Reads the value of an object's [`STATE_VERSION_FIELD`].
///
/// # Errors
/// `conflict` if it is no version.
pub fn stored_state_version(value: Option<&[u8]>) -> Result<u32, Problem> {
    let Some(value) = value else { return Ok(1) };
    let version = str::from_utf8(value)
        .ok()
        .and_then(|text| text.parse().ok());
    version.filter(|version| *version > 0).ok_or_else(|| {
        let detail = format!("the field {STATE_VERSION_FIELD} must be a whole number from 1");
        Problem::new(Code::Conflict, detail)
            .hint("set it to the state version that the other fields have")
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn shape(fields: &Value) -> StateShape {
        let node =
            json!({ "type": "object", "properties": { "next": { "$ref": "#/$defs/Node" } } });
        let schema = json!({ "properties": fields, "$defs": { "Node": node } });
        StateShape::new(1, schema.to_string()).unwrap()
    }

    fn changes(before: &Value, after: &Value) -> String {
        changes_in(ClusterVersion::NEWEST, before, after)
    }

    fn changes_in(rules: ClusterVersion, before: &Value, after: &Value) -> String {
        let [before, after] = [before, after].map(|field| shape(&json!({ "f": field })));
        before
            .breaking_changes(&after, rules)
            .into_values()
            .collect()
    }

    #[test]
    fn renamed_field_is_a_removed_one() {
        let number = json!({ "type": "number" });
        let before = shape(&json!({ "total": number }));
        let after = shape(&json!({ "amount": number }));
        assert_eq!(
            before.breaking_changes(&after, ClusterVersion::NEWEST),
            [("total".to_owned(), "total is removed".to_owned())].into()
        );
        let added = shape(&json!({})).breaking_changes(&after, ClusterVersion::NEWEST);
        assert!(added.is_empty());
        assert_eq!(after.fields()["amount"], "number");
    }

    fn record(members: &Value, required: &[&str]) -> Value {
        json!({ "type": "object", "properties": members, "required": required })
    }

    fn dropped(newer: &Value, older: &Value) -> String {
        let [newer, older] = [newer, older].map(|field| shape(&json!({ "f": field })));
        newer.members_dropped_by(&older).into_values().collect()
    }

    #[test]
    fn older_code_drops_a_new_member_at_any_depth() {
        let text = json!({ "type": "string" });
        let older = record(&json!({ "name": text }), &["name"]);
        let newer = record(&json!({ "name": text, "email": text }), &["name"]);
        let nested = |item: &Value| {
            let optional = json!({ "anyOf": [{ "type": "null" }, item] });
            let map = json!({ "type": "object", "additionalProperties": optional });
            let tuple = json!({ "type": "array", "prefixItems": [text, map] });
            json!({ "type": "array", "items": record(&json!({ "pair": tuple }), &[]) })
        };
        assert_eq!(dropped(&newer, &older), "f.email");
        assert_eq!(
            dropped(&nested(&newer), &nested(&older)),
            "f[].pair[1][].email"
        );
        assert_eq!(dropped(&older, &newer), "");

        let newer = shape(&json!({ "f": newer }));
        let keeping = json!({ "properties": { "f": older }, "keepsUnknownMembers": true });
        let keeping = StateShape::new(1, keeping.to_string()).unwrap();
        assert!(newer.members_dropped_by(&keeping).is_empty());
    }

    #[test]
    fn new_field_or_case_is_not_a_dropped_member() {
        let number = json!({ "type": "number" });
        let case = |kind: &str, member: &str| {
            record(&json!({ "kind": { "const": kind }, member: number }), &[])
        };
        let (circle, square) = (case("circle", "radius"), case("square", "side"));
        let shapes = json!({ "anyOf": [square, circle] });
        assert_eq!(dropped(&shapes, &circle), "");
        let node = json!({ "$ref": "#/$defs/Node" });
        assert_eq!(dropped(&node, &node), "");
        let without_field = shape(&json!({}));
        let dropped_members = shape(&json!({ "f": circle })).members_dropped_by(&without_field);
        assert!(dropped_members.is_empty());

        // The new case does not hide the new member of the other case.
        let point = record(&json!({ "kind": { "const": "circle" } }), &[]);
        assert_eq!(dropped(&shapes, &point), "f.radius");
    }

    #[test]
    fn types_can_widen_but_not_narrow() {
        let integer = |format| json!({ "type": "integer", "format": format });
        let text = json!({ "type": "string" });
        let list = |items| json!({ "type": "array", "items": items });
        for (narrow, wide, error) in [
            (
                integer("uint32"),
                integer("int64"),
                "f: int64 becomes uint32",
            ),
            (
                integer("uint32"),
                json!({ "type": "number" }),
                "f: number becomes uint32",
            ),
            (
                integer("uint64"),
                integer("bigint"),
                "f: bigint becomes uint64",
            ),
            (
                text.clone(),
                json!({ "type": ["string", "null"] }),
                "f: null becomes string",
            ),
            (
                json!({ "enum": ["a"] }),
                json!({ "enum": ["a", "b"] }),
                r#"f: "b" becomes "a""#,
            ),
            (
                json!({ "const": "a" }),
                text.clone(),
                r#"f: string becomes "a""#,
            ),
            (
                list(&text),
                list(&json!({ "anyOf": [text, { "type": "null" }] })),
                "f[]: null becomes string",
            ),
        ] {
            assert_eq!(changes(&narrow, &wide), "");
            assert_eq!(changes(&wide, &narrow), error);
        }
    }

    /// `schema` with more keywords.
    fn with(schema: &Value, keywords: &Value) -> Value {
        let mut schema = schema.clone();
        let keywords = keywords.as_object().unwrap().clone();
        schema.as_object_mut().unwrap().extend(keywords);
        schema
    }

    #[test]
    fn new_or_tighter_constraint_is_a_change_from_version_33_on() {
        let table = json!([
            [{ "type": "string" }, {}, { "pattern": "^a" }],
            [{ "type": "string" }, { "minLength": 1 }, { "minLength": 2 }],
            [{ "type": ["string", "null"] }, {}, { "maxLength": 1 }],
            [{ "type": "integer", "format": "uint32" }, { "minimum": 0 }, { "minimum": 1 }],
            [{ "type": "integer", "format": "int32" }, {}, { "not": { "const": 0 } }],
            [{ "type": "integer" }, { "maximum": u64::MAX }, { "maximum": u64::MAX - 1 }],
            [{ "type": "integer" }, { "maximum": 5 }, { "exclusiveMaximum": 5 }],
            [{ "type": "integer" }, { "multipleOf": 5 }, { "multipleOf": 10 }],
            [{ "type": "number" }, { "minimum": 0.5 }, { "exclusiveMinimum": 0.5 }],
            [{ "type": "number" }, {}, { "maximum": 1.5 }],
            [{ "type": "number" }, {}, { "multipleOf": 0.01 }],
            [{ "type": "array", "format": "path" }, {}, { "uniqueItems": true }],
            [{ "type": "object" }, {}, { "maxProperties": 3 }],
            [{ "$ref": "#/$defs/Node" }, {}, { "minProperties": 1 }],
            [{ "anyOf": [{ "type": "string" }, { "type": "null" }] }, {}, { "minLength": 1 }],
            [{}, {}, { "minimum": 0 }],
            [
                { "type": "object" },
                { "propertyNames": { "type": "string" } },
                { "propertyNames": { "type": "string", "pattern": "^[0-9]+$" } }
            ],
            [{ "type": "object" }, { "additionalProperties": true }, { "additionalProperties": false }],
            [
                { "type": "object" },
                { "patternProperties": { "^a": {}, "^b": {} } },
                { "patternProperties": { "^a": {} } }
            ],
        ]);
        for row in table.as_array().unwrap() {
            let (wide, narrow) = (with(&row[0], &row[1]), with(&row[0], &row[2]));
            assert_ne!(changes(&wide, &narrow), "", "{row}");
            assert_eq!(changes(&narrow, &wide), "", "{row}");
            assert_eq!(changes(&narrow, &narrow), "", "{row}");
            assert_eq!(changes_in(ClusterVersion(32), &wide, &narrow), "", "{row}");
        }
    }

    #[test]
    fn narrower_type_is_reported_with_its_constraint() {
        let list = |items| json!({ "type": "array", "items": items });
        let decimal = json!({ "type": ["string", "number"], "pattern": "^[0-9.]+$" });
        assert_eq!(
            changes(&list(json!({ "type": "string" })), &list(decimal)),
            r#"f[]: string becomes string with "pattern": "^[0-9.]+$""#
        );
    }

    #[test]
    fn constraint_that_all_stored_values_satisfy_is_no_change() {
        let table = json!([
            [
                { "type": "integer", "format": "uint8" },
                { "type": "integer", "format": "int16", "minimum": -32768, "maximum": 32767 }
            ],
            [
                { "type": "integer", "format": "uint32", "minimum": 1 },
                { "type": ["integer", "null"], "format": "int64", "not": { "const": 0 } }
            ],
            [{ "type": "integer", "minimum": 1 }, { "type": "integer", "exclusiveMinimum": 0.5 }],
            [{ "type": "integer" }, { "type": "integer", "multipleOf": 1 }],
            [{ "enum": ["ab", "abc"] }, { "type": "string", "minLength": 2, "maxLength": 3 }],
            [{ "enum": [2, 4] }, { "type": "integer", "maximum": 4, "multipleOf": 2 }],
            [{ "type": "number" }, { "type": ["string", "number"], "pattern": "^[0-9.]+$" }],
            [
                { "type": "array", "format": "set" },
                { "type": "array", "format": "set", "uniqueItems": true }
            ],
            [{ "type": "string" }, { "type": "string", "order": "none", "default": "" }],
        ]);
        for row in table.as_array().unwrap() {
            assert_eq!(changes(&row[0], &row[1]), "", "{row}");
        }
    }

    #[test]
    fn same_json_with_another_meaning_is_a_change() {
        let low = |title| json!({ "const": 1, "title": title });
        for (before, after) in [
            (
                json!({ "type": "string" }),
                json!({ "type": "string", "format": "date-time" }),
            ),
            (
                json!({ "type": "string", "format": "bytes" }),
                json!({ "type": "string" }),
            ),
            (
                json!({ "type": "array" }),
                json!({ "type": "array", "format": "set" }),
            ),
            (
                json!({ "type": "array" }),
                json!({ "type": "array", "uniqueItems": true }),
            ),
            (
                json!({ "type": "integer", "format": "uint64" }),
                json!({ "type": "number" }),
            ),
            (
                json!({ "type": "number" }),
                json!({ "type": "number", "format": "float" }),
            ),
            (json!({ "type": "string" }), json!({})),
            (json!({}), json!({ "type": "string" })),
            (low("LOW"), low("URGENT")),
        ] {
            assert_eq!(changes(&before, &before), "");
            assert_ne!(changes(&before, &after), "", "{before} to {after}");
        }
    }

    #[test]
    fn tags_lengths_keys_and_flattened_members_count() {
        let node = |tag| json!({ "$ref": "#/$defs/Node", "tag": tag });
        let flattened = |name: &str| json!({ "properties": { name: { "type": "string" } }, "oneOf": [node(None)] });
        for (before, after) in [
            (
                node(None),
                json!({ "anyOf": [node(Some("Card")), node(Some("Cash"))] }),
            ),
            (node(Some("Card")), node(Some("CreditCard"))),
            (
                json!({ "type": "array", "maxItems": 4 }),
                json!({ "type": "array", "maxItems": 3 }),
            ),
            (
                json!({ "type": "object" }),
                json!({ "type": "object", "patternProperties": { "^\\d+$": {} } }),
            ),
            (flattened("total"), flattened("amount")),
            (
                json!({ "allOf": [flattened("total")] }),
                json!({ "allOf": [flattened("amount")] }),
            ),
        ] {
            assert_eq!(changes(&before, &before), "");
            assert_ne!(changes(&before, &after), "", "{before} to {after}");
        }
    }

    #[test]
    fn large_enum_can_grow() {
        let cases = |count: u32| json!({ "enum": (0..count).collect::<Vec<_>>() });
        assert_eq!(changes(&cases(5_000), &cases(5_001)), "");
    }

    #[test]
    fn new_member_needs_a_default() {
        let record = |names: &[&str]| {
            let members = names
                .iter()
                .map(|&name| (name.to_owned(), json!({ "type": "number" })));
            let members: serde_json::Map<_, _> = members.collect();
            json!({ "type": "object", "properties": members, "required": names })
        };
        let before = record(&["a"]);
        let mut after = record(&["a", "b"]);
        assert_eq!(changes(&before, &after), "f.b is new and has no default");
        assert_eq!(changes(&after, &before), "f.b is removed");
        after["default"] = json!({ "a": 0, "b": 5 });
        assert_eq!(changes(&before, &after), "");

        let unfilled = json!({ "properties": { "f": after }, "fillsMembers": false });
        let unfilled = StateShape::new(1, unfilled.to_string()).unwrap();
        let before = shape(&json!({ "f": before }));
        let found = before.breaking_changes(&unfilled, ClusterVersion::NEWEST);
        assert_eq!(found["f"], "f.b is new and has no default");
    }

    #[test]
    fn recursive_types_are_compared() {
        let node = json!({ "$ref": "#/$defs/Node" });
        assert_eq!(changes(&node, &node), "");
        let ended = json!({ "type": "object", "properties": { "next": { "type": "null" } } });
        assert!(changes(&node, &ended).starts_with("f.next: "));
        let endless = json!({ "$ref": "#/properties/f" });
        assert_ne!(changes(&node, &endless), "");
    }

    #[test]
    fn invalid_declarations_and_versions_are_rejected() {
        assert!(StateShape::new(0, "{}".into()).is_err());
        assert!(StateShape::new(1, "[".into()).is_err());
        assert_eq!(stored_state_version(None), Ok(1));
        assert_eq!(stored_state_version(Some(b"12")), Ok(12));
        assert!(stored_state_version(Some(b"0")).is_err());
        assert!(stored_state_version(Some(b"\"2\"")).is_err());
    }
}
