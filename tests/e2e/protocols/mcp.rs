//! A class as a server of the Model Context Protocol, message by message. The cluster tests use the
//! official clients.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Call, Class, Kind, Server, embedded, eventually, guests, saga};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};

const ACCOUNT: &str = "readonly = ['balance']\nmcp.tools = ['balance', 'deposit', 'Withdraw']";
const SAGA: &str =
    "mcp = { object = 'caller', tools = ['checkout', 'relay', 'wrong', 'notify', 'total'] }
allow.methods = ['checkout', 'relay', 'wrong', 'notify', 'total']";
const INVALID_PARAMS: i32 = -32_602;

/// What a client speaks.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Client {
    /// Revision 2025-11-25.
    Older,
    /// Revision 2026-07-28.
    Newer,
    /// The same, with the extension for tasks.
    WithTasks,
}
use Client::{Newer, Older, WithTasks};

impl Client {
    pub(crate) fn request(self, class: &Class, method: &str, mut params: Value) -> Call {
        let revision = if self == Older {
            "2025-11-25"
        } else {
            "2026-07-28"
        };
        let mut call = post(class).header("mcp-protocol-version", revision);
        if self != Older {
            call = call.header("mcp-method", method);
            if let Some(name) = params["name"].as_str().or(params["taskId"].as_str()) {
                call = call.header("mcp-name", name);
            }
            let mut capabilities = json!({});
            if self == WithTasks {
                capabilities["extensions"] = json!({ "io.modelcontextprotocol/tasks": {} });
            }
            params["_meta"] = json!({
                "io.modelcontextprotocol/protocolVersion": revision,
                "io.modelcontextprotocol/clientCapabilities": capabilities,
            });
        }
        call.json(&json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }))
    }

    async fn result(self, class: &Class, method: &str, params: Value) -> Value {
        let mut response = self
            .request(class, method, params)
            .send()
            .await
            .expect(200)
            .json();
        assert!(response["error"].is_null(), "{response}");
        response["result"].take()
    }

    pub(crate) async fn call(self, class: &Class, tool: &str, arguments: Value) -> Value {
        self.result(
            class,
            "tools/call",
            json!({ "name": tool, "arguments": arguments }),
        )
        .await
    }

    async fn tools(self, class: &Class) -> Vec<Value> {
        let listed = self.result(class, "tools/list", json!({})).await;
        listed["tools"].as_array().unwrap().clone()
    }

    async fn assert_unknown(self, class: &Class, method: &str, params: Value) {
        let response = self.request(class, method, params).send().await.json();
        assert_eq!(response["error"]["code"], INVALID_PARAMS, "{response}");
    }
}

fn post(class: &Class) -> Call {
    let call = class.http.post(format!("{}/mcp", class.path()));
    call.header("accept", "application/json, text/event-stream")
}

/// What the method of a successful call has returned.
#[track_caller]
fn value(result: &Value) -> Value {
    assert_eq!(result["isError"], false, "{result}");
    result["structuredContent"]["result"].clone()
}

/// The document of a call that has failed with `code`.
#[track_caller]
fn problem(result: &Value, code: Code) -> Value {
    assert_eq!(result["isError"], true, "{result}");
    let problem: Value =
        serde_json::from_str(result["content"][0]["text"].as_str().unwrap()).unwrap();
    assert_eq!(problem["code"], code.as_str(), "{problem}");
    problem
}

#[track_caller]
fn assert_matches(schema: &Value, value: &Value) {
    let mut schemas = boon::Schemas::new();
    let mut compiler = boon::Compiler::new();
    compiler.add_resource("urn:tool", schema.clone()).unwrap();
    let index = compiler.compile("urn:tool", &mut schemas).unwrap();
    assert!(schemas.validate(value, index).is_ok(), "{value} {schema}");
}

