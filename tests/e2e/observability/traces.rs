//! A traced call is one trace: each span is a child of the span that caused it, in one process or
//! in several.

use std::collections::BTreeMap;

use oprc_tests::grpc::{Grpc, call, pb};
use oprc_tests::{Class, Collector, Kind, Server, both, eventually, guests, saga, unique};
use serde_json::json;
use tonic::Request;

use crate::messaging::async_invocations::{accepted, decided, later};
use crate::observability::trace_helpers::{CALL, ancestry, has, incoming, of_reply, one, traced};
use crate::protocols::mcp::Client;

async fn one_call_is_one_trace(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::counter(), "").await;
    let object = class.object("alice");
    let (trace, header) = incoming("01");
    let call = object
        .method("increment")
        .json(&json!({ "by": 5 }))
        .header("traceparent", &header);
    let reply = call
        .header("tracestate", "vendor=1")
        .header("idempotency-key", "k")
        .send()
        .await
        .expect(200);
    let turn_name = format!("turn {}/increment", class.name);
    let spans = collector
        .trace(&trace, &[CALL, "mesh call", &turn_name, "guest", "commit"])
        .await;
    let server_span = one(&spans, CALL);
    let turn = one(&spans, &turn_name);
    assert_eq!(
        server_span.parent, "00f067aa0ba902b7",
        "the caller's span is the root's parent"
    );
    assert_eq!(of_reply(&reply), (trace, server_span.id.clone()));
    for leaf in ["guest", "commit"] {
        assert_eq!(
            ancestry(&spans, one(&spans, leaf)),
            [leaf, &*turn_name, "mesh call", CALL]
        );
    }
    let kinds =
        [CALL, "mesh call", &turn_name, "guest", "commit"].map(|name| one(&spans, name).kind);
    assert_eq!(kinds, [2, 3, 1, 1, 1]);
    assert!(
        spans
            .iter()
            .all(|span| span.failed.is_none() && span.service == "oprc-test"),
        "{spans:#?}"
    );
    assert!(
        spans.iter().all(|span| span.state == "vendor=1"),
        "the context is propagated: {spans:#?}"
    );
    let (front, back) = if server.kind() == Kind::Apart {
        ("gateway", "host")
    } else {
        ("up", "up")
    };
    assert_eq!(
        (server_span.role.as_str(), turn.role.as_str()),
        (front, back)
    );
    let template = "/api/v1/classes/{class}/objects/{id}/invoke/{method}";
    let said = [
        ("http.request.method", "POST"),
        ("http.route", template),
        ("url.path", template),
    ];
    has(server_span, &said);
    has(server_span, &[("http.response.status_code", "200")]);
    let about = [
        ("oprc.class", &*class.name),
        ("oprc.object", "alice"),
        ("oprc.method", "increment"),
    ];
    has(turn, &about);
    has(turn, &[("oprc.invocation", "k")]);
    let partition = turn.attributes["oprc.partition"].clone();
    has(
        one(&spans, "commit"),
        &[("oprc.partition", &partition), ("oprc.version", "1")],
    );
    assert!(
        one(&spans, "commit").attributes["oprc.applied"]
            .parse::<u64>()
            .unwrap()
            > 0
    );
}

async fn call_without_a_parent_begins_a_trace(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::prober(), "").await;
    let said = unique("said");
    let reply = class
        .object("o")
        .invoke("say", json!({ "out": said, "err": "" }))
        .await
        .expect(204);
    let (trace, id) = of_reply(&reply);
    let spans = collector.trace(&trace, &[CALL, "guest"]).await;
    assert_eq!(
        (
            one(&spans, CALL).id.as_str(),
            one(&spans, CALL).parent.as_str()
        ),
        (&*id, "")
    );
    // the guest's output is on its span, and its lines name the trace
    let guest = one(&spans, "guest");
    let printed = BTreeMap::from([
        ("log.iostream".to_owned(), "stdout".to_owned()),
        ("message".to_owned(), said.clone()),
    ]);
    assert_eq!(guest.events, [("log".to_owned(), printed)]);
    server.logged(&[&said, &trace, &guest.id]).await;
    let lines = server
        .http()
        .get(format!("{}/logs", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(lines["items"][0]["trace_id"], trace.as_str(), "{lines}");
    // the guest sees the span of its own run
    let object = class.object("o");
    let (_, header) = incoming("01");
    let seen = object
        .method("circumstances-of-call")
        .json(&json!({}))
        .header("traceparent", &header);
    let reply = seen.header("x-other", "1").send().await.expect(200);
    let (trace, _) = of_reply(&reply);
    let spans = collector.trace(&trace, &[CALL, "guest"]).await;
    let expected = json!([
        ["x-other", "1"],
        [
            "traceparent",
            format!("00-{trace}-{}-01", one(&spans, "guest").id)
        ]
    ]);
    assert_eq!(reply.json()["headers"], expected);
    // a malformed header is ignored
    let bad = object
        .method("value")
        .header("traceparent", "00-x")
        .send()
        .await
        .expect(200);
    let (trace, _) = of_reply(&bad);
    assert_eq!(
        one(&collector.trace(&trace, &[CALL]).await, CALL).parent,
        ""
    );
}

async fn unsampled_call_has_no_spans(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::counter(), "").await;
    let object = class.object("o");
    let (hidden, header) = incoming("00");
    let call = object
        .method("increment")
        .json(&json!({ "by": 1 }))
        .header("traceparent", &header);
    let reply = call.send().await.expect(200);
    assert_eq!(reply.header("traceparent"), None);
    server
        .http()
        .get("/readyz")
        .header("traceparent", incoming("01").1)
        .send()
        .await
        .expect(200);
    // the spans of a later call have arrived
    let reply = object
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    collector
        .trace(&of_reply(&reply).0, &[CALL, "commit"])
        .await;
    assert_eq!(collector.of(&hidden), []);
    assert!(
        collector
            .all()
            .iter()
            .all(|span| !span.name.contains("readyz"))
    );
}

