//! The documents are valid OpenAPI, and contain all components that they reference.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use boon::{Compiler, Draft, SchemaIndex, Schemas};
use oprc_types::catalog::{Class, Method};
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};
use oprc_types::schema::MethodSchema;
use oprc_types::wit_types::WitType;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::routes::gateway_document;
use crate::test_types::{list, named, names, option, record, result, variant};

pub(super) fn class_document(class: &Class) -> Value {
    super::class_document::class_document(&gateway_document(), class, false)
}

/// Validates values against one schema.
pub(super) struct Validator {
    schemas: Schemas,
    index: SchemaIndex,
}

impl Validator {
    pub(super) fn new(document: &Value, pointer: &str) -> Self {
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

    pub(super) fn of_schema(schema: &Value) -> Self {
        Self::new(schema, "")
    }

    pub(super) fn accepts(&self, value: &Value) -> bool {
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
fn class_with(types: &[WitType]) -> Class {
    let method = |(index, ty): (usize, &WitType)| {
        let params = named([("value", ty.clone()), ("more", option(WitType::U8))]);
        Method {
            readonly: index % 2 == 0,
            ..Method::from_wit(&format!("m{index}"), &params, Some(ty))
        }
    };
    Class {
        name: "Types".into(),
        version: 3,
        methods: types.iter().enumerate().map(method).collect(),
        ..Class::default()
    }
}

fn types() -> Vec<WitType> {
    vec![
        WitType::Bool,
        WitType::U8,
        WitType::S8,
        WitType::U16,
        WitType::S16,
        WitType::U32,
        WitType::S32,
        WitType::U64,
        WitType::S64,
        WitType::F32,
        WitType::F64,
        WitType::Char,
        WitType::String,
        WitType::Bytes,
        list(WitType::U64),
        option(WitType::String),
        option(option(WitType::U32)),
        WitType::Tuple(vec![WitType::U8, WitType::String]),
        record([("x", WitType::S32), ("first-name", option(WitType::U64))]),
        variant([("nothing", None), ("circle", Some(WitType::F64))]),
        WitType::Enum(names(["red", "dark-green"])),
        WitType::Flags(names(["read", "write"])),
        result(Some(WitType::Bytes), Some(WitType::String)),
        result(None, None),
        result(None, Some(record([("x", WitType::S32)]))),
        result(Some(WitType::U64), None),
    ]
}

fn documents() -> [Value; 3] {
    let generic = Class {
        name: "Kv".into(),
        generic: true,
        ..Class::default()
    };
    [
        gateway_document(),
        class_document(&class_with(&types())),
        class_document(&generic),
    ]
}

/// `make openapi-check` validates the documents as a whole.
/// The glossary says host, Raft group and method.
#[test]
fn document_has_one_word_for_each_thing() {
    let text = gateway_document().to_string().to_lowercase();
    for word in ["node", r#""log""#, r#""logs""#, "a log ", r#""function":"#] {
        let found = text.find(word).map(|at| &text[at..at + 80]);
        assert_eq!(found, None);
    }
}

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
    let wrappers: [fn(WitType) -> WitType; 5] = [
        option,
        list,
        |ty| variant([("a", Some(ty))]),
        |ty| record([("a", ty)]),
        |ty| result(Some(ty), None),
    ];
    for wrap in wrappers {
        let ty = (0..levels).fold(WitType::Bool, |ty, _| wrap(ty));
        let text = class_document(&class_with(&[ty])).to_string();
        let document: Value = serde_json::from_str(&text).unwrap();
        let validator = Validator::new(&document, "/components/schemas/M0Arguments");
        let example = document.pointer("/paths/~1api~1v1~1classes~1Types~1functions~1m0/post/requestBody/content/application~1json/example");
        validator.expect(example.unwrap());
        assert!(!validator.accepts(&json!({ "value": 1 })));
    }
}

/// Each case has a type, a value, and whether that is valid as an argument and as a result.
fn check_values(cases: &[(WitType, Value, bool, bool)]) {
    for (ty, value, is_argument, is_result) in cases {
        let method = MethodSchema::from_wit("m", &named([("a", ty.clone())]), Some(ty));
        let accepts = |schema| Validator::of_schema(&schema).accepts(value);
        assert_eq!(
            accepts(json!(method.params[0].schema)),
            *is_argument,
            "{ty} as an argument: {value}"
        );
        assert_eq!(
            accepts(json!(method.result)),
            *is_result,
            "{ty} as a result: {value}"
        );
    }
}

#[test]
fn schemas_accept_the_values_of_scalar_types() {
    check_values(&[
        (WitType::U64, json!(u64::MAX), true, true),
        (WitType::U64, json!("18446744073709551615"), true, false),
        (WitType::U64, json!("18446744073709551616"), false, false),
        (WitType::U64, json!("20000000000000000000"), false, false),
        (WitType::U64, json!("01"), false, false),
        (WitType::U64, json!("0"), true, false),
        (WitType::U64, json!(-1), false, false),
        (WitType::S64, json!("-9223372036854775808"), true, false),
        (WitType::S64, json!("-9223372036854775809"), false, false),
        (WitType::S64, json!("9223372036854775808"), false, false),
        (WitType::S64, json!("9223372036854775807"), true, false),
        (WitType::S64, json!(i64::MIN), true, true),
        (WitType::U8, json!(256), false, false),
        (WitType::U8, json!("1"), false, false),
        (WitType::S32, json!(-2_147_483_648_i64), true, true),
        (WitType::F32, json!(3.5e38), false, false),
        (WitType::F32, json!(f32::MAX), true, true),
        (
            WitType::F32,
            serde_json::from_str(&f32::MAX.to_string()).unwrap(),
            true,
            true,
        ),
        (
            WitType::F32,
            serde_json::from_str("-3.4028235e38").unwrap(),
            true,
            true,
        ),
        (WitType::Char, json!("🦀"), true, true),
        (WitType::Char, json!("ab"), false, false),
        (WitType::Bytes, json!("AA=="), true, true),
        (WitType::Bytes, json!("AB=="), false, false),
        (WitType::Bytes, json!("AA"), false, false),
        (WitType::Bytes, json!([0]), false, false),
    ]);
}

#[test]
fn schemas_accept_the_values_of_composite_types() {
    check_values(&[
        (option(WitType::U8), json!(null), true, true),
        (
            option(option(WitType::U8)),
            json!({ "some": null }),
            true,
            true,
        ),
        (option(option(WitType::U8)), json!(1), false, false),
        (
            record([("x", WitType::U8), ("y", option(WitType::U8))]),
            json!({ "x": 1 }),
            true,
            false,
        ),
        (
            record([("x", WitType::U8), ("y", option(WitType::U8))]),
            json!({ "x": 1, "y": null }),
            true,
            true,
        ),
        (
            record([("x", WitType::U8), ("y", option(WitType::U8))]),
            json!({ "x": 1, "z": null }),
            false,
            false,
        ),
        (
            variant([("a", None), ("b", Some(WitType::U8))]),
            json!("a"),
            true,
            true,
        ),
        (
            variant([("a", None), ("b", Some(WitType::U8))]),
            json!({ "a": null }),
            false,
            false,
        ),
        (
            variant([("a", None), ("b", Some(WitType::U8))]),
            json!({ "b": 1 }),
            true,
            true,
        ),
        (
            variant([("a", None), ("b", Some(WitType::U8))]),
            json!("b"),
            false,
            false,
        ),
        (
            WitType::Tuple(vec![WitType::U8, WitType::Bool]),
            json!([1, true]),
            true,
            true,
        ),
        (
            WitType::Tuple(vec![WitType::U8, WitType::Bool]),
            json!([1]),
            false,
            false,
        ),
        (
            WitType::Tuple(vec![WitType::U8, WitType::Bool]),
            json!([1, true, 1]),
            false,
            false,
        ),
        (
            WitType::Flags(names(["r", "w"])),
            json!(["r", "r"]),
            true,
            false,
        ),
        (
            WitType::Flags(names(["r", "w"])),
            json!(["x"]),
            false,
            false,
        ),
        (
            WitType::Tuple(vec![result(Some(WitType::U8), None)]),
            json!([{ "err": null }]),
            true,
            true,
        ),
        (
            WitType::Tuple(vec![result(Some(WitType::U8), None)]),
            json!([{ "ok": 1, "err": null }]),
            false,
            false,
        ),
    ]);
}

#[test]
fn arguments_are_an_object_and_no_arguments_are_no_body() {
    let params = named([
        ("a", option(WitType::U8)),
        ("b", WitType::U64),
        ("c", option(WitType::U8)),
    ]);
    let document = class_document(&Class {
        name: "Types".into(),
        methods: vec![
            Method::from_wit("add", &params, None),
            Method::from_wit("close", &[], None),
        ],
        ..Class::default()
    });
    let validator = Validator::new(&document, "/components/schemas/AddArguments");
    validator.expect(&json!({ "b": u64::MAX }));
    validator.expect(&json!({ "a": null, "b": 1, "c": 2 }));
    for invalid in [
        json!({}),
        json!({ "b": "1" }),
        json!({ "b": 1, "d": 1 }),
        json!([null, 1]),
        json!(null),
    ] {
        assert!(!validator.accepts(&invalid), "{invalid}");
    }
    let close = &document["paths"]["/api/v1/classes/Types/functions/close"]["post"];
    assert!(close.is_object() && close.get("requestBody").is_none());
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
