//! Triggers: a change sends one message to the target in the manifest, in the same commit or not at
//! all.

use oprc_tests::{Class, Object, Server, embedded, eventually, guests, unique};
use oprc_types::error::Code;
use serde_json::json;

embedded!(
    changes_of_fields_fire_triggers,
    whole_objects_trigger_for_each_field,
    deletion_that_waits_for_a_workflow_fires_triggers,
    methods_fire_triggers,
    trigger_can_call_a_function,
    loops_are_cut,
    triggers_are_checked_at_deploy,
    target_in_another_class_is_checked_at_deploy,
    message_says_that_large_values_are_omitted,
    triggers_count_towards_the_message_limit
);

fn trigger(on: &str, subject: &str, to: &str) -> String {
    format!("[[class.trigger]]\non = [{on}]\n{subject}\nvalues = true\ncall = {{ {to} }}\n")
}

/// Deploys the class that receives triggers. Also returns its log object, and the trigger target
/// for a manifest.
async fn audit(server: &Server) -> (Class, Object, String) {
    let class = Class::deploy(server, "Audit", guests::mailer(), "").await;
    let to = format!(
        "class = \"{}\", object = \"log\", method = \"record\"",
        class.name
    );
    let log = class.object("log");
    (class, log, to)
}

/// Waits until the log has `count` entries, and returns them.
async fn wait_for_notes(log: &Object, count: usize) -> Vec<String> {
    eventually(&format!("{count} events are recorded"), || async {
        let reply = log.get().await;
        if reply.status != 200 {
            return (count == 0).then(Vec::new);
        }
        let fields = reply.json()["fields"].take();
        let events = fields
            .as_object()
            .unwrap()
            .iter()
            .filter(|(key, _)| key.starts_with("event/"));
        let lines: Vec<String> = events
            .map(|(_, line)| line["$text"].as_str().unwrap().to_owned())
            .collect();
        assert!(lines.len() <= count, "{lines:?}");
        (lines.len() == count).then_some(lines)
    })
    .await
}

/// The workflow deletes its own object, so the deletion follows its last turn.
async fn deletion_that_waits_for_a_workflow_fires_triggers(server: Server) {
    let (_audit, log, to) = audit(&server).await;
    let on_delete = trigger("\"delete\"", "field = \"n\"", &to);
    let manifest = format!("workflows = [\"run\"]\n{on_delete}");
    let class = Class::deploy(&server, "Ending", guests::prober(), &manifest).await;
    let object = class.object("o");
    object.patch(&json!({ "n": 1 })).send().await.ok();

    let clear = json!([[{ "clear": true }]]);
    object.invoke("run", clear).await.expect(202);
    assert_eq!(wait_for_notes(&log, 1).await, ["o delete n v0 1 - -"]);
    object.get().await.expect(404);
}

async fn changes_of_fields_fire_triggers(server: Server) {
    let (_audit, log, to) = audit(&server).await;
    let manifest = trigger("\"create\", \"update\", \"delete\"", "field = \"n\"", &to);
    let class = Class::deploy(&server, "Told", guests::mailer(), &manifest).await;
    let object = class.object("o");
    object.invoke("bump", json!({})).await.expect(204);
    object.invoke("bump", json!({})).await.expect(204);
    // external writes fire triggers as well
    object
        .patch(&json!({ "n": 7, "other": 1 }))
        .send()
        .await
        .ok();
    object.field("DELETE", "n").send().await.ok();
    object
        .field("PUT", "other")
        .body("text/plain", "x")
        .send()
        .await
        .ok();
    object
        .patch(&json!({ "n": { "$delete": true } }))
        .send()
        .await
        .ok(); // it is not there: no event
    object
        .field("PUT", "n")
        .body("text/plain", "8")
        .send()
        .await
        .ok();
    let lines = wait_for_notes(&log, 5).await;
    assert_eq!(
        lines,
        [
            "o create n v1 - 1 -",
            "o update n v2 1 2 -",
            "o update n v3 2 7 -",
            "o delete n v4 7 - -",
            "o create n v6 - 8 -",
        ]
    );
}

async fn whole_objects_trigger_for_each_field(server: Server) {
    let (_audit, log, to) = audit(&server).await;
    let manifest = trigger("\"create\", \"update\", \"delete\"", "field = \"x/*\"", &to);
    let class = Class::deploy(&server, "Told", guests::mailer(), &manifest).await;
    let object = class.object("o");
    object
        .put(&json!({ "x/a": 1, "x/b": 2, "y": 3 }))
        .send()
        .await
        .ok();
    object.put(&json!({ "x/b": 4, "x/c": 5 })).send().await.ok();
    object.delete().send().await.ok();
    let lines = wait_for_notes(&log, 7).await;
    assert_eq!(
        lines,
        [
            "o create x/a v1 - 1 -",
            "o create x/b v1 - 2 -",
            "o delete x/a v2 1 - -",
            "o update x/b v2 2 4 -",
            "o create x/c v2 - 5 -",
            "o delete x/b v0 4 - -",
            "o delete x/c v0 5 - -",
        ]
    );
}