async fn both_revisions_describe_the_listed_methods(server: Server) {
    let component = r#"(component
        (@custom "oprc:classes" "{\"Till\":{\"doc\":\"A till.\",\"methods\":{\"cash-up\":{\"doc\":\"Counts.\",\"readonly\":true}}}}")
        (core module $code (func (export "same") (param i32) (result i32) local.get 0))
        (core instance $code (instantiate $code))
        (func (export "cash-up") (param "all" bool) (result bool) (canon lift (core func $code "same")))
        (func (export "open") (param "all" bool) (result bool) (canon lift (core func $code "same")))
        (func (export "unlisted") (param "all" bool) (result bool) (canon lift (core func $code "same"))))"#;
    let manifest = "mcp = { object = 'argument', tools = ['open', 'cashUp'] }";
    let class = Class::deploy(
        &server,
        "Till",
        wat::parse_str(component).unwrap().into(),
        manifest,
    )
    .await;
    let described = class.http.get(class.path()).send().await.json();
    assert_eq!(
        described["mcp"],
        json!({ "object": "argument", "tools": ["cash-up", "open"] })
    );

    let hello = json!({ "protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": { "name": "test", "version": "1" } });
    for (client, opener, params) in [
        (Older, "initialize", hello),
        (Newer, "server/discover", json!({})),
    ] {
        assert_eq!(
            client.result(&class, opener, params).await["instructions"],
            "A till."
        );
        let [reads, writes] = <[Value; 2]>::try_from(client.tools(&class).await).unwrap();
        assert_eq!(reads["description"], "Counts.");
        for (tool, is_readonly) in [(reads, true), (writes, false)] {
            let input = &tool["inputSchema"];
            assert_eq!(tool["annotations"]["readOnlyHint"], is_readonly);
            assert_eq!(input["required"], json!(["all", "object_id"]));
            assert_eq!(
                input["properties"]["idempotency_key"].is_null(),
                is_readonly
            );
            assert_eq!(
                tool["outputSchema"]["properties"]["result"]["type"],
                "boolean"
            );
        }
        client
            .assert_unknown(&class, "tools/call", json!({ "name": "unlisted" }))
            .await;
    }
    let foreign = Older
        .request(&class, "ping", json!({}))
        .header("origin", "https://other.example");
    foreign.send().await.problem(Code::Denied);
    for component in [guests::account(), guests::kv()] {
        let rejected = class
            .redeploy(component, manifest)
            .await
            .problem(Code::InvalidComponent);
        assert!(
            rejected["detail"].to_string().contains("mcp.tools"),
            "{rejected}"
        );
    }
}

async fn values_match_their_schemas_and_stay_exact(server: Server) {
    let person = json!({ "first-name": "Ann", "age": null, "home": { "x": -1, "y": 2 }, "picture": "AQI=", "tags": ["a"] });
    let manifest = "mcp = { object = 'caller', tools = ['echo-f64', 'echo-people', 'echo-shape', 'echo-u64'] }";
    let class = Class::deploy(&server, "Types", guests::types(), manifest).await;
    // `serde_json` parses this double as its neighbour
    let samples = [
        json!(51.248_178_375_505_404),
        json!([person]),
        json!({ "circle": 1.5 }),
        json!(u64::MAX),
    ];
    let tools = Newer.tools(&class).await;
    for (at, sample) in samples.iter().enumerate() {
        let tool = &tools[at];
        let arguments = json!({ "value": sample });
        assert_matches(&tool["inputSchema"], &arguments);
        let result = Newer
            .call(&class, tool["name"].as_str().unwrap(), arguments)
            .await;
        assert_matches(&tool["outputSchema"], &result["structuredContent"]);
        assert_eq!(
            result["content"][0]["text"],
            json!({ "result": sample }).to_string()
        );
    }
    let deep = "[".repeat(100) + &"]".repeat(100);
    for rejected in [
        "18446744073709551617",
        r#"{"$serde_json::private::RawValue":"1"}"#,
        deep.as_str(),
    ] {
        let message = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"echo-f64","arguments":{"value":VALUE}}}"#;
        post(&class)
            .json_text(&message.replace("VALUE", rejected))
            .send()
            .await
            .expect(400);
    }
}

