//! Operators list and cancel tasks and workflows, and see the steps of a workflow. Callers start
//! workflows, but no tasks.

use std::net::TcpListener;

use oprc_tests::grpc::{Grpc, call, pb};
use oprc_tests::openapi::Document;
use oprc_tests::protocols::{Protocol, ProtocolCall, Protocols};
use oprc_tests::{Class, Kind, Object, Server, both, embedded, eventually, saga};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::messaging::call_listings::{columns, list, wait_for_items};
use crate::streams::web_sockets::Socket;

both!(jobs_are_shown_and_cancelled);
embedded!(callers_start_workflows_and_no_tasks);

const DAY_MS: u64 = 86_400_000;

/// Deploys the class Saga with one attempt for each message. A task with the returned URL waits as
/// long as the listener lives.
pub(crate) async fn deploy(server: &Server) -> (Class, String, TcpListener) {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let allow = format!("[class.allow]\nhttp = [{url:?}]\nnetworks = [\"127.0.0.0/8\"]");
    let class = saga::deploy(server, &format!("{allow}\n[class.messages]\nattempts = 1")).await;
    (class, url, silent)
}

/// Waits until the first workflow of an object has this state at this step, and returns its path.
pub(super) async fn workflow_at(object: &Object, state: &str, step: &str) -> String {
    let path = format!("{}/work", object.class.path());
    let filter = format!("kind=workflow&object={}", object.id);
    eventually(
        &format!("{path} has one that is {state} at {step}"),
        || async {
            let job = object.class.work(&filter).await.into_iter().next()?;
            let found = format!("{path}/{}", job["id"].as_str()?);
            (job["state"] == state && job["step"] == step).then_some(found)
        },
    )
    .await
}

async fn jobs_are_shown_and_cancelled(server: Server) {
    let (class, url, _silent) = deploy(&server).await;
    waiting_workflow_shows_its_steps_and_compensates(&server, &class).await;
    tasks_are_listed_in_pages_and_cancelled(&server, &class, &url).await;
    paused_workflow_is_ended_by_force_and_purged(&server, &class).await;
    let audit = server.cli(&["cluster", "audit"]).await.ok();
    assert!(
        audit.contains("cancel-work") && audit.contains("purge-work"),
        "{audit}"
    );
}

async fn waiting_workflow_shows_its_steps_and_compensates(server: &Server, class: &Class) {
    let http = &class.http;
    let object = class.object("order");
    let location = saga::start(&object, "checkout", json!(["stock", "ok", DAY_MS])).await;
    saga::call(&object, "notify", json!(["early", "x".repeat(300)])).await;
    let path = workflow_at(&object, "waiting", "shipped").await;
    let reply = http.get(&path).send().await.expect(200);
    Document::read(http, "/openapi.json").await.expect(&reply);
    let shown = reply.json();
    let steps = shown["steps"].as_array().unwrap();
    let expected = json!([
        ["open", "step", "done"],
        ["reserve", "call", "done"],
        ["charge", "task", "done"],
        ["shipped", "signal", "waiting"],
    ]);
    assert_eq!(columns(steps, &["name", "kind", "state"]), expected);
    assert_eq!(steps[1]["target"], format!("{}/stock.note", class.name));
    assert_eq!(shown["due_at_ms"], steps[3]["due_at_ms"].as_u64().unwrap());
    assert_eq!(
        shown["signals"][0]["payload"],
        format!("\"{} ...", "x".repeat(199))
    );
    let all = class.work("object=order&kind=workflow&kind=call").await;
    assert_eq!(
        columns(&all, &["kind", "state"]),
        json!([["workflow", "waiting"]])
    );

    let address = format!("{}/order", class.name);
    let text = server.cli(&["work", "show", &address]).await.ok();
    for part in ["done: \"reserve\"", "waiting, due in", "early"] {
        assert!(text.contains(part), "{text}");
    }
    server.cli(&["work", "cancel", &address]).await.ok();
    assert_eq!(
        saga::outcome(class, &location).await["result"],
        "undone:cancelled"
    );
    let again = http.post(format!("{path}/cancel")).send().await;
    assert_eq!(again.problem(Code::Conflict)["hint"], "you can purge it");

    // It has ended, and is listed only on request.
    assert_eq!(class.work("kind=workflow").await, [] as [Value; 0]);
    assert_eq!(class.work("state=done").await[0]["id"], shown["id"]);
    let ended = http.get(&path).send().await.expect(200).json();
    assert_eq!(ended["steps"][3]["state"], "cancelled");
}

async fn tasks_are_listed_in_pages_and_cancelled(server: &Server, class: &Class, url: &str) {
    let http = &class.http;
    let path = format!("{}/work?kind=task", class.path());
    let chat = class.object("chat");
    let order = class.object("slow");
    saga::call(&chat, "begin", json!([url])).await;
    let location = saga::start(&order, "checkout", json!(["stock", url, DAY_MS])).await;
    let tasks = eventually("both tasks run", || async {
        let tasks = list(http, &path, 1).await;
        (columns(&tasks, &["state"]) == json!([["running"], ["running"]])).then_some(tasks)
    });
    for task in tasks.await {
        let address = format!("{}/{}", class.name, task["object"].as_str().unwrap());
        let key = task["id"].as_str().unwrap();
        let table = server
            .cli(&["work", "ls", "--kind=task", &address])
            .await
            .ok();
        assert!(table.contains(key) && table.lines().count() == 2, "{table}");
        server.cli(&["work", "cancel", &address, key]).await.ok();
    }
    assert_eq!(saga::notes(&chat, 1).await, json!(["job:cancelled"]));
    assert_eq!(
        saga::outcome(class, &location).await["result"],
        "undone:cancelled"
    );

    // By force, the task of a workflow ends too, and nothing is compensated.
    let order = class.object("forced");
    let location = saga::start(&order, "checkout", json!(["stock", url, DAY_MS])).await;
    let workflow = workflow_at(&order, "waiting", "charge").await;
    http.post(format!("{workflow}/cancel?force=true"))
        .send()
        .await
        .expect(204);
    assert_eq!(
        saga::outcome(class, &location).await["problem"]["code"],
        "conflict"
    );
    assert_eq!(saga::notes(&order, 0).await, json!([]));
    wait_for_items(http, &path, 0).await;
}

