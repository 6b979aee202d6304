//! An end user gets an id for a fault, on every protocol, and the logs have the cause under it.

use oprc_tests::grpc::{Grpc, call, pb, problem_of};
use oprc_tests::{Class, Kind, Object, Server, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tonic::Request;

use super::fixture::App;
use crate::access::authorization::key;
use crate::streams::web_sockets::Socket;

const MANIFEST: &str = "workflows = ['fail-later']
allow.methods = ['create', 'invite', 'post', 'fail', 'fail-later']
allow.asynchronous = ['fail']
mcp = { object = 'argument', tools = ['fail'] }";

/// Of the message, of its place, of the stack, and of the effects.
const SECRETS: [&str; 4] = ["swordfish", "lib.rs", "backtrace", "vault"];

/// Starts a server, on which Ann has the room `r`.
async fn start(kind: Kind) -> (App, Class, Object) {
    let server = Server::prepare(kind);
    let endpoint = server.query_endpoint();
    let app = App::launch(server, &["--mesh-listen", &endpoint]).await;
    let rooms = Class::deploy(&app.root, "Room", guests::private_room(), MANIFEST).await;
    let room = app.create(&rooms, "r", "ann").await;
    (app, rooms, room)
}

/// Checks that a problem tells nothing of the panic, and that the log has that under its id.
async fn assert_redacted(app: &App, problem: &Value) {
    assert_eq!(problem["code"], "trap", "{problem}");
    for secret in SECRETS {
        assert!(!problem.to_string().contains(secret), "{problem}");
    }
    let id = problem["invocation_id"].as_str().unwrap();
    app.server
        .logged(&[id, "a call failed", "swordfish", "stack="])
        .await;
}

async fn rest_hides_faults_also_when_they_are_stored(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();

    for replayed in [None, Some("true")] {
        let reply = room
            .method("fail")
            .header("idempotency-key", "k")
            .send()
            .await;
        assert_eq!(reply.header("idempotency-replayed"), replayed);
        assert_redacted(&app, &reply.problem(Code::Trap)).await;
    }
    app.server
        .logged(&["k jwt:ann", "vault.post took effect"])
        .await;

    let token = app.issuer.token("owner", "oprc:deploy");
    let logs = app
        .server
        .cli(&["logs", &rooms.name, "--key", &token])
        .await
        .ok();
    let has_cause = |line: &str| line.contains("swordfish") && line.ends_with("(id k jwt:ann)");
    assert!(logs.lines().any(has_cause), "{logs}");

    for method in ["fail", "fail-later"] {
        let accepted = room
            .method(method)
            .header("prefer", "respond-async")
            .send()
            .await
            .expect(202);
        let location = accepted.header("location").unwrap();
        let problem = eventually("the call has failed", || async {
            let state = app.user("ann").get(location).send().await.json();
            state.get("problem").cloned()
        })
        .await;
        assert_redacted(&app, &problem).await;
    }
}

async fn other_protocols_hide_faults(kind: Kind) {
    let (app, rooms, _) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let ann = app.user("ann");

    let credentials = [("authorization", ann.authorization().unwrap())];
    let mut socket = Socket::try_open(&ann, &credentials).await.unwrap();
    let request = json!({ "class": rooms.name, "object": "r", "method": "fail" });
    socket.send(&json!({ "id": "1", "call": request })).await;
    assert_redacted(&app, &socket.next().await["error"]).await;

    let zenoh = app.server.zenoh_client(Some(&app.token("ann"))).await;
    let method = format!("oprc/api/{}/objects/r/invokes/fail", rooms.name);
    let problem = zenoh.ask(&method, None, json!({})).await.err().unwrap();
    assert_redacted(&app, &problem).await;

    let params = json!({ "name": "fail", "arguments": { "object_id": "r" } });
    let message = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    let reply = ann
        .post(format!("{}/mcp", rooms.path()))
        .header("accept", "application/json, text/event-stream")
        .json(&message)
        .send()
        .await
        .json();
    let text = reply["result"]["content"][0]["text"].as_str().unwrap();
    assert_redacted(&app, &serde_json::from_str(text).unwrap()).await;

    let mut request = Request::new(pb::InvokeRequest {
        call: Some(call(&rooms, Some("r"), "fail", &json!([]))),
        consistency: 0,
    });
    let authorization = ann.authorization().unwrap().parse().unwrap();
    request
        .metadata_mut()
        .insert("authorization", authorization);
    let mut grpc = Grpc::to(&ann).await;
    let status = grpc.invocations.invoke(request).await.unwrap_err();
    let problem = problem_of(&status);
    let details = String::from_utf8_lossy(status.details());
    assert!(!details.contains("DebugInfo"), "{details}");
    let all =
        json!({ "code": problem.code, "invocation_id": problem.invocation_id, "details": details });
    assert_redacted(&app, &all).await;
}

async fn scope_in_the_class_decides_about_a_fault(kind: Kind) {
    let (app, rooms, room) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();

    for (scope, is_shown) in [("read:Other", false), ("read", true), ("write", true)] {
        let (name, client) = key(&app.root, &["call".into(), scope.into()]).await;
        room.invoke("invite", json!([format!("key:{name}")]))
            .await
            .ok();

        let reply = rooms
            .through(&client)
            .object("r")
            .invoke("fail", json!([]))
            .await;
        let problem = reply.problem(Code::Trap).to_string();
        for secret in SECRETS {
            assert_eq!(problem.contains(secret), is_shown, "{scope}: {problem}");
        }
    }
}

async fn problems_of_the_request_are_explained(kind: Kind) {
    let (app, _, room) = start(kind).await;
    let _logs_on_panic = app.server.show_logs_on_panic();
    let post = |text: &str| {
        room.method("post")
            .header("idempotency-key", "k")
            .json(&json!([text]))
    };
    post("first").send().await.ok();

    for (request, code, part) in [
        (
            room.method("post").json(&json!([7])),
            Code::Invalid,
            "string",
        ),
        (post("second"), Code::IdempotencyMismatch, "another payload"),
        (room.method("kick"), Code::Denied, "kick"),
    ] {
        let problem = request.send().await.problem(code);
        assert!(
            problem["detail"].as_str().unwrap().contains(part),
            "{problem}"
        );
    }
}

embedded!(
    rest_hides_faults_also_when_they_are_stored,
    other_protocols_hide_faults,
    scope_in_the_class_decides_about_a_fault,
    problems_of_the_request_are_explained
);
