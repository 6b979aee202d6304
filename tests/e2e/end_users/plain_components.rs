//! The rules for users hold for each form of a component, and follow its declarations.

use bytes::Bytes;
use oprc_tests::{Class, Kind, embedded};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::fixture::App;

embedded!(
    async_functions_and_generic_handlers_are_authorized,
    declarations_close_methods_and_classes
);

/// An `authorize` that admits the users whose ids have three bytes.
const RULE: &str = r#"
    (core module $code
        (memory (export "memory") 1)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 64)
        (func (export "authorize") (param i32 i32 i32 i32 i32 i32 i32) (result i32)
            (i32.eq (local.get 2) (i32.const 3)))
        (func (export "zero") (result i32) i32.const 0)
        (func (export "invoke") (param i32 i32 i32 i32) (result i32) i32.const 0))
    (core instance $code (instantiate $code))
    (alias core export $code "memory" (core memory $memory))
    (alias core export $code "realloc" (core func $realloc))
    (type $identity (record (field "id" string) (field "claims" string)))
    (func $authorize (param "user" (option $identity)) (param "method" string) (result bool)
        (canon lift (core func $code "authorize") (memory $memory) (realloc $realloc)))
    (instance $rule (export "identity" (type $identity)) (export "authorize" (func $authorize)))
    (export "oprc:odgm/authorization@0.1.2" (instance $rule))"#;

const TYPED: &str = r#"
    (func (export "get") (result u32) (canon lift (core func $code "zero")))
    (func (export "tidy") (result u32) (canon lift (core func $code "zero")))"#;

const ASYNC: &str = r#"
    (type $get (func async (result u32)))
    (func (export "get") (type $get) (canon lift (core func $code "zero")))"#;

/// Returns no bytes for each method.
const GENERIC: &str = r#"
    (type $error (variant (case "unknown-method") (case "failed" string)))
    (func $invoke (param "method" string) (param "payload" (list u8))
        (result (result (list u8) (error $error)))
        (canon lift (core func $code "invoke") (memory $memory) (realloc $realloc)))
    (instance $handler (export "error" (type $error)) (export "invoke" (func $invoke)))
    (export "oprc:odgm/handler@0.1.2" (instance $handler))"#;

fn component(methods: &str, declaration: &Value) -> Bytes {
    let section = json!({ "Any": declaration }).to_string();
    let text = format!(r#"(component {RULE} {methods} (@custom "oprc:classes" {section:?}))"#);
    wat::parse_str(text).unwrap().into()
}

async fn async_functions_and_generic_handlers_are_authorized(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let declaration = json!({ "methods": { "get": { "public": "method" } } });
    for methods in [ASYNC, GENERIC] {
        let class = Class::deploy(&app.root, "Plain", component(methods, &declaration), "").await;
        for (user, method, status) in [
            ("ann", "get", 200),
            ("mallory", "get", 403),
            ("ann", "tidy", 403),
            ("ann", "oprc.connect", 403),
        ] {
            let object = class.through(&app.user(user)).object("o");
            object.method(method).send().await.expect(status);
        }
    }
}

async fn declarations_close_methods_and_classes(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let methods = json!({ "get": { "public": "method" }, "tidy": { "private": true } });
    let code = component(TYPED, &json!({ "authorize": false, "methods": methods }));
    let class = Class::deploy(&app.root, "Plain", code, "").await;

    let object = class.through(&app.user("ann")).object("o");
    let denied = object.method("get").send().await.problem(Code::Denied);
    assert!(
        denied["hint"].to_string().contains("add `authorize`"),
        "{denied}"
    );

    // Not even an administrator calls or sees a private method.
    for call in [class.object("o").method("Tidy"), class.function("tidy")] {
        call.send().await.problem(Code::Denied);
    }
    for document in ["", "/openapi.json"] {
        let reply = app.root.get(class.path() + document).send().await;
        let text = reply.expect(200).json().to_string();
        assert!(!text.contains("tidy"), "{text}");
    }
}