async fn paused_workflow_is_ended_by_force_and_purged(server: &Server, class: &Class) {
    let http = &class.http;
    let object = class.object("buggy");
    let location = saga::start(&object, "wrong", json!(["bug"])).await;
    let path = workflow_at(&object, "paused", "a").await;
    assert_eq!(class.work("state=dead-letter").await, [] as [Value; 0]);
    let shown = http.get(&path).send().await.json();
    assert_eq!(shown["verbs"], json!(["retry", "cancel"]));
    assert_eq!(shown["due_at_ms"], Value::Null);
    let table = server.cli(&["work", "ls", &class.name]).await.ok();
    assert!(
        table.contains("paused") && table.contains("trap: "),
        "{table}"
    );
    let purged = server.cli(&["work", "purge", &class.name]).await;
    assert_eq!(
        purged.ok(),
        "deleted 0 items
"
    );
    let address = format!("{}/buggy", class.name);
    server
        .cli(&["work", "cancel", &address, "--force"])
        .await
        .ok();
    assert_eq!(
        saga::outcome(class, &location).await["problem"]["code"],
        "conflict"
    );
    let purge = ["work", "purge", &address, shown["id"].as_str().unwrap()];
    assert_eq!(server.cli(&purge).await.ok(), "deleted 1 item\n");
    http.get(&path).send().await.problem(Code::NotFound);
}

async fn callers_start_workflows_and_no_tasks(kind: Kind) {
    let server = Server::prepare(kind);
    server.accept_zenoh_queries();
    server.launch().await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = saga::deploy(&server, "").await;
    let http = &class.http;
    let object = class.object("o");
    let arguments = json!(["stock", "ok", DAY_MS]);
    let address = format!("{}/o", class.name);
    let id = server
        .cli(&["invoke", &address, "Checkout", &arguments.to_string()])
        .await
        .ok();
    workflow_at(&object, "waiting", "shipped").await;

    // The compensation waits for the method in quarantine.
    let quarantine = format!("{}/quarantine/note", class.path());
    http.put(&quarantine).send().await.expect(204);
    let cancelled = server.cli(&["work", "cancel", "--call", id.trim()]).await;
    assert!(
        cancelled.err.contains("tasks continue"),
        "{}",
        cancelled.err
    );
    assert_eq!(cancelled.ok(), "running\n");
    http.delete(&quarantine).send().await.expect(204);
    let ended = server
        .cli(&["work", "show", "--call", id.trim(), "--wait", "1m"])
        .await;
    assert_eq!(ended.ok(), "done\n\"undone:cancelled\"\n");

    for call in [object.method("work"), class.function("relay")] {
        let call = call.json(&json!(["ok"])).header("prefer", "respond-async");
        call.send().await.problem(Code::Invalid);
    }
    let description = server.cli(&["class", "describe", &class.name]).await.ok();
    for line in ["\nworkflow    relay(", "\ntask        work("] {
        assert!(description.contains(line), "{description}");
    }
    let document = http
        .get(format!("{}/openapi.json", class.path()))
        .send()
        .await
        .json();
    let responses =
        |rest: &str| &document["paths"][format!("{}/{rest}", class.path())]["post"]["responses"];
    let of_workflow = responses("objects/{id}/invoke/relay");
    assert!(of_workflow["202"].is_object() && of_workflow["200"].is_null());
    for absent in [
        "functions/relay",
        "functions/work",
        "objects/{id}/invoke/work",
    ] {
        assert_eq!(*responses(absent), Value::Null, "{absent}");
    }
    other_protocols_start_workflows_only_asynchronously(&server, &class).await;
}

async fn other_protocols_start_workflows_only_asynchronously(server: &Server, class: &Class) {
    let arguments = json!(["stock"]);
    let synchronous = ProtocolCall {
        class: class.name.clone(),
        object: Some("p".into()),
        call: Some(("relay".into(), arguments.clone())),
        key: None,
        timeout_ms: None,
        raw: false,
    };
    let protocols = Protocols::of(server, None).await;
    let mut socket = Socket::open(&class.http).await;
    let message = json!({ "class": class.name, "object": "over-socket", "method": "relay", "payload": arguments });
    socket.send(&json!({ "id": "a", "call": message })).await;
    let started = socket.next().await;
    assert!(started["invocation"]["id"].is_string(), "{started}");
    workflow_at(&class.object("over-socket"), "waiting", "s1").await;

    for (protocol, explanation) in [
        (Protocol::Grpc, "`relay` is a workflow"),
        (Protocol::Mesh, "use the key oprc/api/CLASS/async/"),
    ] {
        let refusal = protocols
            .ask(protocol, &synchronous)
            .await
            .answer
            .unwrap_err();
        assert!(refusal.to_string().contains(explanation), "{refusal}");
    }
    let call = Some(call(class, Some("p"), "relay", &arguments));
    let mut invocations = Grpc::to(server).await.invocations;
    invocations
        .submit(pb::SubmitRequest { call })
        .await
        .unwrap();
    workflow_at(&class.object("p"), "waiting", "s1").await;
}
