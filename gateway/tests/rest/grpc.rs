//! gRPC requests have the same limits as REST requests. These tests encode the messages by hand; the tests in `tests/e2e`
//! use generated clients.

use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::select_all;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Body, Frame};
use hyper::client::conn::http2;
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use oprc_gateway::{Access, GatewayConfig};
use oprc_types::access::{ApiKey, Token};
use oprc_types::rate_limits::RateLimits;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::test_gateway::{TestGateway, start, start_with, until};

const INVOKE: &str = "/oprc.v1.InvocationService/Invoke";
const LIST_FIELDS: &str = "/oprc.v1.ObjectService/ListFields";
const CHECK: &str = "/grpc.health.v1.Health/Check";
const WATCH: &str = "/grpc.health.v1.Health/Watch";
/// Health requests that may wait for their messages, and open health watches.
const KEYLESS_WAITS_MAX: usize = 1_024;
/// Streams that a test opens on one connection.
const STREAMS: usize = 200;

/// A message with its length prefix.
fn framed(message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[0], &length[..], message].concat().into()
}

/// A protobuf field with bytes.
fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    [
        &[tag << 3 | 2, u8::try_from(content.len()).unwrap()],
        content,
    ]
    .concat()
}

/// An `InvokeRequest` that calls a method of `Counter/alice`.
fn invoke(method: &str) -> Bytes {
    let call = [
        field(1, b"Counter"),
        field(2, b"alice"),
        field(3, method.as_bytes()),
    ]
    .concat();
    framed(&field(1, &call))
}

/// A response. The status comes from the headers or the trailers.
struct GrpcResponse {
    status: String,
    headers: HeaderMap,
    body: Bytes,
}

async fn connect<B>(server: &TestGateway) -> http2::SendRequest<B>
where
    B: Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + Unpin + 'static,
{
    let stream = TcpStream::connect(server.address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);
    sender
}

/// A request with two headers.
fn request<B>(server: &TestGateway, path: &str, body: B) -> Request<B> {
    Request::post(format!("http://{}{path}", server.address))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(body)
        .unwrap()
}