async fn methods_fire_triggers(server: Server) {
    let (_audit, log, to) = audit(&server).await;
    let on_stubborn = trigger("\"complete\", \"error\"", "method = \"stubborn\"", &to);
    let class = Class::deploy(&server, "Told", guests::mailer(), &on_stubborn).await;
    let object = class.object("o");
    object
        .invoke("stubborn", json!({ "n": 1 }))
        .await
        .problem(Code::FunctionError);
    object.get().await.problem(Code::NotFound); // nothing was written, and yet it is told
    wait_for_notes(&log, 1).await;
    object.put(&json!({ "ok": true })).send().await.ok();
    object
        .invoke("stubborn", json!({ "n": 1 }))
        .await
        .expect(204);
    object.invoke("bump", json!({})).await.expect(204);
    // a call that is rejected does not count as a failure of the method
    object
        .invoke("stubborn", json!({ "m": 1 }))
        .await
        .problem(Code::Invalid);
    let lines = wait_for_notes(&log, 2).await;
    assert_eq!(
        lines,
        [
            "o error stubborn v0 - - \"not yet\"",
            "o complete stubborn v2 - - -"
        ]
    );
    // a method that writes nothing has an event, but does not change the object's version
    let on_cancel = trigger("\"complete\"", "method = \"cancel\"", &to);
    class.redeploy(guests::mailer(), &on_cancel).await.ok();
    let version = object.version().await;
    object
        .invoke("cancel", json!({ "key": "k" }))
        .await
        .expect(200);
    let lines = wait_for_notes(&log, 3).await;
    assert_eq!(lines[2], format!("o complete cancel v{version} - false -"));
    assert_eq!(object.version().await, version);
}

async fn trigger_can_call_a_function(server: Server) {
    let class = Class::deploy(&server, "Told", guests::kv(), "").await;
    let shout = Class::deploy(&server, "Shout", guests::mailer(), "").await;
    // without an object, the target runs as a function; it fails because it uses fields, and leaves
    // a dead letter
    let to = format!("class = \"{}\", method = \"record\"", shout.name);
    let manifest = trigger("\"create\"", "field = \"a\"", &to) + "[class.messages]\nattempts = 1";
    class.redeploy(guests::kv(), &manifest).await.ok();
    shout
        .redeploy(guests::mailer(), "[class.messages]\nattempts = 1")
        .await
        .ok();
    class.object("o").put(&json!({ "a": 1 })).send().await.ok();
    let letters = eventually("the function was called", || async {
        let path = format!("{}/work?state=dead-letter", shout.path());
        let page = shout.http.get(path).send().await.expect(200).json();
        page["items"]
            .as_array()
            .filter(|items| !items.is_empty())
            .cloned()
    })
    .await;
    assert_eq!(
        (letters[0]["object"].is_null(), &letters[0]["triggered"]),
        (true, &json!(true))
    );
    assert!(
        letters[0]["problem"]["detail"]
            .as_str()
            .unwrap()
            .contains("no object is bound"),
        "{letters:?}"
    );
}

/// A change that triggers itself would loop forever without a limit.
async fn loops_are_cut(server: Server) {
    let class = Class::deploy(&server, "Loop", guests::mailer(), "").await;
    let to = format!(
        "class = \"{}\", object = \"$id\", method = \"record\"",
        class.name
    );
    let manifest = format!(
        "[class.limits]\ncall_depth = 5\n{}",
        trigger("\"create\", \"update\"", "field = \"count\"", &to)
    );
    class.redeploy(guests::mailer(), &manifest).await.ok();
    let object = class.object("o");
    object.invoke("note", json!({ "n": 1 })).await.expect(204);
    let letter = eventually("the loop is cut", || async {
        let path = format!("{}/work?state=dead-letter", class.path());
        let page = class.http.get(path).send().await.expect(200).json();
        page["items"]
            .as_array()
            .filter(|items| !items.is_empty())
            .map(|items| items[0].clone())
    })
    .await;
    let detail = letter["problem"]["detail"].as_str().unwrap();
    assert!(
        detail.contains("6 triggers led to this message") && detail.contains("call_depth = 5"),
        "{detail}"
    );
    assert_eq!(object.version().await, 6, "the call and five that followed");
}

