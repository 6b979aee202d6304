//! A class serves the WebSockets of its objects: each message is a call, and the object's
//! messages leave with its commits.

use futures::{SinkExt as _, StreamExt as _};
use oprc_tests::{
    Class, Events, Kind, Object, PATIENCE, Server, both, embedded, eventually, guests, run,
};
use oprc_types::error::Code;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::access::authorization::{closed, key};
use crate::messaging::async_invocations::later;
use crate::streams::web_sockets::connect;

both!(messages_are_calls_in_order);
embedded!(
    object_closes_a_silent_connection,
    client_cannot_use_the_connection_of_another,
    failed_call_ends_the_connection
);
both!(object_knows_when_its_gateway_stops);

/// What the prober has for it.
const METHODS: &str =
    "[class.socket]\non_connect = \"enter\"\non_message = \"receive\"\non_close = \"depart\"";

pub(crate) struct Connection {
    socket: WebSocketStream<TcpStream>,
    id: String,
}

fn path(object: &Object) -> String {
    format!("{}/socket", object.path())
}

impl Connection {
    /// Connects with the credentials of the object's client. Fails with the handshake's status.
    pub(crate) async fn try_open(object: &Object) -> Result<Self, u16> {
        let http = &object.class.http;
        let headers = http.authorization().map(|value| ("authorization", value));
        let socket = connect(http, &path(object), headers.as_slice()).await?;
        Ok(Self {
            socket,
            id: String::new(),
        })
    }

    /// Connects, and waits until the object has sent the id of the connection.
    async fn open(object: &Object) -> Self {
        let mut connection = Self::try_open(object).await.unwrap();
        connection.id = connection.next().await.into_text().unwrap().to_string();
        connection
    }

    pub(crate) async fn send(&mut self, message: Message) {
        self.socket.send(message).await.unwrap();
    }

    pub(crate) async fn next(&mut self) -> Message {
        loop {
            let message = timeout(PATIENCE, self.socket.next())
                .await
                .expect("a message comes in time");
            match message.expect("the socket is open").unwrap() {
                Message::Ping(_) | Message::Pong(_) => {}
                message => return message,
            }
        }
    }

    /// The code and the reason with which the gateway closes the connection.
    pub(crate) async fn closed(&mut self) -> (u16, String) {
        match self.next().await {
            Message::Close(Some(frame)) => (frame.code.into(), frame.reason.to_string()),
            message => panic!("{message:?}"),
        }
    }
}

async fn messages_are_calls_in_order(server: Server) {
    let class = Class::deploy(&server, "Room", guests::prober(), METHODS).await;
    let object = class.object("lobby");
    let mut ann = Connection::open(&object).await;
    let mut bob = Connection::open(&object).await;
    for number in 0..20 {
        ann.send(Message::text(number.to_string())).await;
    }
    for number in 0..20 {
        let expected = Message::text(number.to_string());
        assert_eq!(ann.next().await, expected);
        assert_eq!(bob.next().await, expected);
    }
    // the object sends bytes back, and only to their sender
    let bytes = Message::binary(vec![0xff, 0]);
    ann.send(bytes.clone()).await;
    assert_eq!(ann.next().await, bytes);
    ann.socket.close(None).await.unwrap();
    assert_eq!(bob.next().await, Message::text("left"));
    let field = format!("in/{}", bob.id);
    assert_eq!(object.fields().await, json!({ (field): 1 }));
}

