//! The clients of a class with every kind of type.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use every_type::{
    Card, EveryTypeClient, Items, Nested, OutcomesResult, PaintError, Person, Rights, Shape,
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

/// The class `order` with methods that have these schemas.
fn class_with(schemas: &[Value]) -> ClassInterface {
    let method = |schema| json!({ "name": "f", "schema": schema, "readonly": false });
    let methods: Vec<Value> = schemas.iter().map(method).collect();
    from_value(json!({ "class": "order", "version": 1, "methods": methods })).unwrap()
}

#[test]
fn external_function_takes_any_arguments() {
    let class = class_with(&[json!({ "name": "f", "untyped": true, "result": {} })]);
    assert!(typescript_client(&class).contains("f(...args: unknown[])"));
    assert!(python_client(&class).contains(r#"self._call("f", {**arguments}"#));
    assert!(rust_client(&class).contains("fn f(&self, arguments: impl Serialize)"));
}

#[test]
fn export_is_offered_only_as_what_its_class_declares() {
    let export = |name: &str, only: &str| {
        let schema = json!({ "name": name });
        json!({ "name": name, "only": only, "schema": schema, "readonly": false })
    };
    let methods = [export("add", "method"), export("top", "function")];
    let class = json!({ "class": "Meter", "version": 1, "methods": methods });
    let class = interface(&class.to_string());
    // Each text must come after the one before it.
    let python = [
        "class MeterFunctions:",
        "def top(",
        "class MeterClient:",
        "return MeterFunctions(",
        "class Meter:",
        "def add(",
    ];
    let rust = [
        "impl MeterFunctions {",
        "fn top(",
        "self.0.call_method(",
        "-> MeterFunctions {",
        "impl Meter {",
        "fn add(",
    ];
    let typescript = [
        "interface Meter {",
        " add(",
        "interface MeterFunctions {",
        " top(",
        "interface Classes {",
        "{ methods: Meter; functions: MeterFunctions }",
    ];
    for (code, texts) in [
        (python_client(&class), python),
        (rust_client(&class), rust),
        (typescript_client(&class), typescript),
    ] {
        let positions = texts.map(|text| code.find(text).expect(text));
        assert!(positions.is_sorted(), "{code}");
        for name in [" add(", " top("] {
            assert_eq!(code.matches(name).count(), 1, "{name} in {code}");
        }
    }
}

fn record(member: &str, schema: &Value) -> Value {
    json!({
        "type": "object", "properties": { member: schema },
        "required": [member], "additionalProperties": false,
    })
}

#[test]
fn methods_share_a_named_type_only_if_all_its_parts_are_equal() {
    let method = |name: &str, id: &str| {
        let line = record("id", &json!({ "$ref": "#/$defs/Id" }));
        let definitions = json!({ "Line": line, "Id": { "type": id } });
        json!({ "name": name, "result": { "$ref": "#/$defs/Line" }, "$defs": definitions })
    };
    let methods = [
        method("a", "string"),
        method("b", "number"),
        method("c", "string"),
    ];
    let code = typescript_client(&class_with(&methods));
    for expected in [
        "a(): Promise<Line>",
        "b(): Promise<Line2>",
        "c(): Promise<Line>",
        "type Id2 = number;",
    ] {
        assert!(code.contains(expected), "{expected:?} in {code}");
    }
}

#[test]
fn types_with_the_same_name_get_longer_names() {
    let number = json!({ "type": "number" });
    let method = |name: &str, schema: Value| {
        let param = json!({ "name": "order", "required": true, "schema": schema });
        json!({ "name": name, "params": [param] })
    };
    let code = typescript_client(&class_with(&[
        method("place", record("a", &number)),
        method("cancel", record("b", &number)),
        method("repeat", record("a", &number)),
        method("call-error", record("order", &record("c", &number))),
    ]));
    for expected in [
        "export interface Order {",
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
fn class_does_not_hide_a_type_that_the_module_uses() {
    for name in ["Array", "Date", "Promise", "Classes"] {
        let class = json!({ "class": name, "version": 1, "methods": [] });
        let code = typescript_client(&interface(&class.to_string()));
        assert!(
            code.contains(&format!("{name}: {{ methods: {name}_ }}")),
            "{code}"
        );
    }
}

#[test]
fn only_typescript_has_undefined_and_rest_parameters() {
    let texts = json!({ "type": "array", "format": "rest", "items": { "type": "string" } });
    let class = class_with(&[json!({
        "name": "first",
        "params": [{ "name": "texts", "required": true, "schema": texts }],
        "result": { "anyOf": [{ "type": "string" }, { "type": "null", "format": "undefined" }] },
    })]);
    for (code, expected) in [
        (typescript_client(&class), "first(...texts: Array<string>)"),
        (
            typescript_client(&class),
            "FirstResult = string | undefined;",
        ),
        (rust_client(&class), "Result<Option<String>"),
    ] {
        assert!(code.contains(expected), "{expected:?} in {code}");
    }
}

#[test]
fn type_of_a_later_release_stays_json() {
    let class = r#"{ "class": "A", "version": 1, "methods": [
        { "name": "f", "schema": { "name": "f", "result": { "type": "stream" } }, "readonly": false }] }"#;
    let code = |class: &str| rust_client(&serde_json::from_str(class).unwrap());
    assert_eq!(code(class), code(&class.replace(r#""type": "stream""#, "")));
}

#[test]
fn names_cannot_contain_code() {
    let is_accepted = |class: &str, method: &str| {
        let method = json!({ "name": method, "schema": { "name": "f" }, "readonly": false });
        let class = json!({ "class": class, "version": 1, "methods": [method] });
        from_value::<ClassInterface>(class).is_ok()
    };
    let attack = "a\");\nimport os; (\"";
    assert!(is_accepted("Stock", "room.get"));
    assert!(!is_accepted(attack, "get") && !is_accepted("Stock", attack));

    let schema = record(attack, &json!({ "const": attack, "description": attack }));
    let param = json!({ "name": attack, "schema": schema });
    let class = class_with(&[json!({ "name": attack, "params": [param] })]);
    for generate in [python_client, rust_client, typescript_client] {
        let code = generate(&class);
        assert!(
            !code.contains("\nimport os") && !code.contains("\"a\");"),
            "{code}"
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
    assert_json_form::<Vec<Option<Nested>>>(&json!([null, { "some": null }, { "some": 7 }]));
    assert_json_form::<Vec<Items>>(&json!([{ "ok": 1 }, { "err": "dark-green" }]));
    assert_json_form::<Vec<OutcomesResult>>(&json!([{ "ok": null }, { "err": "AP8=" }]));
    assert_json_form::<PaintError>(&json!({ "code": -1, "note": 0.5 }));
}

/// The clients in the other languages get these cards in `tests/clients` and `sdk/client/test`.
#[test]
fn rust_types_lose_nothing_of_declared_values() {
    for text in include_str!("expected/cards.jsonl").lines() {
        let card: Card = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&card).unwrap(), text);
    }
    let card: Card = serde_json::from_str(r#"{"dueAt":"","votes":{"b":1,"a":2}}"#).unwrap();
    assert_eq!(card.votes.unwrap().0, [("b".into(), 1), ("a".into(), 2)]);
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
async fn result_of_a_workflow_is_awaited_through_failed_attempts_and_again_after_a_pause() {
    let paused = r#"{ "id": "w", "state": "paused", "problem": { "code": "trap" } }"#;
    let retried = r#"{ "id": "w", "state": "pending", "problem": { "code": "trap" } }"#;
    let (client, _) = serve(vec![
        (StatusCode::ACCEPTED, r#"{ "id": "w", "state": "pending" }"#),
        (StatusCode::OK, retried),
        (StatusCode::OK, paused),
        UNAVAILABLE,
        (
            StatusCode::OK,
            r#"{ "id": "w", "state": "done", "result": 7 }"#,
        ),
    ])
    .await;
    let workflow = client.object("alice").ship().await.unwrap();
    assert_eq!(workflow.result().await.unwrap_err().code, "paused");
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
async fn only_the_error_of_the_method_ends_the_doubt_about_an_earlier_attempt() {
    for (problem, is_unknown) in [
        (r#"{ "code": "unauthenticated" }"#, true),
        (r#"{ "code": "function-error" }"#, false),
    ] {
        let (client, _) = serve(vec![UNAVAILABLE, (StatusCode::BAD_REQUEST, problem)]).await;
        let error = client.object("alice").reset().await.unwrap_err();
        assert_eq!(error.may_have_taken_effect, is_unknown, "{error:?}");
    }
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
    let method = json!({ "name": "f", "doc": doc, "schema": { "name": "f", "result": {} }, "readonly": false });
    let class = json!({ "class": "A", "doc": doc, "version": 1, "methods": [method] });
    let class = interface(&class.to_string());
    for (code, comment, result) in [
        (python_client(&class), r#"a */ \"\"\" \\"#, "f(self) -> Any"),
        (
            typescript_client(&class),
            r#"a *\/ """ \"#,
            "f(): Promise<unknown>",
        ),
        (
            rust_client(&class),
            r#"a */ """ \"#,
            "f(&self) -> Result<serde_json::Value",
        ),
    ] {
        assert_eq!(code.matches(comment).count(), 2, "{code}");
        assert!(code.contains(result), "{code}");
    }
}
