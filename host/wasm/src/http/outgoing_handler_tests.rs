//! The checks and limits of outgoing requests, and their idempotency keys.

use http_body_util::{BodyExt as _, Empty};
use oprc_types::egress::EgressPolicy;

use super::*;
use crate::tests::{MapObject, call};

fn requests(origins: &[&str], readonly: bool) -> OutgoingRequests {
    let origins: Vec<_> = origins.iter().map(|&origin| origin.to_owned()).collect();
    let egress = Arc::new(EgressPolicy::parse(&origins, &[]).unwrap());
    let call = Arc::new(CallContext {
        egress,
        ..call("C", "m").unwrap()
    });
    let access = MapObject {
        readonly,
        ..MapObject::default()
    };
    OutgoingRequests::new(
        HttpClient::new(),
        call,
        &access,
        GeneratedUuids::default(),
        Instant::now() + Duration::from_secs(9),
    )
}

fn request(method: &str, uri: &str) -> Request<WasiBody> {
    let body = Empty::new().map_err(|never| match never {}).boxed_unsync();
    Request::builder()
        .method(method)
        .uri(uri)
        .body(body)
        .unwrap()
}

const ORIGIN: &[&str] = &["https://api.example.com"];

#[tokio::test]
async fn only_a_request_that_needs_a_key_from_its_content_is_buffered() {
    let is_buffered = |basis, request| {
        let mut requests = requests(ORIGIN, false);
        requests.context.key_basis = basis;
        let mut prepared = requests.prepare(request, None).unwrap();
        requests.buffer(ORIGIN[0], &mut prepared.request).is_some()
    };
    assert!(is_buffered(KeyBasis::Content, request("POST", ORIGIN[0])));
    assert!(!is_buffered(KeyBasis::Content, request("GET", ORIGIN[0])));
    assert!(!is_buffered(KeyBasis::Position, request("POST", ORIGIN[0])));

    let mut own = request("POST", ORIGIN[0]);
    own.headers_mut()
        .insert(IDEMPOTENCY_KEY, HeaderValue::from_static("mine"));
    assert!(!is_buffered(KeyBasis::Content, own));
}

#[test]
fn request_outside_the_allowed_origins_is_denied() {
    let mut requests = requests(ORIGIN, false);
    let mut error = |method: &str, uri: &str| requests.prepare(request(method, uri), None).err();
    assert!(error("GET", "https://api.example.com/a?b").is_none());
    for uri in [
        "http://api.example.com/",
        "https://api.example.com:8443/",
        "https://example.com/",
    ] {
        assert!(
            matches!(error("GET", uri), Some(Error::HttpRequestDenied)),
            "{uri}"
        );
    }
    for uri in [
        "https://u@api.example.com/",
        "https://api.example.com./",
        "https://2130706433/",
    ] {
        assert!(
            matches!(error("GET", uri), Some(Error::HttpRequestUriInvalid)),
            "{uri}"
        );
    }
    for method in ["TRACE", "CONNECT", &"X".repeat(METHOD_BYTES_MAX + 1)] {
        let error = error(method, "https://api.example.com/");
        assert!(
            matches!(error, Some(Error::HttpRequestMethodInvalid)),
            "{method}"
        );
    }
}

#[test]
fn unsafe_request_of_a_read_only_method_is_a_misuse() {
    let mut requests = requests(ORIGIN, true);
    for method in ["GET", "HEAD", "OPTIONS"] {
        assert!(
            requests
                .prepare(request(method, "https://api.example.com/"), None)
                .is_ok()
        );
    }
    assert!(requests.take_misuse().is_none());
    assert!(
        requests
            .prepare(request("POST", "https://api.example.com/"), None)
            .is_err()
    );
    assert_eq!(
        requests.take_misuse().map(|problem| problem.kind()),
        Some(Code::Invalid)
    );
}

#[test]
fn oversized_path_headers_or_body_are_rejected() {
    let mut requests = requests(ORIGIN, false);
    let path = |bytes: usize| format!("https://api.example.com/{}", "x".repeat(bytes - 1));
    assert!(
        requests
            .prepare(request("GET", &path(HTTP_PATH_BYTES_MAX)), None)
            .is_ok()
    );
    let long = requests.prepare(request("GET", &path(HTTP_PATH_BYTES_MAX + 1)), None);
    assert!(matches!(long, Err(Error::HttpRequestUriTooLong)));
    let with_headers = |bytes: usize| {
        let mut request = request("GET", "https://api.example.com/");
        let value = HeaderValue::try_from("x".repeat(bytes - "x-a".len())).unwrap();
        request.headers_mut().insert("x-a", value);
        request
    };
    assert!(
        requests
            .prepare(with_headers(HTTP_HEADERS_BYTES_MAX), None)
            .is_ok()
    );
    let large = requests.prepare(with_headers(HTTP_HEADERS_BYTES_MAX + 1), None);
    assert!(matches!(large, Err(Error::HttpRequestHeaderSectionSize(_))));
    let with_content_length = |bytes: u64| {
        let mut request = request("POST", "https://api.example.com/");
        request
            .headers_mut()
            .insert(CONTENT_LENGTH, HeaderValue::from(bytes));
        request
    };
    assert!(
        requests
            .prepare(with_content_length(HTTP_BODY_BYTES_MAX), None)
            .is_ok()
    );
    let large = requests.prepare(with_content_length(HTTP_BODY_BYTES_MAX + 1), None);
    assert!(matches!(large, Err(Error::HttpRequestBodySize(_))));
}

#[test]
fn request_past_the_limit_of_the_turn_is_rejected() {
    let requests = requests(ORIGIN, false);
    let mut in_flight: Vec<_> = (0..HTTP_REQUESTS_PER_TURN_MAX)
        .map(|_| requests.permit().unwrap())
        .collect();
    assert!(matches!(
        requests.permit(),
        Err(Error::ConnectionLimitReached)
    ));
    in_flight.pop();
    assert!(requests.permit().is_ok());
}

#[test]
fn idempotency_key_is_stable_across_runs_and_unique_within_a_run() {
    let keys = || {
        let mut requests = requests(ORIGIN, false);
        ["POST", "GET", "POST"].map(|method| {
            let prepared = requests
                .prepare(request(method, "https://api.example.com/"), None)
                .unwrap();
            prepared.request.headers().get(IDEMPOTENCY_KEY).cloned()
        })
    };
    let [first, read, second] = keys();
    assert!(read.is_none() && first.is_some() && first != second);
    assert_eq!(keys(), [first, read, second]);
    let mut own = request("POST", "https://api.example.com/");
    own.headers_mut()
        .insert(IDEMPOTENCY_KEY, HeaderValue::from_static("mine"));
    let own = requests(ORIGIN, false).prepare(own, None).unwrap();
    assert_eq!(own.request.headers()[IDEMPOTENCY_KEY], "mine");
}

#[test]
fn request_target_has_no_host() {
    for (uri, target) in [
        ("https://a.example", "/"),
        ("https://a.example?q=1", "/?q=1"),
        ("https://a.example/x//y?q=%20#f", "/x//y?q=%20"),
    ] {
        assert_eq!(
            origin_form(&uri.parse().unwrap()).unwrap().to_string(),
            target
        );
    }
}
