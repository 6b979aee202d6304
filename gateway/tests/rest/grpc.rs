//! gRPC requests have the same limits as REST requests. These tests encode the messages by hand;
//! the tests in `tests/e2e` use generated clients.

use std::time::Duration;

use bytes::Bytes;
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
async fn pages_of_a_listing_wait_for_the_rate_of_their_key() {
    let server = start_with(GatewayConfig {
        access: Access::Keys {
            root: None,
            jwt: Vec::new(),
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
                rate: 1,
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

#[tokio::test]
async fn shutdown_ends_health_watches_and_reflection_streams() {
    const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
    let server = start_with(GatewayConfig {
        drain_ms: 3_600_000,
        ..GatewayConfig::default()
    })
    .await;
    let mut watcher = connect(&server).await;
    let watch = watcher.send_request(request(&server, WATCH, Full::new(framed(b""))));
    let mut watch = watch.await.unwrap().into_body();
    assert!(watch.frame().await.unwrap().unwrap().is_data());
    let mut reflector = connect(&server).await;
    let endless = StreamBody::new(stream::pending::<std::io::Result<Frame<Bytes>>>());
    let reflection = reflector.send_request(request(&server, REFLECTION, endless));
    let reflection = reflection.await.unwrap();
    assert!(!reflection.headers().contains_key("grpc-status"));

    server.stop.cancel();
    let end = watch.collect().await.unwrap();
    assert_eq!(end.trailers().unwrap()["grpc-status"], "14");
    timeout(Duration::from_mins(1), server.done)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn path_past_the_limit_is_rejected() {
    let server = start().await;
    let mut sender = connect(&server).await;
    // unimplemented, and invalid argument
    for (bytes, status) in [(8 * 1024, "12"), (8 * 1024 + 1, "3")] {
        let path = format!("/{}", "a".repeat(bytes - 1));
        let request = request(&server, &path, Full::new(framed(b"")));
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.headers()["grpc-status"], status);
    }
}
