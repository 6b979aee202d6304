//! Which changes of a method break its callers.

use serde_json::{Value, json};

use super::MethodSchema;

fn changes(before: Value, after: Value) -> String {
    let [before, after] =
        [before, after].map(|method| serde_json::from_value::<MethodSchema>(method).unwrap());
    before.breaking_changes(&after).join("; ")
}

fn taking(schema: &Value) -> Value {
    json!({ "name": "m", "params": [{ "name": "p", "required": true, "schema": schema }] })
}

fn returning(schema: &Value) -> Value {
    json!({ "name": "m", "result": schema })
}

/// An object of strings.
fn object(required: &[&str], optional: &[&str]) -> Value {
    let names = required.iter().chain(optional);
    let members: Value = names
        .map(|name| (*name, json!({ "type": "string" })))
        .collect();
    json!({ "type": "object", "properties": members, "required": required, "additionalProperties": false })
}

#[test]
fn arguments_can_widen_and_results_can_narrow() {
    let text = json!({ "type": "string" });
    let up_to = |maximum: u64| json!({ "type": "integer", "maximum": maximum });
    let list = |item: &Value| json!({ "type": "array", "items": item });
    let map = |value: &Value| json!({ "type": "object", "additionalProperties": value });
    for (narrow, wide) in [
        (up_to(u64::MAX - 1), up_to(u64::MAX)),
        (up_to(5), json!({ "type": "number" })),
        (json!({ "enum": ["a"] }), json!({ "enum": ["b", "a"] })),
        (json!({ "const": "a" }), text.clone()),
        (json!({ "type": "string", "format": "uuid" }), text.clone()),
        (text.clone(), json!({ "anyOf": [text, { "type": "null" }] })),
        (list(&text), list(&json!({}))),
        (map(&up_to(1)), map(&up_to(2))),
        (object(&["a"], &[]), object(&[], &["a"])),
    ] {
        assert_eq!(changes(taking(&narrow), taking(&wide)), "");
        assert_eq!(changes(returning(&wide), returning(&narrow)), "");
        assert_ne!(changes(taking(&wide), taking(&narrow)), "", "{wide}");
        assert_ne!(changes(returning(&narrow), returning(&wide)), "", "{wide}");
    }
}

#[test]
fn members_can_be_added_but_not_removed() {
    let one = object(&["a"], &[]);
    let two = object(&["a", "b"], &[]);
    assert_eq!(changes(returning(&one), returning(&two)), "");
    assert_eq!(
        changes(returning(&two), returning(&one)),
        "result.b is removed"
    );
    assert_eq!(changes(taking(&one), taking(&object(&["a"], &["b"]))), "");
    assert_eq!(changes(taking(&one), taking(&two)), "p.b is now required");
    assert_eq!(changes(taking(&two), taking(&one)), "p.b is removed");
}

#[test]
fn optional_parameter_and_result_can_be_added() {
    let plain = json!({ "name": "m" });
    let more = json!({ "name": "m", "params": [{ "name": "p", "schema": {} }], "result": {} });
    assert_eq!(changes(plain.clone(), more.clone()), "");
    assert_eq!(changes(more, plain), "p is removed; the result is removed");
}

#[test]
fn recursive_types_are_compared_by_structure() {
    let tree = |name: &str, leaf: &str| {
        let reference = json!({ "$ref": format!("#/$defs/{name}") });
        let node = json!({ "type": "object", "properties": { "child": reference, "leaf": { "type": leaf } } });
        json!({ "name": "m", "result": reference, "$defs": { name: node } })
    };
    assert_eq!(changes(tree("A", "string"), tree("B", "string")), "");
    assert!(
        changes(tree("A", "string"), tree("A", "number")).ends_with(".leaf: string becomes number")
    );
}
