//! Clients without a key cannot hold all connections of a gateway.

use std::time::Duration;

use oprc_tests::{Kind, Server, raw_http, run};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::authorization::close;
use crate::tls::{self, Authority, Files};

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

/// Opens a connection with the request `first`. The returned future keeps it busy until it is closed.
async fn busy_connection(server: &Server, first: &str) -> impl Future<Output = ()> + use<> {
    let mut stream = TcpStream::connect(server.http().address()).await.unwrap();
    let head = exchange(&mut stream, first).await.unwrap();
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
        let with_key = format!(
            "HEAD /api/v1/classes HTTP/1.1\r\nhost: localhost\r\nauthorization: {}\r\n\r\n",
            root.authorization().unwrap()
        );
        let oldest = tokio::spawn(busy_connection(&server, &with_key).await);
        let mut keyless = JoinSet::new();
        for _ in 0..3 {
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
