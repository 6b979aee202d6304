//! Components for WASI 0.3: async functions are methods like any other, and `wasi:http` has the
//! same rules as in 0.2.

use oprc_tests::{Class, Events, HttpOrigin, Kind, Server, guests, run, unique};
use oprc_types::error::Code;
use oprc_types::limits::HTTP_REQUESTS_PER_TURN_MAX;
use serde_json::{Value, json};

use super::sockets::sockets_obey_the_rules;
use crate::durable::nested_call_crashes::dies_at;
use crate::guest_http::incoming::at;
use crate::guest_http::incoming_uploads::echoes_an_upload;

/// Limits on time that no call of a test reaches, unless it tries to.
const AMPLE_TIME: &str = "[class.limits]\ncpu_ms = 10000\nwall_ms = 30000";

async fn deploy(server: &Server, manifest: &str) -> Class {
    Class::deploy(server, "Waiter", guests::waiter(), manifest).await
}

/// Returns the result of a method that succeeds.
async fn result(class: &Class, method: &str, arguments: Value) -> Value {
    let reply = class.object("a").invoke(method, arguments).await;
    reply.expect(200).json()
}

/// The cases share a server, so that it compiles the component once.
#[test]
fn component_for_wasi_0_3_runs_with_the_same_rules() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let manifest = format!(
            "readonly = [\"peek\"]\n{AMPLE_TIME}\nupload_mib = 1\n[class.config]\nUNIT = \"kg\"\n[class.allow]\nhttp = {:?}",
            [origin.url()]
        );
        let class = deploy(&server, &manifest).await;
        async_function_is_one_turn(&class).await;
        imports_are_those_of_the_class(&server, &class).await;
        tasks_and_errors_are_bounded(&class).await;
        limits_on_time_end_every_wait(&server).await;
        handler_serves_requests(&class, &origin).await;
        echoes_an_upload(&class, "/echo").await;
        failures_of_the_handler_are_problems(&class).await;
        requests_obey_the_manifest(&class, &origin).await;
        sockets_obey_the_rules(&server).await;
        replay_gets_the_same_inputs_in_the_same_order(&server, &class, &origin).await;
    });
}

async fn async_function_is_one_turn(class: &Class) {
    let object = class.object("a");
    let add = |by| object.invoke("add", json!({ "by": by }));
    let (first, second) = tokio::join!(add(2), add(2));
    let mut counts = [first, second].map(|reply| reply.expect(200).json().as_i64());
    counts.sort_unstable();
    assert_eq!(counts, [Some(2), Some(4)]);
    assert_eq!(
        add(-5).await.problem(Code::FunctionError)["error"],
        "negative"
    );
    assert_eq!(result(class, "count", json!({})).await, "4");

    let reverse = object.method("reverse").octets("abc");
    let reverse = reverse.header("accept", "application/octet-stream");
    assert_eq!(reverse.send().await.expect(200).body, "cba");
    let numbers = result(class, "numbers", json!({ "count": 3 })).await;
    assert_eq!(numbers, json!([0, 1, 2]));

    assert_eq!(result(class, "leave-tasks", json!({})).await, "left");
    assert_eq!(object.fields().await, json!({ "count": 4, "left": 1 }));
}

async fn imports_are_those_of_the_class(server: &Server, class: &Class) {
    let environment = result(class, "environment", json!({})).await;
    assert_eq!(environment, json!([["UNIT", "kg"]]));
    let escaped = class.function("escape").send().await;
    assert_eq!(escaped.expect(200).json(), json!([0, false]));
    let line = unique("said");
    let object = class.object("a");
    object
        .invoke("say", json!({ "line": line }))
        .await
        .expect(204);
    server.logged(&[&line, &class.name, "say"]).await;
}

async fn tasks_and_errors_are_bounded(class: &Class) {
    /// The limit of 4,096 entries, without the four of the call itself and the three of the stream
    /// with which wit-bindgen wakes a task.
    const TIMERS_MAX: u32 = 4_089;
    let object = class.object("bounded");
    let timers = |count| object.invoke("timers", json!({ "count": count }));
    timers(TIMERS_MAX).await.expect(204);
    let misbehave = |how| object.invoke("misbehave", json!({ "how": how }));
    for reply in [
        timers(TIMERS_MAX + 1).await,
        misbehave("spawn").await,
        misbehave("streams").await,
    ] {
        let problem = reply.problem(Code::Trap);
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains("too many resources, tasks"), "{detail}");
    }
    misbehave("allocate").await.problem(Code::MemoryLimit);
    object.get().await.expect(404);

    let passed = |bytes| result(class, "pass-error", json!({ "bytes": bytes }));
    assert_eq!(passed(100).await, 100);
}

