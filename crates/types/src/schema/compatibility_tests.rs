//! Which changes of a method break its callers.

use serde_json::{Value, json};

use super::{BreakingChange, MethodSchema};
use crate::consent::change_name;

fn compare(before: Value, after: Value) -> Vec<BreakingChange> {
    let [before, after] =
        [before, after].map(|method| serde_json::from_value::<MethodSchema>(method).unwrap());
    before.breaking_changes(&after)
}

fn changes(before: Value, after: Value) -> String {
    let changes = compare(before, after).into_iter();
    let descriptions: Vec<_> = changes.map(|change| change.description).collect();
    descriptions.join("; ")
}

fn names(before: Value, after: Value) -> Vec<String> {
    let name = |change: &BreakingChange| change_name(&change.place, &change.kind);
    compare(before, after).iter().map(name).collect()
}

/// A closed object whose members are all required.
fn record(members: &Value) -> Value {
    let required: Vec<_> = members.as_object().unwrap().keys().collect();
    json!({
        "type": "object", "properties": members, "required": required,
        "additionalProperties": false,
    })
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

#[test]
fn type_that_recurs_through_a_union_is_compared_by_structure() {
    let list = |name: &str, leaf: &str| {
        let reference = json!({ "$ref": format!("#/$defs/{name}") });
        let next = json!({ "anyOf": [{ "type": "null" }, reference] });
        let node =
            json!({ "type": "object", "properties": { "next": next, "leaf": { "type": leaf } } });
        json!({ "name": "m", "result": reference, "$defs": { name: node } })
    };
    assert_eq!(changes(list("A", "string"), list("B", "string")), "");
    assert!(
        changes(list("A", "string"), list("A", "number")).ends_with(".leaf: string becomes number")
    );
}

#[test]
fn no_change_hides_behind_another_one() {
    let (text, number) = (json!({ "type": "string" }), json!({ "type": "number" }));
    let list = |item: &Value| json!({ "type": "array", "items": item });
    let before = record(&json!({
        "a": text, "b": text, "c": { "enum": ["x"] }, "d": list(&record(&json!({ "e": text }))),
    }));
    let after = record(&json!({
        "b": number, "c": { "enum": ["x", "y", "z"] }, "d": list(&record(&json!({ "e": number }))),
    }));
    assert_eq!(
        names(returning(&before), returning(&after)),
        [
            "result.a:removed",
            "result.b:type-number",
            "result.c:added-y",
            "result.c:added-z",
            "result.d.item.e:type-number",
        ]
    );

    let optional = json!({ "name": "m", "params": [{ "name": "q", "schema": text }] });
    assert_eq!(
        names(optional, taking(&number)),
        ["q:replaced-by-p", "q:required", "q:type-number"]
    );
}

#[test]
fn cases_of_unions_are_compared_with_their_counterparts() {
    let (text, number) = (json!({ "type": "string" }), json!({ "type": "number" }));
    let union = |cases: &[Value]| json!({ "anyOf": cases });
    let variant = |name: &str, payload: &Value| record(&json!({ name: payload }));
    let before = union(&[variant("a", &text), variant("b", &text)]);
    let after = union(&[
        variant("a", &text),
        variant("b", &number),
        variant("c", &text),
    ]);
    assert_eq!(
        names(returning(&before), returning(&after)),
        ["result:added-c", "result.b:type-number"]
    );
    assert_eq!(
        names(taking(&after), taking(&before)),
        ["p:removed-c", "p.b:type-string"]
    );

    let tagged = |x: &Value| {
        union(&["a", "b"].map(|kind| record(&json!({ "kind": { "const": kind }, "x": x }))))
    };
    assert_eq!(
        names(returning(&tagged(&text)), returning(&tagged(&number))),
        ["result.a.x:type-number", "result.b.x:type-number"]
    );
}

#[test]
fn change_of_a_named_type_is_listed_at_each_use_but_not_in_its_recursion() {
    let method = |leaf: &str| {
        let tree = json!({ "$ref": "#/$defs/Tree" });
        let node = record(&json!({ "child": tree, "leaf": { "type": leaf } }));
        let result = record(&json!({ "from": tree, "to": tree }));
        json!({ "name": "m", "result": result, "$defs": { "Tree": node } })
    };
    assert_eq!(
        names(method("string"), method("number")),
        ["result.from.leaf:type-number", "result.to.leaf:type-number"]
    );
}

#[test]
fn other_constraints_give_another_name() {
    let at_most = |length: u32| taking(&json!({ "type": "string", "maxLength": length }));
    let [first, second] = [5, 3].map(|length| names(at_most(9), at_most(length)));
    assert!(first[0].starts_with("p:values-"), "{first:?}");
    assert_ne!(first, second);
}

#[test]
fn too_many_changes_have_one_name_for_exactly_these_versions() {
    let cases = |count: u32| returning(&json!({ "enum": (0..count).collect::<Value>() }));
    let [first, second] = [100, 101].map(|count| names(cases(1), cases(count)));
    assert!(first.len() == 1 && first[0].starts_with("result:changed-"));
    assert_ne!(first, second);
}

#[test]
fn type_with_exponentially_many_paths_is_compared() {
    let method = |leaf: &str| {
        let level = |number: u32| json!({ "$ref": format!("#/$defs/L{number}") });
        let mut definitions = json!({ "L40": { "type": leaf } });
        for number in 0..40 {
            let next = level(number + 1);
            definitions[format!("L{number}")] = record(&json!({ "a": next, "b": next }));
        }
        json!({ "name": "m", "result": level(0), "$defs": definitions })
    };
    assert_eq!(changes(method("number"), method("integer")), "");
    let refused = changes(method("integer"), method("number"));
    assert!(refused.starts_with("result has too many"), "{refused}");
}
