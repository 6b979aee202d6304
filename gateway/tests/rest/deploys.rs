//! Deployments: single and multipart bodies, manifests, and size limits.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::stream;
use oprc_types::id::Digest;
use oprc_types::limits::{COMPONENT_BYTES_MAX, DEADLINE_MS_MAX};
use oprc_types::wire::Op;
use reqwest::Body;
use reqwest::header::CONTENT_TYPE;

use crate::fake_host::settings;
use crate::test_gateway::{TestGateway, json, multipart, problem, start, text};

/// Offset and total size of the chunks that the host received, in order.
fn chunks(server: &TestGateway) -> Vec<(u64, u64)> {
    let seen = server.host.received.lock().unwrap();
    let chunk = |op: &Op| {
        if let Op::PutChunk(chunk) = op {
            Some((chunk.offset, chunk.size))
        } else {
            None
        }
    };
    seen.iter().filter_map(chunk).collect()
}

/// A body of `bytes` bytes without `Content-Length`.
fn without_length(bytes: usize) -> Body {
    let frame = Bytes::from(vec![b'w'; 100_000]);
    let frames = (0..bytes)
        .step_by(frame.len())
        .map(move |at| Ok::<_, std::io::Error>(frame.slice(..frame.len().min(bytes - at))));
    Body::wrap_stream(stream::iter(frames))
}

#[tokio::test]
async fn compilation_has_more_time_than_any_call() {
    let server = start().await;
    let begin = tokio::time::Instant::now();
    json(server.put("/classes/New", "component"), 201).await;
    let deadline = server.host.deploy_deadline.lock().unwrap().unwrap();
    assert!((deadline - begin).as_millis() > u128::from(2 * DEADLINE_MS_MAX));
}

#[tokio::test]
async fn class_is_usable_after_the_response() {
    let server = start().await;
    let component = b"\0asm new".to_vec();
    let response = json(
        server
            .put("/classes/New", component.clone())
            .header(CONTENT_TYPE, "application/wasm"),
        201,
    )
    .await;
    assert_eq!(
        (&response["class"], &response["version"]),
        (&"New".into(), &1.into())
    );
    assert_eq!(response["digest"], Digest::of(&component).to_string());
    assert_eq!(
        response["methods"][0]["signature"],
        "increment: func(by: u64) -> u64"
    );
    text(server.post("/classes/New/objects/a/invoke/echo", "1"), 200).await;
    // the same component again changes nothing
    assert_eq!(
        json(server.put("/classes/New", component), 200).await["version"],
        1
    );
    assert_eq!(
        json(server.put("/classes/New", "other"), 201).await["version"],
        2
    );
}

#[tokio::test]
async fn response_waits_until_the_gateway_has_the_new_catalog() {
    let server = start().await;
    server.host.hides_catalog.store(true, Ordering::Relaxed);
    let before = server.mesh.directory().catalog().revision;
    json(server.put("/classes/New", "component"), 201).await;
    assert!(server.mesh.directory().catalog().revision > before);
    assert!(server.mesh.directory().catalog().class("New").is_some());
}

#[tokio::test]
async fn invalid_settings_are_rejected_before_the_upload() {
    let server = start().await;
    // A setting in the query would otherwise be lost without an error.
    for query in ["cpu_ms=5", "readonly=value", "manifest=%5Bclass%5D"] {
        let request = server.put(&format!("/classes/New?{query}"), "component");
        problem(request, 400, "invalid").await;
    }
    let request = server.deploy("/classes/New", b"component", "limits.cpu_ms = 10001");
    problem(request, 400, "invalid").await;
    assert!(chunks(&server).is_empty());
    problem(
        server
            .put("/classes/New", "component")
            .header(CONTENT_TYPE, "text/html"),
        415,
        "invalid",
    )
    .await;
    problem(server.put("/classes/New", ""), 422, "invalid-component").await;
    let error = problem(server.put("/classes/New", "bad"), 422, "invalid-component").await;
    assert_eq!(
        (&error["operation"], &error["subject"]),
        (&"deploy".into(), &"New".into())
    );
}

#[tokio::test]
async fn component_past_64_mib_is_rejected() {
    let server = start().await;
    json(
        server.put("/classes/Large", without_length(COMPONENT_BYTES_MAX)),
        201,
    )
    .await;
    let received = chunks(&server);
    let mib = 1u64 << 20;
    let expected: Vec<_> = (0..64)
        .map(|n| (n * mib, COMPONENT_BYTES_MAX as u64))
        .collect();
    assert_eq!(received, expected);
    server.host.received.lock().unwrap().clear();
    problem(
        server.put("/classes/Large", without_length(COMPONENT_BYTES_MAX + 1)),
        413,
        "payload-too-large",
    )
    .await;
    // with a declared length, the gateway responds before it reads the body; the client still
    // receives the response
    let declared = vec![b'w'; COMPONENT_BYTES_MAX + 1];
    problem(
        server.put("/classes/Large", declared),
        413,
        "payload-too-large",
    )
    .await;
    problem(
        server.put("/classes/Large", vec![b'w'; 65 << 20]),
        413,
        "payload-too-large",
    )
    .await;
    assert!(
        chunks(&server).is_empty(),
        "no host receives a part of a rejected component"
    );
}

