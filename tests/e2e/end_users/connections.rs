//! An object knows its connections, also after a crash. They end with the object, and with the
//! access of their user.

use std::fs;

use oprc_tests::{
    Class, Http, Kind, Object, Party, Plan, Server, both, embedded, eventually, guests, run,
};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use super::fixture::App;
use crate::durable::nested_call_crashes::dies_at;
use crate::streams::object_sockets::Connection;
use crate::streams::web_sockets::Socket;

both!(only_members_are_connected, deletion_ends_the_connections);
embedded!(
    presence_is_live_and_needs_no_methods,
    web_socket_carries_connections,
    access_ends_with_the_token_that_has_granted_it,
    access_ends_with_the_rule_that_has_granted_it,
    connections_of_a_killed_server_are_closed,
    connections_in_a_backup_are_closed,
);

const WITHOUT_METHODS: &str = "readonly = ['notes', 'online']
allow.methods = ['create', 'invite', 'kick', 'notes', 'online']
[class.socket]
";
const METHODS: &str = "on_connect = 'enter'\non_message = 'say'\non_close = 'leave'";

async fn deploy(http: &Http, methods: &str) -> Class {
    let manifest = format!("{WITHOUT_METHODS}{methods}");
    Class::deploy(http, "Room", guests::private_room(), &manifest).await
}

/// Creates a room of Ann and Bob, and returns it with the client of each.
async fn shared_room(app: &App, rooms: &Class, id: &str) -> [Object; 2] {
    let of_ann = app.create(rooms, id, "ann").await;
    of_ann.invoke("invite", json!(["bob"])).await.expect(204);
    [of_ann, rooms.through(&app.user("bob")).object(id)]
}

/// Connects, and checks whom `on_connect` sees.
async fn enter(room: &Object, online: &str) -> Connection {
    let mut connection = Connection::try_open(room).await.unwrap();
    assert_eq!(connection.next().await, Message::text(online));
    connection
}

async fn read(room: &Object, method: &str) -> Value {
    room.method(method).send().await.expect(200).json()
}

async fn until(room: &Object, method: &str, expected: &[&str]) {
    eventually(&format!("`{method}` returns {expected:?}"), || async {
        let reply = room.method(method).try_send().await.ok()?;
        (reply.json() == json!(expected)).then_some(())
    })
    .await;
}

/// Opens a multiplexed WebSocket, and asks for the connection `c` on it.
async fn multiplexed(room: &Object) -> Socket {
    let http = &room.class.http;
    let headers = [("authorization", http.authorization().unwrap())];
    let mut socket = Socket::try_open(http, &headers).await.unwrap();
    let connect = json!({ "class": room.class.name, "object": room.id });
    socket.send(&json!({ "id": "c", "connect": connect })).await;
    socket
}

async fn say(socket: &mut Socket, text: &str) {
    socket
        .send(&json!({ "id": "c", "send": { "text": text } }))
        .await;
}

async fn only_members_are_connected(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, METHODS).await;
    let [room, of_bob] = shared_room(&app, &rooms, "r").await;
    let of_eve = rooms.through(&app.user("eve")).object("r");
    assert_eq!(Connection::try_open(&of_eve).await.err(), Some(403));
    let refusal = multiplexed(&of_eve).await.next().await;
    assert_eq!(refusal["error"]["code"], "denied");

    let mut ann = enter(&room, "ann").await;
    let mut bob = enter(&of_bob, "ann bob").await;
    ann.send(Message::text("hello")).await;
    assert_eq!(bob.next().await, Message::text("hello"));
    room.invoke("kick", json!(["bob"])).await.expect(204);
    ann.send(Message::text("secret")).await;
    assert_eq!(bob.closed().await, (1008, "denied".into()));
    for text in ["hello", "secret"] {
        assert_eq!(ann.next().await, Message::text(text));
    }
    until(&room, "online", &["ann"]).await;
    let notes = read(&room, "notes").await;
    assert!(notes.to_string().contains("bob left 1"), "{notes}");

    // A failed `on_close` commits nothing of its own, but the connection goes.
    let broken = rooms.object("r").patch(&json!({ "broken": true }));
    broken.send().await.expect(200);
    drop(ann);
    until(&room, "online", &[]).await;
    assert_eq!(read(&room, "notes").await, notes);
}

