//! Calls of methods and functions over REST.

use oprc_types::id::Digest;
use oprc_types::manifest::Manifest;
use oprc_types::wire::PayloadForm;
use reqwest::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE};

use crate::fake_host::form;
use crate::test_gateway::{problem, start, text};

#[tokio::test]
async fn payload_is_forwarded_unchanged() {
    let server = start().await;
    let unusual = "{ \"by\" :\t5.0 }\n";
    let path = "/classes/Counter/objects/alice/invoke/echo";
    let response = server.post(path, unusual).send().await.unwrap();
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()[CONTENT_TYPE], "application/json");
    assert_eq!(
        response.headers()[CONTENT_LENGTH],
        unusual.len().to_string()
    );
    assert_eq!(response.headers()["oprc-version"], "7");
    assert_eq!(response.headers()["oprc-class-version"], "3");
    let id = response.headers()["oprc-invocation-id"]
        .to_str()
        .unwrap()
        .to_owned();
    assert_eq!(response.text().await.unwrap(), unusual);
    let invoke = &server.host.invocations()[0];
    assert_eq!(
        (&*invoke.class, invoke.object.as_deref(), &*invoke.method),
        ("Counter", Some("alice"), "echo")
    );
    assert_eq!(
        (invoke.form, invoke.result_form),
        (form(PayloadForm::Json), form(PayloadForm::Json))
    );
    assert_eq!(invoke.invocation, id.as_str());
}

#[tokio::test]
async fn body_of_plain_curl_is_json() {
    let server = start().await;
    let request = server.post("/classes/Counter/objects/alice/invoke/echo", "{\"by\": 5}");
    assert_eq!(
        text(
            request.header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
            200
        )
        .await,
        "{\"by\": 5}"
    );
    assert_eq!(server.host.invocations()[0].form, form(PayloadForm::Json));
}

#[tokio::test]
async fn raw_bytes_are_forwarded_in_both_directions() {
    let server = start().await;
    let bytes = vec![0, 255, 10, 13];
    let request = server.post("/classes/Counter/objects/alice/invoke/echo", bytes.clone());
    let request = request
        .header(CONTENT_TYPE, "application/octet-stream")
        .header(ACCEPT, "application/octet-stream");
    let response = request.send().await.unwrap();
    assert_eq!(response.headers()[CONTENT_TYPE], "application/octet-stream");
    assert_eq!(response.bytes().await.unwrap(), bytes);
    let invoke = &server.host.invocations()[0];
    assert_eq!(
        (invoke.form, invoke.result_form),
        (form(PayloadForm::Raw), form(PayloadForm::Raw))
    );
}

#[tokio::test]
async fn method_without_a_result_returns_204() {
    let server = start().await;
    let response = server
        .post("/classes/Counter/objects/alice/invoke/reset", "")
        .send()
        .await
        .unwrap();
    assert_eq!(response.status(), 204);
    assert!(response.headers().contains_key("oprc-invocation-id"));
    assert!(response.headers().get(CONTENT_TYPE).is_none());
}

#[tokio::test]
async fn function_call_has_no_object_version() {
    let server = start().await;
    let response = server
        .post("/classes/Counter/functions/echo", "[1]")
        .send()
        .await
        .unwrap();
    assert_eq!(response.status(), 200);
    assert!(response.headers().get("oprc-version").is_none());
    assert_eq!(server.host.invocations()[0].object, None);
}

#[tokio::test]
async fn body_can_name_the_method() {
    let server = start().await;
    let body = r#"{"class":"Counter","object":"alice","method":"echo","payload": {"by" : 5}}"#;
    assert_eq!(
        text(server.post("/invoke", body), 200).await,
        r#"{"by" : 5}"#
    );
    let body = r#"{"class":"Counter","method":"echo"}"#;
    assert_eq!(text(server.post("/invoke", body), 200).await, "");
    let invocations = server.host.invocations();
    assert_eq!(invocations[0].object.as_deref(), Some("alice"));
    assert_eq!(invocations[1].object, None);
    assert!(invocations[1].payload.is_empty());
    for invalid in [
        "",
        "[]",
        r#"{"class":"Counter"}"#,
        r#"{"class":"Counter","method":"1"}"#,
        r#"{"klass":"A"}"#,
    ] {
        problem(server.post("/invoke", invalid), 400, "invalid").await;
    }
    let body = r#"{"class":"Counter","object":"bob","method":"refuse"}"#;
    let error = problem(server.post("/invoke", body), 422, "function-error").await;
    assert_eq!(error["subject"], "Counter/bob.refuse");
}