#[tokio::test]
async fn oversized_upload_is_rejected_before_100_continue() {
    let server = start().await;
    let head = "PUT /api/v1/classes/Large HTTP/1.1\r\nHost: localhost\r\nContent-Length: 68157440\r\n\
                Expect: 100-continue\r\nConnection: close\r\n\r\n";
    let response = server.raw(head.as_bytes()).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}

fn put_parts(server: &TestGateway, body: Vec<u8>) -> reqwest::RequestBuilder {
    server
        .put("/classes/New", body)
        .header(CONTENT_TYPE, "multipart/form-data; boundary=frontier")
}

#[tokio::test]
async fn multipart_body_may_have_its_parts_in_any_order() {
    let component = vec![b'\r'; (3 << 20) + 17]; // each byte could begin a boundary
    let manifest: &[u8] = b"[class]\nname = \"New\"\nreadonly = [\"value\"]\n";
    for parts in [
        [("component", &component[..]), ("manifest", manifest)],
        [("manifest", manifest), ("component", &component)],
    ] {
        let server = start().await;
        let response = json(put_parts(&server, multipart(&parts)), 201).await;
        assert_eq!(response["digest"], Digest::of(&component).to_string());
        assert_eq!(
            server.host.view().class("New").unwrap().settings.readonly,
            ["value"]
        );
        assert_eq!(chunks(&server).len(), 4);
    }
    let server = start().await;
    json(
        put_parts(&server, multipart(&[("component", &component)])),
        201,
    )
    .await;
    assert_eq!(
        server.host.view().class("New").unwrap().settings,
        settings()
    );
}

#[tokio::test]
async fn malformed_multipart_bodies_are_rejected() {
    let server = start().await;
    let bodies: [(Vec<u8>, u16, &str); 8] = [
        (Vec::new(), 400, "invalid"),
        (b"--frontier--\r\n".to_vec(), 400, "invalid"),
        (multipart(&[("manifest", b"")]), 400, "invalid"),
        (
            multipart(&[("component", b"x"), ("component", b"x")]),
            400,
            "invalid",
        ),
        (
            multipart(&[("component", b"x"), ("comment", b"x")]),
            400,
            "invalid",
        ),
        (
            multipart(&[
                ("component", b"x"),
                ("manifest", b"[class]\nname=\"Other\""),
            ]),
            400,
            "invalid",
        ),
        (multipart(&[("component", b"")]), 422, "invalid-component"),
        (
            multipart(&[("manifest", &vec![b'#'; 65 * 1024])]),
            413,
            "payload-too-large",
        ),
    ];
    for (body, status, code) in bodies {
        problem(put_parts(&server, body), status, code).await;
    }
    let mut truncated = multipart(&[("component", b"component")]);
    truncated.truncate(truncated.len() - 20);
    problem(put_parts(&server, truncated), 400, "invalid").await;
    let request = server
        .put("/classes/New", multipart(&[]))
        .header(CONTENT_TYPE, "multipart/form-data");
    problem(request, 400, "invalid").await;
    // a body without any boundary
    problem(put_parts(&server, vec![b'x'; 8 << 20]), 400, "invalid").await;
    assert!(chunks(&server).is_empty());
}

#[tokio::test]
async fn component_part_past_64_mib_is_rejected() {
    let server = start().await;
    let component = vec![b'w'; COMPONENT_BYTES_MAX + 1];
    json(
        put_parts(&server, multipart(&[("component", &component[1..])])),
        201,
    )
    .await;
    problem(
        put_parts(&server, multipart(&[("component", &component)])),
        413,
        "payload-too-large",
    )
    .await;
}

#[tokio::test]
async fn dry_run_lists_changes_and_deploys_nothing() {
    let server = start().await;
    let preview = json(
        server.deploy(
            "/classes/Counter?dry_run=true",
            b"component",
            "limits.cpu_ms = 777",
        ),
        200,
    )
    .await;
    let changes = preview["changes"].as_array().unwrap();
    let change = |name: &str| {
        changes
            .iter()
            .find(|change| change["name"] == name)
            .unwrap()
    };
    assert_eq!(change("limits.cpu_ms")["after"], "777");
    assert_eq!(change("method reset")["after"], serde_json::Value::Null);
    let seen = server.host.received.lock().unwrap();
    assert!(
        seen.iter().any(|op| matches!(op, Op::PreviewDeployment(_))),
        "{seen:?}"
    );
    assert!(
        !seen
            .iter()
            .any(|op| matches!(op, Op::Deploy(_) | Op::Audited(_))),
        "{seen:?}"
    );
}
