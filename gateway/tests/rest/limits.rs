//! Limits: concurrent calls, memory of request bodies, deadlines, slow and idle clients.

use std::time::{Duration, Instant};

use oprc_gateway::GatewayConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::test_gateway::{
    TestGateway, check_problem, problem, start, start_with, text, until, until_accepted,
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
        idle_ms: 1_000,
        header_ms: 1_000,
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
async fn incomplete_head_times_out() {
    let server = start_with(GatewayConfig {
        header_ms: 1_000,
        idle_ms: 3_600_000, // only the timeout of the head closes a connection
        ..GatewayConfig::default()
    })
    .await;
    for first_bytes in ["", "GET /healthz HTTP/1.1\r\nHo"] {
        let ended =
            tokio::time::timeout(Duration::from_mins(1), server.raw(first_bytes.as_bytes())).await;
        assert!(
            !ended.expect("the connection is closed").contains("200 OK"),
            "{first_bytes:?}"
        );
    }
    // the timeout does not apply to running calls
    let call = hanging(&server, 1).await.remove(0);
    tokio::time::sleep(Duration::from_secs(2)).await;
    server.host.hang_permits.add_permits(1);
    assert_eq!(call.await.unwrap().status(), 200);
}

#[tokio::test]
async fn incomplete_body_occupies_no_slot() {
    let server = start_with(GatewayConfig {
        concurrency_max: 1,
        ..GatewayConfig::default()
    })
    .await;
    for path in [ECHO, "/classes/Counter/http"] {
        let head = format!(
            "POST /api/v1{path} HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n"
        );
        let mut stalled = TcpStream::connect(server.address).await.unwrap();
        stalled.write_all(head.as_bytes()).await.unwrap();
        // the gateway sends this when it begins to read the body
        let mut status = [0; 12];
        stalled.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        text(server.post(ECHO, "1"), 200).await;
    }
}
