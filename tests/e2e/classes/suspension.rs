//! Read-only classes and quarantined methods: calls are refused, messages wait, and reads go on.

use oprc_tests::{Class, Kind, Object, Server, both, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};
use crate::messaging::async_invocations::{accepted, decided, later, read_invocation};

embedded!(
    only_an_administrator_purges_a_suspended_class,
    host_runs_no_code_of_a_paused_class
);
both!(
    read_only_class_refuses_writes_and_serves_reads,
    quarantined_method_does_not_run
);
embedded!(
    read_only_class_keeps_its_timers,
    waiting_call_of_a_read_only_class_can_be_cancelled,
    calls_of_others_get_the_refusal,
    messages_to_a_read_only_class_wait,
    quarantined_http_handler_does_not_run
);

async fn suspend(server: &Server, class: &Class, state: &str) {
    server
        .cli(&["class", "read-only", &class.name, state])
        .await
        .ok();
}

async fn read_only_class_refuses_writes_and_serves_reads(server: Server) {
    let class = Class::deploy(
        &server,
        "Frozen",
        guests::caller(),
        "readonly = [\"value\"]",
    )
    .await;
    let object = class.object("a");
    let keyed = || {
        object
            .method("add")
            .json(&json!({ "by": 1 }))
            .header("idempotency-key", "first")
    };
    assert_eq!(keyed().send().await.expect(200).json(), 1);
    suspend(&server, &class, "on").await;
    let refused = object
        .invoke("add", json!({ "by": 1 }))
        .await
        .problem(Code::Suspended);
    assert_eq!(refused["outcome"], "not-run");
    assert!(
        refused["hint"]
            .as_str()
            .unwrap()
            .contains("oprc class read-only"),
        "{refused}"
    );
    object
        .put(&json!({ "x": 1 }))
        .send()
        .await
        .problem(Code::Suspended);
    object.delete().send().await.problem(Code::Suspended);
    class
        .object("new")
        .put(&json!({ "x": 1 }))
        .send()
        .await
        .problem(Code::Suspended);
    assert_eq!(
        object.invoke("value", json!({})).await.expect(200).json(),
        1
    );
    assert_eq!(object.version().await, 1);
    assert_eq!(
        keyed().send().await.expect(200).json(),
        1,
        "a retry gets the outcome"
    );

    let description = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(
        description.contains("oprc class read-only"),
        "{description}"
    );
    let cluster = server
        .http()
        .get("/api/v1/cluster")
        .send()
        .await
        .expect(200)
        .json();
    assert!(
        cluster["suspended"].to_string().contains(&class.name),
        "{cluster}"
    );

    suspend(&server, &class, "off").await;
    assert_eq!(
        object
            .invoke("add", json!({ "by": 1 }))
            .await
            .expect(200)
            .json(),
        2
    );
}

async fn calls_of_others_get_the_refusal(server: Server) {
    let called = Class::deploy(
        &server,
        "Frozen",
        guests::caller(),
        "readonly = [\"value\"]",
    )
    .await;
    suspend(&server, &called, "on").await;
    for manifest in ["", "atomic = [\"ask\"]"] {
        let class = Class::deploy(&server, "Caller", guests::caller(), manifest).await;
        let ask = |method: &str, payload: &Value| {
            let payload = payload.to_string();
            json!({ "class": called.name, "id": "b", "method": method, "payload": payload })
        };
        let object = class.object("a");
        let refused = object
            .invoke("ask", ask("add", &json!({ "by": 1 })))
            .await
            .expect(200);
        assert_eq!(refused.json(), "suspended", "{manifest}");
        let read = object
            .invoke("ask", ask("value", &json!({})))
            .await
            .expect(200);
        assert_eq!(read.json(), "0", "{manifest}");
    }
    called.object("b").get().await.problem(Code::NotFound);
}

/// Sends the message `note` to an object.
async fn post(sender: &Object, to: &Object) {
    let payload = json!({ "n": 7 }).to_string();
    let message = json!({
        "class": to.class.name, "id": to.id, "method": "note", "payload": payload, "delay": 0, "key": null,
    });
    sender.invoke("post", message).await.expect(204);
}

async fn arrives(receiver: &Object) {
    eventually("the message arrives", || async {
        let reply = receiver.get().await;
        (reply.status == 200 && reply.json()["fields"]["note/000001"] == 7).then_some(())
    })
    .await;
}

async fn messages_to_a_read_only_class_wait(server: Server) {
    let class = Class::deploy(&server, "Mail", guests::mailer(), "").await;
    let frozen = Class::deploy(&server, "Frozen", guests::mailer(), "").await;
    suspend(&server, &frozen, "on").await;
    let sender = class.object("s");
    post(&sender, &frozen.object("r")).await;
    post(&sender, &class.object("r")).await;
    arrives(&class.object("r")).await;
    frozen.object("r").get().await.problem(Code::NotFound);
    suspend(&server, &frozen, "off").await;
    arrives(&frozen.object("r")).await;
}

