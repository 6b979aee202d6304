//! A turn that is interrupted after a call runs again with the same inputs, whatever has changed
//! meanwhile.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Call, Class, Kind, Server, embedded, eventually, guests, run};
use serde_json::{Value, json};

embedded!(
    failure_of_a_call_that_could_not_run,
    result_of_a_class_that_was_removed,
    result_of_a_class_that_accepts_no_callers_now,
    result_of_a_method_that_only_reads_now
);

const LIMITS: &str = "[class.limits]\nwall_ms = 10000\n";

/// Sends a call, disconnects after `change`, and sends it again. Returns its result.
async fn interrupted(call: &Call, change: impl AsyncFnOnce()) -> Value {
    let lost = tokio::spawn(call.clone().try_send());
    change().await;
    lost.abort();
    call.clone().send().await.expect(200).json()
}

/// The called object stores no outcome, because the method could not read its field.
async fn failure_of_a_call_that_could_not_run(server: Server) {
    let class = Class::deploy(&server, "Same", guests::caller(), LIMITS).await;
    let [a, b, c] = ["a", "b", "c"].map(|id| class.object(id));
    b.put(&json!({ "n": "no number" })).send().await.ok();
    let payload = json!({ "ms": 1_000 }).to_string();
    let arguments = json!({ "class": class.name, "ids": ["b", "c", "d"], "method": "linger", "payload": payload });
    let call = a
        .method("ask-many")
        .json(&arguments)
        .header("idempotency-key", "k");
    let result = interrupted(&call, async || {
        eventually("c was called", || async {
            (c.get().await.status == 200).then_some(())
        })
        .await;
        b.patch(&json!({ "n": 5 })).send().await.ok();
    })
    .await;
    assert_eq!(result, json!(["invalid", "", ""]));
    assert_eq!(
        b.fields().await,
        json!({ "n": 5 }),
        "it was not called again"
    );
}

/// A method calls another object because it has cancelled a timer. But the timer fires before the
/// call, so that the method runs again without one.
#[test]
fn timer_that_fired_before_the_call() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(
            &server,
            "Timed",
            guests::mailer(),
            "[class.limits]\nwall_ms = 30000",
        )
        .await;
        let retries = async || {
            Metrics::of_host(&server)
                .await
                .sum("oprc_host_turns_retried_total", &[("cause", "base")])
        };
        // On a busy machine the timer may fire before the method begins, or after its call. Then
        // the next round has more time.
        for delay_ms in [500, 1_000, 2_000, 4_000, 8_000] {
            let a = class.object(format!("a{delay_ms}"));
            let b = class.object(format!("b{delay_ms}"));
            let before = retries().await;
            a.invoke(
                "post",
                json!([class.name, a.id, "bump", "[]", delay_ms, "timer"]),
            )
            .await
            .expect(204);
            let call = a.method("cancel-and-call").json(&json!([
                "timer",
                2 * delay_ms,
                class.name,
                b.id,
                "bump"
            ]));
            let cancelled = call.header("x-request-timeout-ms", 60_000).send().await;
            let was_called = b.get().await.status == 200;
            assert_eq!(cancelled.expect(200).json(), was_called);
            if retries().await > before {
                assert!(!was_called, "the second run finds no timer");
                eventually("the timer has run", || async {
                    (a.fields().await["n"] == 1).then_some(())
                })
                .await;
                return;
            }
        }
        panic!("the timer never fired between its cancellation and the call");
    });
}

/// A call of another object takes effect. Then its class changes, and the client disconnects.
async fn result_is_known_after(server: &Server, change: impl AsyncFnOnce(&Class)) {
    let class = Class::deploy(server, "Same", guests::caller(), LIMITS).await;
    let called = Class::deploy(server, "Called", guests::caller(), "").await;
    let b = called.object("b");
    let payload = json!({ "by": 1 }).to_string();
    let arguments = json!({ "class": called.name, "id": b.id, "method": "add", "payload": payload, "ms": 4_000 });
    let call = class.object("a").method("ask-and-linger").json(&arguments);
    let call = call
        .header("idempotency-key", "k")
        .header("x-request-timeout-ms", 60_000);
    let result = interrupted(&call, async || {
        eventually("b was called", || async {
            (b.get().await.status == 200).then_some(())
        })
        .await;
        change(&called).await;
    })
    .await;
    assert_eq!(result, "1");
}

async fn result_of_a_class_that_was_removed(server: Server) {
    result_is_known_after(&server, async |called| {
        called.http.delete(called.path()).send().await.ok();
    })
    .await;
}

async fn result_of_a_class_that_accepts_no_callers_now(server: Server) {
    result_is_known_after(&server, async |called| {
        called
            .redeploy(guests::caller(), "[class.allow]\ncallers = []")
            .await
            .expect(201);
    })
    .await;
}

async fn result_of_a_method_that_only_reads_now(server: Server) {
    result_is_known_after(&server, async |called| {
        called
            .redeploy(guests::caller(), "readonly = [\"add\"]")
            .await
            .expect(201);
    })
    .await;
}
