//! What the client of a page needs of the WebSocket. The package itself runs against a server in
//! `tests/sdks/typescript/declared`.

use oprc_tests::jwt_issuer::claims;
use oprc_tests::{Http, Kind, Server, embedded, free_port};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::fixture::App;
use crate::streams::web_sockets::Socket;

embedded!(
    renewed_token_applies_to_calls_and_open_streams,
    description_has_only_what_the_caller_may_call,
    only_its_caller_reaches_a_workflow,
    site_accepts_only_the_token_of_its_page,
    site_of_an_open_server_has_no_api
);

async fn open(app: &App, token: &str) -> Socket {
    let bearer = format!("Bearer {token}");
    let headers = [("authorization", bearer.as_str())];
    Socket::try_open(&app.root, &headers).await.unwrap()
}

async fn ask(socket: &mut Socket, kind: &str, request: Value) -> Value {
    socket.send(&json!({ "id": kind, kind: request })).await;
    socket.next().await
}

async fn renewed_token_applies_to_calls_and_open_streams(kind: Kind) {
    let app = App::start(kind).await;
    let rooms = app.rooms("").await;
    app.create(&rooms, "r", "ann").await;
    let mut socket = open(&app, &app.issuer.token("ann", "oprc:read")).await;
    let subscribe = json!({ "id": "events", "subscribe": { "class": rooms.name } });
    socket.send(&subscribe).await;
    assert_eq!(socket.try_next().await.unwrap()["event"], "position");

    let expired = app.issuer.sign(&claims("ann", "openid", -3_600));
    for (token, code) in [(app.token("bob"), "conflict"), (expired, "unauthenticated")] {
        let reply = ask(&mut socket, "token", json!(token)).await;
        assert_eq!(reply["error"]["code"], code, "{reply}");
    }

    // The new token lacks the scope `read`.
    let mut renewed = claims("ann", "openid", 3_600);
    renewed["plan"] = json!("paid");
    let first = ask(&mut socket, "token", json!(app.issuer.sign(&renewed))).await;
    let messages = [first, socket.next().await];
    let of = |id: &str| messages.iter().find(|it| it["id"] == id).unwrap();
    assert!(of("token")["result"]["now_ms"].is_u64(), "{messages:?}");
    assert_eq!(of("events")["data"]["reason"], "denied");

    let whoami = json!({ "class": rooms.name, "object": "r", "method": "whoami" });
    let reply = ask(&mut socket, "call", whoami).await;
    assert!(reply["result"].to_string().contains("paid"), "{reply}");
    assert_eq!(reply["class_version"], 1);
}

async fn description_has_only_what_the_caller_may_call(kind: Kind) {
    let app = App::start(kind).await;
    let rooms = app.rooms("").await;
    for (scope, sees_all) in [("openid", false), ("oprc:write", true)] {
        let mut socket = open(&app, &app.issuer.token("ann", scope)).await;
        let reply = ask(&mut socket, "describe", json!({ "class": rooms.name })).await;
        let methods = reply["result"]["methods"].as_array().unwrap();
        let find = |name: &str| methods.iter().find(|method| method["name"] == name);
        assert_eq!(find("post").unwrap()["schema"]["params"][0]["name"], "text");
        assert_eq!(find("has-member").is_some(), sees_all, "{scope}");
    }
}

async fn only_its_caller_reaches_a_workflow(kind: Kind) {
    let app = App::start(kind).await;
    let rooms = app.rooms("").await;
    app.create(&rooms, "r", "ann").await;
    let mut ann = open(&app, &app.token("ann")).await;
    let mut bob = open(&app, &app.token("bob")).await;

    let call = json!({ "class": rooms.name, "object": "r", "method": "whoami-later" });
    let id = ask(&mut ann, "call", call).await["invocation"]["id"].clone();
    for request in ["wait", "cancel"] {
        let reply = ask(&mut bob, request, id.clone()).await;
        assert_eq!(reply["error"]["code"], "not-found", "{reply}");
    }
    let reply = ask(&mut ann, "cancel", id.clone()).await;
    assert_eq!(reply["invocation"]["id"], id, "{reply}");
}

async fn site_accepts_only_the_token_of_its_page(kind: Kind) {
    let port = free_port();
    let app = App::launch(Server::prepare(kind), &[&format!("--site=Pages=:{port}")]).await;
    let rooms = app.rooms("").await;
    let site = Http::to(port);
    let own = format!("http://{}", site.address());
    let bearer = format!("Bearer {}", app.token("ann"));
    let protocols = format!("oprc.v1, oprc.bearer.{}", app.token("ann"));

    let of_page = ("sec-websocket-protocol", protocols.as_str());
    for (origin, credentials, refusal) in [
        (own.as_str(), of_page, None),
        (own.as_str(), ("authorization", bearer.as_str()), Some(401)),
        ("http://other.example", of_page, Some(403)),
    ] {
        let socket = Socket::try_open(&site, &[("origin", origin), credentials]).await;
        assert_eq!(socket.err(), refusal, "{origin} {}", credentials.0);
    }

    let call = json!({ "class": rooms.name, "object": "r", "method": "create" });
    for (header, status) in [("authorization", 401), ("oprc-authorization", 204)] {
        let request = site.post("/api/v1/invoke").header(header, &bearer);
        request.json(&call).send().await.expect(status);
    }
}

async fn site_of_an_open_server_has_no_api(kind: Kind) {
    let port = free_port();
    let server = Server::prepare(kind);
    server.set_ingress_args(&[&format!("--site=Pages=:{port}")]);
    server.launch().await;

    let site = Http::to(port);
    assert_eq!(Socket::try_open(&site, &[]).await.err(), Some(403));
    site.post("/api/v1/invoke")
        .send()
        .await
        .problem(Code::Denied);
}
