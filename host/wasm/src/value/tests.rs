//! Examples of the compound WIT types, from JSON and to JSON.

#![allow(clippy::unwrap_used)]

mod calls;
mod declared;
mod field_types;
mod properties;
mod scalars;

use oprc_types::wit_types::NamedItems;
use serde_json::value::RawValue;
use wasmtime::component::Val;

use super::WitType;
use super::json_to_wit::{ArgumentMemory, decode};
use super::path::ValuePath;
use super::wit_to_json::encode;

fn from_json(ty: &WitType, text: &str) -> Result<Val, String> {
    let json: &RawValue =
        serde_json::from_str(text).map_err(|error| format!("not JSON: {error}"))?;
    let memory = &mut ArgumentMemory::new(usize::MAX);
    decode(json.get(), ty, &ValuePath::root("v"), memory).map_err(|error| error.to_string())
}

fn to_json(ty: &WitType, value: &Val) -> String {
    let mut out = Vec::new();
    encode(value, ty, &mut out, &ValuePath::root("v"), usize::MAX).unwrap();
    String::from_utf8(out).unwrap()
}

/// Asserts that `text` decodes to `value`, and that `value` encodes to `text`.
fn assert_round_trip(ty: &WitType, text: &str, value: &Val) {
    assert_eq!(from_json(ty, text).unwrap(), *value, "{ty} from {text}");
    assert_eq!(to_json(ty, value), text, "{ty} to JSON");
}

fn assert_rejected(ty: &WitType, text: &str, error: &str) {
    assert_eq!(from_json(ty, text).unwrap_err(), error, "{ty} from {text}");
}

