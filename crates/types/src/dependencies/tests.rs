//! Which commits touch the dependencies of which reads.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::set::{DEPENDENCIES_MAX, EARLIER_DEPENDENCIES_MAX, FIELD_RANGES_MAX};
use super::{Dependencies, QueryRead, lost_hashes};
use crate::catalog::{Class, FieldRule, Index};
use crate::id::ClassName;
use crate::indexes::{ObjectQuery, QueryOutput, QueryRequest, parse_condition, words};
use crate::read_set::{Dependency, DependencyKind};
use crate::scalar::Scalar;
use crate::version::ClusterVersion;
use crate::wire::{
    Condition, Event, Field, FieldAction, FieldChange, LostValues, ObjectAction, QueryMatch,
    QueryPage,
};

fn class() -> ClassName {
    ClassName::parse("A").unwrap()
}

fn intersect(read: &[Dependency], touched: &[Dependency]) -> bool {
    read.iter().any(|dependency| touched.contains(dependency))
}

fn of_request(
    request: &QueryRequest,
    page: Option<&QueryPage>,
    deployed: &Class,
    active: ClusterVersion,
) -> Vec<Dependency> {
    let read = QueryRead {
        class: &class(),
        deployed: Some(deployed),
        active,
        request,
        page,
    };
    read.dependencies()
}

/// The dependencies in a cluster whose events list no lost values.
fn of_query(conditions: &[Condition], order: &str, page: Option<&QueryPage>) -> Vec<Dependency> {
    let query = ObjectQuery {
        conditions: conditions.to_vec(),
        order: order.into(),
        ..ObjectQuery::default()
    };
    let request = QueryRequest::new(query, QueryOutput::Objects(None), false);
    of_request(&request, page, &Class::default(), ClusterVersion::OLDEST)
}

/// The dependencies of a JSON request, in a class whose field `flag` has the default `false`.
fn of_json(request: &Value, page: Option<&QueryPage>) -> Vec<Dependency> {
    let mut deployed = Class::default();
    deployed.settings.indexes.push(Index {
        fields: vec!["flag".into()],
        rules: vec![FieldRule {
            defaults: vec!["false".into()],
            ..FieldRule::default()
        }],
        ..Index::default()
    });
    let request = QueryRequest::from_json(request.to_string().as_bytes()).unwrap();
    of_request(&request, page, &deployed, ClusterVersion::NEWEST)
}

fn update(key: &str, action: FieldAction) -> Event {
    let change = FieldChange {
        key: key.into(),
        action: action as i32,
    };
    Event {
        changes: vec![change],
        ..Event::default()
    }
}

/// What the deletion of an object with this content at `path` touches.
fn deletion(path: &str, old: Option<&str>) -> Vec<Dependency> {
    let lost = LostValues {
        path: path.into(),
        hashes: lost_hashes(path, old.map(str::as_bytes), false, None),
    };
    let event = Event {
        action: ObjectAction::Delete as i32,
        lost_values: vec![lost],
        ..Event::default()
    };
    let mut touched = Dependency::of_event(&class(), &event);
    touched.extend(Dependency::of_lost_values(&class(), path, &event).unwrap());
    touched
}

/// A page that ends with an object whose field `n` is 10.
fn page_up_to_ten(more: bool) -> QueryPage {
    let mut found = QueryMatch::default();
    found.object.id = "found".into();
    found.fields.push(Field {
        key: "n".into(),
        value: "10".into(),
    });
    QueryPage {
        items: vec![found],
        more,
        ..QueryPage::default()
    }
}

#[test]
fn query_for_the_default_depends_on_objects_without_the_field() {
    for (flag, expected) in [(false, true), (true, false)] {
        let request = json!({ "where": { "flag": flag } });
        let read = of_json(&request, Some(&QueryPage::default()));
        let touched = Dependency::of_value(&class(), "flag", b"null");
        assert_eq!(intersect(&read, &touched), expected, "{flag}");
        let counted = of_json(&request, None);
        assert_eq!(intersect(&counted, &deletion("flag", None)), expected);
    }
}

