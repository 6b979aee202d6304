//! One WebSocket carries many subscriptions and calls. They have the permissions and limits of
//! REST, and web pages of other origins cannot open one.

use futures::{SinkExt as _, StreamExt as _};
use oprc_tests::{Class, Events, Http, Kind, PATIENCE, Server, both, embedded, guests, run};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::http::{HeaderName, HeaderValue};
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::access::authorization::{closed, key};
use crate::processes::shutdown::assert_drained;

both!(subscriptions_and_calls_share_a_socket);
embedded!(
    subscriptions_are_resumed,
    message_beyond_the_limit_ends_the_socket
);

const MESSAGE_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct Socket(WebSocketStream<TcpStream>);

/// Opens a WebSocket.
///
/// # Errors
/// The status of the rejected handshake.
pub(crate) async fn connect(
    http: &Http,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<WebSocketStream<TcpStream>, u16> {
    let mut request = format!("ws://{}{path}", http.address())
        .into_client_request()
        .unwrap();
    for (name, value) in headers {
        let name = HeaderName::try_from(*name).unwrap();
        request
            .headers_mut()
            .insert(name, HeaderValue::try_from(*value).unwrap());
    }
    let stream = TcpStream::connect(http.address()).await.unwrap();
    match tokio_tungstenite::client_async(request, stream).await {
        Ok((socket, _)) => Ok(socket),
        Err(Error::Http(response)) => Err(response.status().as_u16()),
        Err(error) => panic!("{error}"),
    }
}

impl Socket {
    pub(crate) async fn try_open(http: &Http, headers: &[(&str, &str)]) -> Result<Self, u16> {
        connect(http, "/api/v1/ws", headers).await.map(Self)
    }

    pub(crate) async fn open(http: &Http) -> Self {
        Self::try_open(http, &[]).await.unwrap()
    }

    pub(crate) async fn send(&mut self, message: &Value) {
        self.send_text(message.to_string()).await;
    }

    async fn send_text(&mut self, text: String) {
        self.0.send(Message::Text(text.into())).await.unwrap();
    }

    /// The next message; `None` if the gateway has closed the socket.
    pub(crate) async fn try_next(&mut self) -> Option<Value> {
        loop {
            let message = timeout(PATIENCE, self.0.next())
                .await
                .expect("a message comes in time");
            match message?.ok()? {
                Message::Text(text) => return Some(serde_json::from_str(&text).unwrap()),
                Message::Close(_) => return None,
                _ => {}
            }
        }
    }

    /// The next message that is more than a position.
    pub(crate) async fn next(&mut self) -> Value {
        loop {
            let message = self.try_next().await.expect("the socket is open");
            if message["event"] != "position" {
                return message;
            }
        }
    }

    /// Subscribes, and waits for the first position.
    async fn subscribe(&mut self, id: &str, subscription: Value) -> String {
        self.send(&json!({ "id": id, "subscribe": subscription }))
            .await;
        loop {
            let message = self.try_next().await.expect("the socket is open");
            assert_eq!(message["event"], "position", "{message}");
            if message["id"] == id {
                return message["position"].as_str().unwrap().to_owned();
            }
        }
    }
}

fn call(id: &str, class: &Class, object: &str, by: u64) -> Value {
    let call = json!({ "class": class.name, "object": object, "method": "increment", "payload": { "by": by } });
    json!({ "id": id, "call": call })
}

async fn subscriptions_and_calls_share_a_socket(server: Server) {
    let class = Class::deploy(&server, "Socket", guests::counter(), "").await;
    let mut socket = Socket::open(&class.http).await;
    socket
        .subscribe(
            "a",
            json!({ "class": class.name, "object": "a", "values": true }),
        )
        .await;
    socket
        .subscribe("all", json!({ "class": class.name }))
        .await;
    socket.send(&call("1", &class, "a", 5)).await;
    let mut messages = Vec::new();
    for _ in 0..3 {
        messages.push(socket.next().await);
    }
    let of = |id: &str| messages.iter().find(|message| message["id"] == id).unwrap();
    assert_eq!(
        (&of("1")["result"], &of("1")["version"]),
        (&json!(5), &json!(1))
    );
    assert_eq!(of("a")["data"]["values"]["fields"], json!({ "count": 5 }));
    assert_eq!(of("all")["data"]["object"], "a");

    socket
        .send(&json!({ "id": "all", "unsubscribe": true }))
        .await;
    let end = json!({ "id": "all", "event": "end", "data": { "reason": "unsubscribed" } });
    assert_eq!(socket.next().await, end);
    for replayed in [false, true] {
        let mut call = call("2", &class, "b", 1);
        call["idempotency_key"] = json!("k");
        socket.send(&call).await;
        let result = socket.next().await;
        assert_eq!(
            (&result["result"], &result["replayed"]),
            (&json!(1), &json!(replayed)),
            "{result}"
        );
    }

    for (message, code) in [
        (
            json!({ "id": "3", "call": { "class": class.name, "object": "a", "method": "none" } }),
            "not-found",
        ),
        (
            json!({ "id": "3", "subscribe": { "class": "Nobody" } }),
            "not-found",
        ),
        (
            json!({ "id": "a", "subscribe": { "class": class.name } }),
            "conflict",
        ),
        (json!({ "id": "all", "unsubscribe": true }), "not-found"),
        (json!({ "id": "3" }), "invalid"),
    ] {
        socket.send(&message).await;
        let reply = socket.next().await;
        assert_eq!(
            (&reply["id"], &reply["error"]["code"]),
            (&message["id"], &json!(code)),
            "{reply}"
        );
    }
    socket.send_text("no JSON".to_owned()).await;
    assert_eq!(socket.next().await["id"], json!(null));
}

async fn subscriptions_are_resumed(server: Server) {
    let class = Class::deploy(&server, "Socket", guests::counter(), "").await;
    let mut socket = Socket::open(&class.http).await;
    let position = socket
        .subscribe("s", json!({ "class": class.name, "object": "a" }))
        .await;
    drop(socket);
    class
        .object("a")
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    class
        .object("a")
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    let mut socket = Socket::open(&class.http).await;
    socket
        .subscribe(
            "s",
            json!({ "class": class.name, "object": "a", "since": position }),
        )
        .await;
    let first = socket.next().await;
    assert_eq!(first["data"]["version"], 1);
    assert_eq!(socket.next().await["data"]["version"], 2);
    // a position of a socket is the id of an event in REST, too
    let path = format!("/classes/{}/objects/a/events", class.name);
    let mut events = Events::watch(&class.http, &path, first["position"].as_str()).await;
    assert_eq!(events.event().await["version"], 2);
}

async fn message_beyond_the_limit_ends_the_socket(server: Server) {
    let class = Class::deploy(&server, "Socket", guests::counter(), "").await;
    let mut socket = Socket::open(&class.http).await;
    let padded = |bytes: usize| {
        let text = call("1", &class, "b", 1).to_string();
        let spaces = " ".repeat(bytes - text.len());
        text + &spaces
    };
    socket.send_text(padded(MESSAGE_BYTES_MAX)).await;
    assert_eq!(socket.next().await["result"], 1);
    socket.send_text(padded(MESSAGE_BYTES_MAX + 1)).await;
    let close = timeout(PATIENCE, socket.0.next()).await.unwrap();
    assert!(
        matches!(&close, Some(Ok(Message::Close(Some(frame)))) if u16::from(frame.code) == 1009),
        "{close:?}"
    );
}

/// With keys, too: browsers let each page read a WebSocket.
#[test]
fn permissions_and_origins_are_checked() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Socket", guests::counter(), "").await;
        let (name, reader) = key(&root, &[format!("read:{}", class.name)]).await;
        let authorization = reader.authorization().unwrap();
        let token = authorization.strip_prefix("Bearer ").unwrap();
        let status = async |headers: &[(&str, &str)]| Socket::try_open(&root, headers).await.err();
        let own = format!("http://{}", root.address());
        let evil = ("origin", "https://evil.example");
        assert_eq!(status(&[]).await, Some(401));
        assert_eq!(
            status(&[("authorization", authorization), evil]).await,
            Some(403)
        );
        assert_eq!(
            status(&[("authorization", authorization), ("origin", own.as_str())]).await,
            None
        );

        // as a page in a browser does it
        let protocols = format!("oprc.v1, oprc.bearer.{token}");
        let page = [
            ("sec-websocket-protocol", protocols.as_str()),
            ("origin", own.as_str()),
        ];
        let mut socket = Socket::try_open(&root, &page).await.unwrap();
        socket.send(&call("1", &class, "a", 1)).await;
        assert_eq!(socket.next().await["error"]["code"], "denied");
        socket.subscribe("s", json!({ "class": class.name })).await;
        root.delete(format!("/api/v1/keys/{name}"))
            .send()
            .await
            .expect(204);
        let end = socket.next().await;
        assert_eq!(
            (&end["event"], &end["data"]["reason"]),
            (&json!("end"), &json!("denied")),
            "{end}"
        );
        socket.send(&call("2", &class, "a", 1)).await;
        assert_eq!(socket.next().await["error"]["code"], "unauthenticated");
        assert_eq!(
            socket.try_next().await,
            None,
            "the gateway closes the socket"
        );
    });
}

#[test]
fn page_of_another_origin_cannot_open_a_socket() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let evil = Socket::try_open(&server.http(), &[("origin", "https://evil.example")]).await;
        assert_eq!(evil.err(), Some(403));
        server
            .http()
            .get("/api/v1/ws")
            .send()
            .await
            .problem(Code::Invalid);
    });
}

#[test]
fn gateway_that_stops_closes_its_sockets() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let class = Class::deploy(&server, "Socket", guests::counter(), "").await;
        let mut socket = Socket::open(&class.http).await;
        socket.subscribe("s", json!({ "class": class.name })).await;
        let mut gateway = server.take_gateway();
        gateway.terminate();
        while socket.try_next().await.is_some() {}
        assert!(gateway.ended(PATIENCE).await.success());
        assert_drained(&gateway.log());
    });
}
