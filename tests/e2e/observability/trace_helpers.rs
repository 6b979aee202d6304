//! What the tests of traces share: a traced server, trace headers, and searches in spans.

use std::collections::BTreeMap;

use oprc_tests::{Kind, Reply, Server, Span, unique};

/// A server whose processes send their spans to `endpoint`.
pub(crate) async fn traced(kind: Kind, endpoint: &str, sample: &str) -> Server {
    let server = Server::prepare(kind);
    let args = [
        "--otlp-endpoint",
        endpoint,
        "--trace-sample-ratio",
        sample,
        "--trace-service",
        "oprc-test",
    ];
    server.set_ingress_args(&args);
    server.accept_zenoh_queries();
    if kind == Kind::Apart {
        server.start_host_with(&[
            ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint),
            ("OTEL_SERVICE_NAME", "oprc-test"),
        ]);
    }
    server.launch().await;
    server
}

/// A unique trace id, and its header.
pub(crate) fn incoming(flags: &str) -> (String, String) {
    let number: u64 = unique("1").split('-').next_back().unwrap().parse().unwrap();
    let trace = format!(
        "4bf92f3577b34da6{:016x}",
        number + (u64::from(std::process::id()) << 32)
    );
    let header = format!("00-{trace}-00f067aa0ba902b7-{flags}");
    (trace, header)
}

/// The trace and the server's span in the `traceparent` of a response.
#[track_caller]
pub(crate) fn of_reply(reply: &Reply) -> (String, String) {
    let header = reply
        .header("traceparent")
        .expect("the response to a traced request names its span");
    let parts: Vec<&str> = header.split('-').collect();
    let ["00", trace, span, "01"] = parts.as_slice() else {
        panic!("{header}")
    };
    ((*trace).to_owned(), (*span).to_owned())
}

/// The only span with this name.
#[track_caller]
pub(crate) fn one<'s>(spans: &'s [Span], name: &str) -> &'s Span {
    let found: Vec<&Span> = spans.iter().filter(|span| span.name == name).collect();
    assert_eq!(found.len(), 1, "one {name} in {spans:#?}");
    found[0]
}

/// The names of a span and of its ancestors in `spans`.
pub(crate) fn ancestry<'s>(spans: &'s [Span], span: &'s Span) -> Vec<&'s str> {
    let parent = spans.iter().find(|other| other.id == span.parent);
    std::iter::once(&*span.name)
        .chain(
            parent
                .map(|parent| ancestry(spans, parent))
                .unwrap_or_default(),
        )
        .collect()
}

pub(crate) const CALL: &str = "POST /api/v1/classes/{class}/objects/{id}/invoke/{method}";

#[track_caller]
pub(crate) fn has(span: &Span, expected: &[(&str, &str)]) {
    let expected: BTreeMap<String, String> = expected
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    for (key, value) in &expected {
        assert_eq!(span.attributes.get(key), Some(value), "{key} of {span:#?}");
    }
}
