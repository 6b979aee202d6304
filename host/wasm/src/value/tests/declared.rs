//! Arguments and results of a method with a declared schema.

use oprc_types::error::Code;
use oprc_types::wire::PayloadForm;
use oprc_types::wit_types::{JSON_MEMBER, NamedItems};
use serde_json::{Value, json};
use wasmtime::component::Val;

use super::{option, some};
use crate::value::{ArgumentMemory, DeclaredTypes, Signature, WitType};

/// `m(newValue?: T): T`, whose values travel as `carrier`.
fn method(schema: &Value, carrier: WitType) -> Result<Signature, String> {
    let reference = json!({ "$ref": "#/$defs/T" });
    let param = json!({ "name": "newValue", "schema": reference });
    let schema =
        json!({ "name": "m", "params": [param], "result": reference, "$defs": { "T": schema } });
    let params = NamedItems::new(vec![("new-value".to_owned(), option(carrier.clone()))]);
    let declared = DeclaredTypes::new(
        serde_json::from_value(schema).unwrap(),
        &params,
        Some(&carrier),
    )?;
    Ok(Signature {
        params,
        result: Some(carrier),
        declared: Some(declared),
    })
}

fn text(json: &str) -> Val {
    Val::Record(vec![(JSON_MEMBER.into(), Val::String(json.into()))])
}

fn argument(schema: &Value, json: &str) -> Result<Val, String> {
    let memory = &mut ArgumentMemory::new(usize::MAX);
    let body = format!("[{json}]");
    let decoded =
        method(schema, WitType::Json)?.decode_arguments(body.as_bytes(), PayloadForm::Json, memory);
    decoded
        .map(|mut values| values.remove(0))
        .map_err(|problem| {
            assert_eq!(problem.kind(), Code::Invalid);
            problem.detail
        })
}

fn result(schema: &Value, json: &str) -> Result<String, String> {
    match method(schema, WitType::Json)?.encode_result(
        Some(&text(json)),
        PayloadForm::Json,
        usize::MAX,
    ) {
        Ok(output) => Ok(String::from_utf8(output.payload.unwrap().into()).unwrap()),
        Err(problem) => {
            assert_eq!(problem.kind(), Code::Trap);
            Err(problem.detail)
        }
    }
}

fn object(members: &Value) -> Value {
    let names: Vec<_> = members.as_object().unwrap().keys().collect();
    json!({ "type": "object", "properties": members, "required": names, "additionalProperties": false })
}

fn payments() -> Value {
    let card = object(&json!({ "kind": { "const": "card" }, "digits": { "type": "integer" } }));
    let bank = object(&json!({ "kind": { "const": "bank" }, "iban": { "type": "string" } }));
    json!({ "type": "array", "items": { "anyOf": [card, bank] } })
}

#[test]
fn null_and_absent_stay_apart() {
    assert_eq!(argument(&json!({}), ""), Ok(Val::Option(None)));
    assert_eq!(argument(&json!({}), "null"), Ok(some(text("null"))));
    assert_eq!(
        argument(&json!({ "type": "string" }), "null").unwrap_err(),
        "newValue: expected string, found null"
    );
}

#[test]
fn error_names_the_member_of_the_branch_that_was_meant() {
    for (json, expected) in [
        (r#"[{"kind":"bank"}]"#, "newValue[0].iban: missing"),
        (
            r#"[{"iban":1,"kind":"bank"}]"#,
            "newValue[0].iban: expected string, found number 1",
        ),
        (
            r#"[{"kind":"bank","iban":"","role":1}]"#,
            "newValue[0].role: unknown member",
        ),
        (
            r#"[{"kind":"bank","iban":"","iban":""}]"#,
            "newValue[0].iban: duplicate member",
        ),
    ] {
        let error = argument(&payments(), json).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn result_loses_undeclared_members_and_no_digits() {
    let returned = r#"[{"kind":"card","iban":"x","digits":123456789012345678901234567890}]"#;
    assert_eq!(
        result(&payments(), returned),
        Ok(returned.replace(r#""iban":"x","#, ""))
    );
    let error = result(&payments(), r#"[{"pin":1,"kind":"card"}]"#).unwrap_err();
    assert!(error.starts_with("result[0].digits: missing"), "{error}");

    let either =
        json!({ "anyOf": [object(&json!({ "a": {} })), object(&json!({ "a": {}, "b": {} }))] });
    assert_eq!(
        result(&either, r#"{"a":1,"b":2,"c":3}"#).unwrap(),
        r#"{"a":1,"b":2}"#
    );
}

#[test]
fn constraints_are_exact() {
    let formatted = |format: &str| json!({ "type": "string", "format": format });
    let set = json!({ "type": "array", "uniqueItems": true });
    for (schema, valid, invalid) in [
        (json!({ "type": "integer" }), "1.50e1", "1.05e1"),
        (json!({ "type": "integer" }), "-0.0", "1e999999"),
        (
            json!({ "type": "integer", "maximum": u64::MAX }),
            "18446744073709551615",
            "18446744073709551616",
        ),
        (
            json!({ "type": "array", "items": { "type": "number" } }),
            "[9007199254740992,9223372036854775808,9223372036854776000,0.10000000000000001]",
            "[9007199254740993]",
        ),
        (
            json!({ "type": "number", "format": "decimal" }),
            "9007199254740993",
            "1e999",
        ),
        (json!({ "enum": [100, 0.5] }), "5e-1", "10"),
        (
            formatted("date-time"),
            r#""2028-02-29T00:00:00.5+01:00""#,
            r#""2027-02-29T00:00:00Z""#,
        ),
        (formatted("date"), r#""2027-01-01""#, r#""20270101""#),
        (
            json!({ "type": "string", "pattern": "^a+$" }),
            r#""\u0061""#,
            r#""ab""#,
        ),
        (
            set,
            "[100000000000000000001,100000000000000000002]",
            r#"[{"a":1,"b":2},{"b":2,"a":1.0}]"#,
        ),
    ] {
        assert_eq!(argument(&schema, valid), Ok(some(text(valid))));
        assert!(argument(&schema, invalid).is_err(), "{invalid}");
    }
}

#[test]
fn recursive_type_has_limits_of_depth_and_work() {
    let list = json!({ "type": "array", "items": { "$ref": "#/$defs/T" } });
    let nested = |levels, inner| format!("{}{inner}{}", "[".repeat(levels), "]".repeat(levels));
    assert!(argument(&list, &nested(128, "")).is_ok());
    assert!(argument(&list, &nested(10_000, "")).is_err());
    // Each level doubles the attempts.
    assert!(argument(&json!({ "anyOf": [list, list] }), &nested(60, "1")).is_err());
}

#[test]
fn argument_of_any_type_has_up_to_128_levels() {
    let nested = |levels| {
        let brackets = "[".repeat(300);
        let [open, close] = [r#"{"a":"#, "}"].map(|part| part.repeat(levels));
        format!(r#"{open}"{brackets}"{close}"#)
    };
    for schema in [json!({}), json!({ "type": "object" })] {
        assert!(argument(&schema, &nested(128)).is_ok());
        assert_eq!(
            argument(&schema, &nested(129)).unwrap_err(),
            "newValue: nested too deeply; a value has up to 128 levels"
        );
    }
}

#[test]
fn function_must_be_able_to_carry_the_values() {
    let error = method(&json!({ "type": "number" }), WitType::S64).unwrap_err();
    assert_eq!(error, "newValue is T, which s64 cannot carry");
}
