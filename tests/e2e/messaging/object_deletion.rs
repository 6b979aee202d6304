//! An object is deleted only after its workflows have ended, and does not come back.

use oprc_tests::{Class, Events, Kind, Object, Server, embedded, eventually, guests, run, saga};
use serde_json::{Value, json};

embedded!(
    paused_workflow_is_named_and_keeps_its_object,
    guest_deletes_an_object_without_fields_and_recreates_none
);

/// Waits until the object has one workflow with this value of a member, and returns its id.
async fn workflow_with(object: &Object, member: &str, value: &str) -> Value {
    let filter = format!("kind=workflow&object={}", object.id);
    eventually(&format!("a workflow has the {member} {value}"), || async {
        let mut workflow = object.class.work(&filter).await.pop()?;
        (workflow[member] == value).then(|| workflow["id"].take())
    })
    .await
}

/// Waits until the object is absent, and has no work and no timeline left.
async fn deleted(object: &Object) {
    let unfinished = format!("object={}", object.id);
    let ended = format!("{unfinished}&kind=workflow&state=done&state=cancelled");
    eventually("the work of the object is gone", || async {
        let class = &object.class;
        (class.work(&unfinished).await.is_empty() && class.work(&ended).await.is_empty())
            .then_some(())
    })
    .await;
    object.get().await.expect(404);
}

#[test]
fn deletion_waits_for_the_compensation_and_survives_a_crash() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = saga::deploy(&server, "").await;
        let order = class.object("order");
        let call = saga::start(&order, "checkout", json!(["stock", "ok", 86_400_000])).await;
        let id = workflow_with(&order, "step", "shipped").await;

        // The compensation waits for the method in quarantine.
        let quarantine = format!("{}/quarantine/note", class.path());
        class.http.put(&quarantine).send().await.expect(204);
        for _ in 0..2 {
            let accepted = order.delete().send().await.expect(202).json();
            assert_eq!(accepted["workflows"], json!([id]));
        }
        workflow_with(&order, "step", "release").await;
        only_reads_and_signals_are_accepted(&server, &order).await;

        server.kill_host();
        server.launch().await;
        saga::send(|| class.http.delete(&quarantine)).await;
        assert_eq!(
            saga::outcome(&class, &call).await["result"],
            "undone:cancelled"
        );
        deleted(&order).await;
        let notes = saga::notes(&class.object("stock"), 2).await;
        assert_eq!(notes, json!(["reserve", "release"]));

        // The compensation has written to the old object, and only this write creates a new one.
        order.patch(&json!({ "count": 7 })).send().await.expect(201);
        let path = format!("/classes/{}/objects/order/events?since=oldest", class.name);
        let mut events = Events::watch(&class.http, &path, None).await;
        let mut actions = Vec::new();
        while actions.len() < 4 {
            let action = events.event().await["action"].take();
            actions.extend(Some(action).filter(|action| action != "none"));
        }
        assert_eq!(actions, ["create", "update", "delete", "create"]);
        order.delete().send().await.expect(204);
    });
}

async fn only_reads_and_signals_are_accepted(server: &Server, order: &Object) {
    assert_eq!(saga::call(order, "total", json!([])).await.json(), 1);
    saga::call(order, "notify", json!(["other", "go"])).await;
    order.patch(&json!({ "count": 7 })).send().await.expect(409);
    order.invoke("begin", json!(["ok"])).await.expect(409);
    order.invoke("relay", json!(["stock"])).await.expect(409);

    let class = &order.class;
    let sender = Class::deploy(server, "Sender", guests::mailer(), "").await;
    let start = json!({
        "class": class.name, "id": order.id, "method": "relay", "payload": "[\"stock\"]", "delay": 0,
    });
    sender.object("a").invoke("post", start).await.expect(204);
    let letter = eventually("the new workflow is refused", || async {
        class.work("state=dead-letter").await.pop()
    })
    .await;
    assert_eq!(letter["problem"]["code"], "conflict");
    let purge = format!("{}/work/purge?state=dead-letter", class.path());
    class.http.post(&purge).send().await.ok();
}

/// The workflow has written no field, so the object has nothing else.
async fn paused_workflow_is_named_and_keeps_its_object(server: Server) {
    let class = saga::deploy(&server, "[class.messages]\nattempts = 1").await;
    let order = class.object("order");
    saga::start(&order, "wrong", json!(["twice"])).await;
    let address = format!("{}/order", class.name);
    let id = workflow_with(&order, "state", "paused").await;

    let answer = server.cli(&["rm", &address]).await.ok();
    let remedy = ["work", "cancel", &address, id.as_str().unwrap(), "--force"];
    assert!(answer.contains(&remedy.join(" ")), "{answer}");
    order.patch(&json!({ "count": 7 })).send().await.expect(409);

    server.cli(&remedy).await.ok();
    deleted(&order).await;
    order.patch(&json!({ "count": 7 })).send().await.expect(201);
}

async fn guest_deletes_an_object_without_fields_and_recreates_none(server: Server) {
    let manifest = "workflows = [\"run\"]\n[class.messages]\nattempts = 1";
    let class = Class::deploy(&server, "Ending", guests::prober(), manifest).await;
    let object = class.object("o");
    let call = saga::start(&object, "run", json!([[{ "clear": true }]])).await;
    assert_eq!(saga::outcome(&class, &call).await["state"], "done");
    deleted(&object).await;

    object.patch(&json!({ "n": 1 })).send().await.expect(201);
    let recreate = json!([[{ "clear": true }, { "set": ["a", "b"] }]]);
    saga::start(&object, "run", recreate).await;
    eventually("the turn is refused", || async {
        let work = class.work("object=o").await;
        work.into_iter()
            .find(|item| item["problem"]["code"] == "conflict")
    })
    .await;
    assert_eq!(object.fields().await, json!({ "n": 1 }));
}