/// Sends a request on a new connection.
async fn send<B>(server: &TestGateway, path: &'static str, body: B) -> GrpcResponse
where
    B: Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + Unpin + 'static,
{
    let mut sender = connect(server).await;
    let response = sender
        .send_request(request(server, path, body))
        .await
        .unwrap();
    assert_eq!(response.status(), 200);
    let (parts, body) = response.into_parts();
    let collected = body.collect().await.unwrap();
    let trailers = collected.trailers().cloned().unwrap_or_default();
    let status = parts
        .headers
        .get("grpc-status")
        .or(trailers.get("grpc-status"))
        .unwrap();
    let status = status.to_str().unwrap().to_owned();
    GrpcResponse {
        status,
        headers: parts.headers,
        body: collected.to_bytes(),
    }
}

#[tokio::test]
async fn call_succeeds() {
    let server = start().await;
    let response = send(&server, INVOKE, Full::new(invoke("echo"))).await;
    assert_eq!(response.status, "0", "{:?}", response.headers);
    assert!(response.body.len() > 5, "the response contains a message");
    assert_eq!(server.host.invocations().len(), 1);
}

#[tokio::test]
async fn event_stream_ends_without_memory_for_its_send_buffer() {
    let config = GatewayConfig {
        response_buffer_bytes_max: 64 * 1024,
        ..GatewayConfig::default()
    };
    let server = start_with(config).await;
    server
        .host
        .emit_event("alice", Bytes::from(vec![b'7'; 250_000]));
    let request = framed(&[field(1, b"Counter"), field(5, b"oldest")].concat());
    let response = send(&server, "/oprc.v1.EventService/Watch", Full::new(request)).await;
    assert_eq!(response.status, "8");
    assert!(response.body.len() < 1_000, "the event is not copied");
}

#[tokio::test]
async fn listing_needs_memory_for_its_send_buffer() {
    let large = vec![b'7'; 250_000];
    let fields: [(&str, &[u8]); 2] = [("a", &large), ("b", b"1")];
    let pages_of_one = [field(1, b"Counter"), field(2, b"alice"), vec![5 << 3, 1]].concat();
    for (buffer_kib, status) in [(64, "8"), (1_024, "0")] {
        let server = start_with(GatewayConfig {
            response_buffer_bytes_max: buffer_kib * 1024,
            ..GatewayConfig::default()
        })
        .await;
        server.host.put_object("Counter", "alice", &fields);
        let response = send(&server, LIST_FIELDS, Full::new(framed(&pages_of_one))).await;
        assert_eq!(response.status, status);
        assert_eq!(response.body.len() > large.len(), status == "0");
    }
}

#[tokio::test]
async fn pages_of_a_listing_wait_for_the_rate_of_their_key() {
    let server = start_with(GatewayConfig {
        access: Access::Keys {
            root: None,
            jwt: None,
        },
        ..GatewayConfig::default()
    })
    .await;
    // the fourth page waits until the rate permits two calls, and the fifth takes the second one
    let fields = ["a", "b", "c", "d", "e"].map(|key| (key, &b"1"[..]));
    server.host.put_object("Counter", "alice", &fields);
    let pages_of_one = [field(1, b"Counter"), field(2, b"alice"), vec![5 << 3, 1]].concat();
    // on a slow machine, the burst can refill before the request after the listing
    for id in 1..=20 {
        let token = Token::new(id, [1; 32]);
        server.host.add_key(ApiKey {
            name: format!("key{id}"),
            scopes: vec!["read".into()],
            tokens: vec![token.hash()],
            rates: Some(RateLimits {
                calls_per_s: 1,
                burst: 3,
                ..RateLimits::default()
            }),
            ..ApiKey::default()
        });
        let mut list = request(&server, LIST_FIELDS, Full::new(framed(&pages_of_one)));
        let bearer = format!("Bearer {}", token.reveal()).parse().unwrap();
        list.headers_mut().insert("authorization", bearer);
        let mut sender = connect(&server).await;
        let response = sender.send_request(list).await.unwrap();
        let pages = response.into_body().collect().await.unwrap();
        assert_eq!(pages.trailers().unwrap()["grpc-status"], "0");
        let read = server.get("/classes/Counter/objects/alice");
        if read
            .bearer_auth(token.reveal())
            .send()
            .await
            .unwrap()
            .status()
            == 429
        {
            return;
        }
    }
    panic!("the pages do not count");
}

#[tokio::test]
async fn calls_past_the_limit_are_rejected() {
    let server = start_with(GatewayConfig {
        concurrency_max: 1,
        ..GatewayConfig::default()
    })
    .await;
    let hanging = tokio::spawn(
        server
            .post("/classes/Counter/objects/alice/invoke/hang", "")
            .send(),
    );
    until("the call hangs", || !server.host.invocations().is_empty()).await;
    let rejected = send(&server, INVOKE, Full::new(invoke("echo"))).await;
    assert_eq!(rejected.status, "8");
    assert!(rejected.headers.contains_key("grpc-status-details-bin"));
    // health checks have no limit
    let health = send(&server, CHECK, Full::new(framed(b""))).await;
    assert_eq!(
        (health.status.as_str(), &health.body[..]),
        ("0", &[0, 0, 0, 0, 2, 8, 1][..])
    );
    server.host.hang_permits.add_permits(1);
    hanging.await.unwrap().unwrap();
    assert_eq!(
        send(&server, INVOKE, Full::new(invoke("echo")))
            .await
            .status,
        "0"
    );
}

/// A message of 1 MiB with half a million empty fields would take 50 MiB.
#[tokio::test]
async fn message_with_too_many_fields_is_rejected() {
    let server = start().await;
    for (path, tag) in [
        ("/oprc.v1.ObjectService/Put", 3),
        ("/oprc.v1.ObjectService/Patch", 4),
    ] {
        let response = send(
            &server,
            path,
            Full::new(framed(&field(tag, b"").repeat(512 * 1024))),
        )
        .await;
        assert_eq!(response.status, "11", "{path}"); // out of range
    }
}

/// The short value would keep the allocation of the long one for as long as the stream or a cache has it.
#[tokio::test]
async fn second_value_of_a_string_is_rejected() {
    let server = start().await;
    let mut sender = connect(&server).await;
    let class = field(1, b"Counter");
    let twice = |tag| [field(tag, &[b'a'; 100]), field(tag, b"a")].concat();
    let call = [class.clone(), twice(2), field(3, b"echo")].concat();
    for (path, message) in [
        (
            "/oprc.v1.EventService/Watch",
            [class.clone(), twice(4)].concat(),
        ),
        ("/oprc.v1.ObjectService/List", [class, twice(2)].concat()),
        (INVOKE, field(1, &call)),
    ] {
        let request = request(&server, path, Full::new(framed(&message)));
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.headers()["grpc-status"], "3", "{path}");
    }
}

