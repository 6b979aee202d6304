//! Fields are checked by the schemas that the three SDKs give their states.

use serde_json::{Value, json};

use crate::value::FieldTypes;

fn types(fields: &Value) -> FieldTypes {
    let number = json!({ "type": "number" });
    let definitions = json!({
        "Options": {
            "type": "object",
            "properties": { "volume": number, "bass": number, "pitch": { "default": 0 } },
            "required": ["volume", "bass", "pitch"],
        },
        "Node": { "type": "object", "properties": { "next": { "$ref": "#/$defs/Node" } } },
        "Endless": { "allOf": [{ "$ref": "#/$defs/Endless" }] },
    });
    FieldTypes::new(&json!({ "properties": fields, "$defs": definitions }).to_string())
}

#[track_caller]
fn assert_reads(schema: &Value, accepted: &[&str], refused: &[&str]) {
    let types = types(&json!({ "f": schema }));
    for value in accepted {
        assert_eq!(types.check("f", value.as_bytes()), Ok(()), "{value}");
    }
    for value in refused {
        assert!(types.check("f", value.as_bytes()).is_err(), "{value}");
    }
}

#[test]
fn error_names_the_field_its_type_and_the_value() {
    let number = json!({ "type": "number" });
    let options = json!({ "$ref": "#/$defs/Options" });
    let types = types(&json!({ "size": number, "stock/*": options, "queue/#": number }));
    let unknown = "unknown field; the class has queue/POSITION, size, stock/KEY";
    let list = "queue is a list, with the fields queue/POSITION and queue/bounds";
    for (key, value, reason) in [
        ("size", r#""20""#, r#"expected number, found string "20""#),
        ("szie", "20", unknown),
        ("stock", "{}", unknown),
        ("queue/01", "1", list),
        ("queue/bounds", "[0]", "expected at least 2 items, found 1"),
        ("stock/a", "1", "expected { "),
        (
            "size",
            "big",
            "expected number, found text that is not JSON",
        ),
    ] {
        let error = types.check(key, value.as_bytes()).unwrap_err();
        assert!(error.starts_with(&format!("{key}: {reason}")), "{error}");
    }
    for (key, value) in [
        ("size", " 20\n"),
        ("stock/a/b", r#"{"volume":1,"bass":2}"#),
        ("queue/-3", "1"),
        ("queue/bounds", "[-3,-2]"),
    ] {
        assert_eq!(types.check(key, value.as_bytes()), Ok(()));
    }
}

#[test]
fn integers_have_their_range_and_no_fraction() {
    let schema = json!({ "type": ["integer", "null"], "format": "uint32", "minimum": 0 });
    let refused = ["-1", "4294967296", "1.0", "1e3", "true"];
    assert_reads(&schema, &["4294967295", "null"], &refused);
    let float = json!({ "type": ["number", "integer"] });
    assert_reads(&float, &["1", "1.5"], &["1e999"]);
    let cases = json!({ "oneOf": [{ "const": 1 }, { "const": "a" }] });
    assert_reads(&cases, &["1", r#""a""#], &["2", "1.0"]);
}

#[test]
fn strings_have_their_formats() {
    let [zoned, local] = [r#""2026-12-24T18:00:00Z""#, r#""2026-12-24T18:00:00""#];
    let mut time = json!({ "type": "string", "format": "date-time" });
    assert_reads(&time, &[zoned], &[local]);
    let ends = [
        r#""+275760-09-13T00:00:00.000Z""#,
        r#""-000004-02-29T00:00:00.000Z""#,
        r#""0001-01-01T00:00:00+00:53:28""#,
    ];
    let wrong = [
        r#""+010100-02-29T00:00:00Z""#,
        r#""+10000-01-01T00:00:00Z""#,
    ];
    assert_reads(&time, &ends, &wrong);
    time["localTime"] = true.into();
    assert_reads(&time, &[zoned, local], &[r#""2026-02-30T18:00:00""#]);
    let bytes = json!({ "type": "string", "format": "bytes" });
    assert_reads(&bytes, &[r#""AQ==""#], &[r#""A!""#]);
}

#[test]
fn tagged_branch_needs_its_tag() {
    let schema =
        json!({ "anyOf": [{ "type": "null" }, { "$ref": "#/$defs/Node", "tag": "Node" }] });
    let refused = ["{}", r#"{"$type":"Leaf","$value":{}}"#];
    assert_reads(&schema, &[r#"{"$type":"Node","$value":{}}"#], &refused);
}

#[test]
fn member_can_be_absent_only_with_a_default() {
    let mut schema = json!({ "$ref": "#/$defs/Options" });
    let [partial, misspelt] = [r#"{"volume":1}"#, r#"{"volume":1,"bass":2,"pich":3}"#];
    assert_reads(&schema, &[r#"{"volume":1,"bass":2}"#], &[partial, misspelt]);
    schema["default"] = json!({ "bass": 0 });
    assert_reads(&schema, &[partial], &["{}", misspelt]);

    let field = json!({ "properties": { "a": {} }, "required": ["a"], "default": { "a": 0 } });
    let of_rust = json!({ "properties": { "f": field }, "fillsMembers": false });
    let types = FieldTypes::new(&of_rust.to_string());
    assert_eq!(types.check("f", br#"{"a":1}"#), Ok(()));
    assert!(types.check("f", b"{}").is_err());
}

#[test]
fn maps_and_tuples_have_the_forms_of_their_language() {
    let [number, flag] = ["number", "boolean"].map(|name| json!({ "type": name }));
    let map = |format| json!({ "type": "object", "format": format, "propertyNames": number, "additionalProperties": flag });
    let [named, numbered] = [r#"{"a":true}"#, r#"{"1":true}"#];
    assert_reads(&map("map"), &["{}", "[[1,true]]"], &[numbered, "[[1,2]]"]);
    assert_reads(&map("integer-map"), &[numbered], &[named]);
    let by_pattern = json!({ "type": "object", "additionalProperties": false, "patternProperties": { "^\\d+$": flag } });
    assert_reads(&by_pattern, &[numbered], &[named, r#"{"1":1}"#]);
    let tuple = json!({ "type": "array", "prefixItems": [number, flag] });
    assert_reads(&tuple, &["[1,true]"], &["[1]", "[1,true,2]", "[true,1]"]);
}

#[test]
fn flattened_enum_adds_the_members_of_one_case() {
    let with =
        |name: &str| json!({ "type": "object", "properties": { name: {} }, "required": [name] });
    let mut schema = with("id");
    schema["oneOf"] = json!([with("card"), with("cash")]);
    let refused = [
        r#"{"id":1}"#,
        r#"{"card":1}"#,
        r#"{"id":1,"card":1,"cash":1}"#,
    ];
    assert_reads(&schema, &[r#"{"id":1,"cash":1}"#], &refused);
}

#[test]
fn recursive_and_unknown_schemas_end() {
    let node = json!({ "$ref": "#/$defs/Node" });
    assert_reads(
        &node,
        &[r#"{"next":{"next":{}}}"#],
        &[r#"{"next":{"next":1}}"#],
    );
    assert_reads(&json!({ "$ref": "#/$defs/Endless" }), &["1"], &[]);
    assert_eq!(FieldTypes::new("{}").check("any", b"1"), Ok(()));
}

#[test]
fn lenient_check_accepts_what_a_method_can_store() {
    let node = json!({ "$ref": "#/$defs/Node" });
    let deep = format!("{}{{}}{}", r#"{"next":"#.repeat(200), "}".repeat(200));
    for (schema, value) in [
        (&node, r#"{"next":{"email":"a"}}"#),
        (&node, r#"{"\ud800":1}"#),
        (&node, deep.as_str()),
        (&json!({ "type": "string", "pattern": "^a" }), r#""b""#),
        (&json!({ "type": "integer", "maximum": 5 }), "6"),
        (&json!({ "type": "number", "format": "decimal" }), "1E+999"),
        (&json!({ "type": "array", "minItems": 1 }), "[]"),
        (
            &json!({ "type": "string", "format": "date-time" }),
            r#""2016-12-31T23:59:60Z""#,
        ),
    ] {
        let types = types(&json!({ "f": schema }));
        assert!(types.check("f", value.as_bytes()).is_err(), "{value}");
        assert_eq!(types.check_leniently("f", value.as_bytes()), Ok(()));
    }

    let types = types(&json!({ "f": { "$ref": "#/$defs/Options" } }));
    for (key, value) in [
        ("f", r#"{"volume":"1","bass":2}"#),
        ("f", r#"{"volume":1}"#),
        ("g", "1"),
    ] {
        let checked = types.check_leniently(key, value.as_bytes());
        assert!(checked.is_err(), "{value}");
    }
}
