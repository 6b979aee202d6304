//! Conditions and orders of queries, as clients and components write them.

use proptest::prelude::*;

use super::object_query::ObjectQuery;
use super::query::parse_condition;
use crate::catalog::{Class, ClassSettings, Index};
use crate::error::Code;
use crate::limits::{FIELD_KEY_BYTES_MAX, INDEX_TEXT_BYTES_MAX, QUERY_CONDITIONS_MAX};
use crate::version::ClusterVersion;

/// Elements of conditions and orders in any order.
fn text() -> impl Strategy<Value = String> {
    let elements = [
        "a", "b", "c#/d", "#", "-", ",", "=", "<", ">", "^", "!", "1", "\"", "é", "\0",
    ];
    let element = prop::sample::select(elements.to_vec()).prop_map(str::to_owned);
    let long = prop::sample::select(vec![FIELD_KEY_BYTES_MAX, INDEX_TEXT_BYTES_MAX]);
    let element = prop_oneof![20 => element, 1 => long.prop_map(|bytes| "x".repeat(bytes))];
    prop::collection::vec(element, 0..6).prop_map(|elements| elements.concat())
}

/// Most of them are valid alone.
fn query() -> impl Strategy<Value = ObjectQuery> {
    let condition = prop_oneof![8 => "(a|b|c#/d)(=|=|@=|<|>=|\\^=)[1xé]{0,2}", 1 => text()];
    let order = prop_oneof![4 => "(-?(a|b|c#/d),){0,2}", 1 => text()];
    let fields = prop::collection::vec(prop_oneof![4 => "[ab]", 1 => text()], 0..2);
    (prop::collection::vec(condition, 0..4), order, fields).prop_map(
        |(conditions, order, fields)| ObjectQuery {
            conditions: conditions
                .iter()
                .filter_map(|text| parse_condition(text).ok())
                .collect(),
            order,
            fields,
            ..ObjectQuery::default()
        },
    )
}

fn class() -> Class {
    let index = |name: &str, fields: &[&str]| Index {
        name: name.to_owned(),
        fields: fields.iter().map(|&field| field.to_owned()).collect(),
        ..Index::default()
    };
    let indexes = vec![index("one", &["b"]), index("three", &["a", "-b", "c#/d"])];
    let settings = ClassSettings {
        indexes,
        ..ClassSettings::default()
    };
    Class {
        name: "Order".into(),
        settings,
        ..Class::default()
    }
}

proptest! {
    #[test]
    fn accepted_condition_has_a_bounded_field_and_value(text in text()) {
        if let Ok(condition) = parse_condition(&text) {
            prop_assert!(condition.field.len() <= FIELD_KEY_BYTES_MAX && text.starts_with(&condition.field));
            prop_assert!(condition.value.trim_matches('"').len() <= INDEX_TEXT_BYTES_MAX);
            // A prefix or search that is written as a JSON string loses its quotes.
            let quoted = format!("=\"{}\"", condition.value);
            let is_unquoted = condition.operator().takes_text() && text.ends_with(&quoted);
            prop_assert!(text.ends_with(&condition.value) || is_unquoted);
            prop_assert!(condition.field.len() + condition.value.len() < text.len());
        }
    }

    #[test]
    fn accepted_query_scans_or_reads_an_index_of_the_class(query in query()) {
        let class = class();
        match query.clone().plan(&class, ClusterVersion::NEWEST) {
            Ok(plan) => {
                prop_assert!(plan.is_scan != class.settings.indexes.contains(&plan.index), "{:?}", plan);
                prop_assert!(plan.conditions.len() <= QUERY_CONDITIONS_MAX);
                prop_assert_eq!(plan.fields, query.fields);
            }
            Err(problem) => prop_assert_eq!(problem.kind(), Code::Invalid),
        }
    }
}