#[tokio::test]
async fn second_message_is_rejected() {
    let server = start().await;
    for (path, body, status) in [
        (INVOKE, invoke("echo").repeat(2), "3"),
        (CHECK, framed(b"").repeat(2), "3"),
        (CHECK, framed(b"").repeat(1_000), "11"),
    ] {
        let response = send(&server, path, Full::new(Bytes::from(body))).await;
        assert_eq!(response.status, status, "{path}");
    }
    assert!(server.host.invocations().is_empty());
}

#[tokio::test]
async fn incomplete_message_times_out() {
    let server = start_with(GatewayConfig {
        body_ms: 100,
        ..GatewayConfig::default()
    })
    .await;
    let first_bytes = Ok::<_, std::io::Error>(Frame::data(invoke("echo").slice(..3)));
    let body = Box::pin(StreamBody::new(
        stream::iter([first_bytes]).chain(stream::pending()),
    ));
    let response = timeout(Duration::from_mins(1), send(&server, INVOKE, body))
        .await
        .unwrap();
    assert_eq!(response.status, "4");
    assert!(server.host.invocations().is_empty());
}

#[tokio::test]
async fn running_call_finishes_during_shutdown() {
    let server = start().await;
    let host = server.host.clone();
    let stop = server.stop.clone();
    let stopping = async {
        until("the call hangs", || !host.invocations().is_empty()).await;
        stop.cancel();
        host.hang_permits.add_permits(1);
    };
    let (response, ()) = tokio::join!(send(&server, INVOKE, Full::new(invoke("hang"))), stopping);
    assert_eq!(response.status, "0");
    timeout(Duration::from_mins(1), server.done)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn connection_with_a_quiet_event_stream_is_not_idle() {
    let server = start_with(GatewayConfig {
        idle_ms: 1_000,
        ..GatewayConfig::default()
    })
    .await;
    let mut sender = connect(&server).await;
    let message = framed(&[field(1, b"Counter"), field(2, b"alice")].concat());
    let watch = request(&server, "/oprc.v1.EventService/Watch", Full::new(message));
    let events = sender.send_request(watch).await.unwrap();
    assert!(!events.headers().contains_key("grpc-status"));
    // each silent connection lasts for one idle period
    for _ in 0..2 {
        let mut silent = TcpStream::connect(server.address).await.unwrap();
        let closed = timeout(Duration::from_mins(1), silent.read_u8()).await;
        assert!(closed.unwrap().is_err());
    }
    let check = request(&server, CHECK, Full::new(framed(b"")));
    assert_eq!(sender.send_request(check).await.unwrap().status(), 200);
}

/// A gateway that ends no request or connection because of a timeout.
async fn start_without_timeouts() -> TestGateway {
    start_with(GatewayConfig {
        body_ms: 3_600_000,
        idle_ms: 3_600_000,
        ..GatewayConfig::default()
    })
    .await
}

#[tokio::test]
async fn request_with_more_than_100_headers_is_rejected() {
    let server = start().await;
    let mut sender = connect(&server).await;
    for (headers, status) in [(100, 200), (101, 431), (1_500, 431)] {
        let mut request = request(&server, CHECK, Full::new(framed(b"")));
        // the client adds `content-length`
        for _ in 3..headers {
            request.headers_mut().append("a", "b".parse().unwrap());
        }
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.status(), status, "{headers} headers");
    }
}

