//! Numbers, booleans, strings and bytes, from JSON and to JSON.

use wasmtime::component::Val;

use super::{assert_rejected, assert_round_trip, from_json};
use crate::value::WitType;
use crate::value::path::ValuePath;
use crate::value::wit_to_json::encode;

#[test]
fn integer_out_of_range_is_rejected() {
    assert_round_trip(&WitType::U8, "255", &Val::U8(255));
    assert_round_trip(&WitType::S8, "-128", &Val::S8(-128));
    assert_round_trip(&WitType::U16, "65535", &Val::U16(65_535));
    assert_round_trip(&WitType::S16, "-32768", &Val::S16(-32_768));
    assert_round_trip(&WitType::U32, "4294967295", &Val::U32(u32::MAX));
    assert_round_trip(&WitType::S32, "-2147483648", &Val::S32(i32::MIN));
    assert_round_trip(&WitType::U64, "18446744073709551615", &Val::U64(u64::MAX));
    assert_round_trip(&WitType::S64, "-9223372036854775808", &Val::S64(i64::MIN));
    assert_rejected(
        &WitType::U8,
        "256",
        "v: expected u8 (0 to 255), found number 256",
    );
    assert_rejected(
        &WitType::U8,
        "-1",
        "v: expected u8 (0 to 255), found number -1",
    );
    assert_rejected(
        &WitType::S8,
        "128",
        "v: expected s8 (-128 to 127), found number 128",
    );
    let wide = "18446744073709551616";
    assert_rejected(
        &WitType::U64,
        wide,
        &format!("v: expected u64 (0 to {}), found number {wide}", u64::MAX),
    );
}

#[test]
fn number_that_is_not_an_integer_is_rejected() {
    assert_rejected(&WitType::U64, "1.0", "v: expected u64, found number 1.0");
    assert_rejected(&WitType::U64, "1e3", "v: expected u64, found number 1e3");
    assert_rejected(
        &WitType::U64,
        "\"x\"",
        "v: expected u64, found string \"x\"",
    );
    assert_rejected(&WitType::U64, "null", "v: expected u64, found null");
}

#[test]
fn only_64_bit_integers_may_be_strings() {
    assert_eq!(
        from_json(&WitType::U64, "\"18446744073709551615\"").unwrap(),
        Val::U64(u64::MAX)
    );
    assert_eq!(from_json(&WitType::S64, "\"-5\"").unwrap(), Val::S64(-5));
    assert_rejected(
        &WitType::U32,
        "\"5\"",
        "v: expected u32, found string \"5\"",
    );
    for odd in ["\"+5\"", "\" 5\"", "\"05\"", "\"\"", "\"5.0\"", "\"-\""] {
        assert_rejected(
            &WitType::S64,
            odd,
            &format!("v: expected s64, found string {odd}"),
        );
    }
}

#[test]
fn floats_keep_every_bit_and_non_finite_ones_are_rejected() {
    assert_round_trip(&WitType::F64, "0.1", &Val::Float64(0.1));
    assert_round_trip(&WitType::F32, "0.1", &Val::Float32(0.1));
    assert_round_trip(&WitType::F64, "-0.0", &Val::Float64(-0.0));
    assert_round_trip(&WitType::F64, "5", &Val::Float64(5.0));
    assert_eq!(from_json(&WitType::F64, "5.0").unwrap(), Val::Float64(5.0));
    assert_rejected(
        &WitType::F64,
        "-9007199254740993",
        "v: expected f64 (a float, which would round this integer), found number -9007199254740993",
    );
    assert_rejected(
        &WitType::F64,
        "1e999",
        "v: expected f64 within its range, found number 1e999",
    );
    assert_rejected(
        &WitType::F32,
        "1e39",
        "v: expected f32 within its range, found number 1e39",
    );
    assert_rejected(
        &WitType::F64,
        "\"NaN\"",
        "v: expected f64, found string \"NaN\"",
    );
    let nan = encode(
        &Val::Float64(f64::NAN),
        &WitType::F64,
        &mut Vec::new(),
        &ValuePath::root("v"),
        usize::MAX,
    )
    .unwrap_err();
    assert_eq!(nan.to_string(), "v: NaN has no JSON form");
    let infinite = encode(
        &Val::Float32(f32::INFINITY),
        &WitType::F32,
        &mut Vec::new(),
        &ValuePath::root("v"),
        usize::MAX,
    )
    .unwrap_err();
    assert_eq!(infinite.to_string(), "v: inf has no JSON form");
}

#[test]
fn bool_string_and_char_round_trip() {
    assert_round_trip(&WitType::Bool, "true", &Val::Bool(true));
    assert_round_trip(&WitType::Bool, "false", &Val::Bool(false));
    assert_round_trip(
        &WitType::String,
        "\"a\\\"ü\\n日\"",
        &Val::String("a\"ü\n日".into()),
    );
    assert_round_trip(&WitType::Char, "\"日\"", &Val::Char('日'));
    assert_rejected(&WitType::Bool, "1", "v: expected bool, found number 1");
    assert_rejected(
        &WitType::Char,
        "\"ab\"",
        "v: expected char (a string of one character), found string \"ab\"",
    );
    assert_rejected(
        &WitType::Char,
        "\"\"",
        "v: expected char (a string of one character), found string \"\"",
    );
    assert_rejected(
        &WitType::String,
        "{}",
        "v: expected string, found an object",
    );
}

#[test]
fn string_escapes_are_decoded() {
    let string = |text| from_json(&WitType::String, text);
    assert_eq!(
        string(r#""\u00e9\/\b\f\t\r""#).unwrap(),
        Val::String("é/\u{8}\u{c}\t\r".into())
    );
    assert_eq!(
        string(r#""\ud83d\ude00""#).unwrap(),
        Val::String("😀".into())
    );
    for bad in [
        r#""\ud83d""#,
        r#""\ude00\ud83d""#,
        r#""\u12""#,
        r#""\x""#,
        "\"\n\"",
        "\"",
        "\"\\",
        r#""\u12G4""#,
    ] {
        assert!(string(bad).unwrap_err().starts_with("not JSON: "), "{bad}");
    }
}

#[test]
fn bytes_are_base64() {
    assert_round_trip(
        &WitType::Bytes,
        "\"AP8=\"",
        &Val::List(vec![Val::U8(0), Val::U8(255)]),
    );
    assert_round_trip(&WitType::Bytes, "\"\"", &Val::List(vec![]));
    assert_rejected(
        &WitType::Bytes,
        "[1]",
        "v: expected list<u8> as base64 text, found an array",
    );
    assert!(
        from_json(&WitType::Bytes, "\"AP8\"")
            .unwrap_err()
            .contains("expected list<u8> as base64 text, found string \"AP8\"")
    );
}
