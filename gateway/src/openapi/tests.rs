//! The documents are valid OpenAPI, and contain all components that they reference.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use boon::{Compiler, Draft, SchemaIndex, Schemas};
use oprc_types::catalog::{Class, Method, Param};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::wit_schemas::{SchemaCollector, SchemaDirection, shared_schemas};
use crate::routes::gateway_document;

fn class_document(class: &Class) -> Value {
    super::class_document::class_document(&gateway_document(), class)
}

/// Validates values against one schema.
struct Validator {
    schemas: Schemas,
    index: SchemaIndex,
}

impl Validator {
    fn new(document: &Value, pointer: &str) -> Self {
        let mut compiler = Compiler::new();
        compiler.set_default_draft(Draft::V2020_12);
        compiler
            .add_resource("urn:document", document.clone())
            .unwrap();
        let mut schemas = Schemas::new();
        let index = compiler.compile(&format!("urn:document#{pointer}"), &mut schemas);
        let index = index.unwrap_or_else(|error| panic!("{pointer}: {error:#}"));
        Self { schemas, index }
    }

    /// For a schema that may reference the shared components.
    fn of_schema(schema: &Value) -> Self {
        let document = json!({ "components": { "schemas": shared_schemas() }, "schema": schema });
        Self::new(&document, "/schema")
    }

    fn accepts(&self, value: &Value) -> bool {
        self.schemas.validate(value, self.index).is_ok()
    }

    #[track_caller]
    fn expect(&self, value: &Value) {
        self.schemas
            .validate(value, self.index)
            .unwrap_or_else(|error| panic!("{error:#}"));
    }
}

/// A class with one method for each type, which is the type of a parameter and of the result.
pub(super) fn class_with(types: &[&str]) -> Class {
    let method = |(index, ty): (usize, &&str)| {
        let params = vec![
            Param {
                name: "value".into(),
                ty: (*ty).into(),
            },
            Param {
                name: "more".into(),
                ty: "option<u8>".into(),
            },
        ];
        Method {
            name: format!("m{index}"),
            params,
            result: (*ty).into(),
            readonly: index % 2 == 0,
            doc: String::new(),
        }
    };
    Class {
        name: "Types".into(),
        version: 3,
        methods: types.iter().enumerate().map(method).collect(),
        ..Class::default()
    }
}

const TYPES: &[&str] = &[
    "bool",
    "u8",
    "s8",
    "u16",
    "s16",
    "u32",
    "s32",
    "u64",
    "s64",
    "f32",
    "f64",
    "char",
    "string",
    "list<u8>",
    "list<u64>",
    "option<string>",
    "option<option<u32>>",
    "tuple<u8, string>",
    "record { x: s32, first-name: option<u64> }",
    "variant { nothing, circle(f64) }",
    "enum { red, dark-green }",
    "flags { read, write }",
    "result<list<u8>, string>",
    "result",
    "result<_, record { x: s32 }>",
    "result<u64>",
    "",
];

fn documents() -> [Value; 3] {
    let generic = Class {
        name: "Kv".into(),
        generic: true,
        ..Class::default()
    };
    [
        gateway_document(),
        class_document(&class_with(TYPES)),
        class_document(&generic),
    ]
}

/// `make openapi-check` validates the documents as a whole.
#[test]
fn schemas_are_valid_and_references_exist() {
    let meta =
        Validator::of_schema(&json!({ "$ref": "https://json-schema.org/draft/2020-12/schema" }));
    assert!(
        !meta.accepts(&json!({ "type": "strin" })),
        "the validator works"
    );
    for document in documents() {
        let mut schemas = Vec::new();
        collect_schemas(&document, &mut schemas);
        assert!(schemas.len() > 10);
        for schema in schemas {
            meta.expect(schema);
        }
        let mut references = Vec::new();
        collect_references(&document, &mut references);
        for reference in references {
            assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
        }
        for kind in ["schemas", "responses"] {
            for name in document["components"][kind].as_object().unwrap().keys() {
                assert!(
                    name.bytes()
                        .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b)),
                    "{name}"
                );
            }
        }
    }
}

