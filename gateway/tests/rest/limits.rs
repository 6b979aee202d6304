//! Limits: concurrent calls, memory of request bodies, deadlines, connections, slow and idle clients.

use std::time::{Duration, Instant};

use oprc_gateway::GatewayConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::test_gateway::{
    TestGateway, check_problem, eventually, problem, start, start_with, text, until, until_accepted,
};

const HANG: &str = "/classes/Counter/objects/alice/invoke/hang";
const ECHO: &str = "/classes/Counter/functions/echo";

/// Sends `calls` requests that run until the test releases them.
async fn hanging(
    server: &TestGateway,
    calls: usize,
) -> Vec<tokio::task::JoinHandle<reqwest::Response>> {
    let before = server.host.invocations().len();
    let tasks = (0..calls)
        .map(|_| {
            let request = server.post(HANG, "");
            tokio::spawn(async move { request.send().await.unwrap() })
        })
        .collect();
    until("the calls hang", || {
        server.host.invocations().len() == before + calls
    })
    .await;
    tasks
}

#[tokio::test]
async fn calls_past_the_limit_are_rejected() {
    let server = start_with(GatewayConfig {
        concurrency_max: 3,
        ..GatewayConfig::default()
    })
    .await;
    let hanging = hanging(&server, 3).await;
    let response = server.post(ECHO, "1").send().await.unwrap();
    assert_eq!(response.headers()["retry-after"], "1");
    let error = check_problem(response, 429, "overloaded").await;
    assert_eq!(error["outcome"], "not-run");
    // health checks have no limit
    let health = server
        .client
        .get(format!("http://{}/healthz", server.address))
        .send()
        .await
        .unwrap();
    assert_eq!(health.status(), 200);
    server.host.hang_permits.add_permits(3);
    for call in hanging {
        assert_eq!(call.await.unwrap().status(), 200);
    }
    text(server.post(ECHO, "1"), 200).await;
}

#[tokio::test]
async fn call_of_a_disconnected_client_no_longer_counts() {
    let server = start_with(GatewayConfig {
        concurrency_max: 1,
        ..GatewayConfig::default()
    })
    .await;
    let call = hanging(&server, 1).await.remove(0);
    call.abort();
    until_accepted("the aborted call no longer counts", || {
        server.post(ECHO, "1")
    })
    .await;
}

#[tokio::test]
async fn bodies_past_the_memory_limit_are_rejected() {
    let server = start_with(GatewayConfig {
        request_buffer_bytes_max: 1 << 20,
        ..GatewayConfig::default()
    })
    .await;
    text(server.post(ECHO, vec![b' '; 1 << 20]), 200).await;
    problem(
        server.post(ECHO, vec![b' '; (1 << 20) + 1]),
        429,
        "overloaded",
    )
    .await;
    let frames = (0..40).map(|_| Ok::<_, std::io::Error>(bytes::Bytes::from(vec![b' '; 50_000])));
    let undeclared = reqwest::Body::wrap_stream(futures::stream::iter(frames));
    problem(server.post(ECHO, undeclared), 429, "overloaded").await;
    text(server.post(ECHO, vec![b' '; 1 << 20]), 200).await;
}

/// Each of these fields takes 262 bytes, and the first 64 KiB are not counted.
#[tokio::test]
async fn tiny_fields_count_for_the_memory_of_bodies() {
    let server = start_with(GatewayConfig {
        request_buffer_bytes_max: 0,
        ..GatewayConfig::default()
    })
    .await;
    let put = |count: usize| {
        let fields: Vec<_> = (0..count).map(|key| format!("\"{key:03}\":1")).collect();
        let document = format!("{{\"fields\":{{{}}}}}", fields.join(","));
        server.put("/classes/Counter/objects/many", document)
    };
    text(put(250), 201).await;
    problem(put(251), 429, "overloaded").await;
}

#[tokio::test]
async fn call_past_its_deadline_fails() {
    let server = start().await;
    let started = Instant::now();
    let error = problem(
        server.post(HANG, "").header("X-Request-Timeout-Ms", "1000"),
        504,
        "deadline",
    )
    .await;
    assert!(
        started.elapsed() >= Duration::from_secs(1),
        "a deadline never expires early"
    );
    assert_eq!(error["outcome"], "unknown");
    for invalid in ["0", "120001", "soon"] {
        problem(
            server
                .post(HANG, "")
                .header("X-Request-Timeout-Ms", invalid),
            400,
            "invalid",
        )
        .await;
    }
}