async fn limits_on_time_end_every_wait(server: &Server) {
    let ends = async |class: &Class, how: &str, code| {
        let object = class.object("a");
        let reply = object.invoke("misbehave", json!({ "how": how })).await;
        reply.problem(code);
        object.get().await.expect(404);
    };
    let class = deploy(server, "[class.limits]\ncpu_ms = 30\nwall_ms = 30000").await;
    for how in ["spin", "spin-after-return", "yield"] {
        ends(&class, how, Code::CpuLimit).await;
    }
    let class = deploy(server, "[class.limits]\nwall_ms = 100").await;
    for how in ["sleep", "deadlock"] {
        ends(&class, how, Code::WallLimit).await;
    }
    let unfinished = class.http.get(at(&class, "/unfinished")).try_send().await;
    // the response may have begun
    if let Ok(reply) = unfinished {
        reply.problem(Code::WallLimit);
    }
}

async fn handler_serves_requests(class: &Class, origin: &HttpOrigin) {
    let bytes: Vec<u8> = (0..=255).cycle().take(300_000).collect();
    let echo = class.http.post(at(class, "/echo"));
    let echo = echo
        .body("image/png", bytes.clone())
        .send()
        .await
        .expect(201);
    assert_eq!(echo.header("x-method"), Some("Method::Post"));
    assert_eq!(echo.body, bytes);

    let get = async |path: &str| class.http.get(at(class, path)).send().await.expect(200);
    assert_eq!(get("/file").await.body, "hello world");
    let head = class.http.call("HEAD", at(class, "/file")).send().await;
    assert_eq!(head.expect(200).header("content-length"), Some("11"));
    assert_eq!(get("/ticks/2/0").await.body, "data: 0\n\ndata: 1\n\n");
    let proxied = get(&format!(
        "/proxy/127.0.0.1:{}/chunked/200000",
        origin.port()
    ))
    .await;
    assert_eq!(proxied.body.len(), 200_000);

    // it would take longer than its deadline, so a client can only get the beginning
    let endless = format!("/classes/{}/http/ticks/6000/100", class.name);
    let mut ticks = Events::follow(&class.http, &endless).await.unwrap();
    for number in 0..2 {
        assert_eq!(ticks.next().await.unwrap().data, json!(number));
    }
}

async fn failures_of_the_handler_are_problems(class: &Class) {
    let error = class.http.get(at(class, "/error")).send().await;
    let problem = error.problem(Code::Trap);
    assert!(problem["detail"].as_str().unwrap().contains("as requested"));
    // the response may have begun
    if let Ok(reply) = class.http.get(at(class, "/broken")).try_send().await {
        reply.problem(Code::Trap);
    }
}

async fn requests_obey_the_manifest(class: &Class, origin: &HttpOrigin) {
    let fetch = |method, url| {
        let arguments = json!({ "method": method, "url": url, "body": "abc" });
        result(class, "fetch", arguments)
    };
    assert_eq!(fetch("POST", origin.url() + "/length").await, "200 3");
    let headers = &origin.received("/length")[0].headers;
    assert!(headers.contains_key("idempotency-key"));
    let forbidden = format!("http://localhost:{}/", origin.port());
    assert_eq!(fetch("GET", forbidden).await, "HttpRequestDenied");

    let peek = |method| json!({ "method": method, "url": origin.url() + "/length" });
    assert_eq!(result(class, "peek", peek("GET")).await, "200 0");
    let object = class.object("a");
    object
        .invoke("peek", peek("POST"))
        .await
        .problem(Code::Invalid);

    let burst = json!({ "url": origin.url() + "/slow", "count": HTTP_REQUESTS_PER_TURN_MAX + 1 });
    assert_eq!(
        result(class, "burst", burst).await,
        "ConnectionLimitReached"
    );
}

/// The journal has both responses at once, but the guest must get the second one first again.
async fn replay_gets_the_same_inputs_in_the_same_order(
    server: &Server,
    class: &Class,
    origin: &HttpOrigin,
) {
    let arguments = json!({
        "first": origin.url() + "/count?first", "second": origin.url() + "/count?second", "class": class.name, "id": "keeper",
    });
    let race = class.object("racer").method("race").json(&arguments);
    let race = race.header("idempotency-key", "k");
    dies_at(server, "after-call:1", async || {
        drop(race.clone().try_send().await);
    })
    .await;
    let notes = race.send().await.expect(200).json();
    let order = "second 200 1, first 200 1, ";
    assert!(notes.as_str().unwrap().starts_with(order), "{notes}");
    assert_eq!(class.object("keeper").fields().await["kept"], notes);
    assert_eq!(origin.received("/count").len(), 2);
}