async fn nested_calls_are_children_of_their_callers(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::caller(), "").await;
    let arguments =
        json!({ "class": class.name, "id": "b", "method": "add", "payload": "{\"by\": 1}" });
    let reply = class.object("a").invoke("ask", arguments).await.expect(200);
    let (trace, _) = of_reply(&reply);
    let [outer, inner] = ["ask", "add"].map(|method| format!("turn {}/{method}", class.name));
    let spans = collector.trace(&trace, &[CALL, &outer, &inner]).await;
    let turn = one(&spans, &inner);
    assert_eq!(
        ancestry(&spans, turn),
        [&*inner, "mesh call", "guest", &*outer, "mesh call", CALL]
    );
    has(turn, &[("oprc.object", "b")]);
    // each has a run and a commit of its own
    for name in ["guest", "commit"] {
        let mut parents: Vec<&str> = spans
            .iter()
            .filter(|span| span.name == name)
            .map(|span| ancestry(&spans, span)[1])
            .collect();
        parents.sort_unstable();
        assert_eq!(parents, [&*inner, &*outer], "{name}");
    }
}

async fn messages_belong_to_the_trace_of_their_sender(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::mailer(), "").await;
    let post = |delay: u64| json!({ "class": class.name, "id": "r", "method": "note", "payload": "{\"n\": 1}", "delay": delay, "key": null });
    let [sent, noted] = ["post", "note"].map(|method| format!("turn {}/{method}", class.name));
    let reply = class.object("s").invoke("post", post(0)).await.expect(204);
    let (trace, _) = of_reply(&reply);
    let spans = collector.trace(&trace, &[CALL, &sent, &noted]).await;
    assert_eq!(
        ancestry(&spans, one(&spans, &noted)),
        [&*noted, &*sent, "mesh call", CALL]
    );
    assert_eq!(one(&spans, &noted).kind, 5);
    has(one(&spans, &noted), &[("oprc.attempt", "1")]);
    // the turn of a timer begins its own trace, with a link to the sender's
    let reply = class
        .object("t")
        .invoke("post", post(100))
        .await
        .expect(204);
    let (trace, _) = of_reply(&reply);
    let timed = eventually("the span of the timer's turn arrives", || async {
        collector
            .all()
            .into_iter()
            .find(|span| span.links == [trace.clone()])
    });
    let timed = timed.await;
    assert_eq!((timed.name.as_str(), timed.parent.as_str()), (&*noted, ""));
    assert_ne!(timed.trace, trace);
    // an asynchronous call
    let prober = Class::deploy(server, "Traced", guests::prober(), "").await;
    let reply = later(prober.object("o").method("add").json(&json!({ "by": 1 })))
        .send()
        .await;
    let (trace, _) = of_reply(&reply);
    decided(&prober, &accepted(&reply)).await;
    let added = format!("turn {}/add", prober.name);
    let spans = collector.trace(&trace, &[CALL, &added, "commit"]).await;
    assert_eq!(
        ancestry(&spans, one(&spans, &added)),
        [&*added, "mesh call", CALL]
    );
}

