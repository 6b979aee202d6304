//! Many readers of one gateway: each gets every event, in order, and one that reads nothing is
//! disconnected and delays no other.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use oprc_tests::{Class, Events, Kind, Server, guests, run, within};
use oprc_types::limits::EMITTED_BYTES_MAX;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// As many as a gateway takes at least by default, if this process may open enough connections.
const READERS_MAX: usize = 10_000;
const READER_PATIENCE: Duration = Duration::from_mins(2);

/// The number of files that this process may open, minus a reserve. First raises the soft limit,
/// which child processes inherit.
fn open_files_available() -> usize {
    let pid = std::process::id().to_string();
    for files in ["20000", "12000"] {
        let limit = format!("--nofile={files}:");
        let raised = std::process::Command::new("prlimit")
            .args(["--pid", &pid, &limit])
            .output();
        if raised.is_ok_and(|done| done.status.success()) {
            break;
        }
    }
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits
        .lines()
        .find(|line| line.starts_with("Max open files"))
        .unwrap_or_default();
    let soft = line
        .split_whitespace()
        .nth(3)
        .and_then(|soft| soft.parse::<usize>().ok());
    soft.unwrap_or(1_024).saturating_sub(500)
}

/// A subscriber that counts events without parsing them.
async fn counting(server: &Server, path: String, seen: Arc<AtomicUsize>, ready: Arc<AtomicUsize>) {
    let mut stream = TcpStream::connect(server.http().address())
        .await
        .expect("the gateway takes it");
    let request = format!("GET /api/v1{path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stream
        .write_all(request.as_bytes())
        .await
        .expect("it is sent");
    let mut piece = vec![0; 16 * 1024];
    let mut text = String::new();
    let mut count = 0;
    let mut begun = false;
    loop {
        let read = stream.read(&mut piece).await.expect("the stream stays");
        assert!(read > 0, "the stream stays open: {text}");
        text.push_str(&String::from_utf8_lossy(&piece[..read]));
        if !begun && text.contains(": watching") {
            begun = true;
            ready.fetch_add(1, Ordering::Relaxed);
        }
        while let Some(at) = text.find("data: ") {
            let Some(end) = text[at..].find("\n\n") else {
                break;
            };
            count += 1;
            let version = format!("\"version\":{count},");
            let event = &text[at..at + end];
            assert!(
                event.contains(&version),
                "the {count}th event is of version {count}: {event}"
            );
            text.drain(..at + end);
            seen.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[test]
#[ignore = "slow"]
fn stalled_subscriber_does_not_delay_the_others() {
    run(async {
        let readers = READERS_MAX.min(open_files_available());
        let server = Server::prepare(Kind::Apart);
        server.tune("max-streams", &READERS_MAX.to_string());
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Many", guests::prober(), "").await;
        let path = format!("/classes/{}/objects/o/events", class.name);
        // this subscriber reads the start of its stream and then stalls
        let idle = Events::watch(&class.http, &path, None).await;
        let seen = Arc::new(AtomicUsize::new(0));
        let ready = Arc::new(AtomicUsize::new(0));
        let mut tasks = JoinSet::new();
        for n in 1..readers {
            let server = server.clone();
            let path = path.clone();
            let seen = seen.clone();
            let taken = ready.clone();
            tasks.spawn(async move { counting(&server, path, seen, taken).await });
            if n % 200 == 0 {
                reached(&ready, n - 100, "subscribers are accepted").await;
            }
        }
        reached(&ready, readers - 1, "all subscribers are accepted").await;
        if readers == READERS_MAX {
            // one past the limit
            let refused = class.http.get(format!("/api/v1{path}")).send().await;
            refused.problem(oprc_types::error::Code::Overloaded);
        }
        let begun = Instant::now();
        let turns = 5;
        for turn in 1..=turns {
            class
                .object("o")
                .invoke("add", json!([1]))
                .await
                .expect(200);
            reached(&seen, turn * (readers - 1), "every reader has the event").await;
        }
        println!(
            "{readers} readers got {turns} events in {:?}",
            begun.elapsed()
        );
        // calls are served meanwhile as if there were no readers
        class
            .object("p")
            .invoke("add", json!([1]))
            .await
            .expect(200);
        drop(tasks);
        drop(idle);
    });
}

/// The gateway disconnects a stalled subscriber with a reason. Another subscriber gets every event
/// meanwhile.
#[test]
#[ignore = "slow"]
fn slow_subscriber_is_disconnected_with_a_reason() {
    for kind in [Kind::Embedded, Kind::Apart] {
        run(async {
            let server = Server::start(kind).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let class = Class::deploy(&server, "Slow", guests::prober(), "").await;
            let path = format!("/classes/{}/objects/o/events", class.name);
            let mut slow = Events::watch(&class.http, &path, None).await;
            let mut quick = Events::watch(&class.http, &path, None).await;
            // far more than the socket buffers and the subscriber's queue can hold
            let turns = 100;
            for _ in 0..turns {
                let emitted = json!({ "count": 1, "bytes": EMITTED_BYTES_MAX - 1 });
                class
                    .object("o")
                    .invoke("emit-many", emitted)
                    .await
                    .expect(204);
                quick.event().await;
            }
            let mut got = 0;
            let end = loop {
                let block = slow
                    .next()
                    .await
                    .expect("a disconnected stream ends with a reason");
                if block.name == "end" {
                    break block.data;
                }
                got += 1;
            };
            assert_eq!(end["reason"], "slow-reader");
            assert!((1..turns).contains(&got), "it got {got} of {turns}");
            assert_eq!(slow.next().await, None);
            // the subscriber resumes at its position, and gets all retained events
            class
                .object("o")
                .invoke("add", json!([1]))
                .await
                .expect(200);
            let mut again = Events::watch(&class.http, &path, Some(slow.last())).await;
            let mut gaps = 0;
            loop {
                let block = again.next().await.expect("the transfer continues");
                match block.name.as_str() {
                    "gap" => gaps += 1,
                    _ if block.data["action"] == "create" => break,
                    _ => got += 1,
                }
            }
            assert!(
                got == turns || gaps > 0,
                "{got} of {turns} events and {gaps} gaps"
            );
        });
    }
}

async fn reached(count: &AtomicUsize, wanted: usize, what: &str) {
    within(READER_PATIENCE, what, || async {
        let there = count.load(Ordering::Relaxed);
        (there >= wanted).then_some(())
    })
    .await;
}
