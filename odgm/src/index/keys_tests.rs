//! Keys sort like the values of the objects, and a query finds exactly the rows that meet its
//! conditions.

#![allow(clippy::unwrap_used)]

use std::cmp::Ordering;

use oprc_types::limits::INDEX_TEXT_BYTES_MAX;
use oprc_types::wire::ConditionOperator;
use proptest::prelude::*;

use super::*;
use crate::index::conditions::Test;

/// The prefix of an index's rows in these tests.
const ROWS: &[u8] = &[7, 0xff];

fn key(field: &str, value: Option<&[u8]>) -> Vec<u8> {
    let mut values = Vec::new();
    push_field(&mut values, IndexField::parse(field), value);
    values
}

/// Compares numbers of moderate size exactly.
fn compare_numbers(left: &str, right: &str) -> Ordering {
    let parts = |text: &str| {
        if let Ok(integer) = text.parse::<i128>() {
            return (integer, 0.0);
        }
        let number: f64 = text.parse().unwrap();
        (number.floor() as i128, number - number.floor())
    };
    parts(left).partial_cmp(&parts(right)).unwrap()
}

/// The order that the documentation promises; `None` if the values have different types.
fn compare(left: &Scalar<'_>, right: &Scalar<'_>) -> Option<Ordering> {
    Some(match (left, right) {
        (Scalar::Null, Scalar::Null) | (Scalar::Record, Scalar::Record) => Ordering::Equal,
        (Scalar::Bool(left), Scalar::Bool(right)) => left.cmp(right),
        (Scalar::Number(left), Scalar::Number(right)) => compare_numbers(left, right),
        (Scalar::Text(left), Scalar::Text(right)) => left.cmp(right),
        _ => return None,
    })
}

/// Whether a value meets a condition.
fn meets(value: &str, condition: &Condition) -> bool {
    let value = Scalar::of_field(value.as_bytes(), "");
    if condition.operator() == ConditionOperator::Prefix {
        return matches!(value, Scalar::Text(text) if text.starts_with(&condition.value));
    }
    let order = compare(&value, &Scalar::of_field(condition.value.as_bytes(), ""));
    if condition.operator() == ConditionOperator::NotEqual {
        return order != Some(Ordering::Equal);
    }
    order.is_some_and(|order| match condition.operator() {
        ConditionOperator::NotEqual => order.is_ne(),
        ConditionOperator::Equal | ConditionOperator::Prefix => order.is_eq(),
        ConditionOperator::Has
        | ConditionOperator::HasAny
        | ConditionOperator::In
        | ConditionOperator::Search => false,
        ConditionOperator::Less => order.is_lt(),
        ConditionOperator::AtMost => order.is_le(),
        ConditionOperator::Greater => order.is_gt(),
        ConditionOperator::AtLeast => order.is_ge(),
    })
}

/// Values that are often equal, or begin alike.
fn value() -> impl Strategy<Value = String> {
    let near_doubles =
        (any::<bool>(), 52..64_u32, -2..3_i128).prop_map(|(is_negative, power, more)| {
            let number = (1_i128 << power) - 1 + more;
            if is_negative {
                (1 - number).to_string()
            } else {
                number.to_string()
            }
        });
    prop_oneof![
        prop::sample::select(vec![
            "null",
            "true",
            "false",
            "{}",
            "-0",
            "0",
            "0.0",
            "1e3",
            "\"1\"",
            "\"a\\u0000\""
        ])
        .prop_map(str::to_owned),
        (-9..9_i32).prop_map(|number| (f64::from(number) / 4.0).to_string()),
        near_doubles,
        "[ab\0\u{7f}é]{0,3}",
    ]
}

fn condition(field: &'static str) -> impl Strategy<Value = Condition> {
    let operator = prop::sample::select(vec![
        ConditionOperator::Less,
        ConditionOperator::AtMost,
        ConditionOperator::Greater,
        ConditionOperator::AtLeast,
        ConditionOperator::Prefix,
        ConditionOperator::Equal,
        ConditionOperator::NotEqual,
    ]);
    (operator, value()).prop_map(move |(operator, value)| Condition {
        field: field.into(),
        operator: operator as i32,
        value,
        is_time: false,
    })
}

