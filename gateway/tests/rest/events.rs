//! Event streams: shared reads from hosts, limits, idle connections, and shutdown.

use std::time::Duration;

use bytes::Bytes;
use oprc_gateway::GatewayConfig;
use oprc_types::catalog::{ClassSettings, SocketMethods};
use oprc_types::error::{Code, Problem};
use oprc_types::events::EventCursor;
use oprc_types::id::{ClassId, Digest, PartitionId, slot};
use oprc_types::wire::Op;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::fake_host::{FakeHost, PARTITIONS, settings};
use crate::test_gateway::{
    TestGateway, eventually, problem, start, start_with, until, until_accepted,
};

const TIMEOUT: Duration = Duration::from_mins(1);

/// An object in the first partition.
fn object() -> String {
    let class = "Counter".parse().unwrap();
    let first = |id: &String| u32::from(slot(&class, &id.parse().unwrap())) < 4_096 / PARTITIONS;
    (0..1_000).map(|n| format!("o{n}")).find(first).unwrap()
}

fn path(object: &str) -> String {
    format!("/classes/Counter/objects/{object}/events")
}

/// An event stream on a separate connection.
struct EventStream {
    connection: TcpStream,
    /// The text received so far.
    text: String,
}

impl EventStream {
    async fn open(server: &TestGateway, path: &str) -> Self {
        let mut connection = TcpStream::connect(server.address).await.unwrap();
        let request = format!("GET /api/v1{path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        connection.write_all(request.as_bytes()).await.unwrap();
        let mut stream = Self {
            connection,
            text: String::new(),
        };
        stream.expect(": watching").await;
        stream
    }

    /// Opens a WebSocket. Its frames are read as text.
    async fn open_socket(server: &TestGateway, path: &str) -> Self {
        let mut socket = Self {
            connection: TcpStream::connect(server.address).await.unwrap(),
            text: String::new(),
        };
        let handshake = format!(
            "GET /api/v1{path} HTTP/1.1\r\nHost: localhost\r\n\
            Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
            Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        socket.send(handshake.as_bytes()).await;
        socket.expect("101 Switching").await;
        socket
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.connection.write_all(bytes).await.unwrap();
    }

    /// Reads until the text contains `expected`. Returns false if the connection is closed before.
    async fn reads(&mut self, expected: &str) -> bool {
        let mut buffer = vec![0; 64 * 1024];
        while !self.text.contains(expected) {
            let read = timeout(TIMEOUT, self.connection.read(&mut buffer))
                .await
                .expect("the gateway sends data in time");
            match read {
                Ok(read) if read > 0 => self
                    .text
                    .push_str(&String::from_utf8_lossy(&buffer[..read])),
                _ => return false,
            }
        }
        true
    }

    async fn expect(&mut self, expected: &str) {
        assert!(self.reads(expected).await, "{expected} in {}", self.text);
    }
}

/// A text frame with a header of 8 bytes and a mask of zeros (RFC 6455, section 5.2).
fn text_frame(byte: u8, length: u16) -> Vec<u8> {
    let head = [&[0x81, 0xfe][..], &length.to_be_bytes(), &[0; 4]].concat();
    [head, vec![byte; length.into()]].concat()
}

/// The number of requests for new events that the host received.
fn reads(server: &TestGateway) -> usize {
    let seen = server.host.received.lock().unwrap();
    seen.iter()
        .filter(|op| matches!(op, Op::ReadEvents(read) if read.after.is_some()))
        .count()
}

/// The positions after which the replays of objects have read their pages.
fn replay_positions(host: &FakeHost) -> Vec<u64> {
    let seen = host.received.lock().unwrap();
    seen.iter()
        .filter_map(|op| match op {
            Op::ReadEvents(read) if read.exact => read.after,
            _ => None,
        })
        .collect()
}

#[tokio::test]
async fn streams_share_one_reader_for_each_partition() {
    let server = start().await;
    let object = object();
    let mut streams = Vec::new();
    for _ in 0..20 {
        streams.push(EventStream::open(&server, &path(&object)).await);
    }
    until("the partition is read", || reads(&server) > 0).await;
    assert_eq!(reads(&server), 1, "one reader for all streams");
    let mut all = EventStream::open(&server, "/classes/Counter/events").await;
    until("all partitions are read", || {
        reads(&server) == PARTITIONS as usize
    })
    .await;
    server.host.emit_event(&object, Bytes::from_static(b"1"));
    for stream in streams.iter_mut().chain([&mut all]) {
        stream.expect(r#""version":1,"#).await;
    }
    until("the partition is read again", || {
        reads(&server) == PARTITIONS as usize + 1
    })
    .await;
}

#[tokio::test]
async fn reader_stops_with_its_last_stream() {
    let server = start().await;
    let object = object();
    let stream = EventStream::open(&server, &path(&object)).await;
    until("the partition is read", || reads(&server) == 1).await;
    drop(stream);
    // the hub stops with its last stream, and the next stream starts a new one
    eventually("the partition is read again", || async {
        drop(EventStream::open(&server, &path(&object)).await);
        reads(&server) >= 2
    })
    .await;
}

#[tokio::test]
async fn streams_past_the_limit_are_rejected() {
    let server = start_with(GatewayConfig {
        open_streams_max: 2,
        ..GatewayConfig::default()
    })
    .await;
    let object = object();
    let first = EventStream::open(&server, &path(&object)).await;
    let _second = EventStream::open(&server, &path(&object)).await;
    problem(server.get(&path(&object)), 429, "overloaded").await;
    drop(first);
    until_accepted("a closed stream no longer counts", || {
        server.get(&path(&object))
    })
    .await;
}

#[tokio::test]
async fn event_source_gets_a_transient_fault_as_a_stream_that_ends() {
    let server = start_with(GatewayConfig {
        open_streams_max: 1,
        ..GatewayConfig::default()
    })
    .await;
    let accepting = |path: &str, accept: &str| server.get(path).header("accept", accept);
    let event_source = |path: &str| accepting(path, "text/event-stream");
    let only_block = async |path: &str| {
        let response = event_source(path).send().await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        assert_eq!(response.headers()["cache-control"], "no-store");
        response.text().await.unwrap()
    };

    let suspended = Problem::not_run(Code::Suspended, "the class is in quarantine");
    server.host.fail_with([suspended]);
    let block = only_block("/classes/Counter/http/updates").await;
    assert_eq!(block, "retry: 1000\n: suspended\n\n");
    problem(event_source("/classes/Nobody/events"), 404, "not-found").await;

    let of_object = path(&object());
    let _only_stream = EventStream::open(&server, &of_object).await;
    for path in [
        &of_object,
        "/classes/Counter/events",
        "/classes/Counter/logs",
    ] {
        let block = only_block(path).await;
        let data = block.strip_prefix("retry: 1000\nevent: end\ndata: ");
        let data: serde_json::Value = serde_json::from_str(data.expect(&block)).unwrap();
        assert_eq!(data["reason"], "overloaded");

        let program = accepting(path, "text/event-stream, application/problem+json");
        problem(program, 429, "overloaded").await;
    }
}

/// The host returns all events in one page, and the gateway has memory for one event. The first
/// read only shows how much memory the replay needs.
#[tokio::test]
async fn replay_reads_again_what_it_has_no_memory_for() {
    let server = start_with(GatewayConfig {
        replay_bytes_max: 400_000,
        ..GatewayConfig::default()
    })
    .await;
    let object = object();
    for _ in 0..6 {
        let payload = format!("\"{}\"", "x".repeat(300_000));
        server.host.emit_event(&object, payload.into());
    }
    let oldest = format!("{}?since=oldest", path(&object));
    let mut stream = EventStream::open(&server, &oldest).await;
    stream.expect(r#""version":6,"#).await;
    assert_eq!(stream.text.matches(r#""version":"#).count(), 6);
    assert_eq!(replay_positions(&server.host), [0, 0, 1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn concurrent_replays_miss_nothing() {
    let server = start().await;
    let object = object();
    for _ in 0..3 {
        server
            .host
            .emit_event(&object, Bytes::from(vec![b'7'; 30_000]));
    }
    let oldest = format!("{}?since=oldest", path(&object));
    let replay = async |_| {
        let mut stream = EventStream::open(&server, &oldest).await;
        stream.expect(r#""version":3,"#).await;
        assert_eq!(stream.text.matches(r#""version":"#).count(), 3);
    };
    futures::future::join_all((0..10).map(replay)).await;
}

#[tokio::test]
async fn message_of_a_socket_is_a_call_of_the_class_at_the_handshake() {
    let server = start().await;
    let socket = Some(SocketMethods {
        message: Some("echo".into()),
        ..SocketMethods::default()
    });
    server.host.put_class(
        "Room",
        Digest::of(b"room"),
        ClassSettings {
            socket,
            ..settings()
        },
    );
    server.mesh.announce_catalog(server.host.view().into());
    let mut socket = EventStream::open_socket(&server, "/classes/Room/objects/a/socket").await;
    socket.send(&text_frame(b'a', 60_000)).await;
    until("the message is a call after the admission", || {
        server.host.invocations().len() == 2
    })
    .await;
    let class_id = server.host.view().class("Room").unwrap().id;
    assert_ne!(class_id, ClassId::NONE);
    assert_eq!(
        server.host.invocations()[1].class_id,
        class_id,
        "the call cannot reach the next class with this name"
    );
}

#[tokio::test]
async fn connection_with_an_open_stream_is_not_idle() {
    let server = start_with(GatewayConfig {
        idle_ms: 300,
        ..GatewayConfig::default()
    })
    .await;
    let object = object();
    let mut stream = EventStream::open(&server, &path(&object)).await;
    tokio::time::sleep(Duration::from_millis(1_200)).await; // several idle periods
    server.host.emit_event(&object, Bytes::from_static(b"1"));
    stream.expect(r#""version":1,"#).await;
}

/// The gateway first ends the stream of a client that does not read, and then closes its
/// connection.
#[tokio::test]
async fn connection_of_a_stalled_client_is_closed() {
    let server = start_with(GatewayConfig {
        idle_ms: 300,
        ..GatewayConfig::default()
    })
    .await;
    let object = object();
    let mut slow = EventStream::open(&server, &path(&object)).await;
    let mut fast = EventStream::open(&server, &path(&object)).await;
    let payload = Bytes::from(vec![b'7'; 200_000]);
    for version in 1..=120 {
        server.host.emit_event(&object, payload.clone());
        fast.expect(&format!(r#""version":{version},"#)).await;
        fast.text.clear();
    }
    // after two idle periods the gateway closes the connection, and the client never receives the
    // rest
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert!(
        !slow.reads("text that no event contains").await,
        "the connection is closed"
    );
    assert!(!slow.text.contains(r#""version":120,"#));
    server.host.emit_event(&object, Bytes::from_static(b"1"));
    fast.expect(r#""version":121,"#).await;
}

/// Starts a gateway whose drain timeout outlasts the test, so that it stops only if its streams end
/// by themselves.
async fn start_with_endless_drain() -> TestGateway {
    start_with(GatewayConfig {
        drain_ms: 3_600_000,
        ..GatewayConfig::default()
    })
    .await
}

/// The stream waits for a partition that does not reach its position.
#[tokio::test]
async fn shutdown_ends_replaying_streams() {
    let server = start_with_endless_drain().await;
    let ahead = EventCursor::single(
        server.host.view().classes.iter().next().unwrap().id,
        PartitionId(1),
        999,
    );
    let mut stream = EventStream::open(
        &server,
        &format!("{}?since={}", path(&object()), ahead.id()),
    )
    .await;
    server.stop.cancel();
    stream.expect(r#"{"reason":"stopping""#).await;
    timeout(TIMEOUT, server.done).await.unwrap().unwrap();
}

#[tokio::test]
async fn shutdown_ends_streams_with_a_reason() {
    let server = start_with_endless_drain().await;
    let mut stream = EventStream::open(&server, "/classes/Counter/events").await;
    server.stop.cancel();
    stream.expect(r#"{"reason":"stopping""#).await;
    timeout(TIMEOUT, server.done).await.unwrap().unwrap();
}
