//! Which spans are exported: only those of sampled calls, and only with a collector. A broken
//! collector fails no call.

use std::time::Duration;

use oprc_tests::{
    Class, Collector, Kind, STOP_PATIENCE, Server, embedded, free_port, guests, run, unique,
};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::observability::trace_helpers::{CALL, incoming, of_reply, one, traced};

embedded!(
    only_sampled_calls_begin_a_trace,
    #[ignore = "merge: takes seconds of processor time"]
    dead_collector_fails_no_call,
    #[ignore = "merge: takes seconds of processor time"]
    hanging_collector_fails_no_call
);

async fn only_sampled_calls_begin_a_trace(kind: Kind) {
    let collector = Collector::start().await;
    let server = traced(kind, &collector.endpoint(), "0").await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Traced", guests::counter(), "").await;
    let object = class.object("o");
    let reply = object
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    assert_eq!(reply.header("traceparent"), None);
    // a call that is part of a trace stays in it
    let (trace, header) = incoming("01");
    let call = object
        .method("increment")
        .json(&json!({ "by": 1 }))
        .header("traceparent", &header);
    call.send().await.expect(200);
    collector
        .trace(&trace, &[CALL, "mesh call", "guest", "commit"])
        .await;
    assert!(collector.all().iter().all(|span| span.trace == trace));
}

/// Enough calls to overflow the queue of spans.
const MANY: u64 = 4_000;

async fn calls_succeed_without_a_working_collector(kind: Kind, endpoint: &str) {
    let server = traced(kind, endpoint, "1").await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Traced", guests::counter(), "").await;
    let mut calls = tokio::task::JoinSet::new();
    for client in 0..10 {
        let object = class.object(format!("o{client}"));
        calls.spawn(async move {
            for _ in 0..MANY / 10 {
                object
                    .invoke("increment", json!({ "by": 1 }))
                    .await
                    .expect(200);
            }
        });
    }
    while let Some(done) = calls.join_next().await {
        done.unwrap();
    }
    // the log has one line for the outage, not one for each batch
    server.logged(&["spans could not be sent"]).await;
    let count = server
        .host_log()
        .lines()
        .filter(|line| line.contains("spans could not be sent"))
        .count();
    assert!(count <= 3, "{count} lines");
    let stopping = tokio::time::timeout(STOP_PATIENCE, server.stop()).await;
    assert!(stopping.expect("it ends all the same").success());
}

async fn dead_collector_fails_no_call(kind: Kind) {
    calls_succeed_without_a_working_collector(kind, &format!("http://127.0.0.1:{}", free_port()))
        .await;
}

async fn hanging_collector_fails_no_call(kind: Kind) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let hanging = tokio::spawn(async move {
        let mut taken = Vec::new();
        while let Ok((stream, _)) = listener.accept().await {
            taken.push(stream); // and never answers
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    calls_succeed_without_a_working_collector(kind, &endpoint).await;
    hanging.abort();
}

/// Without a collector no spans are sent.
#[test]
fn without_a_collector_there_are_no_spans() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Traced", guests::prober(), "").await;
        let (_, header) = incoming("01");
        let call = class
            .object("o")
            .method("circumstances-of-call")
            .json(&json!({}));
        let reply = call.header("traceparent", &header).send().await.expect(200);
        assert_eq!(reply.header("traceparent"), None);
        // the guest can forward the caller's header
        assert_eq!(reply.json()["headers"], json!([["traceparent", header]]));
    });
}

/// The JSON log has the same ids as the trace.
#[test]
fn requests_and_lines_are_logged_with_their_trace() {
    run(async {
        let collector = Collector::start().await;
        let server = Server::prepare(Kind::Embedded);
        let endpoint = collector.endpoint();
        let logging = ["--log-format", "json", "--log", "info,oprc_gateway=debug"];
        server.set_ingress_args(&[&["--otlp-endpoint", &*endpoint][..], &logging].concat());
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Traced", guests::prober(), "").await;
        let said = unique("said");
        let reply = class
            .object("o")
            .invoke("say", json!({ "out": said, "err": "" }))
            .await
            .expect(204);
        let (trace, _) = of_reply(&reply);
        let logged = async |what: &str| -> Value {
            serde_json::from_str(&server.logged(&[what, &trace]).await)
                .expect("a line is one JSON document")
        };
        let answered = logged("request handled").await;
        let route = "/api/v1/classes/{class}/objects/{id}/invoke/{method}";
        assert_eq!(
            [&answered["level"], &answered["method"], &answered["route"]],
            ["DEBUG", "POST", route]
        );
        assert_eq!(
            (&answered["status"], &answered["trace_id"]),
            (&json!(204), &json!(trace))
        );
        let printed = logged(&said).await;
        assert_eq!(
            [&printed["target"], &printed["class"], &printed["trace_id"]],
            ["guest", &class.name, &trace]
        );
        let guest = collector.trace(&trace, &["guest"]).await;
        assert_eq!(printed["span_id"], one(&guest, "guest").id);
    });
}
