//! A message that its receiver would reject fails its sender, which then commits nothing.

use oprc_tests::{Class, Server, embedded, guests};
use oprc_types::error::Code;
use serde_json::json;

use super::messages::{counts_to, deploy};

embedded!(
    wrong_method_or_arguments_fail_the_sender,
    method_must_be_able_to_run_as_the_message_asks,
    message_is_checked_against_the_version_that_serves_its_receiver,
    tasks_and_replies_are_checked
);

async fn wrong_method_or_arguments_fail_the_sender(server: Server) {
    let class = deploy(&server, "").await;
    let other = deploy(&server, "limits.payload_kib = 1").await;
    let sender = class.object("s");
    let post = async |method: &str, payload: &str, delay: u64| {
        let message = json!([other.name, "r", method, payload, delay]);
        sender.invoke("post", message).await
    };

    for (method, payload, reason) in [
        ("noet", "[1]", "has no method `noet`"),
        ("note", r#"["1"]"#, "n: expected u32"),
        ("note", "[]", "n: missing"),
        ("note", r#"{"n": 1, "m": 2}"#, "m: unknown parameter"),
        ("note", "no JSON", "a raw body"),
        ("record", r#"[{"action": "Create"}]"#, "event.action"),
    ] {
        for delay in [0, 3_600_000] {
            let problem = post(method, payload, delay).await.problem(Code::Invalid);
            let detail = problem["detail"].as_str().unwrap();
            let subject = format!("the message to {}/r.{method}", other.name);
            assert!(
                detail.contains(&subject) && detail.contains(reason),
                "{detail}"
            );
        }
    }
    let large = format!("[1{}]", " ".repeat(1024));
    post("note", &large, 0).await.problem(Code::PayloadTooLarge);
    sender.get().await.problem(Code::NotFound);
    assert_eq!(json!(class.work("object=s").await), json!([]));

    // All spellings that a call may use pass.
    post("NOTE", r#"{"N": 1}"#, 0).await.expect(204);
    counts_to(&other.object("r"), 1).await;
}

async fn method_must_be_able_to_run_as_the_message_asks(server: Server) {
    let manifest = "tasks = ['shout']\nworkflows = ['note']\natomic = ['stubborn']";
    let class = deploy(&server, manifest).await;
    let sender = class.object("s");
    for (function, payload, reason) in [
        ("shout", r#"["a"]"#, "is a task"),
        ("note", "[1]", "is a workflow"),
        ("stubborn", "[1]", "is atomic"),
    ] {
        let message = json!([class.name, function, payload]);
        let refused = sender.invoke("send-to-function", message).await;
        let detail = refused.problem(Code::Invalid)["detail"].to_string();
        assert!(detail.contains(reason), "{detail}");
    }
}

async fn message_is_checked_against_the_version_that_serves_its_receiver(server: Server) {
    let class = deploy(&server, "").await;
    let other = deploy(&server, "").await;
    other.canary(guests::counter(), "", 50).await.expect(201);
    for id in (0..20).map(|number| number.to_string()) {
        let message = json!([other.name, id, "note", "[1]", 3_600_000]);
        let status = if other.is_canary(&id, 50) { 400 } else { 204 };
        class
            .object("s")
            .invoke("post", message)
            .await
            .expect(status);
    }
}

async fn tasks_and_replies_are_checked(server: Server) {
    let act = async |class: &Class, words: &str| {
        let refused = class.object("r").invoke("act", json!([words])).await;
        refused.problem(Code::Invalid)["detail"].to_string()
    };
    // The arguments of this task have an escape that JSON lacks.
    let class = Class::deploy(&server, "Room", guests::private_room(), "tasks = ['speak']").await;
    let detail = act(&class, "post start:\u{1}").await;
    assert!(
        detail.contains("the task `speak` would be rejected"),
        "{detail}"
    );

    let manifest = "tasks = ['heard']";
    let class = Class::deploy(&server, "Room", guests::private_room(), manifest).await;
    let detail = act(&class, "post request:other").await;
    assert!(
        detail.contains("the reply to `heard` would be rejected"),
        "{detail}"
    );
    class.object("r").get().await.problem(Code::NotFound);
}
