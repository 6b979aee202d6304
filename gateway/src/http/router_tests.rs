//! Every documented path with its methods, and paths and identifiers that are rejected.

#![allow(clippy::unwrap_used)]

use super::*;

fn subject(path: &str) -> String {
    parse_path(path).unwrap().to_string()
}

#[test]
fn documented_paths_support_their_methods() {
    for (path, methods) in [
        ("/healthz", "GET, HEAD"),
        ("/readyz", "GET, HEAD"),
        ("/metrics", "GET, HEAD"),
        ("/openapi.json", "GET, HEAD"),
        ("/console", "GET, HEAD"),
        ("/console/", "GET, HEAD"),
        ("/console/app.js", "GET, HEAD"),
        ("/api/v1/audit", "GET, HEAD"),
        ("/api/v1/cluster", "GET, HEAD"),
        ("/api/v1/cluster/verify", "POST"),
        ("/api/v1/cluster/split", "POST"),
        ("/api/v1/cluster/merge", "POST"),
        ("/api/v1/cluster/backup", "GET, HEAD, POST"),
        ("/api/v1/cluster/archive", "GET, HEAD, PUT, POST"),
        ("/api/v1/cluster/nodes/00000000000000ab/drain", "POST"),
        ("/api/v1/cluster/nodes/ab/undrain", "POST"),
        ("/api/v1/cluster/nodes/ab/remove", "POST"),
        ("/api/v1/invoke", "POST"),
        ("/api/v1/ws", "GET, HEAD"),
        ("/api/v1/invocations/ATEyMzQ1Njc4QwBvAGs", "GET, HEAD"),
        ("/api/v1/invocations/ATEyMzQ1Njc4QwBvAGs/cancel", "POST"),
        ("/api/v1/classes", "GET, HEAD"),
        ("/api/v1/classes/A", "GET, HEAD, PUT, DELETE"),
        ("/api/v1/classes/A/versions", "GET, HEAD"),
        (
            "/api/v1/classes/A/deployments/00000000000000010000000000000001",
            "GET, HEAD",
        ),
        ("/api/v1/classes/A/statistics", "GET, HEAD"),
        ("/api/v1/classes/A/openapi.json", "GET, HEAD"),
        ("/api/v1/classes/A/rollback", "POST"),
        ("/api/v1/classes/A/promote", "POST"),
        ("/api/v1/classes/A/config", "GET, HEAD, PATCH"),
        ("/api/v1/classes/A/secrets", "GET, HEAD, PATCH"),
        ("/api/v1/classes/A/read-only", "PUT, DELETE"),
        ("/api/v1/classes/A/quarantine/m", "PUT, DELETE"),
        ("/api/v1/classes/A/logs", "GET, HEAD"),
        ("/api/v1/classes/A/dead-letters", "GET, HEAD"),
        ("/api/v1/classes/A/dead-letters/retry", "POST"),
        ("/api/v1/classes/A/dead-letters/purge", "POST"),
        ("/api/v1/classes/A/inbox", "GET, HEAD"),
        ("/api/v1/classes/A/objects/b/inbox", "GET, HEAD"),
        ("/api/v1/classes/A/objects/b/mailbox", "GET, HEAD"),
        ("/api/v1/classes/A/objects/b/outcomes", "GET, HEAD"),
        ("/api/v1/classes/A/held", "GET, HEAD"),
        ("/api/v1/classes/A/held/b", "GET, HEAD"),
        ("/api/v1/classes/A/held/b/retry", "POST"),
        ("/api/v1/classes/A/held/b/release", "POST"),
        ("/api/v1/classes/A/functions/f", "POST"),
        ("/api/v1/classes/A/objects", "GET, HEAD"),
        ("/api/v1/classes/A/object-count", "GET, HEAD"),
        (
            "/api/v1/classes/A/objects/b",
            "GET, HEAD, PUT, PATCH, DELETE",
        ),
        ("/api/v1/classes/A/objects/b/invoke/m", "POST, GET, HEAD"),
        ("/api/v1/classes/A/objects/b/fields", "GET, HEAD"),
        (
            "/api/v1/classes/A/objects/b/fields/k",
            "GET, HEAD, PUT, DELETE",
        ),
        ("/api/v1/classes/A/objects/b/events", "GET, HEAD"),
        ("/api/v1/classes/A/objects/b/socket", "GET, HEAD"),
        ("/api/v1/classes/A/events", "GET, HEAD"),
        ("/api/v1/classes/A/live-query", "GET, HEAD"),
    ] {
        let resource = parse_path(path).unwrap();
        let allow: Vec<_> = resource
            .operations()
            .iter()
            .map(|(verb, _)| verb.names())
            .collect();
        assert_eq!(allow.join(", "), methods, "{path}");
        assert_eq!(
            resource.operation(&Method::HEAD).is_ok(),
            methods.contains("HEAD"),
            "{path}"
        );
        assert!(resource.operation(&Method::OPTIONS).is_err());
    }
}

