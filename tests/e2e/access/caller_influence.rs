//! A caller cannot forge what a turn gets from others: not by its deadline, and not by an old
//! idempotency key.

use std::time::Duration;

use oprc_tests::{
    Call, Class, HttpOrigin, Kind, Object, Server, embedded, eventually, guests, run,
};
use serde_json::{Value, json};

use crate::guest_http::outgoing::{deploy, request};
use crate::messaging::async_invocations::later;

embedded!(
    #[ignore = "slow"]
    short_deadline_of_a_client_fails_no_nested_call,
    #[ignore = "slow"]
    short_wall_time_of_a_calling_class_fails_no_nested_call,
    #[ignore = "slow"]
    guest_sees_only_its_own_time_limit
);

const LONG_WALL: &str = "[class.limits]\nwall_ms = 60000";
/// Shorter than the nested calls of each test take together.
const SHORT_MS: u64 = 450;
const CALLEES: [&str; 2] = ["first", "second"];

fn patiently(call: Call) -> Call {
    call.header("x-request-timeout-ms", 100_000)
}

/// The arguments of `ask-many` for a call of each of [`CALLEES`].
fn slow_calls(class: &Class) -> Value {
    json!({ "class": class.name, "ids": CALLEES, "method": "linger", "payload": "[300]" })
}

/// Makes a call with a short deadline, and returns the result of its retry.
async fn result_after_timeout(object: &Object, method: &str, arguments: &Value) -> Value {
    let call = object.method(method).json(arguments);
    let call = call.header("idempotency-key", method);
    let hasty = call.clone().header("x-request-timeout-ms", SHORT_MS);
    let _ = hasty.send().await;
    patiently(call).send().await.expect(200).json()
}

async fn short_deadline_of_a_client_fails_no_nested_call(server: Server) {
    let class = Class::deploy(&server, "Victim", guests::caller(), LONG_WALL).await;
    let victim = class.object("victim");
    let results = result_after_timeout(&victim, "ask-many", &slow_calls(&class)).await;
    assert_eq!(results, json!(["", ""]));
    for id in CALLEES {
        assert_eq!(class.object(id).fields().await["n"], 1, "{id}");
    }
    let manifest = format!("readonly = [\"peek-twice\"]\n{LONG_WALL}");
    let slow = Class::deploy(&server, "Slow", guests::prober(), &manifest).await;
    let read = json!({ "class": slow.name, "id": "x", "key": "k", "ms": SHORT_MS });
    let read = json!({ "class": slow.name, "id": "s", "method": "peek-twice", "payload": read.to_string() });
    let result = result_after_timeout(&victim, "ask", &read).await;
    assert_ne!(result, "call-timeout");
}

async fn short_wall_time_of_a_calling_class_fails_no_nested_call(server: Server) {
    let class = Class::deploy(&server, "Victim", guests::caller(), LONG_WALL).await;
    // enough for the first of the victim's calls
    let manifest = "[class.limits]\nwall_ms = 600";
    let attacker = Class::deploy(&server, "Hasty", guests::caller(), manifest).await;
    let payload = slow_calls(&class).to_string();
    let call =
        json!({ "class": class.name, "id": "victim", "method": "ask-many", "payload": payload });
    let _ = attacker.object("a").invoke("ask", call).await;
    // a write waits for a durable turn
    for object in [attacker.object("a"), class.object("victim")] {
        let write = object.patch(&json!({ "idle": true }));
        patiently(write).send().await.ok();
    }
    let [first, second] = CALLEES.map(|id| class.object(id));
    assert_eq!(first.get().await.status, second.get().await.status);
}

/// The timeouts of HTTP requests are derived from the same time.
async fn guest_sees_only_its_own_time_limit(server: Server) {
    let class = Class::deploy(&server, "Limit", guests::prober(), LONG_WALL).await;
    let call = class.object("o").method("circumstances-of-call");
    let reply = call.header("x-request-timeout-ms", 30_000).send().await;
    let context = reply.expect(200).json();
    assert!(context["deadline"].as_u64().unwrap() > 30_000, "{context}");
}

/// Otherwise a payment provider would replay its success, and the new turn would commit without a
/// payment.
#[test]
#[ignore = "slow"]
fn call_with_an_expired_key_sends_requests_with_new_keys() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let class = deploy(&server, "", &[origin.url()]).await;
        let pay = |path: &str| {
            let arguments = request("POST", origin.url() + path);
            let call = class.object("o").method("fetch-and-count").json(&arguments);
            call.header("idempotency-key", path)
        };
        let calls = [("/sync", pay("/sync")), ("/async", later(pay("/async")))];
        for turns in [1, 2] {
            if turns == 2 {
                server.restart_ahead(Duration::from_hours(25)).await;
            }
            for (path, call) in &calls {
                eventually("the call has run", || async {
                    // outcomes expire by the time of the last entry
                    let write = class.object("o").patch(&json!({ "turns": turns }));
                    let _ = write.send().await;
                    let _ = call.clone().send().await;
                    (origin.received(path).len() == turns).then_some(())
                })
                .await;
            }
            eventually("both turns are committed", || async {
                (class.object("o").fields().await["calls"] == 2 * turns).then_some(())
            })
            .await;
        }
        for (path, _) in calls {
            let requests = origin.received(path);
            let key = |n: usize| &requests[n].headers["idempotency-key"];
            assert_ne!(key(0), key(1), "{path}");
        }
    });
}