fn equal(field: &str, value: &str) -> Condition {
    Condition {
        field: field.into(),
        operator: ConditionOperator::Equal as i32,
        value: value.into(),
        is_time: false,
    }
}

fn index(fields: &[&str]) -> Index {
    Index {
        fields: fields.iter().copied().map(str::to_owned).collect(),
        ..Index::default()
    }
}

proptest! {
    #[test]
    fn keys_sort_like_values(left in value(), right in value()) {
        let ascending = key("a", Some(left.as_bytes())).cmp(&key("a", Some(right.as_bytes())));
        let descending = key("-a", Some(left.as_bytes())).cmp(&key("-a", Some(right.as_bytes())));
        let scalars = [&left, &right].map(|value| Scalar::of_field(value.as_bytes(), ""));
        if let Some(order) = compare(&scalars[0], &scalars[1]) {
            prop_assert_eq!(ascending, order);
        }
        prop_assert_eq!(descending, ascending.reverse());
    }

    #[test]
    fn value_meets_a_condition_like_its_row(value in value(), condition in condition("a")) {
        let field = IndexField { is_time: condition.is_time, ..IndexField::ascending(&condition.field) };
        prop_assert_eq!(Test::new(field, &condition).passes(Some(value.as_bytes())), meets(&value, &condition));
        prop_assert_eq!(Test::new(field, &condition).passes(None), meets("null", &condition));
    }

    #[test]
    fn matching_rows_are_those_that_meet_the_conditions(
        first in value(),
        wanted in value(),
        second in value(),
        conditions in prop::collection::vec(condition("b"), 1..3),
        is_descending: bool,
    ) {
        let fields = ["a", if is_descending { "-b" } else { "b" }];
        let mut values = key("a", Some(first.as_bytes()));
        push_field(&mut values, IndexField::parse(fields[1]), Some(second.as_bytes()));
        let row = row_key(ROWS.to_vec(), &values, "id");
        // The planner refuses `=` beside another condition for the same field.
        let equality = conditions.iter().find(|it| it.operator() == Equal).cloned();
        let conditions = equality.map_or(conditions, |only| vec![only]);
        let conditions = [vec![equal("a", &wanted)], conditions].concat();
        let ranges = matching_ranges(ROWS, &index(&fields), &conditions);
        let is_match = meets(&first, &conditions[0])
            && conditions[1..].iter().all(|condition| meets(&second, condition));
        prop_assert_eq!(ranges.iter().any(|range| range.contains(&row)), is_match);
    }
}

#[test]
fn numbers_sort_by_all_their_digits() {
    let number = |text: &str| key("a", Some(text.as_bytes()));
    let barely_more = format!("1.{}1", "0".repeat(2 * INDEX_TEXT_BYTES_MAX));
    let ascending = [
        "-1e99999999999",
        "-25000000000000000007",
        "-25000000000000000000",
        "-1e-400",
        "0",
        "1e-99999999999",
        "1e-400",
        "0.09",
        "1",
        &barely_more,
        "1.000000000000000001",
        "1.000000000000000002",
        "25000000000000000000",
        "25000000000000000007",
        "1e400",
        "2e400",
    ];
    assert!(
        ascending
            .map(number)
            .is_sorted_by(|left, right| left < right)
    );
    for same in ["120.00", "1.2E+2", "0.012e4", "1200e-1"] {
        assert_eq!(number(same), number("120"), "{same}");
    }
}