#[test]
fn operation_and_subject_do_not_repeat_a_word() {
    for (path, method, expected) in [
        ("/console", Method::GET, "read console of gateway"),
        ("/api/v1/audit", Method::GET, "read audit log of cluster"),
        ("/api/v1/classes", Method::GET, "list classes of cluster"),
        ("/api/v1/cluster", Method::GET, "read state of cluster"),
        (
            "/api/v1/cluster/backup",
            Method::POST,
            "create backup of cluster",
        ),
        ("/api/v1/keys", Method::GET, "list keys of cluster"),
        ("/api/v1/classes/A/objects", Method::GET, "list objects A"),
    ] {
        let resource = parse_path(path).unwrap();
        let (_, operation) = resource.operation(&method).unwrap();
        assert_eq!(format!("{operation} {resource}"), expected);
    }
}

#[test]
fn class_receives_every_path_and_method_below_http() {
    let subpath = |path: &str| match parse_path(path).unwrap() {
        Resource::Http(class, subpath) => format!("{class} {subpath}"),
        other => panic!("{path}: {other:?}"),
    };
    assert_eq!(subpath("/api/v1/classes/A/http"), "A /");
    assert_eq!(subpath("/api/v1/classes/A/http/"), "A /");
    let long = "/x".repeat(40);
    assert_eq!(
        subpath(&format!("/api/v1/classes/A/http{long}/../%2F//")),
        format!("A {long}/../%2F//")
    );
    for other in [
        "/api/v1/classes/A/https",
        "/api/v1/classes/A/httpx/y",
        "/api/v1/classes//http",
    ] {
        assert!(
            !matches!(parse_path(other), Ok(Resource::Http(..))),
            "{other}"
        );
    }
    let class_http = parse_path("/api/v1/classes/A/http/x").unwrap();
    for method in ["GET", "HEAD", "OPTIONS", "PROPFIND", "TRACE"] {
        assert!(
            class_http
                .operation(&Method::from_bytes(method.as_bytes()).unwrap())
                .is_ok(),
            "{method}"
        );
    }
}

#[test]
fn unknown_path_is_not_found() {
    let long = format!("/api/v1{}", "/x".repeat(40));
    for path in [
        "/",
        "",
        "//",
        "/api",
        "/api/v1",
        "/api/v1/",
        "/api/v2/classes",
        "/healthz/",
        "/console/x",
        &long,
    ] {
        assert_eq!(
            parse_path(path).unwrap_err().problem().kind(),
            Code::NotFound,
            "{path}"
        );
    }
    for path in [
        "/api/v1/classes/A/objects/b/fields/k/",
        "/api/v1/classes/A/objects/b/fields/k/l",
    ] {
        assert_eq!(
            parse_path(path).unwrap_err().problem().kind(),
            Code::NotFound,
            "{path}"
        );
    }
}

#[test]
fn identifiers_are_parsed_and_form_the_subject() {
    assert_eq!(
        subject("/api/v1/classes/A/objects/b/fields/c%2Fd"),
        "A/b.c/d"
    );
    assert_eq!(
        subject("/api/v1/classes/A/objects/invoke/invoke/invoke"),
        "A/invoke.invoke"
    );
    assert_eq!(subject("/api/v1/classes/A/functions/f"), "A.f");
    assert_eq!(
        subject("/api/v1/cluster/nodes/ab/drain"),
        "00000000000000ab"
    );
    for path in [
        "/api/v1/classes/",
        "/api/v1/classes/1",
        "/api/v1/classes/A/objects/..",
        "/api/v1/cluster/nodes/xyz/drain",
        "/api/v1/cluster/nodes/0/drain",
    ] {
        assert_eq!(
            parse_path(path).unwrap_err().problem().kind(),
            Code::Invalid,
            "{path}"
        );
    }
}