#[tokio::test]
async fn health_requests_without_messages_are_bounded_and_keep_no_probe_out() {
    let server = start_without_timeouts().await;
    let mut senders = Vec::new();
    let mut responses = Vec::new();
    for index in 0..=KEYLESS_WAITS_MAX {
        if index % STREAMS == 0 {
            senders.push(connect(&server).await);
        }
        let body = StreamBody::new(stream::pending::<std::io::Result<Frame<Bytes>>>());
        let response = senders[index / STREAMS].send_request(request(&server, CHECK, body));
        responses.push(Box::pin(response));
    }
    let (oldest, _, _waiting) = timeout(Duration::from_mins(1), select_all(responses))
        .await
        .expect("one request loses its place");
    assert_eq!(oldest.unwrap().headers()["grpc-status"], "8");
    assert_eq!(
        send(&server, CHECK, Full::new(framed(b""))).await.status,
        "0"
    );
}

#[tokio::test]
async fn health_watch_past_the_limit_ends_the_oldest() {
    let server = start_without_timeouts().await;
    let mut senders = Vec::new();
    let mut watches = Vec::new();
    for index in 0..=KEYLESS_WAITS_MAX {
        if index % STREAMS == 0 {
            senders.push(connect(&server).await);
        }
        let request = request(&server, WATCH, Full::new(framed(b"")));
        let response = senders[index / STREAMS].send_request(request).await;
        let mut watch = response.unwrap().into_body();
        assert!(watch.frame().await.unwrap().unwrap().is_data(), "{index}");
        watches.push(watch);
    }
    let oldest = timeout(Duration::from_mins(1), watches.remove(0).collect()).await;
    assert!(oldest.expect("it ends").is_err(), "it is reset");
}

#[tokio::test]
async fn reflection_stream_past_the_limit_ends_the_oldest_of_the_flood() {
    const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    const REFLECTION_STREAMS_MAX: usize = 256;
    let server = start_without_timeouts().await;
    let mut senders = [connect(&server).await, connect(&server).await];
    let mut streams = Vec::new();
    for index in 0..=REFLECTION_STREAMS_MAX {
        let (writer, frames) = mpsc::unbounded::<std::io::Result<Frame<Bytes>>>();
        let request = request(&server, REFLECTION, StreamBody::new(frames));
        // only the first stream uses the first connection
        let response = senders[index.min(1)].send_request(request).await.unwrap();
        assert!(!response.headers().contains_key("grpc-status"), "{index}");
        streams.push((writer, response.into_body()));
    }
    for is_reset in [false, true, false] {
        let (writer, body) = streams.remove(0);
        drop(writer);
        let end = timeout(Duration::from_mins(1), body.collect()).await;
        assert_eq!(end.expect("it ends").is_err(), is_reset);
    }
}

#[tokio::test]
async fn status_does_not_repeat_long_input() {
    let server = start().await;
    let mut sender = connect(&server).await;
    let long = "\"".repeat(4_000);
    let call = |path: &str, message: &[u8]| request(&server, path, Full::new(framed(message)));
    let mut compressed = call(INVOKE, b"");
    compressed
        .headers_mut()
        .insert("grpc-encoding", long.parse().unwrap());
    // `file_containing_symbol`, with its length as a varint
    let symbol = [&[4 << 3 | 2, 0xa0, 0x1f], long.as_bytes()].concat();
    let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    for (request, code) in [
        (call(&format!("/{long}/Get"), b""), "12"),
        (call(&format!("/grpc.reflection.{long}/Get"), b""), "12"),
        (compressed, "12"),
        (call(reflection, &symbol), "5"),
    ] {
        let (head, body) = sender.send_request(request).await.unwrap().into_parts();
        let body = body.collect().await.unwrap();
        let status = body.trailers().unwrap_or(&head.headers);
        assert_eq!(status["grpc-status"], code);
        assert!(status["grpc-message"].len() < 1_200, "{status:?}");
    }
}

#[tokio::test]
async fn path_past_the_limit_is_rejected() {
    let server = start().await;
    let mut sender = connect(&server).await;
    for (bytes, status) in [(8 * 1024, 200), (8 * 1024 + 1, 414)] {
        let path = format!("/{}", "a".repeat(bytes - 1));
        let request = request(&server, &path, Full::new(framed(b"")));
        assert_eq!(sender.send_request(request).await.unwrap().status(), status);
    }
}