async fn triggers_are_checked_at_deploy(server: Server) {
    let class = Class::deploy(&server, "Told", guests::mailer(), "").await;
    let own = |method: &str| {
        format!(
            "class = \"{}\", object = \"o\", method = \"{method}\"",
            class.name
        )
    };
    for (manifest, why) in [
        (
            trigger("\"changed\"", "field = \"n\"", &own("record")),
            "changed",
        ),
        (
            trigger("\"create\"", "method = \"note\"", &own("record")),
            "field",
        ),
        (
            trigger("\"error\"", "method = \"absent\"", &own("record")),
            "absent",
        ),
        (
            trigger("\"create\"", "field = \"n\"", &own("absent")),
            "absent",
        ),
        (
            trigger(
                "\"create\"",
                "field = \"n\"",
                "class = \"9\", method = \"m\"",
            ),
            "class name",
        ),
        (
            format!(
                "readonly = [\"count\"]\n{}",
                trigger("\"complete\"", "method = \"count\"", &own("record"))
            ),
            "only reads",
        ),
    ] {
        let reply = class.redeploy(guests::mailer(), &manifest).await;
        assert!([400, 422].contains(&reply.status), "{manifest}: {reply:?}");
        assert!(
            reply.json()["detail"].as_str().unwrap().contains(why),
            "{why}: {reply:?}"
        );
    }
}

async fn target_in_another_class_is_checked_at_deploy(server: Server) {
    let (audit, _log, _to) = audit(&server).await;
    let class = Class::deploy(&server, "Told", guests::mailer(), "").await;
    let deploy = async |target: &str, method: &str| {
        let to = format!("class = {target:?}, object = \"$id\", method = {method:?}");
        let manifest = trigger("\"create\"", "field = \"a\"", &to);
        class.redeploy_carefully(guests::mailer(), &manifest).await
    };

    let misspelt = audit.name.replace("Audit", "Audti");
    let refusal = deploy(&misspelt, "record")
        .await
        .problem(Code::InvalidComponent);
    assert!(
        refusal["detail"].to_string().contains(&misspelt),
        "{refusal}"
    );
    for (method, reason) in [
        ("recrod", "has no method `recrod`"),
        ("note", "expected u32"),
    ] {
        let refusal = deploy(&audit.name, method).await.problem(Code::Conflict);
        assert!(refusal["detail"].to_string().contains(reason), "{refusal}");
    }
    let deployed = deploy(&audit.name, "record").await.expect(201).json();
    assert!(deployed["warnings"][0].is_null(), "{deployed}");

    // The class of another project can come later. Its own deployment checks the method.
    let later = Class {
        http: server.http(),
        name: unique("LaterLedger"),
    };
    let deployed = deploy(&later.name, "recrod").await.expect(201).json();
    assert!(
        deployed["warnings"].to_string().contains(&later.name),
        "{deployed}"
    );
    let deployed = later.redeploy_carefully(guests::mailer(), "").await.json();
    assert!(
        deployed["warnings"].to_string().contains("`recrod`"),
        "{deployed}"
    );
}

async fn message_says_that_large_values_are_omitted(server: Server) {
    // A generic handler takes any member. It lacks the method, so a dead letter shows the message.
    let generic = Class::deploy(&server, "Generic", guests::kv(), "messages.attempts = 1").await;
    let to_generic = format!(
        "class = {:?}, object = \"o\", method = \"absent\"",
        generic.name
    );
    let (_audit, log, to_audit) = audit(&server).await;
    let manifest = [to_generic, to_audit].map(|to| trigger("\"create\"", "field = \"a\"", &to));
    let class = Class::deploy(&server, "Told", guests::mailer(), &manifest.concat()).await;

    let large = json!({ "a": "x".repeat(600 * 1024) });
    class.object("o").put(&large).send().await.ok();
    let letter = eventually("the handler has got the message", || async {
        generic.work("state=dead-letter").await.pop()
    })
    .await;
    let change = &letter["payload"][0];
    assert!(
        change["omitted"] == true && change["new"].is_null(),
        "{change}"
    );
    // The record of WIT has no such member, and still gets its message.
    assert_eq!(wait_for_notes(&log, 1).await, ["o create a v1 - - -"]);
}

async fn triggers_count_towards_the_message_limit(server: Server) {
    let (_audit, log, to) = audit(&server).await;
    let manifest = format!(
        "[class.limits]\nmessages_max = 3\n{}",
        trigger("\"create\", \"delete\"", "field = \"*\"", &to)
    );
    let class = Class::deploy(&server, "Told", guests::mailer(), &manifest).await;
    let object = class.object("o");
    object
        .put(&json!({ "a": 1, "b": 2, "c": 3 }))
        .send()
        .await
        .ok();
    object
        .patch(&json!({ "d": 1, "e": 2, "f": 3, "g": 4 }))
        .send()
        .await
        .problem(Code::WriteLimit);
    object.patch(&json!({ "d": 1 })).send().await.ok();
    object.delete().send().await.problem(Code::WriteLimit);
    assert_eq!(wait_for_notes(&log, 4).await.len(), 4);
    assert_eq!(object.version().await, 2);
}
