//! Many idle WebSockets on one gateway: the flag that limits them, their memory, and the time of
//! one event to all.

#![allow(
    clippy::cast_precision_loss,
    reason = "figures for people, far from the ends of their types"
)]

use std::process::Command;
use std::time::Instant;

use futures::{SinkExt as _, StreamExt as _, stream};
use oprc_tests::{Class, Kind, PATIENCE, Server, guests, run};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::streams::web_sockets::connect;

const SOCKETS_DEFAULT: usize = 20_000;
/// A WebSocket and its subscription.
const STREAMS_PER_SOCKET: usize = 2;
/// Files that a gateway does not use for connections (`cli/src/server/file_descriptor_limit.rs`).
const RESERVED_FILES: usize = 2_048;
/// Connections for requests beside the sockets.
const SPARE_CONNECTIONS: usize = 52;
const PARALLEL_HANDSHAKES: usize = 32;
const EVENTS: usize = 9;

/// WebSockets that are subscribed to one object. Each has a task that reads, and so answers pings.
struct IdleSockets {
    class: Class,
    readers: JoinSet<()>,
    /// The times at which sockets have received an event.
    arrivals: mpsc::Receiver<Instant>,
}

impl IdleSockets {
    async fn open(class: &Class, count: usize) -> Self {
        let (arrived, arrivals) = mpsc::channel(count);
        let mut readers = JoinSet::new();
        let mut opened = stream::iter(0..count)
            .map(|_| subscribe(class))
            .buffer_unordered(PARALLEL_HANDSHAKES);
        while let Some(mut socket) = opened.next().await {
            let arrived = arrived.clone();
            readers.spawn(async move {
                while let Some(Ok(message)) = socket.next().await {
                    if matches!(message, Message::Text(text) if text.contains(r#""event":"message""#)) {
                        let _ = arrived.send(Instant::now()).await; // the test may have ended
                    }
                }
            });
        }
        Self {
            class: class.clone(),
            readers,
            arrivals,
        }
    }

    /// Changes the object. Returns the milliseconds from the beginning of this call until the last
    /// socket had the event.
    async fn send_event(&mut self) -> f64 {
        let begin = Instant::now();
        increment(&self.class).await;
        let mut last = begin;
        for _ in 0..self.readers.len() {
            let arrival = timeout(PATIENCE, self.arrivals.recv())
                .await
                .expect("each socket gets the event");
            last = last.max(arrival.expect("the sockets are open"));
        }
        (last - begin).as_secs_f64() * 1_000.0
    }
}

/// Opens a WebSocket, and waits until it is subscribed.
async fn subscribe(class: &Class) -> WebSocketStream<TcpStream> {
    let address = class.http.address();
    let stream = TcpStream::connect(address).await.unwrap();
    // With the default of 128 KiB, the client would take longer than the gateway.
    let config = WebSocketConfig::default().read_buffer_size(1_024);
    let handshake =
        client_async_with_config(format!("ws://{address}/api/v1/ws"), stream, Some(config));
    let (mut socket, _) = timeout(PATIENCE, handshake)
        .await
        .expect("the gateway accepts it")
        .unwrap();
    let request = json!({ "id": "s", "subscribe": { "class": class.name, "object": "o" } });
    socket
        .send(Message::Text(request.to_string().into()))
        .await
        .unwrap();
    loop {
        let message = timeout(PATIENCE, socket.next())
            .await
            .expect("the subscription begins");
        if let Message::Text(text) = message.unwrap().unwrap() {
            assert!(text.contains(r#""event":"position""#), "{text}");
            return socket;
        }
    }
}

async fn increment(class: &Class) {
    class
        .object("o")
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
}

/// Starts a gateway whose limits allow exactly this number of sockets.
async fn start(sockets: usize) -> (Server, Class) {
    let server = Server::prepare(Kind::Apart);
    let streams = (STREAMS_PER_SOCKET * sockets).to_string();
    let connections = (sockets + SPARE_CONNECTIONS).to_string();
    server.tune("max-streams", &streams);
    server.tune("max-connections", &connections);
    server.launch().await;
    let class = Class::deploy(&server, "Idle", guests::counter(), "").await;
    (server, class)
}

#[test]
#[ignore = "slow"]
fn sockets_and_subscriptions_are_limited_by_the_flag() {
    run(async {
        let (server, class) = start(3).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut sockets = IdleSockets::open(&class, 3).await;
        assert_eq!(
            connect(&class.http, "/api/v1/ws", &[]).await.err(),
            Some(429)
        );
        sockets.send_event().await;
    });
}

/// Raises the soft limit on the open files of this process to the hard limit, and returns it.
pub(crate) fn raise_file_limit() -> usize {
    let prlimit = |args: &[&str]| {
        let pid = std::process::id().to_string();
        let output = Command::new("prlimit")
            .args(["--pid", &pid])
            .args(args)
            .output();
        let output = output.expect("prlimit of util-linux is installed");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let limit = prlimit(&["--nofile", "--output=HARD", "--noheadings"])
        .trim()
        .parse()
        .unwrap();
    prlimit(&[&format!("--nofile={limit}:")]);
    limit
}

/// The figures of `docs/internals/benchmarks.md`. `OPRC_BENCH_SOCKETS` is the number of sockets.
#[test]
#[ignore = "manual: a measurement"]
fn memory_and_time_of_an_event() {
    let wanted =
        std::env::var("OPRC_BENCH_SOCKETS").map_or(SOCKETS_DEFAULT, |text| text.parse().unwrap());
    let files = raise_file_limit();
    let count = wanted.min(files.saturating_sub(RESERVED_FILES + SPARE_CONNECTIONS));
    assert!(
        count > 0,
        "there is no socket to measure; `ulimit -Hn` is {files}"
    );
    if count < wanted {
        let needed = wanted + RESERVED_FILES + SPARE_CONNECTIONS;
        println!(
            "only {count} sockets: `ulimit -Hn` is {files}, and {wanted} sockets need {needed}"
        );
    }
    run(async {
        let (server, class) = start(count).await;
        let _logs_on_panic = server.show_logs_on_panic();
        increment(&class).await; // the first call needs more memory and time than later ones
        let before_kib = server.ingress_kib();
        let print_memory = |when: &str| {
            let kib = server.ingress_kib();
            let each_kib = kib.saturating_sub(before_kib) as f64 / count as f64;
            println!(
                "{count} sockets, {when}: {each_kib:.1} KiB each; the gateway has {} MiB",
                kib / 1_024
            );
        };
        let mut sockets = IdleSockets::open(&class, count).await;
        print_memory("idle");
        let mut times_ms = Vec::new();
        for _ in 0..EVENTS {
            times_ms.push(sockets.send_event().await);
        }
        print_memory("after the events");
        times_ms.sort_by(f64::total_cmp);
        println!(
            "one event to all, from the call to the last socket: {:.0} ms (median of {EVENTS}, {:.0} to {:.0} ms)",
            times_ms[EVENTS / 2],
            times_ms[0],
            times_ms[EVENTS - 1]
        );
    });
}