#[tokio::test]
async fn idempotency_key_is_the_invocation_id() {
    let server = start().await;
    let path = "/classes/Counter/objects/alice/invoke/echo";
    let response = server
        .post(path, "1")
        .header("Idempotency-Key", "order-17")
        .send()
        .await
        .unwrap();
    assert_eq!(response.headers()["oprc-invocation-id"], "order-17");
    assert_eq!(server.host.invocations()[0].invocation, "order-17");
    problem(
        server.post(path, "1").header("Idempotency-Key", "a b"),
        400,
        "invalid",
    )
    .await;
    problem(
        server
            .post(path, "1")
            .header("Idempotency-Key", "k".repeat(257)),
        400,
        "invalid",
    )
    .await;
    assert_eq!(server.host.invocations().len(), 1);
}

#[tokio::test]
async fn guest_receives_trace_and_custom_headers() {
    let server = start().await;
    let request = server.post("/classes/Counter/objects/alice/invoke/echo", "1");
    let request = request.header(
        "traceparent",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    );
    text(
        request
            .header("X-Tenant", "blue")
            .header("Authorization", "Bearer secret"),
        200,
    )
    .await;
    let invoke = &server.host.invocations()[0];
    let names: Vec<_> = invoke
        .headers
        .iter()
        .map(|header| header.name.as_str())
        .collect();
    assert!(
        names.contains(&"traceparent") && names.contains(&"x-tenant"),
        "{names:?}"
    );
    assert!(!names.contains(&"authorization"), "{names:?}");
}

#[tokio::test]
async fn functions_error_is_returned_unchanged() {
    let server = start().await;
    let request = server.post("/classes/Counter/objects/alice/invoke/refuse", "");
    let error = problem(request, 422, "function-error").await;
    assert_eq!(error["error"], serde_json::json!({"insufficient": 5}));
    assert_eq!(
        (&error["operation"], &error["subject"]),
        (&"invoke".into(), &"Counter/alice.refuse".into())
    );
}

#[tokio::test]
async fn invalid_calls_are_rejected() {
    let server = start().await;
    let path = "/classes/Counter/objects/alice/invoke/echo";
    let request = server.post(path, "hello").header(CONTENT_TYPE, "text/html");
    let error = problem(request, 415, "invalid").await;
    assert!(error["hint"].as_str().unwrap().contains("application/json"));
    problem(server.post(&format!("{path}?typo=1"), "1"), 400, "invalid").await;
    problem(
        server.post("/classes/Counter/objects/%0A/invoke/echo", "1"),
        400,
        "invalid",
    )
    .await;
    let error = problem(
        server.post("/classes/Unknown/objects/alice/invoke/echo", "1"),
        404,
        "not-found",
    )
    .await;
    assert!(error["detail"].as_str().unwrap().contains("Unknown"));
    assert!(server.host.invocations().is_empty());
}

#[tokio::test]
async fn panic_is_an_internal_error() {
    let server = start().await;
    let failed = problem(
        server.post("/classes/Counter/objects/alice/invoke/panic", ""),
        500,
        "internal",
    )
    .await;
    assert_eq!(failed["outcome"], "unknown");
    text(
        server.post(
            "/classes/Counter/objects/alice/invoke/echo",
            "still serving",
        ),
        200,
    )
    .await;
}

#[tokio::test]
async fn host_gets_the_exported_name_of_a_method() {
    let server = start().await;
    for path in ["objects/alice/invoke/In_crement", "functions/INCREMENT"] {
        let request = server.post(&format!("/classes/Counter/{path}"), "[1]");
        request.send().await.unwrap();
    }
    let names: Vec<_> = server
        .host
        .invocations()
        .into_iter()
        .map(|it| it.method)
        .collect();
    assert_eq!(names, ["increment", "increment"]);
}

#[tokio::test]
async fn method_of_a_socket_is_denied_in_any_spelling() {
    let server = start().await;
    let manifest = Manifest::parse("[class.socket]\non_close = 'reset'").unwrap();
    server
        .host
        .put_class("Room", Digest::of(b"room"), manifest.settings);
    server.mesh.announce_catalog(server.host.view().into());
    for prefer in ["wait=1", "respond-async"] {
        let request = server.post("/classes/Room/objects/a/invoke/reSet", "[]");
        problem(request.header("Prefer", prefer), 403, "denied").await;
    }
}
