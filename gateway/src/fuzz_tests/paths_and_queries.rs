//! Paths and queries.

use axum::http::Uri;
use oprc_types::catalog::Class;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::{ObjectQuery, parse_condition};
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::version::ClusterVersion;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proptest::prelude::*;

use crate::http::PageParams;
use crate::http::page_token::ListingKind;
use crate::http::{dot_segments, path, query};

fn path() -> impl Strategy<Value = String> {
    let segments = [
        "api",
        "v1",
        "classes",
        "objects",
        "invoke",
        "fields",
        "events",
        "functions",
        "http",
        "work",
        "retry",
        "keys",
        "cluster",
        "hosts",
        "invocations",
        "Counter",
        "alice",
        "..",
        "%2e%2E",
        "%2F",
        "%00",
        "%0A",
        "%FF",
        "%",
        "%C3%A4",
        "",
        "é",
    ];
    let begin = [
        "/api/v1/classes/Counter/objects/alice/",
        "/api/v1/classes/Counter/",
        "/api/v1/",
        "/",
        "",
    ];
    let rest = prop::collection::vec(prop::sample::select(segments.to_vec()), 0..6);
    (prop::sample::select(begin.to_vec()), rest)
        .prop_map(|(begin, rest)| begin.to_owned() + &rest.join("/"))
}

fn query() -> impl Strategy<Value = String> {
    let names = [
        "limit",
        "cursor",
        "prefix",
        "consistency",
        "force",
        "canary",
        "dry_run",
        "x",
        "",
    ];
    let values = prop_oneof![
        prop::sample::select(
            &[
                "1",
                "0",
                "1001",
                "18446744073709551616",
                "true",
                "stale",
                "default"
            ][..]
        )
        .prop_map(str::to_owned),
        prop::sample::select(
            &[
                "%5Bclass%5D%0Aname%3D%22A%22",
                "%",
                "%FF",
                "a,b",
                "+",
                "a=b"
            ][..]
        )
        .prop_map(str::to_owned),
        "\\PC{0,6}",
    ];
    let parameter = (prop::sample::select(names.to_vec()), values);
    let parameter = parameter.prop_map(|(name, value)| format!("{name}={value}"));
    prop::collection::vec(parameter, 0..4).prop_map(|parameters| parameters.join("&"))
}

proptest! {
    #[test]
    fn accepted_identifier_is_shown_on_one_line(path in path()) {
        let _ = dot_segments::check(&path);
        for segment in path.split('/') {
            let texts = [
                path::parse::<ClassName>(segment).map(|name| name.to_string()),
                path::parse::<ObjectId>(segment).map(|id| id.to_string()),
                path::parse::<FieldKey>(segment).map(|key| key.to_string()),
            ];
            prop_assert!(!texts.iter().flatten().any(|text| text.contains(char::is_control)), "{}", segment);
        }
    }

    #[test]
    fn encoded_parameters_are_decoded_unchanged(values in prop::collection::vec("\\PC{0,12}", 0..5)) {
        let encode = |value: &String| format!("a={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        let query = values.iter().map(encode).collect::<Vec<_>>().join("&");
        let pairs = query::pairs(&format!("/?{query}").parse().unwrap()).unwrap();
        prop_assert_eq!(pairs.into_iter().map(|(_, value)| value).collect::<Vec<_>>(), values);
    }

    #[test]
    fn any_query_is_rejected_or_within_its_limits(query in query()) {
        if let Ok(uri) = format!("/?{query}").parse::<Uri>()
            && query::pairs(&uri).is_ok()
            && let Ok(params) = axum_extra::extract::Query::<PageParams>::try_from_uri(&uri)
            && let Ok(page) = params.page(ListingKind::Object)
        {
            prop_assert!((1..=PAGE_ITEMS_MAX).contains(&page.limit));
        }
        let Ok(condition) = parse_condition(&query) else { return Ok(()) };
        prop_assert!(query.starts_with(&condition.field) && query.ends_with(&condition.value));
        let conditions = vec![condition];
        let wanted = ObjectQuery { conditions, order: query, ..ObjectQuery::default() };
        if let Ok(plan) = wanted.plan(&Class::default(), ClusterVersion::NEWEST) {
            // a scan would ignore a condition whose field is not in its index
            let has_field = plan.index.parsed_fields().any(|field| field.path == plan.conditions[0].field);
            prop_assert!(plan.is_scan && has_field);
        }
    }
}
