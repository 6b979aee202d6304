//! The clients of a class with every kind of type.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use every_type::{
    Bytes, EveryTypeClient, Items, Nested, PaintError, Person, Rights, Shape, WitResult,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json, to_value};
use tokio::net::TcpListener;

use super::{ClassInterface, python_client, rust_client, typescript_client};

/// The expected client in Rust, which is compiled here.
#[allow(clippy::all, clippy::pedantic, unreachable_pub, reason = "the code is written for other projects")]
#[path = "expected/every_type.rs"]
#[rustfmt::skip]
mod every_type;

fn interface(description: &str) -> ClassInterface {
    serde_json::from_str(description).unwrap()
}

/// Compares the text with a file in `expected`. As for snapshots, `INSTA_UPDATE=always` accepts a
/// changed text.
fn assert_expected(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("src/client_code/expected")
        .join(name);
    if std::env::var_os("INSTA_UPDATE").is_some_and(|value| value == "always") {
        return fs::write(path, text).unwrap();
    }
    let expected = fs::read_to_string(path).unwrap();
    for (index, (line, expected)) in text.lines().zip(expected.lines()).enumerate() {
        assert_eq!(line, expected, "line {} of {name}", index + 1);
    }
    assert_eq!(text.len(), expected.len(), "{name} has all lines");
}

#[test]
fn clients_have_all_types_and_methods() {
    let interface = interface(include_str!("expected/every_type.json"));
    assert_expected("every_type.py", &python_client(&interface));
    assert_expected("every_type.ts", &typescript_client(&interface));
    assert_expected("every_type.rs", &rust_client(&interface));
}

#[test]
fn types_with_the_same_name_get_longer_names() {
    let record = |field: &str| format!("record {{ {field}: u8 }}");
    let method = |name: &str, ty: String| json!({ "name": name, "params": [{ "name": "order", "type": ty }], "result": null, "readonly": false });
    let methods = json!([
        method("place", record("a")),
        method("cancel", record("b")),
        method("repeat", record("a")),
        method("call-error", record("order").replace("u8", &record("c"))),
    ]);
    let class = json!({ "class": "order", "version": 1, "methods": methods });
    let code = typescript_client(&interface(&class.to_string()));
    for expected in [
        "export class Order {",
        "export interface PlaceOrder {\n  a: number;",
        "export interface CancelOrder {\n  b: number;",
        "repeat(order: PlaceOrder)",
        "export interface OrderOrder {\n  c: number;",
        "export interface CallErrorOrder {\n  order: OrderOrder;",
    ] {
        assert!(code.contains(expected), "{expected:?} in {code}");
    }
}

#[test]
fn class_does_not_hide_a_global_object() {
    for name in ["Math", "Date", "Object", "JSON"] {
        let class = json!({ "class": name, "version": 1, "methods": [] });
        let code = typescript_client(&interface(&class.to_string()));
        assert!(!code.contains(&format!("export class {name} ")), "{code}");
        assert!(
            code.to_lowercase()
                .contains(&format!("export class {name}client ").to_lowercase()),
            "{code}"
        );
    }
}

#[test]
fn unknown_type_is_rejected() {
    let class = r#"{ "class": "A", "version": 1, "methods": [
        { "name": "f", "params": [], "result": "list<stream>", "readonly": false }] }"#;
    let error = serde_json::from_str::<ClassInterface>(class)
        .unwrap_err()
        .to_string();
    assert!(error.contains("stream>"), "{error}");
}

#[test]
fn names_cannot_contain_code() {
    let description = |class: &str, method: &str, param: &str| {
        let params = json!([{ "name": param, "type": "u8" }]);
        let method = json!({ "name": method, "params": params, "result": null, "readonly": false });
        json!({ "class": class, "version": 1, "methods": [method] }).to_string()
    };
    let is_accepted =
        |description: String| serde_json::from_str::<ClassInterface>(&description).is_ok();
    assert!(is_accepted(description("Stock", "room.get", "item-id")));
    let code = "a\"); import os; (\"";
    for (class, method, param) in [
        (code, "get", "id"),
        ("Stock", code, "id"),
        ("Stock", "get", code),
        ("Stock", "get", ""),
    ] {
        assert!(
            !is_accepted(description(class, method, param)),
            "{class} {method} {param}"
        );
    }
}

/// Reads a value from the JSON that the gateway writes, and writes it again.
#[track_caller]
fn assert_json_form<T: Serialize + DeserializeOwned>(form: &Value) {
    let value: T = from_value(form.clone()).unwrap();
    assert_eq!(to_value(value).unwrap(), *form);
}

/// The forms are those of the test `wit_types::both_ways` against a server.
#[test]
fn rust_types_have_the_json_forms_of_the_gateway() {
    let home = json!({ "x": 1, "y": -2 });
    assert_json_form::<Vec<Person>>(&json!([
        { "first-name": "Ada", "age": 36, "home": home, "picture": "AP8=", "tags": ["a", ""] },
        { "first-name": "", "age": null, "home": home, "picture": "", "tags": [] },
    ]));
    let shapes = json!(["nothing", { "circle": 1.5 }, { "polygon": [home] }, { "label": null }, { "label": "x" }]);
    assert_json_form::<Vec<Shape>>(&shapes);
    assert_json_form::<Vec<Rights>>(&json!(["read", "run-as-other"]));
    assert_json_form::<Vec<Option<Nested<Option<u32>>>>>(
        &json!([null, { "some": null }, { "some": 7 }]),
    );
    assert_json_form::<Vec<WitResult<u8, Items>>>(&json!([{ "ok": 1 }, { "err": "dark-green" }]));
    assert_json_form::<(WitResult<(), ()>, WitResult<(), Bytes>)>(
        &json!([{ "ok": null }, { "err": "AP8=" }]),
    );
    assert_json_form::<PaintError>(&json!({ "code": -1, "note": 0.5 }));
}

