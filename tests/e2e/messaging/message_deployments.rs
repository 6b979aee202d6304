//! Each way to other code checks the waiting timers and messages first.

use bytes::Bytes;
use oprc_tests::{Class, Server, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::json;

use super::messages::deploy;
use crate::classes::accepted_changes::offered;

embedded!(
    rollback_is_refused_while_a_timer_needs_the_newer_version,
    rollback_accepts_the_failing_messages_of_one_method_by_name,
    forced_deployment_and_promotion_need_a_consent_to_fail_messages,
    deployment_keeps_the_method_that_a_reply_or_a_trigger_needs
);

const HOUR_MS: u64 = 3_600_000;

/// A class with the method `close`, whose parameters are `params` in WIT and `core` in core Wasm.
fn meter(params: &str, core: &str) -> Bytes {
    let text = format!(
        r#"(component
            (core module $code (func (export "run") (param {core})))
            (core instance $code (instantiate $code))
            (func (export "close") {params} (canon lift (core func $code "run"))))"#
    );
    wat::parse_str(text).unwrap().into()
}

fn first_meter() -> Bytes {
    meter(r#"(param "period" u32)"#, "i32")
}

fn second_meter() -> Bytes {
    let params = r#"(param "period" u32) (param "due" (option u64))"#;
    meter(params, "i32 i32 i64")
}

async fn rollback_is_refused_while_a_timer_needs_the_newer_version(server: Server) {
    let mailer = deploy(&server, "").await;
    let class = Class::deploy(&server, "Meter", first_meter(), "").await;
    class
        .redeploy_carefully(second_meter(), "")
        .await
        .expect(201);
    // The timers are in the partitions of their senders. The first version takes the last one.
    for (sender, payload) in [("a", "[1, 5]"), ("b", "[2, 5]"), ("c", "[3]")] {
        let timer = json!([class.name, "acme", "close", payload, HOUR_MS, "period"]);
        mailer
            .object(sender)
            .invoke("post", timer)
            .await
            .expect(204);
    }

    let refusal = class
        .roll_back(None)
        .await
        .problem(Code::Conflict)
        .to_string();
    for words in [
        "2 waiting timers or messages for `close`",
        &mailer.name,
        "--fail-messages",
    ] {
        assert!(refusal.contains(words), "{refusal}");
    }
    for sender in ["a", "b"] {
        mailer
            .object(sender)
            .invoke("cancel", json!(["period"]))
            .await
            .expect(200);
    }
    class.roll_back(None).await.expect(201);
}

async fn rollback_accepts_the_failing_messages_of_one_method_by_name(server: Server) {
    let mailer = deploy(&server, "").await;
    let class = Class::deploy(&server, "Meter", first_meter(), "").await;
    class.redeploy(guests::counter(), "").await.expect(201);
    let sender = mailer.object("a");
    for (method, payload) in [("increment", "[1]"), ("value", "[]")] {
        let timer = json!([class.name, "acme", method, payload, HOUR_MS, method]);
        sender.invoke("post", timer).await.expect(204);
    }

    let mut command = vec!["class", "rollback", &class.name];
    let names = ["increment", "value"].map(|it| format!("{}.{it}:failing-messages", class.name));
    for (index, name) in names.iter().enumerate() {
        let refusal = server.cli(&command).await.fails(1);
        assert_eq!(offered(&refusal), names[index..]);
        command.extend(["--accept", name]);
    }
    let accepted = server.cli(&command).await;
    let warnings = accepted.err.matches("would be rejected").count();
    assert_eq!(warnings, 2, "{}", accepted.err);
    accepted.ok();
}

async fn forced_deployment_and_promotion_need_a_consent_to_fail_messages(server: Server) {
    let class = deploy(&server, "").await;
    let id = (0..).map(|number| format!("r{number}"));
    let id = id.take(1_000).find(|id| !class.is_canary(id, 1)).unwrap();
    let message = json!([class.name, id, "stubborn", "[1]", 0]);
    class.object("s").invoke("post", message).await.expect(204);
    eventually("the message waits for its next attempt", || async {
        class.work("state=retrying").await.pop()
    })
    .await;

    let refused = class.redeploy_with("force=true", first_meter(), "").await;
    let detail = refused.problem(Code::Conflict)["detail"].to_string();
    assert!(detail.contains("has no method `stubborn`"), "{detail}");
    let plan = class
        .redeploy_with("force=true&dry_run=true", first_meter(), "")
        .await;
    assert!(plan.json().to_string().contains("`stubborn`"), "{plan:?}");

    // The canary does not serve the receiver, until it is promoted.
    class.canary(first_meter(), "", 1).await.expect(201);
    class.promote().await.problem(Code::Conflict);
    server
        .cli(&["class", "promote", &class.name, "--fail-messages"])
        .await
        .ok();

    // A message that fails already is no reason against a deployment.
    class.redeploy(guests::counter(), "").await.expect(201);
    class.redeploy(guests::mailer(), "").await.expect(201);
    let query = "force=true&fail_messages=true";
    let accepted = class
        .redeploy_with(query, first_meter(), "")
        .await
        .expect(201);
    let warnings = accepted.json()["warnings"].to_string();
    assert!(
        warnings.contains("1 waiting timer or message"),
        "{warnings}"
    );
}

async fn deployment_keeps_the_method_that_a_reply_or_a_trigger_needs(server: Server) {
    let rooms = Class::deploy(&server, "Room", guests::private_room(), "").await;
    let quarantine = format!("{}/quarantine/post", rooms.path());
    rooms.http.put(&quarantine).send().await.expect(204);
    rooms
        .object("r")
        .invoke("act", json!(["request:other"]))
        .await
        .ok();
    let refused = rooms
        .redeploy(guests::private_room(), "tasks = ['heard']")
        .await;
    let detail = refused.problem(Code::Conflict)["detail"].to_string();
    assert!(detail.contains("/r waits for"), "{detail}");

    let audit = Class::deploy(&server, "Audit", first_meter(), "").await;
    audit.redeploy(guests::mailer(), "").await.expect(201);
    let call = format!(
        "{{ class = '{}', object = 'log', method = 'record' }}",
        audit.name
    );
    let trigger = format!("trigger = [{{ on = ['create'], field = 'a', call = {call} }}]");
    let order = deploy(&server, &trigger).await;
    let detail = audit.roll_back(None).await.problem(Code::Conflict)["detail"].to_string();
    assert!(
        detail.contains(&format!("trigger 1 of {}", order.name)),
        "{detail}"
    );
}
