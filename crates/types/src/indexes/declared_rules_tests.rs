use serde_json::json;

use super::*;
use crate::catalog::{Canary, ClassSettings};
use crate::indexes::value_keys::push_value;
use crate::indexes::{ObjectQuery, parse_condition};
use crate::scalar::Scalar;

const SCHEMA: &str = r##"{
    "computedFields": ["serial", "meta"],
    "$defs": {
        "Level": {"order": ["low", "high"], "oneOf": [{"const": "high"}, {"const": "low"}]},
        "Address": {"type": "object", "required": ["city"], "properties": {
            "city": {"type": "string"},
            "note": {"type": "string"},
            "zip": {"type": "integer", "default": 18446744073709551617}}}},
    "properties": {
        "archived": {"type": "boolean", "default": false},
        "serial": {"type": "string"},
        "meta": {"$ref": "#/$defs/Address", "default": {"city": "Oslo"}},
        "home": {"$ref": "#/$defs/Address", "default": {"city": "Rome", "note": "n"}},
        "work": {"anyOf": [{"$ref": "#/$defs/Address"}, {"type": "null"}], "default": null},
        "level": {"anyOf": [{"$ref": "#/$defs/Level"}, {"type": "null"}]},
        "prices": {"type": "array", "items": {"type": "string", "order": "decimal"}},
        "price": {"type": "string", "order": "decimal"},
        "day": {"type": "string", "order": "time"},
        "key": {"type": "string", "order": "none"}}}"##;

fn state(schema: &str) -> StateShape {
    StateShape::new(1, schema.to_owned()).unwrap()
}

/// A class with an index of one field, as a deployment at this cluster version leaves it.
fn deployed(schema: &str, path: &str, version: ClusterVersion) -> Class {
    let mut indexes = vec![Index {
        name: "i".into(),
        fields: vec![path.into()],
        ..Index::default()
    }];
    let state = Some(state(schema));
    fit_indexes_to_state(&mut indexes, state.as_ref(), version).unwrap();
    let settings = ClassSettings {
        indexes,
        ..ClassSettings::default()
    };
    Class {
        settings,
        state,
        ..Class::default()
    }
}

fn class(path: &str) -> Class {
    deployed(SCHEMA, path, ClusterVersion::NEWEST)
}

fn field(class: &Class) -> IndexField<'_> {
    class.settings.indexes[0].parsed_fields().next().unwrap()
}

fn assert_ascending(class: &Class, texts: &[&str]) {
    let key = |text: &&str| {
        let mut key = Vec::new();
        push_value(&mut key, field(class), &Scalar::Text((*text).into()));
        key
    };
    for pair in texts.windows(2) {
        assert!(key(&pair[0]) < key(&pair[1]), "{pair:?}");
    }
}

fn plan(class: &Class, condition: &str) -> Result<(), String> {
    let query = ObjectQuery {
        conditions: vec![parse_condition(condition).unwrap()],
        ..ObjectQuery::default()
    };
    let plan = query.plan(class, ClusterVersion::NEWEST);
    plan.map(drop).map_err(|problem| problem.detail)
}