#[test]
fn error_shows_only_the_beginning_of_an_unknown_name() {
    let name = "x".repeat(1_000);
    let names = || NamedItems::new(vec!["a".to_owned()]);
    for (ty, text) in [
        (point(), format!(r#"{{"{name}":1}}"#)),
        (shape(), format!(r#"{{"{name}":1}}"#)),
        (WitType::Enum(names()), format!(r#""{name}""#)),
        (WitType::Flags(names()), format!(r#"["{name}"]"#)),
    ] {
        let error = from_json(&ty, &text).unwrap_err();
        assert!(error.contains("xxx...") && error.len() < 300, "{error}");
    }
}

fn option(ty: WitType) -> WitType {
    WitType::Option(Box::new(ty))
}

fn some(value: Val) -> Val {
    Val::Option(Some(Box::new(value)))
}

fn point() -> WitType {
    WitType::Record(NamedItems::new(vec![
        ("x".into(), WitType::S32),
        ("label".into(), option(WitType::String)),
    ]))
}

fn shape() -> WitType {
    WitType::Variant(NamedItems::new(vec![
        ("dot".into(), None),
        ("circle".into(), Some(WitType::F64)),
        ("at".into(), Some(point())),
    ]))
}

#[test]
fn lists_and_tuples_are_arrays() {
    let list = WitType::List(Box::new(WitType::U8));
    assert_round_trip(
        &WitType::List(Box::new(WitType::U16)),
        "[1,2]",
        &Val::List(vec![Val::U16(1), Val::U16(2)]),
    );
    assert_round_trip(&list, "[]", &Val::List(vec![]));
    assert_rejected(&list, "[1,\"x\"]", "v[1]: expected u8, found string \"x\"");
    let tuple = WitType::Tuple(vec![WitType::U8, WitType::String]);
    assert_round_trip(
        &tuple,
        "[1,\"a\"]",
        &Val::Tuple(vec![Val::U8(1), Val::String("a".into())]),
    );
    assert_rejected(
        &tuple,
        "[1]",
        "v: expected tuple<u8, string>, found only 1 items",
    );
    assert_rejected(
        &tuple,
        "[1,\"a\",2]",
        "v: expected tuple<u8, string>, found more items than that",
    );
    for bad in ["[1,]", "[,1]", "[1 2]", "[1", "[1}"] {
        assert!(from_json(&list, bad).is_err(), "{bad}");
    }
}

#[test]
fn records_are_objects_with_exactly_their_fields() {
    let full = Val::Record(vec![
        ("x".into(), Val::S32(1)),
        ("label".into(), some(Val::String("a".into()))),
    ]);
    assert_round_trip(&point(), "{\"x\":1,\"label\":\"a\"}", &full);
    assert_eq!(
        from_json(&point(), " { \"label\" : \"a\" , \"x\" : 1 } ").unwrap(),
        full
    );
    let bare = Val::Record(vec![
        ("x".into(), Val::S32(1)),
        ("label".into(), Val::Option(None)),
    ]);
    assert_eq!(from_json(&point(), "{\"x\":1}").unwrap(), bare);
    assert_eq!(to_json(&point(), &bare), "{\"x\":1,\"label\":null}");
    assert_rejected(&point(), "{}", "v.x: missing, expected s32");
    assert_rejected(
        &point(),
        "{\"x\":1,\"y\":2}",
        "v.y: unknown field, expected x: s32, label: option<string>",
    );
    assert_rejected(&point(), "{\"x\":1,\"x\":2}", "v.x: duplicate field");
    assert_rejected(
        &point(),
        "{\"x\":\"1\"}",
        "v.x: expected s32, found string \"1\"",
    );
}

#[test]
fn variants_are_objects_named_by_their_case() {
    assert_round_trip(&shape(), "\"dot\"", &Val::Variant("dot".into(), None));
    assert_round_trip(
        &shape(),
        "{\"circle\":1.5}",
        &Val::Variant("circle".into(), Some(Box::new(Val::Float64(1.5)))),
    );
    assert_eq!(
        from_json(&shape(), "{\"dot\":null}").unwrap(),
        Val::Variant("dot".into(), None)
    );
    let ty = shape().to_string();
    assert_rejected(
        &shape(),
        "\"circle\"",
        &format!("v: expected {ty}, found string \"circle\" without its payload"),
    );
    assert_rejected(
        &shape(),
        "{\"star\":1}",
        &format!("v: expected {ty}, found the case \"star\""),
    );
    assert_rejected(
        &shape(),
        "{}",
        &format!("v: expected {ty}, found an empty object"),
    );
    assert_rejected(
        &shape(),
        "{\"dot\":null,\"at\":1}",
        &format!("v: expected {ty}, found an object with more than one member"),
    );
    assert_rejected(
        &shape(),
        "{\"dot\":1}",
        "v.dot: expected null, found number 1",
    );
    assert_rejected(
        &shape(),
        "{\"at\":{\"x\":true}}",
        "v.at.x: expected s32, found true",
    );
}

#[test]
fn enums_are_strings_and_flags_are_arrays_of_strings() {
    let names = NamedItems::new(vec!["red".to_owned(), "dark-blue".to_owned()]);
    assert_round_trip(
        &WitType::Enum(names.clone()),
        "\"dark-blue\"",
        &Val::Enum("dark-blue".into()),
    );
    assert_rejected(
        &WitType::Enum(names.clone()),
        "\"blue\"",
        "v: expected enum { red, dark-blue }, found string \"blue\"",
    );
    let flags = WitType::Flags(names);
    assert_round_trip(
        &flags,
        "[\"red\",\"dark-blue\"]",
        &Val::Flags(vec!["red".into(), "dark-blue".into()]),
    );
    assert_round_trip(&flags, "[]", &Val::Flags(vec![]));
    assert_eq!(
        from_json(&flags, "[\"red\",\"red\"]").unwrap(),
        Val::Flags(vec!["red".into()])
    );
    assert_rejected(
        &flags,
        "[\"red\",\"x\"]",
        "v[1]: expected flags { red, dark-blue }, found string \"x\"",
    );
}

/// Types with many names find them in an index.
#[test]
fn values_of_types_with_many_names_round_trip() {
    let names: Vec<_> = (0..32).map(|number| format!("n{}", 31 - number)).collect();
    let enumeration = WitType::Enum(names.iter().cloned().collect());
    let flags = WitType::Flags(names.iter().cloned().collect());
    let variant = WitType::Variant(
        names
            .iter()
            .map(|name| (name.clone(), Some(WitType::String)))
            .collect(),
    );
    for name in &names {
        assert_round_trip(
            &enumeration,
            &format!("\"{name}\""),
            &Val::Enum(name.clone()),
        );
        assert_round_trip(
            &flags,
            &format!("[\"{name}\"]"),
            &Val::Flags(vec![name.clone()]),
        );
        let payload = Some(Box::new(Val::String(name.clone())));
        assert_round_trip(
            &variant,
            &format!("{{\"{name}\":\"{name}\"}}"),
            &Val::Variant(name.clone(), payload),
        );
    }
    for ty in [&enumeration, &variant] {
        assert!(
            from_json(ty, "\"n32\"")
                .unwrap_err()
                .ends_with("found string \"n32\"")
        );
    }
    let record = WitType::Record(
        names
            .iter()
            .map(|name| (name.clone(), option(WitType::String)))
            .collect(),
    );
    let fields = names
        .iter()
        .map(|name| (name.clone(), some(Val::String(name.clone()))));
    let sorted: std::collections::BTreeMap<_, _> = names.iter().map(|name| (name, name)).collect();
    let text = serde_json::to_string(&sorted).unwrap();
    assert_eq!(
        from_json(&record, &text).unwrap(),
        Val::Record(fields.collect())
    );
}

#[test]
fn nested_options_distinguish_none_from_some_none() {
    let ty = option(option(WitType::U8));
    assert_round_trip(&ty, "null", &Val::Option(None));
    assert_round_trip(&ty, "{\"some\":null}", &some(Val::Option(None)));
    assert_round_trip(&ty, "{\"some\":3}", &some(some(Val::U8(3))));
    assert_rejected(
        &ty,
        "3",
        "v: expected option<option<u8>> as null or {\"some\": ...}, found number 3",
    );
    assert_round_trip(&option(WitType::U8), "3", &some(Val::U8(3)));
}

#[test]
fn nested_results_are_objects_with_ok_or_err() {
    let ty = WitType::Result(Some(Box::new(WitType::U8)), None);
    assert_round_trip(
        &ty,
        "{\"ok\":3}",
        &Val::Result(Ok(Some(Box::new(Val::U8(3))))),
    );
    assert_round_trip(&ty, "{\"err\":null}", &Val::Result(Err(None)));
    assert_rejected(
        &ty,
        "3",
        "v: expected result<u8> as {\"ok\": ...} or {\"err\": ...}, found number 3",
    );
}

#[test]
fn types_are_printed_as_wit() {
    let flags = WitType::Flags(NamedItems::new(vec!["read".into(), "run".into()]));
    let ty = WitType::Tuple(vec![
        WitType::Result(None, None),
        WitType::Result(Some(Box::new(WitType::U8)), Some(Box::new(WitType::Bytes))),
        WitType::Result(None, Some(Box::new(flags))),
        shape(),
    ]);
    let text = "tuple<result, result<u8, list<u8>>, result<_, flags { read, run }>, \
                variant { dot, circle(f64), at(record { x: s32, label: option<string> }) }>";
    assert_eq!(ty.to_string(), text);
}

fn json(text: &str) -> Val {
    Val::Record(vec![("json-text".into(), Val::String(text.into()))])
}

#[test]
fn any_json_keeps_its_text() {
    for text in ["null", r#""a\n""#, r#"{"B_b": [1.50], "json-text": 1e999}"#] {
        assert_round_trip(&WitType::Json, text, &json(text));
    }
    assert_round_trip(&option(WitType::Json), "null", &Val::Option(None));
}

#[test]
fn invalid_json_of_a_guest_is_an_error() {
    for text in ["", "NaN", r#"1,"admin":true"#] {
        let path = ValuePath::root("v");
        let error = encode(&json(text), &WitType::Json, &mut Vec::new(), &path, 99).unwrap_err();
        assert!(error.to_string().starts_with("v: not JSON"), "{error}");
    }
}

#[test]
fn member_has_any_spelling_that_is_not_ambiguous() {
    let ty = WitType::Record(
        ["z-z", "a-b", "ab"]
            .into_iter()
            .map(|name| (name.to_owned(), WitType::U8))
            .collect(),
    );
    let value = from_json(&ty, r#"{"zZ":1,"ab":3,"a-b":2}"#).unwrap();
    assert_eq!(to_json(&ty, &value), r#"{"z-z":1,"a-b":2,"ab":3}"#);
    assert_rejected(&ty, r#"{"zZ":1,"z_z":1}"#, "v.z-z: duplicate field");
    let error = from_json(&ty, r#"{"aB":1}"#).unwrap_err();
    assert!(error.starts_with("v.aB: unknown field"), "{error}");
}
