//! No client, with or without a key, can keep others from connecting to a gateway.

use std::time::Duration;

use futures::StreamExt as _;
use oprc_tests::{Http, Kind, Server, raw_http, run};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use crate::authorization::{close, key};
use crate::tls::{self, Authority, Files};
use crate::web_sockets::connect;

const LIMIT: [&str; 2] = ["--max-connections", "4"];
const PATIENCE: Duration = Duration::from_secs(20);
const HEALTH: &str = "HEAD /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
const PROBE: &[u8] = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

/// Sends a HEAD request and returns the response; `None` if the connection was closed.
async fn exchange(stream: &mut TcpStream, request: &str) -> Option<String> {
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.ok()?.into());
    }
    Some(head)
}

/// A HEAD request with the key of `client`.
fn with_key(client: &Http) -> String {
    format!(
        "HEAD /api/v1/classes HTTP/1.1\r\nhost: localhost\r\nauthorization: {}\r\n\r\n",
        client.authorization().unwrap()
    )
}

/// Opens a connection with the request `first`. The returned future keeps it busy until it is closed.
async fn busy_connection(server: &Server, first: &str) -> impl Future<Output = ()> + use<> {
    let mut stream = TcpStream::connect(server.http().address()).await.unwrap();
    let admitted = timeout(PATIENCE, async {
        loop {
            let head = exchange(&mut stream, first).await.unwrap();
            if !head.starts_with("HTTP/1.1 429 ") {
                return head;
            }
            sleep(Duration::from_millis(100)).await;
        }
    });
    let head = admitted.await.unwrap();
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    async move {
        while exchange(&mut stream, HEALTH).await.is_some() {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

#[test]
fn busy_connection_without_a_key_is_evicted() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &LIMIT).await;
        let oldest = tokio::spawn(busy_connection(&server, &with_key(&root)).await);
        let mut keyless = JoinSet::new();
        // the last four have the spare places
        for _ in 0..7 {
            keyless.spawn(busy_connection(&server, HEALTH).await);
        }
        let answer = raw_http::exchange(server.http().address().port(), PROBE, PATIENCE).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
        let evicted = timeout(PATIENCE, keyless.join_next()).await;
        assert!(evicted.is_ok(), "a connection without a key was closed");
        assert!(!oldest.is_finished(), "the connection with a key stays");
    });
}

#[test]
fn key_with_all_connections_loses_them_only_to_other_keys() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &[&LIMIT[..], &["--idle-timeout", "3s"]].concat()).await;
        let (_, greedy) = key(&root, &["read".to_owned()]).await;
        let credentials = [("authorization", greedy.authorization().unwrap())];
        let open_socket = || connect(&greedy, "/api/v1/ws", &credentials);
        let mut sockets = Vec::new();
        for _ in 0..3 {
            sockets.push(open_socket().await.unwrap());
        }
        // gets the place of the connection that has created the key, after its idle timeout
        let busy = tokio::spawn(busy_connection(&server, &with_key(&greedy)).await);
        assert_eq!(open_socket().await.err(), Some(429));
        let answer = raw_http::exchange(server.http().address().port(), PROBE, PATIENCE).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
        assert!(!busy.is_finished(), "a client without a key evicts none");

        let credentials = [("authorization", root.authorization().unwrap())];
        let _first = connect(&root, "/api/v1/ws", &credentials).await.unwrap();
        let evicted = timeout(PATIENCE, busy).await;
        assert!(evicted.is_ok(), "the newest connection was closed");
        let _second = connect(&root, "/api/v1/ws", &credentials).await.unwrap();
        let closed = timeout(PATIENCE, async {
            loop {
                if let Message::Close(frame) = sockets[2].next().await.unwrap().unwrap() {
                    return u16::from(frame.unwrap().code);
                }
            }
        });
        assert_eq!(closed.await.unwrap(), 1013);
    });
}

#[test]
fn busy_connections_stay_without_authentication() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.set_ingress_args(&LIMIT);
        server.launch().await;
        let mut busy = JoinSet::new();
        for _ in 0..4 {
            busy.spawn(busy_connection(&server, HEALTH).await);
        }
        let port = server.http().address().port();
        let answer = raw_http::exchange(port, PROBE, Duration::from_secs(3)).await;
        assert_eq!(answer, "", "the new connection waits");
        assert!(busy.try_join_next().is_none());
    });
}

#[test]
fn unfinished_tls_handshake_is_evicted() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let authority = Authority::new(server.scratch(), "ours");
        let files = Files::new(server.scratch());
        files.put(authority.issue());
        server.set_ingress_args(&[&files.args()[..], &LIMIT].concat());
        tls::launch(&server, &["--ca", authority.file.to_str().unwrap()]).await;
        let address = server.http().address();
        let mut silent = JoinSet::new();
        for _ in 0..5 {
            let mut stream = TcpStream::connect(address).await.unwrap();
            silent.spawn(async move { stream.read_u8().await });
        }
        // a handshake times out after 10 s
        let evicted = timeout(Duration::from_secs(7), silent.join_next()).await;
        assert!(evicted.is_ok(), "a silent connection was closed");
    });
}
