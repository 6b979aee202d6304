//! The types of a class keep their names and their values in the document.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{Class, Method};
use oprc_types::wit_types::WitType;
use serde_json::{Value, json};

use super::tests::{Validator, class_document};
use crate::test_types::{named, option, record, variant};

fn document_of(methods: Vec<Method>) -> Value {
    class_document(&Class {
        name: "Types".into(),
        methods,
        ..Class::default()
    })
}

/// A method as an SDK declares it, with one parameter `value`.
fn declared(name: &str, param: &Value, result: &Value, definitions: &Value) -> Method {
    let params = json!([{ "name": "value", "required": true, "schema": param }]);
    let schema = json!({ "name": name, "params": params, "result": result, "$defs": definitions });
    Method {
        schema: schema.to_string(),
        ..Method::from_wit(name, &[], None)
    }
}

/// The names of the components, without those that all documents have.
fn type_names(document: &Value) -> Vec<&str> {
    let names = document["components"]["schemas"].as_object().unwrap();
    let names = names.keys().map(String::as_str);
    let is_common = |name: &str| ["Invocation", "Octets", "Problem"].contains(&name);
    names.filter(|name| !is_common(name)).collect()
}

fn to(name: &str) -> Value {
    json!({ "$ref": format!("#/$defs/{name}") })
}

fn object(members: &Value, required: &[&str]) -> Value {
    json!({
        "type": "object",
        "properties": members,
        "required": required,
        "additionalProperties": false,
    })
}

#[test]
fn named_type_of_wit_is_one_schema_and_older_schemas_get_names() {
    let job = record([("cpu-ms", WitType::U64), ("note", option(WitType::String))]);
    let echo = |name: &str, ty: WitType| {
        Method::from_wit(name, &named([("value", ty.clone())]), Some(&ty))
    };
    let usage = variant([("idle", None), ("job", Some(job.clone().named("Job")))]);
    let document = document_of(vec![
        echo("add", usage.named("Usage")),
        echo("run", job.clone().named("Job")),
        echo("unnamed", job),
    ]);
    let expected = [
        "AddArguments",
        "Job",
        "RunArguments",
        "UnnamedArguments",
        "UnnamedArgumentsValue",
        "UnnamedResult",
        "Usage",
        "UsageJob",
    ];
    assert_eq!(type_names(&document), expected);
    let schemas = &document["components"]["schemas"];
    let cases = json!([
        { "type": "string", "enum": ["idle"] },
        { "$ref": "#/components/schemas/UsageJob" },
    ]);
    assert_eq!(schemas["Usage"]["oneOf"], cases);
    for name in ["Job", "UnnamedArgumentsValue"] {
        assert_eq!(schemas[name]["properties"]["cpu-ms"]["type"], "integer");
    }
}

#[test]
fn argument_form_and_result_form_of_a_type_are_one_schema() {
    let count = json!({ "count": { "type": "integer" } });
    let mut input = object(&count, &[]);
    input["title"] = "Line".into();
    let definitions = json!({ "Line": object(&count, &["count"]), "LineInput": input });
    let document = document_of(vec![declared(
        "add",
        &to("LineInput"),
        &to("Line"),
        &definitions,
    )]);
    assert_eq!(type_names(&document), ["AddArguments", "Line"]);
    assert!(Validator::new(&document, "/components/schemas/Line").accepts(&json!({})));
}

#[test]
fn different_types_with_one_name_stay_apart() {
    let paging = |method, ty: &str| {
        let definitions = json!({
            "Page": object(&json!({ "item": to("Item") }), &["item"]),
            "Item": object(&json!({ "id": { "type": ty } }), &["id"]),
            "Problem": object(&json!({ "why": { "type": "string" } }), &[]),
        });
        declared(method, &to("Problem"), &to("Page"), &definitions)
    };
    let document = document_of(vec![paging("cards", "string"), paging("users", "integer")]);
    let expected = [
        "CardsArguments",
        "Item",
        "Page",
        "Problem2",
        "UsersArguments",
        "UsersItem",
        "UsersPage",
    ];
    assert_eq!(type_names(&document), expected);
    for (name, id) in [("Page", json!("a")), ("UsersPage", json!(1))] {
        let validator = Validator::new(&document, &format!("/components/schemas/{name}"));
        assert!(validator.accepts(&json!({ "item": { "id": id } })));
    }
}

/// Whether generators get a type for it or not, a schema allows the values that it has declared.
#[test]
fn document_allows_exactly_the_declared_values() {
    let [text, integer, none] = ["string", "integer", "null"].map(|ty| json!({ "type": ty }));
    let case = |key: &str, payload: &Value| object(&json!({ key: payload }), &[key]);
    let tagged = |tag: &str| object(&json!({ "a": { "const": tag } }), &["a"]);
    let list = |item: &Value| json!({ "type": "array", "items": item });
    let definitions = json!({
        "A": case("a", &integer),
        "Maybe": { "anyOf": [to("A"), none] },
        "Tree": { "anyOf": [integer, list(&to("Tree"))] },
    });
    let values = json!([
        null, true, 1, 1.5, "x", "X", "y", [], [1], [1, 1], [1, "x"], [null], [[1]], [[{ "a": 1 }]],
        [{ "a": 1 }, "x"], {}, { "a": 1 }, { "a": "x" }, { "a": null }, { "b": null }, { "b": 1 },
        { "a": 1, "b": null }, { "A": 1 }, { "x": { "a": 1 } },
    ]);
    for (schema, is_typed) in [
        (
            json!({ "anyOf": [{ "const": "x" }, to("A"), case("b", &none)] }),
            true,
        ),
        (json!({ "anyOf": [tagged("x"), tagged("y")] }), true),
        (json!({ "anyOf": [text, integer, none] }), true),
        (json!({ "enum": ["x", null] }), true),
        (to("Maybe"), true),
        (list(&to("Maybe")), true),
        (
            json!({ "type": "object", "additionalProperties": to("A") }),
            true,
        ),
        (
            json!({ "anyOf": [case("a", &none), case("b", &none)] }),
            false,
        ),
        (json!({ "anyOf": [to("A"), case("a", &text), none] }), false),
        (json!({ "anyOf": [integer, { "type": "number" }] }), false),
        (json!({ "enum": ["x", "X"] }), false),
        (json!({ "enum": [true, 1] }), false),
        (object(&json!({ "a": integer, "A": integer }), &[]), false),
        (to("Tree"), false),
        (list(&list(&to("A"))), false),
        (
            json!({ "type": "array", "prefixItems": [to("Maybe"), text], "maxItems": 2 }),
            false,
        ),
        (
            json!({ "type": "array", "items": integer, "uniqueItems": true }),
            false,
        ),
    ] {
        let document = document_of(vec![declared("m", &schema, &text, &definitions)]);
        let published = Validator::new(&document, "/components/schemas/MArguments");
        let source = Validator::of_schema(&json!({ "allOf": [schema], "$defs": definitions }));
        for value in values.as_array().unwrap() {
            let is_published = published.accepts(&json!({ "value": value }));
            assert_eq!(is_published, source.accepts(value), "{schema}: {value}");
        }
        // A case without a payload is plain JSON in a typed union.
        let schemas = document["components"]["schemas"].to_string();
        let schemas = schemas.replace(r#""then":{"type":"null"}"#, "");
        assert_eq!(!schemas.contains(r#""then""#), is_typed, "{schemas}");
    }
}