#[test]
fn missing_field_or_member_has_the_value_that_methods_see() {
    let text = |text: &'static str| Scalar::Text(text.into());
    let big = Scalar::Number("18446744073709551617");
    for (path, stored, expected) in [
        ("archived", None, Scalar::Bool(false)),
        ("archived", Some("null"), Scalar::Null),
        ("home#/city", None, text("Rome")),
        ("home#/city", Some("{}"), text("Rome")),
        ("home#/note", None, text("n")),
        ("home#/note", Some("{}"), Scalar::Null),
        ("home#/zip", None, big.clone()),
        ("work#/zip", Some("{}"), big),
        ("work#/zip", Some(r#"{"zip": null}"#), Scalar::Null),
        ("work#/zip", Some("null"), Scalar::Null),
        ("work#/zip", None, Scalar::Null),
        ("meta#/city", None, Scalar::Null),
        ("meta#/city", Some("{}"), text("Oslo")),
    ] {
        let class = class(path);
        let value = field(&class).value(stored.map(str::as_bytes));
        assert_eq!(value, expected, "{path} in {stored:?}");
    }
    assert!(field(&class("serial")).is_computed());
    assert!(!field(&class("archived")).is_computed());
}

#[test]
fn component_of_version_32_does_not_promise_to_store_computed_fields() {
    let schema = SCHEMA.replace("computedFields", "computed");
    let class = deployed(&schema, "meta#/city", ClusterVersion::NEWEST);
    assert_eq!(field(&class).rule, Some(&FieldRule::default()));
    assert!(class.computed_fields().is_empty());
}

#[test]
fn long_and_binary_values_are_not_missing() {
    let class = class("serial");
    let long = json!("x".repeat(100_000)).to_string();
    let value = field(&class).value(Some(long.as_bytes()));
    assert!(matches!(value, Scalar::Text(text) if text.len() == 100_000));
    assert_eq!(field(&class).value(Some(b"\xff")), Scalar::Record);
    let half = field(&class).value(Some(br#""cut \ud83c""#));
    assert!(matches!(half, Scalar::Text(text) if text.starts_with("cut \u{fffd}")));
}

#[test]
fn order_follows_the_declared_type() {
    let decimals = ["-100", "-9.5", "0", "9.99", "+10.00", "25.5", "1e2"];
    assert_ascending(&class("price"), &decimals);
    assert_ascending(&class("prices"), &decimals);
    assert_ascending(&class("level"), &["low", "high"]);
    let times = [
        "-271821-04-20T00:00:00.000Z",
        "-0001-12-31",
        "1800-01-01T00:00:00+00:49:56",
        "1799-12-31T23:10:05Z",
        "2027-01-01T01:00:00+01:00[Europe/Rome]",
        "2027-01-01T00:00:01",
        "+10000-02-29",
        "+275760-09-13T00:00:00.000Z",
    ];
    assert_ascending(&class("day"), &times);

    let long = ["a", "b"].map(|end| "x".repeat(70_000) + end);
    assert_ascending(&class("serial"), &[&long[0], &long[1], "\u{ff5e}", "🍐"]);
    let script = SCHEMA.replacen('{', r#"{"stringOrder": "utf-16","#, 1);
    let script = deployed(&script, "serial", ClusterVersion::NEWEST);
    assert_ascending(&script, &["z", "\u{d7ff}", "🍐", "\u{e000}", "\u{ff5e}"]);
}

#[test]
fn condition_must_fit_the_declared_type() {
    let class = class("price");
    for condition in ["price<20", "price=\"9.99\"", "level>low", "key=a", "key!=a"] {
        assert_eq!(plan(&class, condition), Ok(()), "{condition}");
    }
    for (condition, expected) in [
        ("level=hihg", "has no case \"hihg\""),
        ("level!=hihg", "has no case \"hihg\""),
        ("price<cheap", "is not a number"),
        ("price^=1", "no prefixes"),
        ("key<a", "has no order"),
    ] {
        let detail = plan(&class, condition).unwrap_err();
        assert!(detail.contains(expected), "{condition}: {detail}");
    }
}

#[test]
fn index_without_rules_refuses_what_it_cannot_compare() {
    let long = format!("serial={}", "x".repeat(300));
    let old = deployed(SCHEMA, "serial", ClusterVersion(32));
    assert!(!old.settings.indexes[0].has_rules());
    assert!(plan(&old, &long).unwrap_err().contains("earlier release"));
    assert_eq!(plan(&class("serial"), &long), Ok(()));
}

#[test]
fn canary_must_keep_the_rules_of_indexed_fields() {
    let other = state(&SCHEMA.replace("\"default\": false", "\"default\": true"));
    assert!(class("price").check_canary_rules(Some(&other)).is_ok());
    let refusal = class("archived").check_canary_rules(Some(&other));
    assert!(refusal.unwrap_err().detail.contains("order for archived"));
}

#[test]
fn scan_takes_the_rule_of_an_added_field_from_the_canary() {
    let added = r#""properties": {"added": {"default": 5}, "archived""#;
    let schema = SCHEMA.replace("\"properties\": {\n        \"archived\"", added);
    let mut stable = class("price");
    stable.canary = Some(Box::new(Canary {
        percent: 1,
        class: deployed(&schema, "price", ClusterVersion::NEWEST),
    }));
    assert_eq!(stable.field_rule("added").defaults, ["5"]);
}
