//! One user takes all that she can get, in every way at once. Others do not notice.

use std::net::SocketAddr;

use futures::future::{join_all, select};
use oprc_tests::{Class, Http, Kind, Object, embedded, guests};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use super::fixture::App;
use crate::guest_http::incoming::at;
use crate::messaging::async_invocations::later;
use crate::streams::web_sockets::Socket;

embedded!(
    #[ignore = "merge: takes seconds of processor time"]
    greedy_user_fails_no_call_of_a_user_a_visitor_or_a_key
);

/// The small quota stands for the disk.
const MANIFEST: &str = "readonly = ['notes', 'has-member']
allow.methods = ['create', 'post', 'notes', 'has-member']
allow.asynchronous = ['notes']
limits.storage_mib = 20
limits.concurrency = 100";

async fn greedy_user_fails_no_call_of_a_user_a_visitor_or_a_key(kind: Kind) {
    let app = App::start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), MANIFEST).await;
    let site = Class::deploy(&app.root, "Web", guests::web(), "http.public = ['/*']").await;
    let anns = app.create(&rooms, "ann", "ann").await;
    let eves = app.create(&rooms, "eve", "eve").await;

    let _requests = hold_requests(&site).await;
    fill_storage(&eves).await;
    let _sockets = subscribe(&eves).await;
    let floods = async {
        let foreign = eves.class.object("ann");
        let nested = format!(
            "{}{}0{}",
            "[".repeat(120),
            "0,".repeat(400_000),
            "]".repeat(120)
        );
        let large = (0..6).map(|_| flood(&foreign, "post", &nested));
        let small = (0..200).map(|_| flood(&eves, "post", r#"["more"]"#));
        join_all(large.chain(small)).await;
    };
    let others = async {
        let mut live = watch(&anns, 1).await;
        assert_eq!(live.next().await["data"]["result"], json!([]));
        for number in 1..=30 {
            anns.invoke("post", json!(["hello"])).await.expect(200);
            let notes = live.next().await;
            assert_eq!(
                notes["data"]["result"].as_array().map(Vec::len),
                Some(number)
            );

            let of_key = rooms.object("key").invoke("post", json!(["hello"])).await;
            of_key.expect(200);
            let visit = app.server.http().post(at(&site, "/echo")).octets("a");
            visit.send().await.expect(200);
        }
    };
    select(Box::pin(floods), Box::pin(others)).await;

    let status = app.root.get("/api/v1/cluster").send().await.json();
    let largest = status["largest_consumers"].as_array().unwrap();
    assert!(
        largest.iter().any(|it| it["caller"] == "jwt:eve"),
        "{largest:?}"
    );
}

/// Sends the heads of requests from another address, until the gateway refuses one.
async fn hold_requests(site: &Class) -> Vec<TcpStream> {
    let path = at(site, "/echo");
    let request = format!("POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\n");
    let mut held = Vec::new();
    for _ in 0..300 {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 2], 0))).unwrap();
        let mut stream = socket.connect(site.http.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        held.push(stream);
    }

    let statuses = held.iter_mut().map(|stream| {
        Box::pin(async {
            let mut status = [0; 12];
            stream.read_exact(&mut status).await.map(|_| status)
        })
    });
    let first = futures::future::select_ok(statuses).await.unwrap().0;
    assert_eq!(&first, b"HTTP/1.1 429");
    held
}

/// Makes the class store the results of reads, until it refuses one.
async fn fill_storage(room: &Object) {
    let large = room.class.object("large");
    large.method("create").send().await.ok();
    large
        .invoke("post", json!(["x".repeat(200_000)]))
        .await
        .ok();
    for _ in 0..100 {
        let reply = later(large.method("notes")).send().await;
        let Some(location) = reply.header("location") else {
            return assert_eq!(reply.status, 429, "{reply:?}");
        };
        let http = &room.class.http;
        http.get(format!("{location}?wait=30s")).send().await.ok();
    }
    panic!("one user has filled the quota of the class");
}

/// Opens nearly all the subscriptions that a user can have.
async fn subscribe(room: &Object) -> Vec<Socket> {
    let mut sockets = Vec::new();
    for _ in 0..15 {
        sockets.push(watch(room, 60).await);
    }
    sockets
}

/// Opens a socket with `count` subscriptions of the notes.
async fn watch(room: &Object, count: usize) -> Socket {
    let http: &Http = &room.class.http;
    let credentials = [("authorization", http.authorization().unwrap())];
    let mut socket = Socket::try_open(http, &credentials).await.unwrap();
    let notes = json!({ "class": room.class.name, "object": room.id, "method": "notes" });
    for id in 0..count {
        socket
            .send(&json!({ "id": id.to_string(), "live": notes }))
            .await;
    }
    socket
}

/// Repeats a call without end, whatever its answer is.
async fn flood(room: &Object, method: &str, arguments: &str) {
    loop {
        drop(room.method(method).json_text(arguments).try_send().await);
    }
}
