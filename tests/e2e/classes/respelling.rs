//! A deployment may spell a method differently, such as after a port from TypeScript to Python.

use bytes::Bytes;
use oprc_tests::{Class, Server, embedded, eventually};
use oprc_types::error::Code;
use serde_json::json;

embedded!(
    waiting_call_and_its_key_survive_a_new_spelling,
    canary_cannot_change_a_spelling
);

/// A class with the method `name`, whose code is `body`.
fn component(name: &str, body: &str) -> Bytes {
    let schema = json!({ "name": name, "params": [], "result": { "type": "integer" } });
    let section = json!({ "Any": { "methods": { "add-card": { "schema": schema } } } }).to_string();
    let text = format!(
        r#"(component
            (core module $code (func (export "run") (result i64) {body}))
            (core instance $code (instantiate $code))
            (func (export "add-card") (result s64) (canon lift (core func $code "run")))
            (@custom "oprc:classes" {section:?}))"#
    );
    wat::parse_str(text).unwrap().into()
}

async fn waiting_call_and_its_key_survive_a_new_spelling(server: Server) {
    let class = Class::deploy(&server, "Cards", component("addCard", "unreachable"), "").await;
    let submit = || {
        let call = class.object("o").method("addCard");
        let call = call.header("prefer", "respond-async");
        call.header("idempotency-key", "k").send()
    };
    let accepted = submit().await.expect(202).json();

    let corrected = component("add_card", "i64.const 7");
    class.redeploy_carefully(corrected, "").await.expect(201);
    let finished = eventually("the call has run", || async {
        let state = submit().await.expect(202).json();
        (state["state"] == "done").then_some(state)
    })
    .await;
    assert_eq!(finished["id"], accepted["id"]);
    assert_eq!(finished["result"], 7);
}

async fn canary_cannot_change_a_spelling(server: Server) {
    let class = Class::deploy(&server, "Cards", component("addCard", "i64.const 1"), "").await;
    let respelled = component("add_card", "i64.const 2");
    let refusal = class
        .canary(respelled, "", 10)
        .await
        .problem(Code::Conflict);
    assert!(
        refusal["detail"].to_string().contains("as add_card"),
        "{refusal}"
    );

    let same = component("addCard", "i64.const 2");
    class.canary(same, "", 10).await.expect(201);
}