#[test]
fn count_depends_only_on_the_objects_with_its_values() {
    for (condition, field, expected) in [
        (json!("ann"), r#""ann""#, true),
        (json!("ann"), r#""bob""#, false),
        (json!(10), "1.0e1", true),
        (json!({ "in": ["ann", "bob"] }), r#""bob""#, true),
        (json!({ "in": ["ann", "bob"] }), r#""cy""#, false),
        (json!({ "in": ["ann", null] }), "null", true),
        (json!({ "in": ["ann", null] }), r#""bob""#, false),
        (json!({ "in": [] }), r#""ann""#, false),
        (json!({ "has_any": [1, 2] }), "[3, 2]", true),
        (json!({ "has_any": [1, 2] }), "[3]", false),
    ] {
        let request = json!({ "where": { "a": condition, "flag": false }, "count": true });
        let read = of_json(&request, None);
        let entering = Dependency::of_value(&class(), "a", field.as_bytes());
        for touched in [entering, deletion("a", Some(field))] {
            assert_eq!(intersect(&read, &touched), expected, "{condition} {field}");
        }
    }
}

#[test]
fn page_depends_on_the_objects_before_its_offset() {
    let page = page_up_to_ten(false);
    for (offset, expected) in [(0, false), (1, true)] {
        let request = json!({ "where": { "a": 1 }, "offset": offset });
        let read = of_json(&request, Some(&page));
        assert_eq!(intersect(&read, &deletion("a", Some("1"))), expected);
    }
}

#[test]
fn full_page_depends_on_the_fields_that_move_objects_outside_of_its_range() {
    let page = page_up_to_ten(true);
    for (offset, key, expected) in [
        (0, "n", false),
        (1, "n", true),
        (0, "f", true),
        (1, "x", false),
    ] {
        let filter = json!({ "$not": { "f#/g": null } });
        let request = json!({ "order": ["n"], "filter": filter, "offset": offset, "limit": 1 });
        let read = of_json(&request, Some(&page));
        let touched = Dependency::of_event(&class(), &update(key, FieldAction::Create));
        assert_eq!(intersect(&read, &touched), expected, "{offset} {key}");
    }
}

#[test]
fn query_with_ids_depends_on_each_possible_id() {
    let field = |id, key| Dependency::on_field(&class(), id, key);
    let page = page_up_to_ten(false);
    let request = json!({ "ids": ["missing", "", "..", "found"] });
    let found = Dependency::on_object(&class(), "found");
    assert_eq!(
        of_json(&request, Some(&page)),
        [found, field("missing", ""), field("found", "")]
    );

    let request = json!({
        "ids": ["o"],
        "where": { "a": 1 },
        "filter": { "$or": [{ "b#/x": 1 }] },
        "aggregate": { "group_by": ["c"], "sum": ["d"] },
    });
    let expected = ["a", "b", "c", "d"].map(|key| field("o", key));
    assert_eq!(of_json(&request, None), expected);
}

#[test]
fn feed_of_a_thousand_authors_does_not_depend_on_its_class() {
    let authors: Vec<_> = (0..1_000).map(|number| format!("u{number}")).collect();
    let request = json!({ "where": { "author": { "in": authors }, "status": "published" } });
    let read = of_json(&request, Some(&page_up_to_ten(true)));
    let (mut reported, mut watched) = (Dependencies::default(), Dependencies::default());
    reported.extend(read.clone());
    watched.widen_to(&read);
    assert_eq!(reported.as_set().len(), 1_001);
    assert_eq!(watched.as_set(), reported.as_set());
}

#[test]
fn event_that_does_not_list_a_changed_field_may_have_lost_any_value() {
    let lost = |event: &Event| Dependency::of_lost_values(&class(), "a#/b", event);
    assert_eq!(lost(&update("other", FieldAction::Update)), Some(vec![]));
    assert_eq!(lost(&update("a", FieldAction::Update)), None);
    assert_eq!(lost(&update("a", FieldAction::Create)), None);
    for (action, expected) in [
        (ObjectAction::Delete, None),
        (ObjectAction::Create, Some(vec![])),
    ] {
        let event = Event {
            action: action as i32,
            ..Event::default()
        };
        assert_eq!(lost(&event), expected);
    }
}

#[test]
fn hashes_of_values_never_change() {
    let list = br#"["ann", 1.50, true, "2027-01-01T01:00:00+01:00"]"#;
    let hashes: [u32; 5] = [
        0x3d00_6aff,
        0x3d09_d84e,
        0x40bb_d512,
        0x482c_8948,
        0xb785_b6ec,
    ];
    assert_eq!(lost_hashes("a", Some(list), true, None), hashes);
}

#[test]
fn runs_that_read_other_objects_each_time_soon_depend_on_the_class() {
    let object = |number: usize| Dependency::on_object(&class(), &number.to_string());
    let mut all = Dependencies::default();
    for number in 0..EARLIER_DEPENDENCIES_MAX + 3 {
        assert!(!all.covers(&object(number)));
        all.widen_to(&[object(number)]);
    }
    assert!(all.covers(&object(1_000)));
}

#[test]
fn query_depends_on_the_values_that_meet_its_condition() {
    for (condition, field, expected) in [
        ("a=ann", r#""ann""#, true),
        ("a=ann", "ann", true),
        ("a=ann", r#""bob""#, false),
        ("a@=ann", r#"["bob", "ann"]"#, true),
        ("a@=ann", r#"["bob"]"#, false),
        ("a#/b=10", r#"{"b": 1.0e1}"#, true),
        ("a=0", "-0", true),
        ("a=true", "false", false),
        ("a=2027-01-01", r#""2027-01-01T01:00:00+01:00""#, true),
    ] {
        let conditions = [parse_condition(condition).unwrap()];
        let read = of_query(&conditions, "", Some(&QueryPage::default()));
        let touched = Dependency::of_value(&class(), &conditions[0].field, field.as_bytes());
        assert_eq!(intersect(&read, &touched), expected, "{condition} {field}");
    }
}

#[test]
fn search_depends_on_the_texts_that_it_finds() {
    let read = |condition| {
        let conditions = [parse_condition(condition).unwrap()];
        of_query(&conditions, "", Some(&QueryPage::default())).remove(0)
    };
    let is_met = |condition, text: &str| {
        let value = Scalar::Text(text.into());
        read(condition).is_met_by(&value, &words::of_value(&value))
    };
    assert!(is_met("a~=ben le", "Lee, Benjamín"));
    assert!(!is_met("a~=ben le", "Ben Li"));
    assert!(is_met("a~=วิทยุ", "ฉันชอบฟังวิทยุทุกวัน"));
    assert_eq!(read("a~=").kind(), DependencyKind::Class);
}

#[test]
fn count_depends_on_the_commits_with_which_an_object_can_leave_it() {
    for (condition, action, key, expected) in [
        ("a#/b=1", ObjectAction::Update, "a", true),
        ("a=1", ObjectAction::Update, "b", false),
        ("a=1", ObjectAction::Replace, "b", true),
        ("a=1", ObjectAction::Delete, "b", true),
        ("a=null", ObjectAction::Create, "b", true),
        ("a<1", ObjectAction::Update, "a", true),
        ("a<1", ObjectAction::None, "a", false),
    ] {
        let conditions = [parse_condition(condition).unwrap()];
        let read = of_query(&conditions, "", None);
        let change = FieldChange {
            key: key.into(),
            ..FieldChange::default()
        };
        let event = Event {
            action: action as i32,
            changes: vec![change],
            ..Event::default()
        };
        let touched = Dependency::of_event(&class(), &event);
        assert_eq!(
            intersect(&read, &touched),
            expected,
            "{condition} {action:?}"
        );
    }
}

#[test]
fn full_page_depends_on_the_range_up_to_its_last_object() {
    let noon = r#""2027-01-01T12:00:00Z""#;
    for (order, last, field, expected) in [
        ("-a", "10", "10.0", true),
        ("-a", "10", "9", false),
        ("a,b", "10", "9", true),
        ("a", "10", "11", false),
        ("a", "10", r#""11""#, true),
        ("a", r#""m""#, r#""n""#, false),
        ("-a", r#""20""#, r#""100""#, true),
        ("a", r#""100""#, r#""20""#, true),
        ("-a", noon, r#""2027-01-01T11:00:00Z""#, false),
        ("-a", noon, r#""2027-01-01T11:00:00-02:00""#, true),
    ] {
        let found = QueryMatch {
            fields: vec![Field {
                key: "a".into(),
                value: last.into(),
            }],
            ..QueryMatch::default()
        };
        let page = QueryPage {
            items: vec![found],
            more: true,
            ..QueryPage::default()
        };
        let read = of_query(&[], order, Some(&page));
        let range = read.iter().find(|it| it.kind() == DependencyKind::Values);
        assert_eq!(
            range.unwrap().has_value(field.as_bytes()),
            expected,
            "{order} {field}"
        );
    }
}

#[test]
fn many_fields_merge_into_their_object() {
    let field = |id, number: usize| Dependency::on_field(&class(), id, &number.to_string());
    let mut all = Dependencies::default();
    all.extend([field("other", 0)]);
    all.extend((0..FIELD_RANGES_MAX).map(|number| field("o", number)));
    assert!(!all.covers(&field("o", 1_000)));

    all.extend([field("o", 999)]);
    assert!(all.covers(&field("o", 1_000)) && !all.covers(&field("other", 1)));
    all.narrow_to(&[field("o", 1)]);
    assert_eq!(all.as_set(), &BTreeSet::from([field("o", 1)]));
}

#[test]
fn many_objects_merge_into_their_class() {
    let object = |number: usize| Dependency::on_object(&class(), &number.to_string());
    let mut all = Dependencies::default();
    all.extend((0..DEPENDENCIES_MAX).map(object));
    assert!(!all.covers(&object(DEPENDENCIES_MAX)));

    all.extend((0..2 * DEPENDENCIES_MAX).map(object));
    assert_eq!(all.as_set().len(), 1);
    all.narrow_to(&[object(0)]);
    assert!(all.covers(&object(0)));
    all.narrow_to(&[]);
    assert!(!all.covers(&object(0)));
}
