//! The documents match the routes and permissions of the router.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use serde_json::json;

use super::tests::class_with;
use super::{class_document, gateway_document, operations};
use crate::auth::Permission;
use crate::auth::required_permission::required_permission;
use crate::http::router::{Verb, parse_path};

/// A value for a variable in a pattern of the router, or for a parameter in a path of a document.
fn sample(name: &str) -> &'static str {
    match name {
        "c" | "class" => "A",
        "o" | "id" => "b",
        "m" | "method" | "function" => "m",
        "f" | "key" | "k" | "name" | "t" | "timer" => "k",
        "n" | "node" => "ab",
        "path" => "p",
        "d" | "deployment" => "00000000000000010000000000000001",
        "invocation" => "ATEyMzQ1Njc4QwBvAGs",
        other => panic!("no sample for {other}"),
    }
}

/// Replaces the parameters of a documented path with samples.
fn sample_path(template: &str) -> String {
    let parts = template
        .split('/')
        .map(|part| match part.strip_prefix('{') {
            Some(name) => sample(name.trim_end_matches('}')),
            None => part,
        });
    parts.collect::<Vec<_>>().join("/")
}

/// A sample of every path that the router accepts, taken from the patterns in its source code.
fn routed_paths() -> BTreeSet<String> {
    let source = include_str!("../http/router.rs");
    let arms = source
        .lines()
        .filter_map(|line| line.trim().strip_prefix("[")?.split_once("] => "));
    let mut paths = BTreeSet::new();
    for (pattern, right) in
        arms.filter(|(pattern, _)| pattern.starts_with('"') && !pattern.contains('@'))
    {
        let parts = pattern
            .split(", ")
            .map(|part| match part.strip_prefix('"') {
                Some(literal) => literal.trim_end_matches('"'),
                None if part == "action" || part == "listing" => "{action}",
                None if right.contains("InvocationId") => sample("invocation"),
                None => sample(part),
            });
        let path = parts.collect::<Vec<_>>().join("/");
        let actions = [
            "retry", "purge", "release", "drain", "undrain", "remove", "inbox", "mailbox",
            "outcomes",
        ];
        let candidates = actions.map(|action| path.replace("{action}", action));
        let candidates = candidates
            .iter()
            .flat_map(|path| [format!("/{path}"), format!("/api/v1/{path}")]);
        let accepted: Vec<_> = candidates.filter(|path| parse_path(path).is_ok()).collect();
        assert!(!accepted.is_empty(), "no sample fits the pattern {pattern}");
        paths.extend(accepted);
    }
    assert!(paths.len() > 20, "the patterns were found: {paths:?}");
    // the router does not use a pattern for this path, because it has any number of segments
    paths.insert("/api/v1/classes/A/http/p".to_owned());
    paths
}

#[test]
fn document_contains_exactly_the_routes_of_the_router() {
    let mut routed = BTreeSet::new();
    for path in routed_paths() {
        for (verb, _) in parse_path(&path).unwrap().operations() {
            routed.insert((path.clone(), format!("{verb:?}").to_lowercase()));
        }
    }
    let documented: BTreeSet<_> = operations::operations()
        .iter()
        .map(|operation| (sample_path(&operation.path()), operation.verb().to_owned()))
        .collect();
    let missing: Vec<_> = routed.difference(&documented).collect();
    let unknown: Vec<_> = documented.difference(&routed).collect();
    assert!(
        missing.is_empty() && unknown.is_empty(),
        "not documented: {missing:?}; no route: {unknown:?}"
    );
}

#[test]
fn operations_without_authentication_are_documented_as_public() {
    let document = gateway_document();
    let mut public = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let resource = parse_path(&sample_path(path)).unwrap();
        for (verb, _) in resource.operations() {
            let operation = &item[format!("{verb:?}").to_lowercase()];
            assert_eq!(
                required_permission(&resource, *verb) == Permission::Public,
                operation["security"] == json!([]),
                "{verb:?} {path}"
            );
            if operation["security"] == json!([]) {
                public.insert(operation["operationId"].as_str().unwrap());
            }
        }
    }
    assert_eq!(Vec::from_iter(public), ["document", "health", "readiness"]);
}

#[test]
fn router_accepts_the_paths_of_class_documents() {
    let document = class_document(&class_with(&["u8", "bool"]));
    let paths: Vec<_> = document["paths"]
        .as_object()
        .unwrap()
        .keys()
        .map(|path| path.replace("{id}", "o"))
        .collect();
    assert_eq!(paths.len(), 4);
    for path in paths {
        assert_eq!(
            parse_path(&path).unwrap().operations()[0].0,
            Verb::Post,
            "{path}"
        );
    }
}