async fn access_ends_with_the_token_that_has_granted_it(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, "").await;
    app.create(&rooms, "r", "ann").await;

    for (scope, member, expected) in [
        ("janitor", "/error/code", "denied"),
        ("oprc:write", "/data/reason", "lost"),
    ] {
        let http = app.root.with_key(&app.issuer.token("eve", scope));
        let mut eve = multiplexed(&rooms.through(&http).object("r")).await;
        assert_eq!(eve.next().await["event"], "open");

        let renewal = json!({ "id": "t", "token": app.token("eve") });
        eve.send(&renewal).await;
        let messages = [eve.next().await, eve.next().await];
        let end = messages.iter().find(|it| it["id"] == "c").unwrap();
        assert_eq!(end.pointer(member), Some(&json!(expected)), "{end}");
    }
}

async fn access_ends_with_the_rule_that_has_granted_it(kind: Kind) {
    let app = App::start(kind).await;
    let rooms = deploy(&app.root, "").await;
    app.create(&rooms, "r", "ann").await;
    let http = app.root.with_key(&app.issuer.token("ann", "oprc:call"));
    let room = rooms.through(&http).object("r");
    let mut ann = multiplexed(&room).await;
    assert_eq!(ann.next().await["event"], "open");

    // Without `authorize`, a connection needs the scope `read`.
    rooms
        .redeploy(guests::counter(), "[class.socket]")
        .await
        .ok();
    assert_eq!(ann.next().await["data"]["reason"], "lost");
    let refusal = multiplexed(&room).await.next().await;
    assert_eq!(refusal["error"]["code"], "denied");
}

async fn deletion_ends_the_connections(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, METHODS).await;
    let deleted = (1000, "deleted".to_owned());
    for way in ["shut", "erase", "renew", "rest"] {
        let room = app.create(&rooms, way, "ann").await;
        let mut ann = enter(&room, "ann").await;
        // No `authorize` keeps the late message of an administrator out.
        let mut admin = enter(&rooms.object(way), "ann key:root").await;
        if way == "rest" {
            rooms.object(way).delete().send().await.expect(204);
        } else {
            admin.send(Message::text(way)).await;
            admin.send(Message::text("late")).await;
            assert_eq!(ann.next().await, Message::text(way));
            assert_eq!(admin.next().await, Message::text(way));
        }
        assert_eq!(ann.closed().await, deleted, "{way}");
        assert_eq!(admin.closed().await, deleted, "{way}");
        assert_eq!(read(&rooms.object(way), "online").await, json!([]));
    }

    // An object without fields can have connections too.
    let mut admin = enter(&rooms.object("empty"), "key:root").await;
    let http = app.root.with_key(&app.issuer.token("joe", "janitor"));
    let mut joe = enter(&rooms.through(&http).object("empty"), "key:root joe").await;
    admin.send(Message::text("shut")).await;
    assert_eq!(admin.next().await, Message::text("shut"));
    assert_eq!(admin.closed().await, deleted);
    assert_eq!(joe.next().await, Message::text("shut"));
    assert_eq!(joe.closed().await, deleted);
    drop((admin, joe));

    // The gateway ends all calls of its connections before it stops.
    app.server.stop().await;
    app.server.launch().await;
    for id in ["shut", "erase", "rest", "empty"] {
        rooms.object(id).get().await.expect(404);
    }
    assert_eq!(read(&rooms.object("renew"), "notes").await, json!([]));
}

async fn presence_is_live_and_needs_no_methods(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, "").await;
    let [room, of_bob] = shared_room(&app, &rooms, "r").await;
    let version = rooms.object("r").version().await;

    let mut ann = multiplexed(&room).await;
    assert_eq!(ann.next().await["event"], "open");
    let live = json!({ "class": rooms.name, "object": "r", "method": "online" });
    ann.send(&json!({ "id": "l", "live": live })).await;
    assert_eq!(ann.next().await["data"]["result"], json!(["ann"]));
    let mut bob = multiplexed(&of_bob).await;
    assert_eq!(ann.next().await["data"]["result"], json!(["ann", "bob"]));
    bob.send(&json!({ "id": "c", "unsubscribe": true })).await;
    assert_eq!(ann.next().await["data"]["result"], json!(["ann"]));
    assert_eq!(rooms.object("r").version().await, version);

    let absent = rooms.object("absent");
    let _listener = Connection::try_open(&absent).await.unwrap();
    assert_eq!(read(&absent, "online").await, json!(["key:root"]));
    absent.get().await.expect(404);
    assert!(rooms.work("object=absent").await.is_empty());
}

