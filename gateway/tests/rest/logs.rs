//! Log lines: reads from hosts, and log streams.

use std::sync::atomic::Ordering;

use oprc_gateway::{Access, GatewayConfig};
use oprc_types::access::{ApiKey, Token};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::{Op, ReadLogs};
use reqwest::{Method, RequestBuilder, Response};

use crate::test_gateway::{
    TestGateway, check_problem, json, problem, start, start_with, text, until_accepted,
};

const PATH: &str = "/classes/Counter/logs";

fn log_stream(server: &TestGateway) -> RequestBuilder {
    server
        .get(PATH)
        .header("accept", "text/html, text/event-stream;q=0.9")
}

#[tokio::test]
async fn lines_are_read_from_hosts() {
    let server = start().await;
    let lines = json(server.get(&format!("{PATH}?tail=7&object=o")), 200).await;
    assert_eq!(lines["items"][0]["line"], "printed by Counter");
    assert_eq!(lines["missing"], serde_json::json!([]));
    let class = "Counter".to_owned();
    let object = Some("o".to_owned());
    let expected = Op::ReadLogs(ReadLogs {
        class,
        object,
        tail: 7,
        class_id: ClassId(1),
        ..ReadLogs::default()
    });
    assert!(server.host.received.lock().unwrap().contains(&expected));
    problem(server.get("/classes/Absent/logs"), 404, "not-found").await;
}

#[tokio::test]
async fn error_of_a_trap_has_the_output_for_callers_who_may_read_logs() {
    let access = Access::Keys {
        root: None,
        jwt: Vec::new(),
    };
    let server = start_with(GatewayConfig {
        access,
        ..GatewayConfig::default()
    })
    .await;
    for (id, scopes, expected) in [
        (1, vec!["write"], serde_json::json!(null)),
        (
            2,
            vec!["write", "deploy"],
            serde_json::json!(["printed by Counter"]),
        ),
    ] {
        let token = Token::new(id, [1; 32]);
        server.host.add_key(ApiKey {
            name: format!("key{id}"),
            scopes: scopes.into_iter().map(str::to_owned).collect(),
            tokens: vec![token.hash()],
            ..ApiKey::default()
        });
        let call = || {
            server
                .host
                .fail_with([Problem::new(Code::Trap, "unreachable")]);
            server
                .post("/classes/Counter/objects/o/invoke/increment", "")
                .bearer_auth(token.reveal())
        };
        assert_eq!(problem(call(), 500, "trap").await["output"], expected);
    }
}

#[tokio::test]
async fn unavailable_host_is_listed_as_missing() {
    let server = start().await;
    let unavailable = Problem::new(Code::Unavailable, "gone");
    server.host.fail_with([unavailable]);
    let lines = json(server.get(PATH), 200).await;
    assert_eq!(lines["items"], serde_json::json!([]));
    assert_eq!(lines["missing"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn log_streams_past_the_limit_are_rejected() {
    let open_streams_max = 4;
    let server = start_with(GatewayConfig {
        open_streams_max,
        ..GatewayConfig::default()
    })
    .await;
    server.host.records_nothing.store(true, Ordering::Relaxed);
    let mut streams: Vec<Response> = Vec::new();
    for _ in 0..open_streams_max {
        let mut stream = log_stream(&server).send().await.unwrap();
        assert_eq!(stream.status(), 200);
        assert_eq!(stream.headers()["content-type"], "text/event-stream");
        let opening = stream.chunk().await.unwrap().unwrap();
        assert!(opening.starts_with(b"retry: "), "{opening:?}");
        streams.push(stream);
    }
    check_problem(log_stream(&server).send().await.unwrap(), 429, "overloaded").await;
    json(server.get(PATH), 200).await; // the limit applies only to streams
    streams.pop();
    until_accepted("a closed stream no longer counts", || log_stream(&server)).await;
}

#[tokio::test]
async fn stream_has_the_newest_lines_and_ends_with_its_class() {
    let server = start().await;
    let mut stream = log_stream(&server).send().await.unwrap();
    let mut received = String::new();
    while !received.contains("printed by Counter") {
        received += str::from_utf8(&stream.chunk().await.unwrap().unwrap()).unwrap();
    }
    text(server.request(Method::DELETE, "/classes/Counter"), 204).await;
    let rest = stream.text().await.unwrap();
    assert!(
        rest.contains("event: end\ndata: {\"reason\":\"class-removed\""),
        "{rest}"
    );
}
