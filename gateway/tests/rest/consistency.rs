//! Consistency of reads: what the gateway requests from hosts, and what it reports to the client.

use oprc_gateway::GatewayConfig;
use oprc_types::wire::{Consistency, Op};
use reqwest::RequestBuilder;

use crate::fake_host::STALE_MS;
use crate::test_gateway::{TestGateway, json, problem, start, start_with, text};

const ECHO: &str = "/classes/Counter/objects/alice/invoke/echo";
const READS: [&str; 4] = [
    "/classes/Counter/objects/alice",
    "/classes/Counter/objects/alice/fields",
    "/classes/Counter/objects/alice/fields/k",
    "/classes/Counter/objects",
];

/// The consistency and the class revision of the last operation that the host received.
fn requested(server: &TestGateway) -> (Consistency, u64) {
    match server.host.received.lock().unwrap().last().unwrap() {
        Op::Invoke(op) => (op.consistency(), op.revision),
        Op::ReadObject(op) => (op.consistency(), op.revision),
        Op::ListFields(op) => (op.consistency(), op.revision),
        Op::ReadField(op) => (op.consistency(), op.revision),
        Op::ListObjects(op) => (op.consistency(), op.revision),
        Op::WriteObject(op) => (op.consistency(), op.revision),
        op => panic!("{op:?}"),
    }
}

async fn stale_ms(request: RequestBuilder) -> Option<String> {
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), 200);
    response
        .headers()
        .get("oprc-stale-ms")
        .map(|ms| ms.to_str().unwrap().to_owned())
}

#[tokio::test]
async fn consistency_is_forwarded_and_staleness_is_returned() {
    let server = start().await;
    server.host.put_object("Counter", "alice", &[("k", b"1")]);
    let revision = server.host.view().class("Counter").unwrap().revision;
    let requests = |query: &str| -> Vec<RequestBuilder> {
        let reads = READS
            .iter()
            .map(|path| server.get(&format!("{path}{query}")));
        reads
            .chain([server.post(&format!("{ECHO}{query}"), "1")])
            .collect()
    };
    for (query, consistency) in [
        ("", Consistency::Linearizable),
        ("?consistency=lease", Consistency::Lease),
        ("?consistency=linearizable", Consistency::Linearizable),
        ("?consistency=stale", Consistency::Stale),
    ] {
        for request in requests(query) {
            let actual = stale_ms(request).await;
            assert_eq!(requested(&server), (consistency, revision), "{query}");
            let expected = (consistency == Consistency::Stale).then(|| STALE_MS.to_string());
            assert_eq!(actual, expected, "{query}");
        }
    }
}

#[tokio::test]
async fn configured_consistency_applies_to_requests_that_name_none() {
    let default_consistency = Consistency::Lease;
    let server = start_with(GatewayConfig {
        default_consistency,
        ..GatewayConfig::default()
    })
    .await;
    server.host.put_object("Counter", "alice", &[("k", b"1")]);
    for (query, consistency) in [
        ("", Consistency::Lease),
        ("?consistency=linearizable", Consistency::Linearizable),
    ] {
        let reads = READS
            .iter()
            .map(|path| server.get(&format!("{path}{query}")));
        for request in reads.chain([server.post(&format!("{ECHO}{query}"), "1")]) {
            stale_ms(request).await;
            assert_eq!(requested(&server).0, consistency, "{query}");
        }
    }
    server
        .put("/classes/Counter/objects/alice", r#"{"fields":{}}"#)
        .send()
        .await
        .unwrap();
    assert_eq!(requested(&server).0, Consistency::Lease);
    // functions and asynchronous calls have no consistency, so the default does not matter
    text(server.post("/classes/Counter/functions/echo", "1"), 200).await;
    let later = server.post(ECHO, "1").header("prefer", "respond-async");
    assert_eq!(later.send().await.unwrap().status(), 202);
}

#[tokio::test]
async fn call_named_in_the_body_has_a_consistency() {
    let server = start().await;
    let body = r#"{"class":"Counter","object":"alice","method":"echo","payload":1}"#;
    text(server.post("/invoke?consistency=linearizable", body), 200).await;
    assert_eq!(requested(&server).0, Consistency::Linearizable);
    let function = r#"{"class":"Counter","method":"echo"}"#;
    problem(
        server.post("/invoke?consistency=stale", function),
        400,
        "invalid",
    )
    .await;
    problem(
        server.post("/classes/Counter/functions/echo?consistency=stale", ""),
        400,
        "invalid",
    )
    .await;
    assert_eq!(server.host.invocations().len(), 1);
}

#[tokio::test]
async fn consistency_is_rejected_where_it_has_no_meaning() {
    let server = start().await;
    for path in READS {
        problem(
            server.get(&format!("{path}?consistency=eventual")),
            400,
            "invalid",
        )
        .await;
    }
    for path in [
        "/classes",
        "/classes/Counter",
        "/classes/Counter/versions",
        "/cluster",
    ] {
        problem(
            server.get(&format!("{path}?consistency=stale")),
            400,
            "invalid",
        )
        .await;
    }
    let write = server.put(
        "/classes/Counter/objects/alice?consistency=lease",
        r#"{"fields":{}}"#,
    );
    problem(write, 400, "invalid").await;
    assert!(server.host.received.lock().unwrap().is_empty());
}

#[tokio::test]
async fn write_contains_the_known_class_revision() {
    let server = start().await;
    json(
        server.put("/classes/Counter/objects/alice", r#"{"fields":{}}"#),
        201,
    )
    .await;
    let seen = server
        .host
        .received
        .lock()
        .unwrap()
        .last()
        .cloned()
        .unwrap();
    let Op::WriteObject(write) = seen else {
        panic!("{seen:?}")
    };
    assert_eq!(
        write.revision,
        server.host.view().class("Counter").unwrap().revision
    );
}