async fn quarantined_method_does_not_run(server: Server) {
    let class = Class::deploy(&server, "Mail", guests::mailer(), "").await;
    let quarantine = async |method: &str, state: &str| {
        server
            .cli(&["class", "quarantine", &class.name, method, state])
            .await
    };
    quarantine("absent", "on").await.fails(1);
    for method in ["note", "shout"] {
        quarantine(method, "on").await.ok();
    }
    let receiver = class.object("r");
    receiver
        .invoke("note", json!({ "n": 1 }))
        .await
        .problem(Code::Suspended);
    class
        .function("shout")
        .json(&json!({ "text": "x" }))
        .send()
        .await
        .problem(Code::Suspended);
    post(&class.object("s"), &receiver).await;
    let other = class.object("other");
    let submit = |method, arguments: Value| later(other.method(method).json(&arguments)).send();
    submit("note", json!([1])).await.problem(Code::Suspended);
    let next = accepted(&submit("bump", json!([])).await);
    assert_eq!(decided(&class, &next).await["state"], "done");
    receiver.get().await.problem(Code::NotFound);
    quarantine("note", "off").await.ok();
    arrives(&receiver).await;
}

async fn quarantined_http_handler_does_not_run(server: Server) {
    let class = Class::deploy(&server, "Web", guests::web(), "").await;
    let quarantine = format!("{}/quarantine/http", class.path());
    let request = || class.http.get(format!("{}/http/echo", class.path())).send();
    class.http.put(&quarantine).send().await.expect(204);
    request().await.problem(Code::Suspended);
    class.http.delete(&quarantine).send().await.expect(204);
    request().await.expect(200);
}

async fn read_only_class_keeps_its_timers(server: Server) {
    let class = Class::deploy(&server, "Frozen", guests::mailer(), "").await;
    let object = class.object("a");
    let timer = json!({
        "class": class.name, "id": "a", "method": "bump", "payload": "", "delay": 3_600_000, "key": "t",
    });
    object.invoke("post", timer).await.expect(204);
    let cancel = || {
        class
            .http
            .post(class.path() + "/work/t/cancel?object=a&kind=timer")
            .send()
    };
    suspend(&server, &class, "on").await;
    cancel().await.problem(Code::Suspended);
    suspend(&server, &class, "off").await;
    cancel().await.expect(204);
}

/// The call has changed no object, and must not run when the class is writable again.
async fn waiting_call_of_a_read_only_class_can_be_cancelled(server: Server) {
    let class = Class::deploy(&server, "Frozen", guests::mailer(), "").await;
    let object = class.object("a");
    suspend(&server, &class, "on").await;
    let call = accepted(&later(object.method("bump").json(&json!({}))).send().await);
    let cancelled = class
        .http
        .post(format!("{call}/cancel"))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(cancelled["state"], "failed", "{cancelled}");
    object.get().await.problem(Code::NotFound);
}

async fn only_an_administrator_purges_a_suspended_class(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let (_, deployer) = key(&root, &["deploy:Frozen*".to_owned()]).await;
    let class = Class::deploy(&deployer, "Frozen", guests::mailer(), "").await;
    let object = class.through(&root).object("a");
    object.invoke("bump", json!({})).await.expect(204);
    let purge = format!("{}?purge=true", class.path());
    for suspension in ["read-only", "quarantine/bump"] {
        let suspension = format!("{}/{suspension}", class.path());
        root.put(&suspension).send().await.expect(204);
        let denied = deployer.delete(&purge).send().await.problem(Code::Denied);
        assert!(
            denied["hint"].as_str().unwrap().contains("scope admin"),
            "{denied}"
        );
        // a removal before the purge does not help
        deployer.delete(class.path()).send().await.expect(204);
        deployer.delete(&purge).send().await.problem(Code::Denied);
        class.redeploy(guests::mailer(), "").await.expect(201);
        object
            .invoke("bump", json!({}))
            .await
            .problem(Code::Suspended);
        assert_eq!(object.version().await, 1);
        root.delete(&suspension).send().await.expect(204);
    }
    let forced = deployer.delete(format!("{purge}&force=true"));
    forced.send().await.problem(Code::Denied);
    deployer.delete(&purge).send().await.expect(204);

    class.redeploy(guests::mailer(), "").await.expect(201);
    root.put(format!("{}/read-only", class.path()))
        .send()
        .await
        .expect(204);
    root.delete(&purge).send().await.expect(204);
}

async fn host_runs_no_code_of_a_paused_class(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let paused = Class::deploy(&server, "Paused", guests::caller(), "").await;
    let other = Class::deploy(&server, "Other", guests::caller(), "").await;
    let restart = async |env: &[(&str, &str)]| {
        server.kill_host();
        server.start_host_with(env);
        server.ready().await;
    };
    let add = |class: &Class| class.object("a").method("add").json(&json!({ "by": 1 }));
    suspend(&server, &paused, "on").await;
    let location = accepted(&later(add(&paused)).send().await);

    restart(&[("OPRC_PAUSE_CLASSES", "Absent,Paused*")]).await;
    eventually("the other class runs", || async {
        (add(&other).send().await.status == 200).then_some(())
    })
    .await;
    suspend(&server, &paused, "off").await;
    for call in [add(&paused), later(add(&paused))] {
        let refused = call.send().await.problem(Code::Suspended);
        assert_eq!(refused["outcome"], "not-run");
    }
    eventually("the asynchronous call is postponed", || async {
        let invocation = read_invocation(&paused, &location).await;
        invocation.to_string().contains("is paused").then_some(())
    })
    .await;

    restart(&[]).await;
    assert_eq!(decided(&paused, &location).await["state"], "done");
}