async fn workflow_is_one_trace(server: &Server, collector: &Collector) {
    let class = saga::deploy(server, "").await;
    let turn = |method: &str| format!("turn {}/{method}", class.name);
    // It has a first turn, and one after each of its two calls and its task.
    let arguments = json!(["stock", "refuse", 0]);
    let is_complete = |trace: &str| {
        let spans = collector.of(trace);
        let count = |method: &str| {
            spans
                .iter()
                .filter(|span| span.name == turn(method))
                .count()
        };
        (count("checkout") >= 4 && count("note") == 2 && count("work") == 1).then_some(())
    };
    let (trace, _) =
        of_reply(&saga::call(&class.object("now"), "checkout", arguments.clone()).await);
    eventually("the trace has all turns", || async { is_complete(&trace) }).await;

    let mailer = Class::deploy(server, "Traced", guests::mailer(), "").await;
    let timer = json!({ "class": class.name, "id": "later", "method": "checkout", "payload": arguments.to_string(), "delay": 1, "key": null });
    let (sender, _) = of_reply(&mailer.object("s").invoke("post", timer).await);
    eventually("the trace of the timer has all turns", || async {
        let spans = collector.all();
        is_complete(
            &spans
                .iter()
                .find(|span| span.links.contains(&sender))?
                .trace,
        )
    })
    .await;

    let (trace, _) = of_reply(&saga::call(&class.object("chat"), "begin", json!(["ok"])).await);
    collector
        .trace(&trace, &[&turn("work"), &turn("finished")])
        .await;
}

async fn failures_show_with_their_code(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::prober(), "").await;
    let turn = |method: &str| format!("turn {}/{method}", class.name);
    let reply = class.object("o").method("explode").send().await;
    let (trace, _) = of_reply(&reply);
    let spans = collector
        .trace(&trace, &[CALL, "mesh call", &turn("explode"), "guest"])
        .await;
    // another mesh call reads what the guest has printed
    let mesh_call = one(&spans, &turn("explode")).parent.clone();
    let mesh_call = spans
        .iter()
        .find(|span| span.id == mesh_call)
        .expect("the turn has a parent");
    assert_eq!(mesh_call.name, "mesh call");
    for span in [
        one(&spans, CALL),
        mesh_call,
        one(&spans, &turn("explode")),
        one(&spans, "guest"),
    ] {
        assert_eq!(span.failed.as_deref(), Some("trap"), "{}", span.name);
        has(span, &[("error.type", "trap")]);
    }
    assert!(
        one(&spans, "guest")
            .events
            .iter()
            .any(|(_, said)| said["message"].contains("exploded"))
    );
    // an error of the client is no failure of the server
    let reply = class
        .object("o")
        .invoke("refuse", json!({ "reason": "x", "balance": 1 }))
        .await;
    let (trace, _) = of_reply(&reply);
    let spans = collector.trace(&trace, &[CALL, &turn("refuse")]).await;
    let server_span = one(&spans, CALL);
    assert_eq!(server_span.failed, None);
    has(
        server_span,
        &[
            ("error.type", "function-error"),
            ("http.response.status_code", "422"),
        ],
    );
    assert_eq!(
        one(&spans, &turn("refuse")).failed.as_deref(),
        Some("function-error")
    );
}

async fn grpc_calls_are_traced_alike(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::counter(), "").await;
    let grpc = Grpc::to(server).await;
    let (trace, header) = incoming("01");
    let wanted = call(&class, Some("o"), "increment", &json!({ "by": 1 }));
    let mut request = Request::new(pb::InvokeRequest {
        call: Some(wanted),
        consistency: 0,
    });
    request
        .metadata_mut()
        .insert("traceparent", header.parse().unwrap());
    let response = grpc.invocations.clone().invoke(request).await.unwrap();
    let traceparent = response
        .metadata()
        .get("traceparent")
        .unwrap()
        .to_str()
        .unwrap()
        .to_owned();
    let name = "oprc.v1.InvocationService/Invoke";
    let turn = format!("turn {}/increment", class.name);
    let spans = collector
        .trace(&trace, &[name, "mesh call", &turn, "commit"])
        .await;
    let server_span = one(&spans, name);
    assert_eq!(traceparent, format!("00-{trace}-{}-01", server_span.id));
    assert_eq!(server_span.parent, "00f067aa0ba902b7");
    assert_eq!(
        ancestry(&spans, one(&spans, "commit")),
        ["commit", &*turn, "mesh call", name]
    );
    let about = [
        ("rpc.system", "grpc"),
        ("rpc.service", "oprc.v1.InvocationService"),
        ("rpc.method", "Invoke"),
    ];
    has(server_span, &about);
    has(server_span, &[("rpc.grpc.status_code", "0")]);
}