async fn web_socket_carries_connections(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, METHODS).await;
    let room = app.create(&rooms, "r", "ann").await;

    // More than the requests that a WebSocket runs at once, and before the connection is open.
    let numbers: Vec<_> = (0..80).map(|number: u32| number.to_string()).collect();
    let mut texts: Vec<_> = numbers.iter().map(String::as_str).collect();
    texts.push("quit");
    let mut socket = multiplexed(&room).await;
    for text in texts.iter().chain(&["late"]) {
        say(&mut socket, text).await;
    }

    assert!(socket.next().await["data"]["connection"].is_string());
    for text in ["ann"].iter().chain(&texts) {
        let message = json!({ "id": "c", "event": "message", "data": { "text": text } });
        assert_eq!(socket.next().await, message);
    }
    let end = json!({ "reason": "closed", "detail": "as you wish" });
    assert_eq!(socket.next().await["data"], end);
    texts.extend(["0 online", "ann left 0"]);
    until(&room, "notes", &texts).await;

    say(&mut socket, "closed").await;
    assert_eq!(socket.next().await["error"]["code"], "not-found");
}

async fn connections_of_a_killed_server_are_closed(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = deploy(&app.root, METHODS).await;
    let open = app.create(&rooms, "open", "ann").await;
    let _ann = enter(&open, "ann").await;
    app.server.kill_host();
    app.server.launch().await;

    // The replay of `on_connect` sees its connection, and adds it.
    let opening = app.create(&rooms, "opening", "bob").await;
    let desk = rooms.object("opening").patch(&json!({ "desk": 1 }));
    desk.send().await.expect(200);
    dies_at(&app.server, "after-call:1", async || {
        assert_eq!(multiplexed(&opening).await.try_next().await, None);
    })
    .await;

    until(&open, "notes", &["ann left 0"]).await;
    until(&opening, "notes", &["bob left 0"]).await;
    assert_eq!(read(&open, "online").await, json!([]));
    assert_eq!(read(&rooms.object("1"), "notes").await, json!(["bob"]));
}

async fn connections_in_a_backup_are_closed(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let room = deploy(&server.http(), METHODS).await.object("r");
    let _guest = enter(&room, "guest").await;
    server.cli(&["backup", "create", "backups"]).await.ok();

    server.kill_host();
    let data_dir = server.data_dir();
    fs::remove_dir_all(&data_dir).unwrap();
    let restore = [
        "backup",
        "restore",
        "backups",
        "--data-dir",
        data_dir.to_str().unwrap(),
    ];
    server.cli(&restore).await.ok();
    server.launch().await;
    until(&room, "notes", &["guest left 0"]).await;
}

#[test]
#[ignore = "slow"]
fn new_leader_keeps_only_the_connections_of_living_gateways() {
    run(async {
        let cluster = Plan::of(3).gateways(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let rooms = deploy(&cluster.gateway(0), METHODS).await;
        let room = rooms.object("r");
        let through = |gateway| rooms.through(&cluster.gateway(gateway)).object("r");
        let mut living = enter(&room, "guest").await;
        let _killed = enter(&through(1), "guest guest").await;
        let mut cut_off = enter(&through(2), "guest guest guest").await;

        let leader = cluster.leader_of(&rooms.name, "r").await;
        cluster.kill(Party::Gateway(1));
        cluster.signal(Party::Gateway(2), "STOP");
        cluster.kill(Party::Host(leader));
        until(&room, "online", &["guest"]).await;
        living.send(Message::text("still here")).await;
        assert_eq!(living.next().await, Message::text("still here"));

        cluster.signal(Party::Gateway(2), "CONT");
        assert_eq!(cut_off.closed().await, (1001, "lost".into()));
        drop(cut_off);
        cluster.terminate(Party::Gateway(2)).await;
        let notes = json!(["guest left 2", "guest left 1", "still here"]);
        assert_eq!(read(&room, "notes").await, notes);
    });
}
