//! Paths and queries.

use hyper::Method;
use oprc_types::catalog::Class;
use oprc_types::indexes::{ObjectQuery, parse_condition};
use oprc_types::limits::PAGE_ITEMS_MAX;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proptest::prelude::*;

use crate::auth::Permission;
use crate::auth::required_permission::required_permission;
use crate::event_stream::SubscriptionRequest;
use crate::handlers::manifest_params::{DeployOptions, manifest_from_query};
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{Page, Query};
use crate::http::router::parse_path;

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
        "held",
        "retry",
        "keys",
        "cluster",
        "nodes",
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
        "manifest",
        "readonly",
        "grid",
        "partitions",
        "replicas",
        "cpu_ms",
        "burst",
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
    fn resource_of_the_api_is_shown_on_one_line_and_never_public(path in path()) {
        let Ok(resource) = parse_path(&path) else { return Ok(()) };
        prop_assert!(!resource.to_string().contains(char::is_control), "{:?}", resource);
        for method in [Method::GET, Method::PUT, Method::POST, Method::PATCH, Method::DELETE] {
            if let Ok((verb, _)) = resource.operation(&method) {
                let is_public = required_permission(&resource, verb) == Permission::Public;
                prop_assert!(!is_public || !path.starts_with("/api"), "{:?}", resource);
            }
        }
    }

    #[test]
    fn encoded_parameters_are_decoded_unchanged(values in prop::collection::vec("\\PC{0,12}", 0..5)) {
        let encode = |value: &String| format!("a={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        let query = values.iter().map(encode).collect::<Vec<_>>().join("&");
        let query = Query::parse(Some(&query), &["a"]).unwrap();
        prop_assert_eq!(query.all("a").collect::<Vec<_>>(), values);
    }

    #[test]
    fn any_query_is_rejected_or_within_its_limits(query in query()) {
        for kind in [ListingKind::Object, ListingKind::Class, ListingKind::Version] {
            if let Ok(page) = Page::parse(Some(&query), kind) {
                prop_assert!((1..=PAGE_ITEMS_MAX).contains(&page.limit));
            }
        }
        if let Ok(DeployOptions { canary: Some(percent), .. }) = DeployOptions::beside_manifest(Some(&query)) {
            prop_assert!((1..100).contains(&percent));
        }
        let _ = manifest_from_query(Some(&query));
        let _ = SubscriptionRequest::new(query.clone(), query.clone(), &query);
        if let Ok(condition) = parse_condition(&query) {
            prop_assert!(query.starts_with(&condition.field) && query.ends_with(&condition.value));
        }
        let conditions = vec![query.clone()];
        let wanted = ObjectQuery { conditions, order: query, ..ObjectQuery::default() };
        if let Ok(plan) = wanted.plan(&Class::default()) {
            // a scan would ignore a condition whose field is not in its index
            let has_field = plan.index.parsed_fields().any(|field| field.path == plan.conditions[0].field);
            prop_assert!(plan.is_scan && has_field);
        }
    }
}