async fn call_with_a_key_takes_effect_once_and_errors_are_results(server: Server) {
    let manifest = format!("{ACCOUNT}\nmcp.object = 'argument'");
    let class = Class::deploy(&server, "Account", guests::account(), &manifest).await;
    let of = |amount: u64, key: Option<&str>| json!({ "object_id": "ann", "amount": amount, "idempotency_key": key });
    for (key, balance) in [(None, 5), (None, 10), (Some("k"), 15), (Some("k"), 15)] {
        assert_eq!(
            value(&Older.call(&class, "deposit", of(5, key)).await),
            balance
        );
    }
    for (arguments, code, part) in [
        (of(99, None), Code::FunctionError, r#""balance":15"#),
        (of(1, Some("k")), Code::IdempotencyMismatch, "new key"),
        (of(1, Some("a b")), Code::Invalid, "idempotency_key"),
        (json!({ "amount": 1 }), Code::Invalid, "object_id"),
        (json!({ "object_id": "ann" }), Code::Invalid, "amount"),
    ] {
        let problem = problem(&Newer.call(&class, "withdraw", arguments).await, code);
        assert!(problem.to_string().contains(part), "{problem}");
    }
    assert_eq!(class.object("ann").fields().await["balance"], 15);
}

/// The gateway answers plain calls itself. A weight in `Accept` changes nothing in the protocol,
/// but sends the same message through the library.
async fn plain_calls_get_the_same_responses_as_others(server: Server) {
    let manifest = format!("{ACCOUNT}\nmcp.object = 'argument'");
    let class = Class::deploy(&server, "Account", guests::account(), &manifest).await;
    let meta = |revision: &str, capabilities: Value| {
        json!({
            "io.modelcontextprotocol/protocolVersion": revision,
            "io.modelcontextprotocol/clientCapabilities": capabilities,
        })
    };
    let changes = [
        ("/id", json!(-1)),
        ("/id", json!("text")),
        ("/id", json!(1.5)),
        ("/id", json!(u64::MAX)),
        ("/id", Value::Null),
        ("/jsonrpc", json!("1.0")),
        ("/params/name", json!("unlisted")),
        ("/params/arguments", json!({})),
        ("/params/arguments", json!([])),
        ("/params/arguments", Value::Null),
        ("/params/_meta", json!(7)),
        ("/params/_meta", json!({ "progressToken": 1 })),
        ("/params/_meta", meta("2026-07-28", json!(7))),
        ("/params/_meta", meta("2025-11-25", json!({}))),
        ("/params/_meta", meta("2099-01-01", json!({}))),
    ];
    let newer = ("mcp-protocol-version", "2026-07-28");
    let older = ("mcp-protocol-version", "2025-11-25");
    let method = ("mcp-method", "tools/call");
    let header_sets: [&[(&str, &str)]; 8] = [
        &[],
        &[older],
        &[older, older],
        &[("mcp-protocol-version", "2020-01-01")],
        &[newer, method, ("mcp-name", "balance")],
        &[newer, method, ("mcp-name", "deposit")],
        &[newer, ("mcp-method", "ping"), ("mcp-name", "balance")],
        &[newer],
    ];

    let mut successes = 0;
    for usual_meta in [json!({}), meta("2026-07-28", json!({}))] {
        for (pointer, value) in &changes {
            let params = json!({ "name": "balance", "arguments": { "object_id": "ann" }, "_meta": usual_meta });
            let mut message =
                json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
            *message.pointer_mut(pointer).unwrap() = value.clone();
            for headers in header_sets {
                let mut responses = Vec::new();
                for weight in ["", ";q=1"] {
                    let call = class.http.post(format!("{}/mcp", class.path()));
                    let mut call = call.header(
                        "accept",
                        format!("application/json, text/event-stream{weight}"),
                    );
                    for (name, value) in headers {
                        call = call.header(name, value);
                    }
                    let reply = call.json(&message).send().await;
                    responses.push((reply.status, String::from_utf8(reply.body.into()).unwrap()));
                }
                assert_eq!(responses[0], responses[1], "{message} {headers:?}");
                successes += usize::from(responses[0].1.contains("structuredContent"));
            }
        }
    }
    assert!(successes >= 10, "{successes}");
}

async fn callers_have_their_own_objects_and_the_rules_of_rest(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = format!("{ACCOUNT}\nmcp.object = 'caller'\nallow.methods = ['deposit']");
    let class = Class::deploy(&root, "Account", guests::account(), &manifest).await;
    for amount in [1, 2] {
        let (name, http) = key(&root, &["call".into()]).await;
        let user = class.through(&http);
        let arguments = json!({ "amount": amount, "idempotency_key": "k" });
        assert_eq!(
            value(&Older.call(&user, "deposit", arguments).await),
            amount
        );
        assert_eq!(
            class.object(format!("key:{name}")).fields().await["balance"],
            amount
        );
        let foreign = json!({ "amount": 1, "object_id": "key:root" });
        problem(&Older.call(&user, "deposit", foreign).await, Code::Invalid);
        problem(
            &Older.call(&user, "withdraw", json!({ "amount": 1 })).await,
            Code::Denied,
        );
        assert_eq!(Older.tools(&user).await.len(), 1);
    }
    assert_eq!(Older.tools(&class).await.len(), 3);
    let reader = class.through(&key(&root, &["read".into()]).await.1);
    Older
        .request(&reader, "tools/list", json!({}))
        .send()
        .await
        .problem(Code::Denied);
    let labels = [
        ("protocol", "mcp"),
        ("method", "deposit"),
        ("outcome", "ok"),
    ];
    assert_eq!(
        Metrics::of(&root)
            .await
            .sum("oprc_gateway_calls_total", &labels),
        2
    );

    let limited = format!("{manifest}\nlimits.rate = 1");
    class
        .redeploy(guests::account(), &limited)
        .await
        .expect(201);
    let rejected = eventually("the class's rate is exceeded", || async {
        Some(Older.call(&class, "balance", json!({})).await)
            .filter(|result| result["isError"] == true)
    });
    assert!(problem(&rejected.await, Code::Overloaded)["retry"].is_string());
}

/// Sends the signal that `checkout` waits for, once its first step shows that it runs.
async fn ship(class: &Class) {
    eventually("the workflow has begun", || async {
        (value(&Newer.call(class, "total", json!({})).await) == 1).then_some(())
    })
    .await;
    value(
        &Newer
            .call(class, "notify", json!({ "name": "shipped", "text": "box" }))
            .await,
    );
}

async fn start_task(class: &Class, tool: &str, arguments: Value) -> Value {
    let task = WithTasks.call(class, tool, arguments).await;
    assert_eq!(task["status"], "working", "{task}");
    json!({ "taskId": task["taskId"] })
}

async fn ended(class: &Class, id: &Value) -> Value {
    eventually("the task has ended", || async {
        Some(WithTasks.result(class, "tasks/get", id.clone()).await)
            .filter(|task| task["status"] != "working")
    })
    .await
}

async fn workflow_is_a_task_of_its_caller_or_is_polled_by_its_key(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = saga::deploy(&root, SAGA).await;
    let ann = class.through(&key(&root, &["call".into()]).await.1);
    let bob = class.through(&key(&root, &["call".into()]).await.1);
    let mut order = json!({ "peer": "stock", "mode": "ok", "patience": 3_600_000 });

    let id = start_task(&ann, "checkout", order.clone()).await;
    let other = saga::deploy(&root, SAGA).await;
    for method in ["tasks/get", "tasks/cancel"] {
        WithTasks.assert_unknown(&bob, method, id.clone()).await;
        WithTasks
            .assert_unknown(&other.through(&ann.http), method, id.clone())
            .await;
    }
    ship(&ann).await;
    assert_eq!(value(&ended(&ann, &id).await["result"]), "1:done:box:v1");

    for (how, code) in [
        (json!("own"), Code::FunctionError),
        (json!(7), Code::Invalid),
    ] {
        let id = start_task(&ann, "wrong", json!({ "how": how })).await;
        problem(&ended(&ann, &id).await["result"], code);
    }
    let id = start_task(&ann, "relay", json!({ "peer": "stock" })).await;
    WithTasks.result(&ann, "tasks/cancel", id.clone()).await;
    assert_eq!(ended(&ann, &id).await["status"], "cancelled");

    let first = Older.call(&bob, "checkout", order.clone()).await;
    assert_matches(
        &Older.tools(&bob).await[0]["outputSchema"],
        &first["structuredContent"],
    );
    order["idempotency_key"] = first["structuredContent"]["running"]["idempotency_key"].clone();
    ship(&bob).await;
    let result = eventually("the repeated call has the result", || async {
        Some(value(&Older.call(&bob, "checkout", order.clone()).await)).filter(Value::is_string)
    });
    assert_eq!(result.await, "1:done:box:v1");
    assert_eq!(value(&Older.call(&bob, "total", json!({})).await), 2);
}

embedded!(
    both_revisions_describe_the_listed_methods,
    values_match_their_schemas_and_stay_exact,
    call_with_a_key_takes_effect_once_and_errors_are_results,
    plain_calls_get_the_same_responses_as_others,
    callers_have_their_own_objects_and_the_rules_of_rest,
    workflow_is_a_task_of_its_caller_or_is_polled_by_its_key
);
