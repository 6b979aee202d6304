//! The digest follows the JSON value, and never changes.

use super::*;

fn of(json: &str) -> u64 {
    digest(json.as_bytes())
}

#[test]
fn digests_never_change() {
    let order = r#"{"to":"Jürgen","items":[1,2.5,null,true],"id":9007199254740993}"#;
    assert_eq!(of(order), 0xd755_0d73_be4a_3952);
    assert_eq!(of("[1e21,0.1]"), 0x1fd9_73f2_c4f7_b6b2);
    assert_eq!(of(""), 0x141c_fc98_42c4_b0e3);
    assert_eq!(digest(b"\xff raw"), 0x767b_b8c6_fbbd_9fb0);
}

#[test]
fn texts_of_one_value_have_one_digest() {
    for (one, other) in [
        (
            r#"{"a":1,"b":{"c":[],"d":{}}}"#,
            r#" { "b": {"d": { }, "c": [ ]}, "a": 1 } "#,
        ),
        (r#"["ü/\"]"]"#, r#"["\u00fc\/\u0022]"]"#),
        ("[1e21,1.0,0.00001]", "[1E+21,\n1,\t1e-5]"),
    ] {
        assert_eq!(of(one), of(other), "{one}");
    }
}

#[test]
fn different_values_have_different_digests() {
    for (one, other) in [
        ("[1,2]", "[2,1]"),
        ("[[1],2]", "[[1,2]]"),
        (r#"["a","b"]"#, r#"["ab"]"#),
        (r#"{"a":"b"}"#, r#"["a","b"]"#),
        ("null", r#""null""#),
        ("9007199254740992", "9007199254740993"),
        ("0.1", "0.10000000000000002"),
    ] {
        assert_ne!(of(one), of(other), "{one}");
    }
}

#[test]
fn payload_without_a_canonical_form_is_hashed_as_it_is() {
    let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
    assert!(canonical_form(nested(DEPTH_MAX).as_bytes()).is_some());

    for payload in [
        nested(DEPTH_MAX + 1).as_str(),
        nested(100_000).as_str(),
        r#""\ud800""#,
        "[1,",
        "1 2",
    ] {
        assert_eq!(canonical_form(payload.as_bytes()), None);
    }
}
