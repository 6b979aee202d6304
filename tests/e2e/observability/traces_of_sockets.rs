//! Each request on a WebSocket is a trace of its own, like a request over REST.

use oprc_tests::{Class, Collector, Kind, Span, both, eventually, guests};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use crate::observability::trace_helpers::{ancestry, has, incoming, one, traced};
use crate::streams::object_sockets::Connection;
use crate::streams::web_sockets::Socket;

const MANIFEST: &str = r#"
socket = { on_connect = "enter", on_message = "receive", on_close = "depart" }
"#;

both!(requests_on_sockets_are_traced);

async fn requests_on_sockets_are_traced(kind: Kind) {
    let collector = Collector::start().await;
    let server = traced(kind, &collector.endpoint(), "1").await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Traced", guests::prober(), MANIFEST).await;
    let (handshake, header) = incoming("01");
    let socket = Socket::try_open(&class.http, &[("traceparent", &header)]).await;
    let mut socket = socket.unwrap();

    calls_begin_or_continue_traces(&mut socket, &class, &collector).await;
    unsampled_call_has_no_trace(&mut socket, &class).await;
    connection_continues_the_traces_of_its_requests(&mut socket, &class, &collector).await;
    let spans = collector.trace(&handshake, &["GET /api/v1/ws"]).await;
    assert_eq!(spans.len(), 1, "{spans:#?}");

    let class = Class::deploy(&server, "Traced", guests::prober(), MANIFEST).await;
    socket_of_an_object_is_traced(&class, &collector).await;
    let class = Class::deploy(&server, "Traced", guests::counter(), "readonly = ['value']").await;
    each_live_run_is_a_trace(&class, &collector).await;
}

fn call(class: &Class, method: &str, payload: &Value) -> Value {
    let call = json!({ "class": class.name, "object": "o", "method": method, "payload": payload });
    json!({ "id": "1", "call": call })
}

fn turn(class: &Class, method: &str) -> String {
    format!("turn {}/{method}", class.name)
}

/// Waits for the spans of the trace that a reply names.
async fn trace_of(reply: &Value, collector: &Collector, names: &[&str]) -> Vec<Span> {
    let traceparent = reply["traceparent"].as_str().expect("the reply has a span");
    let parts: Vec<_> = traceparent.split('-').collect();
    let spans = collector.trace(parts[1], names).await;
    assert_eq!(one(&spans, "ws call").id, parts[2]);
    spans
}

/// Waits for `count` traces that have the root span `root` and a span `name`.
async fn traces_begin_with(collector: &Collector, root: &str, name: &str, count: usize) {
    let what = format!("{count} traces lead from {root} to {name}");
    eventually(&what, || async {
        let spans = collector.all();
        let roots = spans.iter().filter(|span| span.name == root);
        let complete = roots.filter(|first| {
            let is_wanted = |span: &Span| span.trace == first.trace && span.name == name;
            first.parent.is_empty() && spans.iter().any(is_wanted)
        });
        (complete.count() >= count).then_some(())
    })
    .await;
}

async fn calls_begin_or_continue_traces(socket: &mut Socket, class: &Class, collector: &Collector) {
    let added = turn(class, "add");
    let names = ["commit", &added, "mesh call", "ws call"];
    let mut request = call(class, "add", &json!({ "by": 1 }));
    socket.send(&request).await;
    let spans = trace_of(&socket.next().await, collector, &names).await;
    assert_eq!(ancestry(&spans, one(&spans, "commit")), names);
    let root = one(&spans, "ws call");
    assert_eq!((root.kind, root.parent.as_str()), (2, ""));
    has(root, &[("rpc.system", "websocket"), ("rpc.method", "call")]);

    let (trace, header) = incoming("01");
    request["traceparent"] = header.into();
    request["tracestate"] = "vendor=1".into();
    socket.send(&request).await;
    let spans = trace_of(&socket.next().await, collector, &names).await;
    assert_eq!(one(&spans, "ws call").parent, "00f067aa0ba902b7");
    let commit = one(&spans, "commit");
    assert_eq!((&commit.trace, commit.state.as_str()), (&trace, "vendor=1"));

    socket.send(&call(class, "explode", &json!({}))).await;
    let spans = trace_of(&socket.next().await, collector, &["ws call"]).await;
    assert_eq!(one(&spans, "ws call").failed.as_deref(), Some("trap"));
}

/// Nor does its method see the trace of the handshake.
async fn unsampled_call_has_no_trace(socket: &mut Socket, class: &Class) {
    let mut request = call(class, "circumstances-of-call", &json!({}));
    request["traceparent"] = incoming("00").1.into();
    socket.send(&request).await;
    let reply = socket.next().await;
    assert_eq!(reply["result"]["headers"], json!([]), "{reply}");
    assert_eq!(reply.get("traceparent"), None);
}

async fn connection_continues_the_traces_of_its_requests(
    socket: &mut Socket,
    class: &Class,
    collector: &Collector,
) {
    let target = json!({ "class": class.name, "object": "room" });
    for (request, content, method) in [
        ("connect", target, "enter"),
        ("send", json!({ "text": "hello" }), "receive"),
    ] {
        let (trace, header) = incoming("01");
        let message = json!({ "id": "c", request: content, "traceparent": header });
        socket.send(&message).await;
        let names = [&turn(class, method), "mesh call", &format!("ws {request}")];
        let spans = collector.trace(&trace, &names).await;
        assert_eq!(ancestry(&spans, one(&spans, names[0])), names);
    }
}

async fn socket_of_an_object_is_traced(class: &Class, collector: &Collector) {
    let mut connection = Connection::try_open(&class.object("room")).await.unwrap();
    let handshake = "GET /api/v1/classes/{class}/objects/{id}/socket";
    traces_begin_with(collector, handshake, &turn(class, "enter"), 1).await;

    for text in ["one", "two"] {
        connection.send(Message::text(text)).await;
    }
    traces_begin_with(collector, "ws send", &turn(class, "receive"), 2).await;

    drop(connection);
    traces_begin_with(collector, "ws close", &turn(class, "depart"), 1).await;
}

async fn each_live_run_is_a_trace(class: &Class, collector: &Collector) {
    let mut socket = Socket::open(&class.http).await;
    let live = json!({ "class": class.name, "object": "o", "method": "value" });
    socket.send(&json!({ "id": "l", "live": live })).await;
    assert_eq!(socket.next().await["data"]["result"], 0);

    let object = class.object("o");
    object.invoke("increment", json!({ "by": 1 })).await.ok();
    assert_eq!(socket.next().await["data"]["result"], 1);
    traces_begin_with(collector, "live run", &turn(class, "value"), 2).await;
}
