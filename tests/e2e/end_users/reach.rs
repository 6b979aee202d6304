//! Users reach only what a class has opened to them, on each protocol and in the version that runs.

use oprc_tests::protocols::{Protocol, ProtocolCall, Protocols};
use oprc_tests::{Class, Kind, Reply, Server, both, embedded, guests};
use oprc_types::error::Code;
use serde_json::json;

use super::fixture::{App, ROOM};
use crate::access::authorization::key;
use crate::messaging::async_invocations::{accepted, decided, later};
use crate::streams::web_sockets::Socket;

both!(handler_serves_users_only_on_public_paths);
embedded!(
    each_protocol_admits_members_and_refuses_strangers,
    marks_and_scopes_decide_what_a_caller_reaches,
    version_without_authorize_admits_no_user,
    reply_method_cannot_be_public
);

#[track_caller]
fn assert_remedy(reply: &Reply, remedy: &str) {
    let problem = reply.problem(Code::Denied);
    assert!(problem["hint"].to_string().contains(remedy), "{problem}");
}

async fn each_protocol_admits_members_and_refuses_strangers(kind: Kind) {
    let server = Server::prepare(kind);
    let endpoint = server.query_endpoint();
    let app = App::launch(server, &["--mesh-listen", &endpoint]).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app
        .rooms("mcp = { object = 'caller', tools = ['notes'] }")
        .await;
    app.create(&rooms, "ann", "ann").await;
    let call = ProtocolCall {
        class: rooms.name.clone(),
        object: Some("ann".into()),
        call: Some(("notes".into(), json!({}))),
        key: None,
        timeout_ms: None,
        raw: false,
    };

    for (user, expected) in [("ann", Ok(json!([]))), ("bob", Err(json!("denied")))] {
        let protocols = Protocols::of(&app.server, Some(&app.token(user))).await;
        for protocol in Protocol::ALL {
            let answer = protocols.ask(protocol, &call).await.answer;
            let answer = answer.map_err(|problem| problem["code"].clone());
            assert_eq!(answer, expected, "{protocol}");
        }

        let http = app.user(user);
        let credentials = [("authorization", http.authorization().unwrap())];
        let mut socket = Socket::try_open(&http, &credentials).await.unwrap();
        let notes = json!({ "class": rooms.name, "object": "ann", "method": "notes" });
        socket.send(&json!({ "id": "1", "call": notes })).await;
        let message = socket.next().await;
        let result = message.get("result").cloned();
        assert_eq!(result.ok_or(message["error"]["code"].clone()), expected);

        // A tool runs on the object that has the id of its user.
        let tool = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": { "name": "notes" } });
        let request = http.post(format!("{}/mcp", rooms.path()));
        let request = request.header("accept", "application/json, text/event-stream");
        let answer = request.json(&tool).send().await.expect(200).json();
        assert_eq!(answer["result"]["isError"], expected.is_err(), "{answer}");
    }
}

async fn marks_and_scopes_decide_what_a_caller_reaches(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("allow.functions = ['whoami']").await;
    let room = app.create(&rooms, "r", "ann").await;
    let (name, service) = key(&app.root, &["call".into()]).await;
    let service = rooms.through(&service);

    assert_remedy(
        &room.invoke("has-member", json!(["ann"])).await,
        "as public",
    );
    let by_get = room
        .class
        .http
        .get(format!("{}/invoke/has-member?x=1", room.path()));
    assert_remedy(&by_get.send().await, "as public");
    assert_remedy(&room.class.function("notes").send().await, "as public");
    service.function("whoami").send().await.expect(200);

    // The scope `call` does not get past `authorize`, and neither does a token that only deploys.
    let deployer = app.root.with_key(&app.issuer.token("dora", "oprc:deploy"));
    for class in [&service, &rooms.through(&deployer)] {
        assert_remedy(&class.object("r").method("notes").send().await, "authorize");
    }
    room.invoke("invite", json!([format!("key:{name}")]))
        .await
        .expect(204);
    service.object("r").method("notes").send().await.expect(200);

    let manifest = "allow.functions = ['whoami']";
    rooms
        .redeploy(guests::private_room(), manifest)
        .await
        .expect(201);
    for class in [&service, &room.class] {
        class.function("whoami").send().await.expect(200);
        assert_remedy(
            &class.object("r").method("whoami").send().await,
            "as public",
        );
    }
}

async fn version_without_authorize_admits_no_user(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = app.rooms("").await;
    let id_in = |is_canary| {
        let mut ids = (0..1_000).map(|number| format!("r{number}"));
        ids.find(|id| rooms.is_canary(id, 50) == is_canary).unwrap()
    };
    let main = app.create(&rooms, &id_in(false), "ann").await;
    let canary = app.create(&rooms, &id_in(true), "ann").await;

    let read_only = format!("{}/read-only", rooms.path());
    app.root.put(&read_only).send().await.expect(204);
    let waiting = accepted(
        &later(canary.method("post").json(&json!(["late"])))
            .send()
            .await,
    );
    // A generic handler has all methods, and this one has no `authorize`.
    rooms.canary(guests::kv(), ROOM, 50).await.expect(201);
    app.root.delete(&read_only).send().await.expect(204);

    let outcome = decided(&canary.class, &waiting).await;
    assert_eq!(outcome["problem"]["code"], "denied", "{outcome}");
    assert_remedy(&canary.method("notes").send().await, "add `authorize`");
    main.method("notes").send().await.expect(200);

    rooms.promote().await.expect(201);
    assert_remedy(&main.method("notes").send().await, "add `authorize`");

    rooms.roll_back(Some(1)).await.expect(201);
    canary.method("notes").send().await.expect(200);
    let stranger = rooms.through(&app.user("bob")).object(&canary.id);
    stranger.method("notes").send().await.problem(Code::Denied);
}

async fn reply_method_cannot_be_public(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let room = app.rooms("").await.object("r");
    for spelling in ["post", "POST"] {
        let problem = room
            .invoke("request-notes", json!([spelling]))
            .await
            .problem(Code::Invalid);
        assert!(
            problem["detail"].to_string().contains("forge the reply"),
            "{problem}"
        );
    }
    room.invoke("request-notes", json!(["heard"]))
        .await
        .expect(204);
}

async fn handler_serves_users_only_on_public_paths(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let manifest = "http.public = ['/headers', '/user']";
    let class = Class::deploy(&app.root, "Web", guests::web(), manifest).await;
    let ann = app.user("ann");
    let get = |path: &str| ann.get(format!("{}/http{path}", class.path())).send();
    let text = |reply: Reply| String::from_utf8_lossy(&reply.expect(200).body).into_owned();

    let user = text(get("/user").await);
    assert!(
        user.starts_with("ann {") && user.contains("openid"),
        "{user}"
    );
    assert!(!text(get("/headers").await).contains("authorization"));
    assert_remedy(&get("/plain").await, "[class.http]");
}
