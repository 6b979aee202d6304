//! Work that cannot end: a server or callee that never answers, and a message whose run kills the
//! host.

use std::time::Duration;

use oprc_tests::{Class, HttpOrigin, Kind, Object, Server, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::json;

use super::Neighbour;
use crate::durable::object_locks::dead_letter;
use crate::guest_http::outgoing::{deploy, request};
use crate::messaging::async_invocations::{accepted, later, read_invocation};

#[test]
#[ignore = "slow"]
fn turn_whose_server_never_answers_becomes_a_dead_letter() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        // The default time only makes the test longer.
        let class = deploy(&server, "limits.wall_ms = 2000", &[origin.url()]).await;
        let neighbour = Neighbour::start(&server).await;

        let object = class.object("o");
        let stalls = request("POST", origin.url() + "/stalls");
        object
            .invoke("fetch-and-count", stalls)
            .await
            .problem(Code::WallLimit);
        assert_eq!(dead_letter(&class).await["problem"]["code"], "wall-limit");
        object
            .put(&json!({ "is_free": true }))
            .send()
            .await
            .expect(201);
        neighbour.assert_unharmed().await;
    });
}

#[test]
#[ignore = "slow"]
fn call_whose_callee_never_answers_becomes_a_dead_letter_at_the_deadline() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let silent = Class::deploy(
            &server,
            "Silent",
            guests::caller(),
            "limits.wall_ms = 60000",
        )
        .await;
        let class = Class::deploy(
            &server,
            "Waiting",
            guests::caller(),
            "deterministic = ['relay']",
        )
        .await;
        let neighbour = Neighbour::start(&server).await;

        let arguments = json!([silent.name, "o", "linger", "[3600000]"]);
        let call = accepted(&later(class.function("relay").json(&arguments)).send().await);
        eventually("the call has timed out", || async {
            let state = read_invocation(&class, &call).await.to_string();
            state.contains("call-timeout").then_some(())
        })
        .await;
        neighbour.assert_unharmed().await;

        server.restart_ahead(Duration::from_mins(27)).await;
        assert_eq!(dead_letter(&class).await["problem"]["code"], "call-timeout");
        assert_eq!(retry_all(&class).await, 0);
    });
}

#[test]
#[ignore = "slow"]
fn message_whose_run_kills_the_host_becomes_a_dead_letter() {
    kill_host_during_each_run("GET", "internal");
}

#[test]
#[ignore = "slow"]
fn message_that_kills_the_host_after_an_effect_becomes_a_dead_letter() {
    kill_host_during_each_run("POST", "conflict");
}

/// Each message sends an HTTP request with `method`. The dead letter of the fatal one must have the
/// problem `code`.
fn kill_host_during_each_run(method: &str, code: &str) {
    /// The first run, and five that are counted.
    const RUNS: usize = 6;
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let manifest = "limits.wall_ms = 60000\nmessages.attempts = 1";
        let class = deploy(&server, manifest, &[origin.url()]).await;
        let sender = Class::deploy(&server, "Sender", guests::mailer(), "")
            .await
            .object("s");
        let send = async |to: &Object, path: &str| {
            let payload = request(method, origin.url() + path).to_string();
            let message = json!([class.name, to.id, "fetch-and-count", payload, 0, null]);
            sender.invoke("post", message).await.expect(204);
        };
        let [fatal, healthy] = ["fatal", "healthy"].map(|id| class.object(id));
        // The first crash also interrupts a healthy message, and another one waits behind the fatal
        // one.
        send(&healthy, "/slow-once").await;
        eventually("the healthy message runs", || async {
            origin.received("/slow-once").pop()
        })
        .await;
        send(&fatal, "/stalls").await;
        send(&fatal, "/count").await;

        for runs in 1..=RUNS {
            eventually("the fatal message runs", || async {
                (origin.received("/stalls").len() == runs).then_some(())
            })
            .await;
            server.kill_host();
            server.launch().await;
        }

        let neighbour = Neighbour::start(&server).await;
        for object in [&fatal, &healthy] {
            eventually("the healthy message has run", || async {
                (object.get().await.status == 200).then_some(())
            })
            .await;
            assert_eq!(object.fields().await["calls"], 1);
        }
        let letter = dead_letter(&class).await;
        assert_eq!(letter["object"], "fatal");
        assert_eq!(letter["problem"]["code"], code);
        assert_eq!(retry_all(&class).await, 0);
        assert_eq!(origin.received("/stalls").len(), RUNS);
        neighbour.assert_unharmed().await;
    });
}

/// Retries all dead letters that are safe to retry, and returns their number.
async fn retry_all(class: &Class) -> u64 {
    class.retry_work("state=dead-letter").await
}
