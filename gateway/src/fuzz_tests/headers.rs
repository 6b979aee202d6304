//! Headers.

use axum::http::header::{HeaderMap, HeaderValue};
use axum::http::{Request, Version};
use oprc_telemetry::trace::TraceParent;
use oprc_types::access::bearer_token;
use oprc_types::id::ClassName;
use oprc_types::wire::Tag;
use proptest::prelude::*;

use crate::config::GatewayConfig;
use crate::deadline::{Deadline, TIMEOUT_HEADER};
use crate::http::etag;
use crate::http::idempotency_key::{IdempotencyKey, is_valid_id};
use crate::http::media_type::{accepted_form, body_form, expect_json, expect_no_encoding};
use crate::http::prefers_async;
use crate::layers::origin;
use crate::operations::guest_headers::guest_headers;
use crate::rest::class_http::redirects::{check_target, refresh_target};

/// The headers that the gateway parses.
const NAMES: [&str; 11] = [
    "accept",
    "authorization",
    "content-type",
    "idempotency-key",
    "if-match",
    "if-none-match",
    "prefer",
    "traceparent",
    "tracestate",
    "x-a",
    TIMEOUT_HEADER,
];

fn value() -> impl Strategy<Value = HeaderValue> {
    let elements = [
        "Bearer ",
        "oprc_",
        "W/",
        "\"",
        "\"12.3\"",
        "*",
        "1",
        "-",
        "120001",
        ",",
        ";",
        "=",
        " ",
        "q=0.5",
        "q=",
        "*/*",
        "application/json",
        "application/octet-stream",
        "respond-async",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
    ];
    let element =
        prop::sample::select(elements.to_vec()).prop_map(|element| element.as_bytes().to_vec());
    let piece = prop_oneof![8 => element, 1 => prop::collection::vec(0x80..=0xff_u8, 0..4)];
    let bytes = prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat());
    bytes.prop_map(|bytes| HeaderValue::from_bytes(&bytes).unwrap())
}

/// Values of the header `Host`, most of them invalid.
fn host() -> impl Strategy<Value = String> {
    let elements = [
        "localhost",
        "evil.example",
        "127.0.0.1",
        "[::1]",
        ":",
        "443",
        "8080",
        "@",
        ".",
        "/",
        ",",
        " ",
    ];
    prop::collection::vec(prop::sample::select(elements.to_vec()), 0..5)
        .prop_map(|elements| elements.concat())
}

proptest! {
    #[test]
    fn any_headers_are_parsed_without_panic(values in prop::collection::vec(value(), 1..3)) {
        let mut headers = HeaderMap::new();
        for value in &values {
            for name in NAMES {
                headers.append(name, value.clone());
            }
        }
        let _ = (etag::for_write(&headers, etag::History::Recovered(7)), etag::for_read(&headers, Tag { incarnation: 12, version: 3 }, etag::History::Original));
        let _ = (accepted_form(&headers), body_form(&headers), prefers_async(&headers));
        let _ = (expect_json(&headers), expect_no_encoding(&headers));
        let _ = (Deadline::from_headers(&headers), guest_headers(&headers));
        let _ = bearer_token(values.iter().map(|value| value.to_str().ok()));
        let bytes = || values.iter().map(HeaderValue::as_bytes);
        let _ = TraceParent::parse(bytes(), bytes());
        if let Ok(key) = IdempotencyKey::from_headers(&headers, "key:ci") {
            prop_assert!(is_valid_id(&key.invocation), "{:?}", key);
        }
    }

    /// A browser that follows an allowed redirect of a class does not arrive at another class.
    #[test]
    fn allowed_redirect_reaches_no_other_class(
        target in r"(\.\./|\.|%2e|/|\\|\t| |http:|0;url=|'|\?|Victim|/api/v1/classes/|\PC){0,8}",
    ) {
        let base = "/api/v1/classes/Web/http/page";
        let target = refresh_target(&target);
        if check_target(&ClassName::parse("Web").unwrap(), base, target).is_ok() {
            let url = reqwest::Url::parse(&format!("http://a{base}")).unwrap().join(target).unwrap();
            prop_assert!(!url.path().starts_with("/api/v1/classes/Victim"), "{}", url);
        }
    }

    /// A gateway without authentication rejects the page of a stranger, whatever the other headers
    /// are.
    #[test]
    fn page_of_another_origin_is_rejected(
        host in host(),
        site in prop::sample::select(&["same-origin", "same-site", "cross-site", "none", ""][..]),
        version in prop::sample::select(&[Version::HTTP_10, Version::HTTP_11, Version::HTTP_2][..]),
    ) {
        let request = Request::builder().version(version).header("host", host).header("sec-fetch-site", site);
        let request = request.header("origin", "https://evil.example").body(()).unwrap();
        let (parts, ()) = request.into_parts();
        prop_assert!(origin::check(&GatewayConfig::default(), &parts).is_err());
    }
}
