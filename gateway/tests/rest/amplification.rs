//! A request cannot make the gateway build much more than it has received, or keep memory that counts nowhere.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http_body_util::Empty;
use hyper::Request;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use oprc_gateway::{Access, CorsOrigins, GatewayConfig};
use oprc_types::access::Token;
use reqwest::Method;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use crate::test_gateway::{TestGateway, problem, start, start_with, text};

const OBJECT: &str = "/classes/Counter/objects/alice";

/// The details are shorter than the limit of a problem, so the parser has not built a long text either.
#[tokio::test]
async fn error_repeats_only_the_start_of_a_long_string() {
    let server = start().await;
    let long = "\x7f".repeat(70_000);
    for (path, body, reason) in [
        ("/invoke", r#""LONG""#, "invalid type: string"),
        ("/invoke", r#"{"LONG":1}"#, "only `payload`"),
        (OBJECT, r#""LONG""#, "invalid type: string"),
        (OBJECT, r#"[null,null,"LONG"]"#, "invalid type: sequence"),
        (OBJECT, r#"{"LONG":1}"#, "only `fields`"),
        (OBJECT, r#"{"version":"LONG"}"#, "member `version`"),
        (OBJECT, r#"{"fields":"LONG"}"#, "expected an object"),
        (OBJECT, r#"{"fields":{"LONG":{"$a":1}}}"#, "is reserved"),
        (OBJECT, r#"{"fields":{"a":{"$LONG":1}}}"#, "is reserved"),
        (OBJECT, r#"{"fields":{"a":{"$delete":"LONG"}}}"#, "true"),
        (OBJECT, r#"{"data":["LONG"]}"#, "unknown field `data`"),
    ] {
        let method = if path == OBJECT {
            Method::PATCH
        } else {
            Method::POST
        };
        let request = server
            .request(method, path)
            .header("content-type", "application/json")
            .body(body.replace("LONG", &long));
        let rejected = problem(request, 400, "invalid").await;
        let detail = rejected["detail"].as_str().unwrap();
        assert!(detail.len() < 2_000, "{body}: {} bytes", detail.len());
        assert!(detail.contains(reason), "{body}: {detail}");
    }
}

/// The bytes of unsent responses.
async fn buffered_bytes(server: &TestGateway) -> f64 {
    let metrics = server
        .client
        .get(format!("http://{}/metrics", server.address));
    let metrics = text(metrics, 200).await;
    let gauge = |line: &str| {
        line.strip_prefix("oprc_gateway_response_buffer_bytes ")?
            .parse()
            .ok()
    };
    metrics.lines().find_map(gauge).unwrap()
}

#[tokio::test]
async fn large_head_no_longer_counts_after_it_is_sent() {
    let server = start().await;
    let stream = TcpStream::connect(server.address).await.unwrap();
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);
    // it would fit into the HPACK table
    let value = "v".repeat(2_000);
    let request = Request::head(format!(
        "http://{}/api/v1/classes/Counter/http",
        server.address
    ))
    .header("x-own", &value);
    let response = sender.send_request(request.body(Empty::<Bytes>::new()).unwrap());
    let response = response.await.unwrap();
    assert_eq!(response.headers()["x-own"], value);
    assert!(buffered_bytes(&server).await < 1.0);
}

/// These requests earn no credit, so their connections wait at the pacers: that of unauthenticated ones, and that of the key.
#[tokio::test]
async fn paced_connections_get_all_their_responses() {
    let token = Token::new(1, [1; 32]);
    let server = start_with(GatewayConfig {
        access: Access::Keys {
            root: Some(token.hash()),
            jwt: None,
        },
        ..GatewayConfig::default()
    })
    .await;
    let url = format!("http://{}/api/v1/classes/Unknown", server.address);
    let mut responses = Vec::new();
    let mut senders = Vec::new();
    for has_key in [false, true].repeat(6) {
        let stream = TcpStream::connect(server.address).await.unwrap();
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        for _ in 0..80 {
            let mut request = Request::head(&url);
            if has_key {
                request = request.header("authorization", format!("Bearer {}", token.reveal()));
            }
            responses.push(sender.send_request(request.body(Empty::<Bytes>::new()).unwrap()));
        }
        senders.push(sender);
    }
    let responses = timeout(Duration::from_mins(1), join_all(responses)).await;
    for response in responses.unwrap() {
        assert!(response.unwrap().status().is_client_error());
    }
    drop(senders);
}

#[tokio::test]
async fn paced_http1_connections_get_all_their_responses() {
    let token = Token::new(1, [1; 32]);
    let server = start_with(GatewayConfig {
        access: Access::Keys {
            root: Some(token.hash()),
            jwt: None,
        },
        ..GatewayConfig::default()
    })
    .await;
    let key = format!("Authorization: Bearer {}\r\n", token.reveal());
    let pipelines = ["", key.as_str()].map(|key| {
        let head = format!("HEAD /api/v1/classes/Unknown HTTP/1.1\r\nHost: localhost\r\n{key}");
        format!("{head}\r\n").repeat(19) + &head + "Connection: close\r\n\r\n"
    });
    let connections = (0..12).map(|index| server.raw(pipelines[index % 2].as_bytes()));
    let answers = timeout(Duration::from_mins(1), join_all(connections)).await;
    for answer in answers.unwrap() {
        assert_eq!(answer.matches("HTTP/1.1 4").count(), 20, "{answer}");
    }
}

#[tokio::test]
async fn http1_client_that_reads_nothing_cannot_pipeline_without_end() {
    let server = start().await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    socket.set_send_buffer_size(4_096).unwrap();
    let mut client = socket.connect(server.address).await.unwrap();
    // the response is complete before the body is read
    let request = "HEAD /console HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\na";
    let requests = request.repeat(100);
    for _ in 0..5_000 {
        let sent = client.write_all(requests.as_bytes());
        if !matches!(timeout(Duration::from_secs(2), sent).await, Ok(Ok(()))) {
            return;
        }
    }
    panic!("the gateway has taken more requests than the sockets hold");
}

/// The HTTP/2 frame of a preflight request. Its response has no body, and repeats 2,048 bytes that HPACK inflates.
fn preflight(stream: u32) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in [
        (":method", &b"OPTIONS"[..]),
        (":scheme", b"http"),
        (":path", b"/"),
        ("origin", b"http://a.example"),
        ("access-control-request-method", b"GET"),
        ("access-control-request-headers", &[0xfe; 2_048]),
    ] {
        // a literal without indexing; a length has a prefix of seven bits (RFC 7541, 5.1 and 6.2.2)
        block.extend([0, name.len() as u8]);
        block.extend(name.as_bytes());
        match value.len().checked_sub(127) {
            None => block.push(value.len() as u8),
            Some(rest) => block.extend([127, rest as u8 | 0x80, (rest >> 7) as u8]),
        }
        block.extend(value);
    }
    let length = (block.len() as u32).to_be_bytes();
    // HEADERS with END_STREAM and END_HEADERS
    [&length[1..], &[1, 5], &stream.to_be_bytes(), &block].concat()
}

/// Each head fits into one frame, so none of them ends the filling of the write buffer. See `vendor/h2`.
#[tokio::test]
async fn unread_heads_count_in_the_buffer_and_leave_little_in_the_kernel() {
    let server = start_with(GatewayConfig {
        cors_origins: CorsOrigins::Any,
        ..GatewayConfig::default()
    })
    .await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut client = socket.connect(server.address).await.unwrap();
    let preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    client.write_all(preface_and_settings).await.unwrap();
    // the responses have 1.7 MB, which is more than the sockets take
    for number in 0..250 {
        client.write_all(&preflight(2 * number + 1)).await.unwrap();
    }
    let counted = async {
        while buffered_bytes(&server).await < 500_000.0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_mins(1), counted)
        .await
        .expect("the heads count");
    if cfg!(target_os = "linux") {
        let client_port = client.local_addr().unwrap().port();
        let queued = || send_queue_bytes(server.address.port(), client_port);
        // a read of the table can miss a socket while others close
        let bytes = (0..10).find_map(|_| queued()).unwrap();
        assert!(bytes < 256 * 1024, "{bytes}");
    }
}

/// The bytes in the kernel's send queue of the socket with these ports.
fn send_queue_bytes(local_port: u16, remote_port: u16) -> Option<u64> {
    let ports = format!(":{local_port:04X} 0100007F:{remote_port:04X} 01 "); // 01 is ESTABLISHED
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let (_, queues) = table.split_once(&ports)?;
    u64::from_str_radix(&queues[..8], 16).ok()
}

#[tokio::test]
async fn header_with_too_many_items_is_rejected() {
    let server = start().await;
    let request = server.request(Method::GET, "/ws");
    let request = request.header("sec-websocket-protocol", ",".repeat(60_000));
    let rejected = problem(request, 431, "invalid").await;
    assert!(rejected["detail"].as_str().unwrap().contains("128 items"));
}
