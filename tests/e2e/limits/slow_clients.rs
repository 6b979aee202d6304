//! A client that is slow, stalls, sends too much or finds no free connection gets a clear answer or
//! a closed connection. The server goes on.

use hyper_util::rt::{TokioExecutor, TokioIo};
use oprc_tests::metrics::Metrics;
use oprc_tests::raw_http::{self, FrameType, Http2Request};
use oprc_tests::{Class, Http, Kind, PATIENCE, Server, embedded, eventually, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, MIB};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

embedded!(oversized_body_is_rejected);

/// Starts a server with one key in `[tuning]`.
async fn start(key: &str, value: &str) -> Server {
    let server = Server::prepare(Kind::Embedded);
    server.tune(key, value);
    server.launch().await;
    server
}

/// Sends `bytes` again and again, without reading, until the server has closed the connection.
async fn send_until_closed(stream: &TcpStream, bytes: &[u8]) {
    eventually("the server closes the connection", || async {
        let error = stream.try_write(bytes).err()?;
        (error.kind() != std::io::ErrorKind::WouldBlock).then_some(())
    })
    .await;
}

#[test]
fn connection_without_a_whole_head_is_closed() {
    run(async {
        let server = start("header-timeout", "3s").await;
        let _logs_on_panic = server.show_logs_on_panic();
        let address = server.http().address();
        let mut silent = TcpStream::connect(address).await.unwrap();
        let mut slow = TcpStream::connect(address).await.unwrap();
        let head = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nx-endless: ";
        slow.write_all(head).await.unwrap();
        server.http().get("/healthz").send().await.expect(200);

        send_until_closed(&slow, b"x").await;
        let closed = timeout(PATIENCE, silent.read_to_end(&mut Vec::new())).await;
        drop(closed.expect("the silent connection is closed"));
        server.http().get("/healthz").send().await.expect(200);
    });
}

#[test]
fn stalled_body_times_out() {
    run(async {
        let server = start("body-timeout", "3s").await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Slow", guests::prober(), "").await;
        let address = server.http().address();
        // health checks need no key
        let path = "/grpc.health.v1.Health/Check";
        let mut health = Http2Request::post(address, path, "application/grpc").await;
        let request = format!(
            "POST {}/invoke/swallow HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/octet-stream\r\n\
             connection: close\r\ncontent-length: 1000\r\n\r\nabc",
            class.object("o").path()
        );
        let answer = raw_http::exchange(address.port(), request.as_bytes(), PATIENCE).await;
        assert!(
            answer.starts_with("HTTP/1.1 504 ") && answer.contains("did not arrive in time"),
            "{answer}"
        );
        health.skip_to(FrameType::Headers).await;
        class.object("o").get().await.problem(Code::NotFound);
    });
}

#[test]
fn client_that_stops_reading_is_disconnected() {
    /// More than the buffers of the two sockets hold.
    const RESULT_BYTES: usize = 12 * MIB;
    run(async {
        let server = start("idle-timeout", "3s").await;
        let _logs_on_panic = server.show_logs_on_panic();
        let limits = "[class.limits]\npayload_kib = 16384\nmemory_mib = 256\ncpu_ms = 10000\nwall_ms = 60000";
        let class = Class::deploy(&server, "Slow", guests::prober(), limits).await;
        let body = json!({ "bytes": RESULT_BYTES }).to_string();
        let request = format!(
            "POST {}/invoke/blob HTTP/1.1\r\nhost: localhost\r\naccept: application/octet-stream\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            class.object("o").path(),
            body.len()
        );
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 * 1024).unwrap();
        let mut stalled = socket.connect(server.http().address()).await.unwrap();
        stalled.write_all(request.as_bytes()).await.unwrap();
        let mut status = [0; 12];
        stalled.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");

        send_until_closed(&stalled, b"\r\n").await;
        let mut rest = Vec::new();
        drop(stalled.read_to_end(&mut rest).await);
        assert!(rest.len() < RESULT_BYTES, "{} bytes came", rest.len());
        let object = class.through(&server.http()).object("o");
        object.invoke("add", json!({ "by": 1 })).await.expect(200);
    });
}

/// The client ignores the ping that follows GOAWAY, so the gateway has to drop the connection.
#[test]
fn idle_http2_connection_gets_goaway_before_it_is_closed() {
    run(async {
        let server = start("idle-timeout", "1s").await;
        let _logs_on_panic = server.show_logs_on_panic();
        let address = server.http().address();
        let mut client = Http2Request::post(address, "/healthz", "application/json").await;
        client.finish().await;
        client.skip_to(FrameType::Headers).await;
        client.skip_to(FrameType::GoAway).await;
        client.skip_to_end().await;
    });
}

