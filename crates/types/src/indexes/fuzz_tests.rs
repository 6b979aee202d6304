//! Conditions and orders of queries, as clients and components write them.

use proptest::prelude::*;

use super::object_query::ObjectQuery;
use super::query::parse_condition;
use super::request::{QueryOutput, QueryRequest};
use crate::catalog::{Class, ClassSettings, Index};
use crate::error::Code;
use crate::limits::{
    FIELD_KEY_BYTES_MAX, INDEX_VALUE_BYTES_MAX, QUERY_CONDITIONS_MAX, QUERY_ITEMS_MAX,
};
use crate::version::ClusterVersion;

/// Elements of conditions and orders in any order.
fn text() -> impl Strategy<Value = String> {
    let elements = [
        "a", "b", "c#/d", "#", "-", ",", "=", "<", ">", "^", "!", "1", "\"", "é", "\0",
    ];
    let element = prop::sample::select(elements.to_vec()).prop_map(str::to_owned);
    let long = prop::sample::select(vec![FIELD_KEY_BYTES_MAX, INDEX_VALUE_BYTES_MAX]);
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

/// JSON requests whose members are mostly valid alone. Some requests are cut short.
fn request() -> impl Strategy<Value = String> {
    let value = r#"(1|-2\.50e3|1e9999999999|null|true|"x"|"\\ud800"|\[1\]|\{\})"#;
    let operator = "(eq|ne|lt|lte|gt|gte|starts_with|has|search|like)";
    let condition = format!(r#""(a|b|c#/d|-)":({value}|\{{"{operator}":{value}\}})"#);
    let member = format!(
        r#""where":\{{{condition}(,{condition})?\}}|"(order|fields)":\["-?[ab,]"\]|"limit":-?[0-9]{{1,6}}|"after":"[A-Z=]{{0,14}}"|"(count|scan|snapshot|x)":(true|{value})"#
    );
    let document = format!(r"\{{({member})(,({member})){{0,2}}\}}");
    let document = prop::string::string_regex(&document).unwrap();
    (document, prop::option::weighted(0.1, 0..40_usize))
        .prop_map(|(text, end)| text.chars().take(end.unwrap_or(usize::MAX)).collect())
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
    fn accepted_request_is_json_within_the_limits(text in request()) {
        let planned = QueryRequest::from_json(text.as_bytes()).and_then(|request| {
            assert!(serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok());
            if let QueryOutput::Objects(Some(limit)) = request.output {
                assert!((1..=QUERY_ITEMS_MAX).contains(&limit));
            }
            request.query.plan(&class(), ClusterVersion::NEWEST)
        });
        if let Err(problem) = planned {
            prop_assert!(matches!(problem.kind(), Code::Invalid | Code::MissingIndex));
        }
    }

    #[test]
    fn accepted_condition_has_a_bounded_field_and_value(text in text()) {
        if let Ok(condition) = parse_condition(&text) {
            prop_assert!(condition.field.len() <= FIELD_KEY_BYTES_MAX && text.starts_with(&condition.field));
            prop_assert!(condition.value.trim_matches('"').len() <= INDEX_VALUE_BYTES_MAX);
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
            Err(problem) => prop_assert!(matches!(problem.kind(), Code::Invalid | Code::MissingIndex)),
        }
    }
}