/// Starts a server that sends these responses, one after the other. Returns a client of it, and the
/// idempotency keys that the server receives.
async fn serve(
    responses: Vec<(StatusCode, &'static str)>,
) -> (EveryTypeClient, Arc<Mutex<Vec<String>>>) {
    let keys = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&keys);
    let handler = move |headers: HeaderMap| {
        let mut keys = received.lock().unwrap();
        let response = responses[keys.len()];
        keys.push(headers["idempotency-key"].to_str().unwrap().to_owned());
        async move { response }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    crate::crypto_provider::install();
    let client = EveryTypeClient::new(&format!("http://{}", listener.local_addr().unwrap()));
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
    (
        client.with_http(reqwest::Client::builder().no_proxy().build().unwrap()),
        keys,
    )
}

const UNAVAILABLE: (StatusCode, &str) = (
    StatusCode::SERVICE_UNAVAILABLE,
    r#"{ "code": "unavailable", "detail": "restart", "outcome": "unknown" }"#,
);

#[test]
fn debug_output_omits_the_api_key() {
    crate::crypto_provider::install();
    let client = EveryTypeClient::new("http://127.0.0.1:1").with_api_key("oprc_secret");
    let text = format!("{:?}", client.object("alice"));
    assert!(
        text.contains("127.0.0.1") && !text.contains("oprc_secret"),
        "{text}"
    );
}

#[tokio::test]
async fn client_passes_over_a_dead_server_and_stays_with_the_leader() {
    let mut urls = vec!["http://127.0.0.1:1".to_owned()];
    for (header, result) in [("oprc-leader", "1"), ("x-other", "2")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        urls.push(format!("http://{}", listener.local_addr().unwrap()));
        let handler = move || async move { ([(header, "elsewhere")], result) };
        tokio::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
    }
    crate::crypto_provider::install();
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let client = EveryTypeClient::new(&urls.join(",")).with_http(http);
    for server in [1, 2, 2] {
        assert_eq!(client.object("alice").add(0).await.unwrap(), server);
    }
}

#[tokio::test]
async fn retries_have_the_same_idempotency_key() {
    let (client, keys) = serve(vec![
        UNAVAILABLE,
        (StatusCode::OK, "-5"),
        (StatusCode::NO_CONTENT, ""),
    ])
    .await;
    assert_eq!(client.object("alice").add(5).await.unwrap(), -5);
    client.object("alice").reset().await.unwrap();
    let keys = keys.lock().unwrap();
    assert!(
        keys.len() == 3 && keys[0] == keys[1] && keys[1] != keys[2],
        "{keys:?}"
    );
}

#[tokio::test]
async fn result_of_a_workflow_is_awaited_through_failed_attempts() {
    let retried = r#"{ "id": "w", "state": "pending", "problem": { "code": "trap" } }"#;
    let (client, _) = serve(vec![
        (StatusCode::ACCEPTED, r#"{ "id": "w", "state": "pending" }"#),
        (StatusCode::OK, retried),
        UNAVAILABLE,
        (
            StatusCode::OK,
            r#"{ "id": "w", "state": "done", "result": 7 }"#,
        ),
    ])
    .await;
    let workflow = client.object("alice").ship().await.unwrap();
    assert_eq!(workflow.result().await.unwrap(), 7);
}

#[tokio::test]
async fn function_that_may_have_run_is_not_repeated() {
    let (client, keys) = serve(vec![UNAVAILABLE]).await;
    let error = client.functions().reset().await.unwrap_err();
    assert!(
        error.may_have_taken_effect && error.code == "unavailable",
        "{error:?}"
    );
    assert_eq!(keys.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn error_of_the_method_has_its_type() {
    let problem = r#"{ "code": "function-error", "detail": "no paint", "error": { "code": 7, "note": 0.5 } }"#;
    let (client, _) = serve(vec![(StatusCode::UNPROCESSABLE_ENTITY, problem)]).await;
    let error = client
        .object("a")
        .paint(Shape::Nothing, vec![Rights::Read])
        .await
        .unwrap_err();
    assert!(!error.may_have_taken_effect);
    assert_eq!(
        error.method_error(),
        Some(PaintError { code: 7, note: 0.5 })
    );
}

#[test]
fn documentation_cannot_end_its_comment_and_json_has_any_type() {
    let doc = "a\n*/ \"\"\" \\";
    let method = json!({ "name": "f", "doc": doc, "params": [], "result": "record { json-text: string }", "readonly": false });
    let class = json!({ "class": "A", "doc": doc, "version": 1, "methods": [method] });
    let class = interface(&class.to_string());
    for (code, comment, result) in [
        (
            python_client(&class),
            r#". a */ \"\"\" \\"#,
            "f(self) -> Any",
        ),
        (
            typescript_client(&class),
            r#". a *\/ """ \"#,
            "f(): Promise<unknown>",
        ),
        (
            rust_client(&class),
            r#". a */ """ \"#,
            "f(&self) -> Result<serde_json::Value",
        ),
    ] {
        assert_eq!(code.matches(comment).count(), 2, "{code}");
        assert!(code.contains(result), "{code}");
    }
}