async fn zenoh_queries_are_traced_alike(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::prober(), "").await;
    let client = server.zenoh_client(None).await;
    let (trace, header) = incoming("01");
    let key = |method: &str| format!("oprc/api/{}/objects/o/invokes/{method}", class.name);
    let about = json!({ "traceparent": header });
    let answer = client
        .ask(&key("add"), Some(&json!({ "by": 1 })), about)
        .await
        .unwrap();
    let name = "oprc/api invoke";
    let turn = format!("turn {}/add", class.name);
    let spans = collector
        .trace(&trace, &[name, "mesh call", &turn, "commit"])
        .await;
    let server_span = one(&spans, name);
    assert_eq!(
        answer.about["traceparent"],
        format!("00-{trace}-{}-01", server_span.id)
    );
    assert_eq!(server_span.parent, "00f067aa0ba902b7");
    assert_eq!(
        ancestry(&spans, one(&spans, "commit")),
        ["commit", &*turn, "mesh call", name]
    );
    has(
        server_span,
        &[("rpc.system", "zenoh"), ("rpc.method", "invoke")],
    );
    // an unsampled query has no spans, and its reply names no trace
    let (hidden, header) = incoming("00");
    let about = json!({ "traceparent": header });
    let answer = client
        .ask(&key("add"), Some(&json!({ "by": 1 })), about)
        .await
        .unwrap();
    assert!(answer.about["traceparent"].is_null());
    // without a context the call begins a trace, whose span fails with the call
    client
        .ask(&key("explode"), None, json!({}))
        .await
        .unwrap_err();
    let failed = eventually("the span of the failed query arrives", || async {
        collector
            .all()
            .into_iter()
            .find(|span| span.name == name && span.failed.is_some())
    });
    let failed = failed.await;
    assert_eq!(
        (failed.failed.as_deref(), failed.parent.as_str()),
        (Some("trap"), "")
    );
    assert_eq!(collector.of(&hidden), []);
}

async fn mcp_calls_are_traced_alike(server: &Server, collector: &Collector) {
    let manifest = "mcp = { object = 'argument', tools = ['increment'] }";
    let class = Class::deploy(server, "Traced", guests::counter(), manifest).await;
    let (trace, header) = incoming("01");
    let params = json!({ "name": "increment", "arguments": { "object_id": "o", "by": 1 } });
    let request = Client::Newer.request(&class, "tools/call", params);
    let reply = request.header("traceparent", header).send().await;
    assert_eq!(reply.json()["result"]["isError"], false, "{reply:?}");

    let turn = format!("turn {}/increment", class.name);
    let names = [&turn, "mesh call", "POST /api/v1/classes/{class}/mcp"];
    let spans = collector.trace(&trace, &names).await;
    assert_eq!(ancestry(&spans, one(&spans, &turn)), names);
}

async fn calls_of_a_handler_belong_to_its_request(server: &Server, collector: &Collector) {
    let class = Class::deploy(server, "Traced", guests::web(), "").await;
    let path = format!("{}/http/store/{}/o", class.path(), class.name);
    let reply = class.http.post(path).json(&json!(1)).send().await;
    let (trace, root) = of_reply(&reply.expect(201));

    let turn = format!("turn {}/put", class.name);
    eventually("the turn descends from the request", || async {
        let spans = collector.of(&trace);
        let root = spans.iter().find(|span| span.id == root)?;
        let turn = spans.iter().find(|span| span.name == turn)?;
        let ancestors = ancestry(&spans, turn);
        (ancestors.contains(&"guest") && ancestors.ends_with(&[&root.name])).then_some(())
    })
    .await;
}

async fn calls_are_traced(kind: Kind) {
    let collector = Collector::start().await;
    let server = traced(kind, &collector.endpoint(), "1").await;
    let _logs_on_panic = server.show_logs_on_panic();
    one_call_is_one_trace(&server, &collector).await;
    call_without_a_parent_begins_a_trace(&server, &collector).await;
    unsampled_call_has_no_spans(&server, &collector).await;
    nested_calls_are_children_of_their_callers(&server, &collector).await;
    messages_belong_to_the_trace_of_their_sender(&server, &collector).await;
    workflow_is_one_trace(&server, &collector).await;
    failures_show_with_their_code(&server, &collector).await;
    grpc_calls_are_traced_alike(&server, &collector).await;
    zenoh_queries_are_traced_alike(&server, &collector).await;
    mcp_calls_are_traced_alike(&server, &collector).await;
    calls_of_a_handler_belong_to_its_request(&server, &collector).await;
    // stopping processes send their remaining spans
    let class = Class::deploy(&server, "Traced", guests::counter(), "").await;
    let reply = class
        .object("last")
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    assert!(server.stop().await.success());
    let names: Vec<String> = collector
        .of(&of_reply(&reply).0)
        .into_iter()
        .map(|span| span.name)
        .collect();
    assert!(
        names.iter().any(|name| name == CALL) && names.iter().any(|name| name == "commit"),
        "{names:?}"
    );
}

both!(calls_are_traced);