/// The client keeps the window of its stream at the initial 64 KiB, so the socket itself never
/// stalls.
#[test]
fn http2_client_that_stops_reading_is_disconnected() {
    run(async {
        let server = start("idle-timeout", "2s").await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Slow", guests::prober(), "").await;
        let object = class.object("o");
        object
            .field("PUT", "k")
            .octets(vec![b'x'; MIB / 2])
            .send()
            .await
            .expect(201);
        let stream = TcpStream::connect(server.http().address()).await.unwrap();
        let (mut sender, connection) =
            hyper::client::conn::http2::Builder::new(TokioExecutor::new())
                .initial_stream_window_size(64 * 1024)
                .handshake(TokioIo::new(stream))
                .await
                .unwrap();
        let connection = tokio::spawn(connection);
        let request = hyper::Request::get(format!("http://localhost{}/fields/k", object.path()));
        let unread = sender
            .send_request(request.body(String::new()).unwrap())
            .await
            .unwrap();
        assert_eq!(unread.status(), 200);
        drop(
            timeout(PATIENCE, connection)
                .await
                .expect("the connection is closed"),
        );
        class
            .through(&server.http())
            .object("o")
            .get()
            .await
            .expect(200);
    });
}

async fn oversized_body_is_rejected(server: Server) {
    let class = Class::deploy(&server, "Large", guests::prober(), "").await;
    let object = class.object("o");
    let head = format!(
        "PUT {}/fields/k HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n",
        object.path()
    );
    let bytes = FIELD_VALUE_BYTES_MAX + 1;
    // the server does not wait for a body that is declared as too large
    let declared = format!("{head}expect: 100-continue\r\ncontent-length: {bytes}\r\n\r\n");
    let chunk = "x".repeat(bytes);
    let chunked =
        format!("{head}transfer-encoding: chunked\r\n\r\n{bytes:x}\r\n{chunk}\r\n0\r\n\r\n");
    for request in [declared, chunked] {
        let port = server.http().address().port();
        let answer = raw_http::exchange(port, request.as_bytes(), PATIENCE).await;
        assert!(
            answer.starts_with("HTTP/1.1 413 ") && answer.contains("payload-too-large"),
            "{answer}"
        );
    }
    object.get().await.problem(Code::NotFound);
}

/// A client with one open connection, or `None` if the server closes the connection.
async fn try_connect(server: &Server) -> Option<Http> {
    let http = server.http();
    http.get("/healthz").try_send().await.ok()?.expect(200);
    Some(http)
}

#[test]
fn connection_past_the_limit_is_closed() {
    const CONNECTIONS_MAX: usize = 8;
    run(async {
        let server = start("max-connections", &CONNECTIONS_MAX.to_string()).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut open = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            // a connection of the readiness check can still count
            open.push(eventually("a connection is accepted", || try_connect(&server)).await);
        }
        assert!(try_connect(&server).await.is_none());
        for http in &open {
            let metrics = Metrics::of(http).await;
            assert!(metrics.sum("oprc_gateway_shed_total", &[("reason", "connections")]) > 0);
        }
        open.pop();
        eventually("a closed connection no longer counts", || {
            try_connect(&server)
        })
        .await;
    });
}

#[test]
fn heads_and_paths_are_limited() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let http = server.http();
        let long = |bytes: usize| format!("/healthz?{}", "x".repeat(bytes - 9));
        http.get(long(8 * 1024)).send().await.expect(200);
        for http in [http.clone(), http.multiplexed().await] {
            http.get(long(8 * 1024 + 1))
                .send()
                .await
                .problem_with(Code::Invalid, 414);
        }
        let headed = |bytes: usize| http.get("/healthz").header("x-large", "v".repeat(bytes));
        headed(60 * 1024).send().await.expect(200);
        // the server can close the connection while the client still sends
        if let Ok(reply) = headed(256 * 1024).try_send().await {
            assert_eq!(reply.status, 431);
        }
        let many = (0..100).fold(server.http().get("/healthz"), |call, n| {
            call.header(&format!("x-{n}"), "v")
        });
        assert_eq!(many.send().await.status, 431);
        let over_http2 = http.multiplexed().await;
        over_http2
            .get("/healthz")
            .header("x-large", "v".repeat(60 * 1024))
            .send()
            .await
            .expect(200);
        assert_eq!(
            over_http2
                .get("/healthz")
                .header("x-large", "v".repeat(97 * 1024))
                .send()
                .await
                .status,
            431
        );
    });
}