fn collect_references(value: &Value, references: &mut Vec<String>) {
    references.extend(value["$ref"].as_str().map(str::to_owned));
    let members = value
        .as_object()
        .into_iter()
        .flat_map(|members| members.values());
    for part in members.chain(value.as_array().into_iter().flatten()) {
        collect_references(part, references);
    }
}

fn collect_schemas<'v>(value: &'v Value, schemas: &mut Vec<&'v Value>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                match name.as_str() {
                    "schema" => schemas.push(member),
                    "schemas" => schemas.extend(member.as_object().unwrap().values()),
                    "example" => {}
                    _ => collect_schemas(member, schemas),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect_schemas(item, schemas)),
        _ => {}
    }
}

#[test]
fn operation_ids_are_unique() {
    for document in documents() {
        let mut ids = BTreeSet::new();
        for path in document["paths"].as_object().unwrap().values() {
            for operation in path.as_object().unwrap().values() {
                assert!(
                    ids.insert(operation["operationId"].as_str().unwrap()),
                    "{operation}"
                );
            }
        }
        assert!(ids.len() > 1);
    }
}

#[test]
fn document_of_the_deepest_type_can_be_parsed() {
    let levels = oprc_types::wit_types::DEPTH_MAX - 1;
    for (open, close) in [
        ("option<", ">"),
        ("list<", ">"),
        ("variant { a(", ") }"),
        ("record { a: ", " }"),
        ("result<", ">"),
    ] {
        let ty = format!("{}bool{}", open.repeat(levels), close.repeat(levels));
        let text = class_document(&class_with(&[&ty])).to_string();
        let document: Value = serde_json::from_str(&text).unwrap();
        let validator = Validator::new(&document, "/components/schemas/m0.arguments");
        let example = document.pointer("/paths/~1api~1v1~1classes~1Types~1functions~1m0/post/requestBody/content/application~1json/example");
        validator.expect(example.unwrap());
        assert!(!validator.accepts(&json!({ "value": 1 })));
    }
}

fn validator_of_type(ty: &str, direction: SchemaDirection) -> Validator {
    let mut components = serde_json::Map::new();
    let schema = SchemaCollector::new("t".into(), direction, &mut components).schema_of_text(ty);
    Validator::of_schema(&schema)
}

#[test]
fn schemas_accept_the_arguments_and_results_of_a_type() {
    // type, value, valid as an argument, valid as a result
    let cases: &[(&str, Value, bool, bool)] = &[
        ("u64", json!(u64::MAX), true, true),
        ("u64", json!("18446744073709551615"), true, false),
        ("u64", json!("18446744073709551616"), false, false),
        ("u64", json!("20000000000000000000"), false, false),
        ("u64", json!("01"), false, false),
        ("u64", json!("0"), true, false),
        ("u64", json!(-1), false, false),
        ("s64", json!("-9223372036854775808"), true, false),
        ("s64", json!("-9223372036854775809"), false, false),
        ("s64", json!("9223372036854775808"), false, false),
        ("s64", json!("9223372036854775807"), true, false),
        ("s64", json!(i64::MIN), true, true),
        ("u8", json!(256), false, false),
        ("u8", json!("1"), false, false),
        ("s32", json!(-2_147_483_648_i64), true, true),
        ("f32", json!(3.5e38), false, false),
        ("f32", json!(f32::MAX), true, true),
        (
            "f32",
            serde_json::from_str(&f32::MAX.to_string()).unwrap(),
            true,
            true,
        ),
        (
            "f32",
            serde_json::from_str("-3.4028235e38").unwrap(),
            true,
            true,
        ),
        ("char", json!("🦀"), true, true),
        ("char", json!("ab"), false, false),
        ("list<u8>", json!("AA=="), true, true),
        ("list<u8>", json!("AB=="), false, false),
        ("list<u8>", json!("AA"), false, false),
        ("list<u8>", json!([0]), false, false),
        ("option<u8>", json!(null), true, true),
        ("option<option<u8>>", json!({ "some": null }), true, true),
        ("option<option<u8>>", json!(1), false, false),
        (
            "record { x: u8, y: option<u8> }",
            json!({ "x": 1 }),
            true,
            false,
        ),
        (
            "record { x: u8, y: option<u8> }",
            json!({ "x": 1, "y": null }),
            true,
            true,
        ),
        (
            "record { x: u8, y: option<u8> }",
            json!({ "x": 1, "z": null }),
            false,
            false,
        ),
        ("variant { a, b(u8) }", json!("a"), true, true),
        ("variant { a, b(u8) }", json!({ "a": null }), true, false),
        ("variant { a, b(u8) }", json!({ "b": 1 }), true, true),
        ("variant { a, b(u8) }", json!("b"), false, false),
        ("tuple<u8, bool>", json!([1, true]), true, true),
        ("tuple<u8, bool>", json!([1]), false, false),
        ("tuple<u8, bool>", json!([1, true, 1]), false, false),
        ("flags { r, w }", json!(["r", "r"]), true, false),
        ("flags { r, w }", json!(["x"]), false, false),
        ("tuple<result<u8>>", json!([{ "err": null }]), true, true),
        (
            "tuple<result<u8>>",
            json!([{ "ok": 1, "err": null }]),
            false,
            false,
        ),
    ];
    for (ty, value, is_argument, is_result) in cases {
        let accepts = |direction| validator_of_type(ty, direction).accepts(value);
        assert_eq!(
            accepts(SchemaDirection::In),
            *is_argument,
            "{ty} as an argument: {value}"
        );
        assert_eq!(
            accepts(SchemaDirection::Out),
            *is_result,
            "{ty} as a result: {value}"
        );
    }
}

