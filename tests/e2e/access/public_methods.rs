//! Other teams, and clients with only the scope `call`, can call only the public methods and
//! functions of a class. Their failed asynchronous calls are not retried.

use oprc_tests::{Class, Http, HttpOrigin, Kind, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::json;

use crate::access::authorization::{closed, key};
use crate::access::tenant_isolation::team_key;
use crate::durable::object_locks::dead_letter;
use crate::guest_http::outgoing::request;
use crate::messaging::async_invocations::{accepted, decided, later};
use crate::objects::queries::{built, index};

const PUBLIC: &str =
    "readonly = ['generation']\nallow.methods = ['value']\nallow.functions = ['generation']";

async fn client_cannot_run_half_of_a_method_as_a_function(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let (_, user) = key(&root, &["call".into()]).await;
    let class = Class::deploy(
        &root,
        "Prize",
        guests::caller(),
        "allow.methods = ['relay']",
    )
    .await;
    let pay =
        json!({ "class": class.name, "id": "wallet", "method": "add", "payload": r#"{"by": 1}"# });
    for preference in ["wait=1", "respond-async"] {
        let call = class.through(&user).function("relay").json(&pay);
        let reply = call.header("prefer", preference).send().await;
        reply.problem(Code::Denied);
    }
    class.object("wallet").get().await.problem(Code::NotFound);
    let object = class.through(&user).object("o");
    object.invoke("relay", pay).await.expect(200);
}

async fn manifest_limits_clients_with_only_the_scope_call(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Account", guests::prober(), PUBLIC).await;
    for (scope, status) in [("call", 403), ("write", 200)] {
        let class = class.through(&key(&root, &[scope.into()]).await.1);
        let object = class.object("o");
        object.method("value").send().await.expect(200);
        class.function("generation").send().await.expect(200);
        object
            .invoke("add", json!({ "by": 1 }))
            .await
            .expect(status);
        class.function("touch").send().await.expect(status);
    }
    let description = root.get(class.path()).send().await.json();
    assert_eq!(description["public_methods"], json!(["value"]));
    assert_eq!(description["public_functions"], json!(["generation"]));
    let misspelled = class.redeploy(guests::prober(), "allow.methods = ['vlaue']");
    misspelled.await.problem(Code::InvalidComponent);
}

async fn nothing_is_public_without_a_mark(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Account", guests::prober(), "").await;
    let object = class
        .through(&key(&root, &["call".into()]).await.1)
        .object("o");
    let denied = object.invoke("add", json!([1])).await.problem(Code::Denied);
    assert!(
        denied["hint"].to_string().contains("mark add as public"),
        "{denied}"
    );
}

async fn description_causes_no_queries_with_only_the_scope_call(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Task", guests::prober(), &index("by-due", &["due"])).await;
    built(&class).await;
    for (scope, state) in [("call", None), ("read", Some("ready"))] {
        let (_, client) = key(&root, &[scope.into()]).await;
        let description = client.get(class.path()).send().await.json();
        assert_eq!(description["indexes"][0]["state"].as_str(), state);
    }
}

async fn manifest_limits_the_code_of_other_teams(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let blue = team_key(&root, "Blue", &[]).await;
    let class = Class::deploy(&blue, "Blue", guests::prober(), PUBLIC).await;
    let name = &class.name;
    for (team, is_outside) in [("Red", true), ("Blue", false)] {
        let http = team_key(&root, team, &["call:Blue*"]).await;
        let caller = Class::deploy(&http, team, guests::caller(), "").await;
        let mailer = Class::deploy(&http, team, guests::mailer(), "").await;
        for (method, function, is_denied) in [
            ("value", "generation", false),
            ("touch", "touch", is_outside),
        ] {
            let mut call = json!({ "class": name, "id": "o", "method": method, "payload": "" });
            let answer = caller.object("o").invoke("ask", call.clone()).await;
            assert_eq!(answer.expect(200).json() == "denied", is_denied);
            call["delay"] = json!(0);
            let to_function = json!({ "class": name, "function": function, "payload": "" });
            for (sender, arguments) in [("post", call), ("send-to-function", to_function)] {
                let sent = mailer.object("o").invoke(sender, arguments).await;
                sent.expect(if is_denied { 403 } else { 204 });
            }
        }
    }
}

async fn waiting_message_does_not_reach_a_method_that_is_no_longer_public(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let plugin = team_key(&root, "ShopPlugin", &["call"]).await;
    let mailer = Class::deploy(&plugin, "ShopPlugin", guests::mailer(), "").await;
    // The second owner can deploy the sender, but the sender's owner cannot deploy the receiver.
    for owner in [&root, &team_key(&root, "Shop", &[]).await] {
        let class = Class::deploy(
            owner,
            "ShopAccount",
            guests::prober(),
            "allow.methods = ['add']",
        )
        .await;
        assert_waiting_message_is_denied(&root, &mailer, &class).await;
    }
}

async fn assert_waiting_message_is_denied(root: &Http, mailer: &Class, class: &Class) {
    let read_only = format!("{}/read-only", class.path());
    root.put(&read_only).send().await.expect(204);
    let post = json!({ "class": class.name, "id": "o", "method": "add", "payload": r#"{"by": 1}"#, "delay": 0 });
    mailer.object("o").invoke("post", post).await.expect(204);
    class.redeploy(guests::prober(), PUBLIC).await.expect(201);
    root.delete(&read_only).send().await.expect(204);
    eventually("the message is a dead letter", || async {
        let letters = root.get(format!("{}/work?state=dead-letter", class.path()));
        letters.send().await.json()["items"].get(0).map(drop)
    })
    .await;
    class.object("o").get().await.problem(Code::NotFound);
}

async fn waiting_call_does_not_reach_a_method_that_is_no_longer_public(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = "allow = { methods = ['add'], functions = ['touch'] }";
    let class = Class::deploy(&root, "Account", guests::prober(), manifest).await;
    let user = class.through(&key(&root, &["call".into()]).await.1);
    let read_only = format!("{}/read-only", class.path());
    root.put(&read_only).send().await.expect(204);
    let add = user.object("o").method("add").json(&json!({ "by": 1 }));
    let mut waiting = Vec::new();
    for call in [add, user.function("touch")] {
        waiting.push(accepted(&later(call).send().await));
    }
    class.redeploy(guests::prober(), PUBLIC).await.expect(201);
    root.delete(&read_only).send().await.expect(204);
    for id in &waiting {
        let outcome = decided(&user, id).await;
        assert_eq!(outcome["problem"]["code"], "denied", "{outcome}");
    }
    class.object("o").get().await.problem(Code::NotFound);
}

async fn failure_of_an_asynchronous_call_leaves_no_dead_letter(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = "allow = { methods = ['explode'], functions = ['peek'] }\nmessages.attempts = 2";
    let class = Class::deploy(&root, "Account", guests::prober(), manifest).await;
    for (scope, dead_letters) in [("call", 0), ("write", 2)] {
        let class = class.through(&key(&root, &[scope.into()]).await.1);
        let read = class.function("peek").json(&json!(["Absent", "o", "key"]));
        for (call, code) in [
            (class.object("o").method("explode"), "trap"),
            (read, "not-found"),
        ] {
            let outcome = decided(&class, &accepted(&later(call).send().await)).await;
            assert_eq!(outcome["problem"]["code"], code, "{outcome}");
        }
        let letters = root.get(format!("{}/work?state=dead-letter", class.path()));
        let letters = letters.send().await.json();
        assert_eq!(letters["items"].as_array().unwrap().len(), dead_letters);
    }
}

async fn asynchronous_call_of_an_unknown_method_is_not_retried(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = "allow.methods = ['absent']\nmessages.attempts = 2";
    let class = Class::deploy(&root, "Generic", guests::kv(), manifest).await;
    let class = class.through(&key(&root, &["call".into()]).await.1);
    let call = later(class.object("o").method("absent"));
    let outcome = decided(&class, &accepted(&call.send().await)).await;
    assert_eq!(outcome["problem"]["code"], "not-found", "{outcome}");
    let letters = root.get(format!("{}/work?state=dead-letter", class.path()));
    assert_eq!(letters.send().await.json()["items"], json!([]));
}

async fn asynchronous_call_that_times_out_in_a_request_has_an_outcome(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let origin = HttpOrigin::new().await;
    let manifest = format!(
        "limits.wall_ms = 1000\nallow.methods = ['fetch-and-count']\nallow.http = [{:?}]",
        origin.url()
    );
    let class = Class::deploy(&root, "Web", guests::web(), &manifest).await;
    let class = class.through(&key(&root, &["call".into()]).await.1);
    let arguments = request("GET", origin.url() + "/slow");
    let call = later(class.object("o").method("fetch-and-count").json(&arguments));
    let outcome = decided(&class, &accepted(&call.send().await)).await;
    assert_eq!(outcome["problem"]["code"], "wall-limit", "{outcome}");
}

async fn asynchronous_call_with_too_many_nested_calls_has_an_outcome(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let (_, user) = key(&root, &["call".into()]).await;
    let slow = Class::deploy(&root, "Slow", guests::prober(), "readonly = ['peek-twice']").await;
    let pause = json!([slow.name, "o", "key", 300]).to_string();
    let arguments = json!([slow.name, vec!["o"; 5_000], "peek-twice", pause]);
    for setting in ["atomic", "readonly"] {
        let manifest = format!(
            "{setting} = ['peek-many']\nallow.methods = ['peek-many']\nlimits.wall_ms = 1000"
        );
        let class = Class::deploy(&root, "Batch", guests::caller(), &manifest).await;
        let class = class.through(&user);
        let call = later(class.object("o").method("peek-many").json(&arguments));
        let outcome = decided(&class, &accepted(&call.send().await)).await;
        assert_eq!(outcome["state"], "failed", "{outcome}");
    }
}

async fn released_asynchronous_call_leaves_a_dead_letter(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = "allow.methods = ['ask-and-linger']\nlimits.wall_ms = 1000";
    let class = Class::deploy(&root, "Slow", guests::caller(), manifest).await;
    let user = class.through(&key(&root, &["call".into()]).await.1);
    let arguments = json!([class.name, "called", "add", "[1]", 60_000]);
    let call = later(user.object("o").method("ask-and-linger").json(&arguments));
    let outcome = decided(&user, &accepted(&call.send().await)).await;
    assert_eq!(outcome["problem"]["code"], "wall-limit", "{outcome}");
    let letter = dead_letter(&class).await;
    assert_eq!(letter["effects"]["items"][0]["state"], "done", "{letter}");
}

embedded!(
    nothing_is_public_without_a_mark,
    released_asynchronous_call_leaves_a_dead_letter,
    asynchronous_call_with_too_many_nested_calls_has_an_outcome,
    asynchronous_call_that_times_out_in_a_request_has_an_outcome,
    asynchronous_call_of_an_unknown_method_is_not_retried,
    failure_of_an_asynchronous_call_leaves_no_dead_letter,
    client_cannot_run_half_of_a_method_as_a_function,
    manifest_limits_clients_with_only_the_scope_call,
    description_causes_no_queries_with_only_the_scope_call,
    manifest_limits_the_code_of_other_teams,
    waiting_call_does_not_reach_a_method_that_is_no_longer_public,
    waiting_message_does_not_reach_a_method_that_is_no_longer_public
);