#[test]
fn texts_are_compared_up_to_their_limit() {
    let text = |bytes: usize, end: &str| "x".repeat(bytes - end.len()) + end;
    let row = |text: &str| row_key(ROWS.to_vec(), &key("a", Some(text.as_bytes())), "id");
    let query = |text: &str| matching_rows(ROWS.to_vec(), &index(&["a"]), &[equal("a", text)]);
    let limit = text(INDEX_TEXT_BYTES_MAX, "a");
    assert!(query(&limit).contains(&row(&limit)));
    let longer = limit.clone() + "b";
    assert!(
        !query(&limit).contains(&row(&longer)),
        "it only begins like the text"
    );
    assert!(row(&limit) < row(&longer) && row(&longer) < row(&text(INDEX_TEXT_BYTES_MAX, "b")));
    assert_eq!(row(&longer), row(&(limit + "c")));
}

#[test]
fn large_value_counts_as_missing() {
    let missing = key("a", None);
    assert_ne!(
        key("a", Some("x".repeat(INDEXED_VALUE_BYTES_MAX).as_bytes())),
        missing
    );
    assert_eq!(
        key(
            "a",
            Some("x".repeat(INDEXED_VALUE_BYTES_MAX + 1).as_bytes())
        ),
        missing
    );
}

#[test]
fn member_of_a_document_is_a_value() {
    assert_eq!(key("a#/b", Some(br#"{"b": 5}"#)), key("a", Some(b"5")));
}

fn time_key(value: &str) -> Vec<u8> {
    let mut values = Vec::new();
    push_field(
        &mut values,
        IndexField {
            is_time: true,
            ..IndexField::parse("a")
        },
        Some(value.as_bytes()),
    );
    values
}

#[test]
fn times_sort_by_their_instants() {
    let ascending = [
        "null",
        "1969-12-31T23:59:59.9Z",
        "1970-01-01",
        "2026-12-24T19:00:00+02:00",
        "2026-12-24T18:00:00Z",
        "2026-12-24T18:00:00.05Z",
        "2026-12-24T13:00:00.5-05:00",
    ];
    assert!(
        ascending
            .map(time_key)
            .is_sorted_by(|left, right| left < right)
    );
    assert_eq!(
        time_key("\"2026-12-24T19:00:00.000+01:00\""),
        time_key("2026-12-24T18:00:00Z")
    );
    assert_eq!(
        [time_key("soon"), time_key("5")],
        [key("a", None), key("a", None)]
    );
}

/// These bytes are on disks, and all replicas must compute the same ones.
#[test]
fn assigned_bytes_never_change() {
    let hex = |field: &str, value: &str| {
        let key = key(field, Some(value.as_bytes()));
        key.iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .concat()
    };
    assert_eq!(hex("a", "null"), "01");
    assert_eq!(hex("a", "true"), "0201");
    assert_eq!(hex("a", "1"), "0302800000013100");
    assert_eq!(hex("a", "-1"), "03007ffffffeceff");
    assert_eq!(hex("a", "0"), "0301");
    assert_eq!(hex("a", "{}"), "06");
    assert_eq!(hex("a", "[1]"), "07");
    assert_eq!(hex("a", "open"), "046f70656e000000");
    assert_eq!(hex("-a", "open"), "fb908f9a91ffffff");
    assert_eq!(
        time_key("1970-01-01T00:00:01.000000002Z"),
        [5, 0x80, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 2]
    );
}

#[test]
fn missing_value_is_found_behind_values_of_each_type() {
    let values = [
        "true",
        "0",
        "-1.5e3",
        "256",
        r#""a\u0000\u0001""#,
        r#""2027-01-01""#,
        "[1]",
    ];
    for (first, is_time) in [("a", false), ("-a", false), ("a", true), ("-a", true)] {
        let index = Index {
            fields: vec![first.into(), "-b".into()],
            times: Vec::from_iter(is_time.then(|| "a".into())),
            ..Index::default()
        };
        for value in values.iter().filter(|it| !is_time || it.contains("2027")) {
            for (last, is_missing) in [("null", true), ("1", false)] {
                let mut row = Vec::new();
                for (field, content) in index.parsed_fields().zip([*value, last]) {
                    push_field(&mut row, field, Some(content.as_bytes()));
                }
                assert_eq!(
                    has_missing_value(&index, &row),
                    is_missing,
                    "{first} {value} {last}"
                );
            }
        }
    }
}