#[test]
fn arguments_are_an_object_or_an_array() {
    let param = |name: &str, ty: &str| Param {
        name: name.into(),
        ty: ty.into(),
    };
    let params = [
        param("a", "option<u8>"),
        param("b", "u8"),
        param("c", "option<u8>"),
    ];
    let validator = |params: &[Param]| {
        let mut components = serde_json::Map::new();
        let mut collector = SchemaCollector::new("t".into(), SchemaDirection::In, &mut components);
        Validator::of_schema(&collector.arguments(params))
    };
    let with_params = validator(&params);
    for valid in [
        json!({ "b": 1 }),
        json!({ "a": null, "b": 1, "c": 2 }),
        json!([null, 1]),
        json!([1, 1, 1]),
    ] {
        with_params.expect(&valid);
    }
    for invalid in [
        json!({}),
        json!({ "b": 1, "d": 1 }),
        json!([null]),
        json!([1, 1, 1, 1]),
        json!(1),
        json!(null),
    ] {
        assert!(!with_params.accepts(&invalid), "{invalid}");
    }
    let without_params = validator(&[]);
    assert!(without_params.accepts(&json!({})) && without_params.accepts(&json!([])));
    assert!(!without_params.accepts(&json!([1])));
}

thread_local! {
    /// The schemas of the parameters that are names. Compiling one takes far longer than a
    /// validation.
    static NAME_PATTERNS: std::collections::BTreeMap<&'static str, Validator> = {
        let pattern = |name| (name, Validator::of_schema(&super::parameters::in_path(name)["schema"]));
        ["class", "method", "id", "key"].map(pattern).into()
    };
}

proptest! {
    #[test]
    fn patterns_accept_the_same_names_as_the_parsers(
        text in "[a-zA-Z0-9._:@~+=/ \u{0}\u{7f}\u{85}\u{a0}ä🦀-]{0,8}",
        padding in 0_usize..300,
    ) {
        let long = format!("{text}{}", "x".repeat(padding));
        for text in [text, long] {
            let value = json!(text);
            let accepts = |name: &str| NAME_PATTERNS.with(|patterns| patterns[name].accepts(&value));
            prop_assert_eq!(accepts("class"), ClassName::parse(&text).is_ok());
            prop_assert_eq!(accepts("method"), MethodName::parse(&text).is_ok());
            // the patterns count characters, the parsers bytes
            if text.len() == text.chars().count() {
                prop_assert_eq!(accepts("id"), ObjectId::parse(&text).is_ok());
                prop_assert_eq!(accepts("key"), FieldKey::parse(&text).is_ok());
            }
        }
    }
}
