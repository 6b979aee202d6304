//! The access of a stream ends with its token, and with the expiry of a field that `authorize` has
//! read. Neither needs a commit.

use oprc_tests::{Class, Kind, both, embedded, guests};
use serde_json::{Value, json};

use super::authorize::set_rule;
use super::fixture::App;
use super::live_methods::{Live, notes, post, start};
use super::scripted_rooms::{self, Output, act};
use crate::streams::web_sockets::Socket;

both!(access_ends_with_a_field_that_is_not_deleted_yet);
embedded!(
    authorize_decides_after_a_renewal_without_scopes,
    events_end_with_a_renewal_without_scopes,
    task_output_ends_with_a_renewal_without_scopes
);

/// Long enough to suspend the class before a field is deleted.
const EXPIRY_MS: u64 = 2_000;

async fn socket_with(app: &App, token: &str) -> Socket {
    let bearer = format!("Bearer {token}");
    let headers = [("authorization", bearer.as_str())];
    Socket::try_open(&app.root, &headers).await.unwrap()
}

/// Renews the token, and waits for the reply. Returns the other messages until then.
async fn renew(socket: &mut Socket, token: &str) -> Vec<Value> {
    socket.send(&json!({ "id": "renew", "token": token })).await;
    let mut others = Vec::new();
    loop {
        let message = socket.next().await;
        if message["id"] == "renew" {
            assert_eq!(message["error"], Value::Null);
            return others;
        }
        others.push(message);
    }
}

/// The first of the `early` messages, or else the next one.
async fn first(early: Vec<Value>, socket: &mut Socket) -> Value {
    match early.into_iter().next() {
        Some(message) => message,
        None => socket.next().await,
    }
}

async fn access_ends_with_a_field_that_is_not_deleted_yet(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let manifest = "readonly = ['has-member', 'notes']\nallow.methods = ['notes']\n[class.socket]";
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), manifest).await;

    // Each room reads the membership in another way.
    let ids = ["own", "scanning", "reading", "calling"];
    set_rule(&rooms, "scanning", "scan").await;
    set_rule(&rooms, "reading", "read own").await;
    set_rule(&rooms, "calling", "call has-member own").await;
    let with_members = [rooms.object("own"), rooms.object("scanning")];
    for room in &with_members {
        room.invoke("invite", json!(["eve"])).await.ok();
    }

    let mut sockets = Vec::new();
    for id in ids {
        let connect = json!({ "class": rooms.name, "object": id });
        let live = json!({ "class": rooms.name, "object": id, "method": "notes" });
        for (request, event) in [
            (json!({ "id": id, "connect": connect }), "open"),
            (json!({ "id": id, "live": live }), "result"),
        ] {
            let mut socket = socket_with(&app, &app.token("eve")).await;
            socket.send(&request).await;
            assert_eq!(socket.next().await["event"], event, "{request}");
            sockets.push(socket);
        }
    }

    // These commits change no value, and a read-only class deletes no field.
    for room in &with_members {
        room.invoke("admit", json!(["eve", EXPIRY_MS])).await.ok();
    }
    let read_only = format!("{}/read-only", rooms.path());
    app.root.put(&read_only).send().await.expect(204);
    for socket in &mut sockets {
        let message = socket.next().await;
        assert_eq!(message["error"]["code"], "denied", "{message}");
    }
}

async fn authorize_decides_after_a_renewal_without_scopes(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let mut pages = Vec::new();
    for user in ["ann", "eve"] {
        let staff = app.issuer.token(user, "oprc:call oprc:write");
        let mut live = Live::with_token(&app, &staff, notes(&rooms)).await;
        assert_eq!(live.result().await, json!([]));
        let early = renew(&mut live.0, &app.token(user)).await;
        pages.push((live, early));
    }

    let (mut stranger, early) = pages.pop().unwrap();
    let message = first(early, &mut stranger.0).await;
    assert_eq!(message["error"]["code"], "denied", "{message}");

    let (mut member, _) = pages.pop().unwrap();
    post(&room).await;
    assert_eq!(member.result().await, json!(["a"]));
    room.invoke("kick", json!(["ann"])).await.ok();
    member.error("denied").await;
}

async fn events_end_with_a_renewal_without_scopes(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let mut socket = socket_with(&app, &app.issuer.token("eve", "oprc:read")).await;
    let subscribe = json!({ "id": "s", "subscribe": { "class": rooms.name } });
    socket.send(&subscribe).await;
    assert_eq!(socket.try_next().await.unwrap()["event"], "position");

    let early = renew(&mut socket, &app.token("eve")).await;
    post(&room).await;
    let message = first(early, &mut socket).await;
    assert_eq!(message["event"], "end", "{message}");
    assert_eq!(message["data"]["reason"], "denied");
}

async fn task_output_ends_with_a_renewal_without_scopes(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = scripted_rooms::deploy(&app.root, "").await;
    app.create(&rooms, "r", "ann").await;
    let staff = app.issuer.token("eve", "oprc:call oprc:write");
    let room = rooms.through(&app.root.with_key(&staff)).object("r");
    act(&room, "k", "start:before,wait,after").await;
    let mut output = Output::open(&room, "k").await;
    assert_eq!(output.next().await["data"]["payload"], "before");

    let early = renew(&mut output.0, &app.token("eve")).await;
    scripted_rooms::open_gate(&rooms).await;
    let message = first(early, &mut output.0).await;
    assert_eq!(message["error"]["code"], "denied", "{message}");
}
