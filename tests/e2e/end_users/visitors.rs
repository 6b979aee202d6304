//! A caller without a token reaches what has the mark for visitors, if `authorize` agrees.

use oprc_tests::protocols::{Protocol, ProtocolCall, Protocols};
use oprc_tests::{Class, Kind, Server, both, embedded, guests};
use oprc_types::error::Code;
use serde_json::json;

use super::fixture::App;
use crate::streams::web_sockets::Socket;

both!(function_calls_an_object_with_the_rights_of_its_caller);
embedded!(
    each_protocol_asks_authorize_about_a_visitor,
    visitor_watches_until_authorize_refuses
);

const MANIFEST: &str = "readonly = ['notes', 'look']
allow.methods = ['create', 'invite', 'kick', 'post', 'notes']
allow.functions = ['look', 'whoami']
allow.visitors = ['notes', 'look']";

async fn deploy(app: &App) -> Class {
    Class::deploy(&app.root, "Room", guests::private_room(), MANIFEST).await
}

async fn each_protocol_asks_authorize_about_a_visitor(kind: Kind) {
    let server = Server::prepare(kind);
    let endpoint = server.query_endpoint();
    let app = App::launch(server, &["--mesh-listen", &endpoint]).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app).await;
    app.create(&rooms, "closed", "ann").await;
    let open = app.create(&rooms, "open", "ann").await;
    open.invoke("invite", json!(["visitor"])).await.expect(204);

    let protocols = Protocols::of(&app.server, None).await;
    for (object, method, expected) in [
        (Some("open"), "notes", Ok(json!([]))),
        (Some("closed"), "notes", Err(json!("denied"))),
        (Some("open"), "create", Err(json!("unauthenticated"))),
        (None, "whoami", Err(json!("unauthenticated"))),
    ] {
        let call = ProtocolCall {
            class: rooms.name.clone(),
            object: object.map(Into::into),
            call: Some((method.into(), json!({}))),
            key: None,
            timeout_ms: None,
            raw: false,
        };
        for protocol in Protocol::ALL {
            let answer = protocols.ask(protocol, &call).await.answer;
            let answer = answer.map_err(|problem| problem["code"].clone());
            assert_eq!(answer, expected, "{method} of {object:?} by {protocol}");
        }
    }

    // Visitors share the namespace of their keys, so one that can be guessed is refused.
    let visited = rooms.through(&app.server.http()).object("open");
    let keyed = |key| visited.method("notes").header("idempotency-key", key);
    keyed("1").send().await.problem(Code::Invalid);
    keyed("f81d4fae-7dec-11d0-a765").send().await.expect(200);
}

async fn visitor_watches_until_authorize_refuses(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let visitor = app.server.http();
    assert_eq!(Socket::try_open(&visitor, &[]).await.err(), Some(401));

    let rooms = deploy(&app).await;
    let room = app.create(&rooms, "r", "ann").await;
    room.invoke("invite", json!(["visitor"])).await.expect(204);
    let mut socket = Socket::open(&visitor).await;
    let notes = json!({ "class": rooms.name, "object": "r", "method": "notes" });
    socket.send(&json!({ "id": "s", "live": notes })).await;
    assert_eq!(socket.next().await["data"]["result"], json!([]));

    room.invoke("post", json!(["news"])).await.ok();
    assert_eq!(socket.next().await["data"]["result"], json!(["news"]));
    room.invoke("kick", json!(["visitor"])).await.ok();
    assert_eq!(socket.next().await["error"]["code"], "denied");
}

async fn function_calls_an_object_with_the_rights_of_its_caller(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app).await;
    let room = app.create(&rooms, "r", "ann").await;
    room.invoke("post", json!(["hers"])).await.ok();

    for (client, expected) in [
        (app.user("ann"), r#"["hers"]"#),
        (app.root.clone(), r#"["hers"]"#),
        (app.user("bob"), "denied"),
        (app.server.http(), "denied"),
    ] {
        let look = rooms.through(&client).function("look");
        let reply = look.json(&json!([rooms.name, "as r"])).send().await;
        assert_eq!(reply.expect(200).json(), expected);
    }
}