#[tokio::test]
async fn incomplete_body_times_out() {
    let server = start_with(GatewayConfig {
        body_ms: 100,
        ..GatewayConfig::default()
    })
    .await;
    for body in ["", "x"] {
        let head = format!(
            "POST /api/v1{ECHO} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\nConnection: close\r\n\r\n"
        );
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all((head + body).as_bytes()).await.unwrap();
        let mut answer = vec![0; 64];
        stream.read_exact(&mut answer).await.unwrap();
        let answer = String::from_utf8(answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 504 "), "{answer}");
    }
    assert!(server.host.invocations().is_empty());
}

#[tokio::test]
async fn idle_connections_and_incomplete_heads_are_closed() {
    let server = start_with(GatewayConfig {
        idle_ms: 500,
        ..GatewayConfig::default()
    })
    .await;
    // no data, an incomplete HTTP/2 preface, an incomplete header, a finished request
    for first_bytes in [
        "",
        "PRI * HT",
        "GET /healthz HTTP/1.1\r\nHo",
        "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
    ] {
        let ended =
            tokio::time::timeout(Duration::from_mins(1), server.raw(first_bytes.as_bytes())).await;
        let answer = ended.expect("the connection is closed");
        assert_eq!(
            answer.contains("200 OK"),
            first_bytes.ends_with("\r\n\r\n"),
            "{first_bytes:?}: {answer}"
        );
    }
}

#[tokio::test]
async fn connection_with_a_running_call_is_not_idle() {
    let server = start_with(GatewayConfig {
        idle_ms: 500,
        ..GatewayConfig::default()
    })
    .await;
    let call = hanging(&server, 1).await.remove(0);
    tokio::time::sleep(Duration::from_millis(1_600)).await; // several idle periods pass while it runs
    server.host.hang_permits.add_permits(1);
    assert_eq!(call.await.unwrap().status(), 200);
}

#[tokio::test]
async fn connection_past_the_limit_waits() {
    let server = start_with(GatewayConfig {
        connections_max: 1,
        ..GatewayConfig::default()
    })
    .await;
    let first = hanging(&server, 1).await.remove(0);
    let waiting =
        server.raw(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    tokio::pin!(waiting);
    assert!(
        tokio::time::timeout(Duration::from_millis(300), &mut waiting)
            .await
            .is_err()
    );
    first.abort();
    assert!(waiting.await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn longest_idle_connection_is_closed_for_a_new_one() {
    let server = start_with(GatewayConfig {
        connections_max: 2,
        ..GatewayConfig::default()
    })
    .await;
    let mut idle = Vec::new();
    // The gateway checks a connection once a second, so it cannot order those that become idle within less.
    for pause_ms in [0, 2_500] {
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream
            .write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .await
            .unwrap();
        stream.read_exact(&mut [0; 12]).await.unwrap();
        idle.push(stream);
    }
    let third = server
        .raw(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .await;
    assert!(third.starts_with("HTTP/1.1 200"));
    let mut rest = Vec::new();
    let closed = tokio::time::timeout(Duration::from_mins(1), idle[0].read_to_end(&mut rest)).await;
    closed.expect("the older connection is closed").unwrap();
    idle[1]
        .write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    idle[1].read_to_end(&mut rest).await.unwrap();
    assert!(
        String::from_utf8_lossy(&rest).contains("HTTP/1.1 200"),
        "the newer connection is still served"
    );
}

#[tokio::test]
async fn incomplete_head_times_out() {
    let server = start_with(GatewayConfig {
        header_ms: 300,
        idle_ms: 3_600_000, // only the timeout of the head closes a connection
        ..GatewayConfig::default()
    })
    .await;
    let whole = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for first_bytes in ["", "GET /healthz HTTP/1.1\r\nHo"] {
        let ended =
            tokio::time::timeout(Duration::from_mins(1), server.raw(first_bytes.as_bytes())).await;
        assert!(
            !ended.expect("the connection is closed").contains("200 OK"),
            "{first_bytes:?}"
        );
    }
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(whole.as_bytes()).await.unwrap();
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 200");
    stream.write_all(b"GET /he").await.unwrap();
    let ended =
        tokio::time::timeout(Duration::from_mins(1), stream.read_to_end(&mut Vec::new())).await;
    ended.expect("the connection is closed").ok();
    // the timeout does not apply to running calls
    let call = hanging(&server, 1).await.remove(0);
    tokio::time::sleep(Duration::from_secs(1)).await;
    server.host.hang_permits.add_permits(1);
    assert_eq!(call.await.unwrap().status(), 200);
}

#[tokio::test]
async fn slow_bodies_do_not_block_calls() {
    let server = start_with(GatewayConfig {
        concurrency_max: 2,
        ..GatewayConfig::default()
    })
    .await;
    let head =
        format!("POST /api/v1{ECHO} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nx");
    let mut slow = Vec::new();
    for _ in 0..8 {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        slow.push(stream);
    }
    // one more request with a body is rejected; requests without a body are served
    eventually("a request with a body is rejected", || async {
        let status = server.post(ECHO, "1").send().await.unwrap().status();
        assert!(status == 200 || status == 429, "{status}");
        status == 429
    })
    .await;
    text(server.get("/classes/Counter/objects"), 200).await;
    drop(slow);
    until_accepted("the aborted requests no longer count", || {
        server.post(ECHO, "1")
    })
    .await;
}