async fn client_cannot_use_the_connection_of_another(server: Server) {
    let class = Class::deploy(&server, "Room", guests::prober(), METHODS).await;
    let object = class.object("lobby");
    let mut ann = Connection::open(&object).await;
    let socket = connect(&class.http, "/api/v1/ws", &[]).await.unwrap();
    let mut attacker = Connection {
        socket,
        id: String::new(),
    };
    let of_ann = json!({ "connection": ann.id });
    let forged = json!({ "connection": ann.id, "text": "forged" });
    for (method, arguments) in [
        ("enter", &of_ann),
        ("receive", &forged),
        ("depart", &of_ann),
    ] {
        object
            .invoke(method, arguments.clone())
            .await
            .problem(Code::Denied);
        later(object.method(method).json(arguments))
            .send()
            .await
            .problem(Code::Denied);
        let function = class.function(method).json(arguments);
        function.send().await.problem(Code::Denied);
        let call = json!({ "class": class.name, "object": object.id, "method": method, "payload": arguments });
        class
            .http
            .post("/api/v1/invoke")
            .json(&call)
            .send()
            .await
            .problem(Code::Denied);
        attacker
            .send(Message::text(
                json!({ "id": method, "call": call }).to_string(),
            ))
            .await;
        let reply = attacker.next().await.into_text().unwrap();
        assert!(reply.contains("\"denied\""), "{reply}");
    }
    ann.send(Message::text("own")).await;
    assert_eq!(ann.next().await, Message::text("own"));
    object.invoke("add", json!({ "by": 1 })).await.expect(200);
}

async fn failed_call_ends_the_connection(server: Server) {
    let class = Class::deploy(&server, "Room", guests::prober(), METHODS).await;
    let object = class.object("lobby");
    let mut ann = Connection::open(&object).await;
    let mut bob = Connection::open(&object).await;
    ann.send(Message::text("bye")).await;
    ann.send(Message::text("not read")).await;
    assert_eq!(ann.closed().await, (1008, "bye".to_owned()));
    assert_eq!(bob.next().await, Message::text("left"));

    // without a method for messages, clients only listen
    let listeners = Class::deploy(&server, "Room", guests::prober(), "[class.socket]").await;
    let object = listeners.object("lobby");
    let socket = connect(&class.http, &path(&object), &[]).await.unwrap();
    let mut listener = Connection {
        socket,
        id: String::new(),
    };
    object
        .invoke("enter", json!({ "connection": "other" }))
        .await
        .expect(204);
    object
        .invoke("receive", json!({ "connection": "other", "text": "news" }))
        .await
        .expect(204);
    assert_eq!(listener.next().await, Message::text("news"));
    listener.send(Message::text("hello")).await;
    assert_eq!(listener.closed().await, (1011, "not-found".to_owned()));

    let plain = Class::deploy(&server, "Room", guests::prober(), "").await;
    assert_eq!(
        connect(&class.http, &path(&plain.object("lobby")), &[])
            .await
            .err(),
        Some(404)
    );
}

async fn object_knows_when_its_gateway_stops(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Room", guests::prober(), METHODS).await;
    let object = class.object("lobby");
    let mut connection = Connection::open(&object).await;
    let field = format!("in/{}", connection.id);
    object.field("GET", &field).send().await.expect(200);
    let mut gateway = server.take_gateway();
    gateway.terminate();
    assert_eq!(connection.closed().await, (1001, "stopping".to_owned()));
    drop(connection);
    assert!(gateway.ended(PATIENCE).await.success());
    drop(gateway);
    server.launch().await;
    object
        .field("GET", &field)
        .send()
        .await
        .problem(Code::NotFound);
}

#[test]
fn revoked_key_ends_the_connection() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Room", guests::prober(), METHODS).await;
        let object = class.object("lobby");
        let scopes = ["read", "call"].map(|action| format!("{action}:{}", class.name));
        let (name, client) = key(&root, &scopes).await;
        let headers = [("authorization", client.authorization().unwrap())];
        let socket = connect(&root, &path(&object), &headers).await.unwrap();
        let mut connection = Connection {
            socket,
            id: String::new(),
        };
        let field = format!("in/{}", connection.next().await.into_text().unwrap());
        root.delete(format!("/api/v1/keys/{name}"))
            .send()
            .await
            .expect(204);
        let reason = "the credentials have expired or were revoked";
        assert_eq!(connection.closed().await, (1008, reason.to_owned()));
        drop(connection);
        eventually("the object knows that the client has left", || async {
            let reply = object.field("GET", &field).send().await;
            (reply.status == 404).then_some(())
        })
        .await;
    });
}

#[test]
fn sockets_of_a_key_get_all_messages_in_order() {
    const SOCKETS: usize = 12;
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Room", guests::prober(), METHODS).await;
        let object = class.object("lobby");
        let mut connections = Vec::new();
        for _ in 0..SOCKETS {
            connections.push(Connection::open(&object).await);
        }
        let mut events =
            Events::watch(&root, &crate::streams::events::path(&class, "lobby"), None).await;
        let texts = ["a", "b", "c"].map(|letter| letter.repeat(60_000));
        for text in &texts {
            connections[0].send(Message::text(text)).await;
        }
        for text in &texts {
            for connection in &mut connections {
                assert!(connection.next().await == Message::text(text));
            }
        }

        // A reader gets no event for the messages, and no message in the event of a commit.
        let steps = json!([{ "broadcast": "secret" }, { "emit": ["news", "1"] }]);
        object
            .invoke("run", json!({ "steps": steps }))
            .await
            .expect(200);
        let event = events.event().await;
        assert_eq!(event["emitted"], json!([{ "topic": "news", "payload": 1 }]));
        assert!(!event.to_string().contains("secret"), "{event}");
    });
}

#[test]
fn client_with_only_call_gets_no_messages_of_other_connections() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = format!("{METHODS}\nneeds_read = false");
        let mut class = Class::deploy(&root, "Room", guests::prober(), &manifest).await;
        let mut ann = Connection::open(&class.object("lobby")).await;
        let (name, client) = key(&root, &[format!("call:{}", class.name)]).await;
        class.http = client;
        let object = class.object("lobby");
        let mut eve = Connection::open(&object).await;
        // the object sends bytes only to their sender, and texts to all
        ann.send(Message::binary(vec![0xff])).await;
        ann.send(Message::text("public")).await;
        assert_eq!(eve.next().await, Message::text("public"));
        let events = class.http.get(format!("{}/events", object.path()));
        events.send().await.problem(Code::Denied);
        root.delete(format!("/api/v1/keys/{name}"))
            .send()
            .await
            .expect(204);
        assert_eq!(eve.closed().await.0, 1008);
    });
}

#[test]
fn key_needs_both_scopes() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Room", guests::prober(), METHODS).await;
        let path = path(&class.object("lobby"));
        let status = async |actions: &[&str], origin: &str| {
            let scopes: Vec<_> = actions
                .iter()
                .map(|action| format!("{action}:{}", class.name))
                .collect();
            let (_, client) = key(&root, &scopes).await;
            let headers = [
                ("authorization", client.authorization().unwrap()),
                ("origin", origin),
            ];
            connect(&root, &path, &headers).await.err()
        };
        let own = format!("http://{}", root.address());
        assert_eq!(status(&["read"], &own).await, Some(403));
        assert_eq!(status(&["write"], &own).await, Some(403));
        assert_eq!(status(&["read", "write"], &own).await, None);
        assert_eq!(
            status(&["read", "write"], "https://evil.example").await,
            Some(403)
        );
    });
}

async fn object_closes_a_silent_connection(server: Server) {
    let class = Class::deploy(&server, "Room", guests::prober(), METHODS).await;
    let room = class.object("private");
    let mut removed = Connection::open(&room).await;
    let mut member = Connection::open(&room).await;
    let steps = json!([
        { "broadcast": "before" },
        { "close": ["no connection", "ignored"] },
        { "close": [removed.id, "banned"] },
        { "broadcast": "after" },
    ]);
    room.invoke("run", json!({ "steps": steps }))
        .await
        .expect(200);
    assert_eq!(removed.next().await, Message::text("before"));
    assert_eq!(removed.closed().await, (1008, "banned".into()));
    drop(removed);
    for text in ["before", "after", "left"] {
        assert_eq!(member.next().await, Message::text(text));
    }
    let steps = json!([{ "close": [null, ""] }]);
    room.invoke("run", json!({ "steps": steps }))
        .await
        .expect(200);
    assert_eq!(member.closed().await, (1008, String::new()));
}
