//! A turn that called others and died before it was committed is run again with the same inputs:
//! what it called has taken effect once, and it gets the same answers.

use std::time::Duration;

use oprc_tests::{Class, Kind, Object, Server, both, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::json;

/// The failpoint between the commits of the callee and the caller.
const CRASH: &str = "after-call:1";

/// Starts a server without failpoints, and deploys the class that makes nested calls.
async fn prepared(kind: Kind) -> (Server, Class) {
    let server = Server::start(kind).await;
    let class = Class::deploy(&server, "Call", guests::caller(), "").await;
    (server, class)
}

/// Restarts the host with the failpoint `place`, triggers it by `call`, and restarts the host
/// normally.
pub(crate) async fn dies_at(server: &Server, place: &str, call: impl AsyncFnOnce()) {
    stops_at(server, place, call).await;
    server.launch().await;
}

/// The same without the last start.
async fn stops_at(server: &Server, place: &str, call: impl AsyncFnOnce()) {
    assert!(server.stop().await.success());
    server.start_host_with(&[("OPRC_TEST_CRASH", place)]);
    server.launch().await;
    let mut host = server.take_host();
    call().await;
    assert!(
        !host.ended(Duration::from_mins(1)).await.success(),
        "the host died"
    );
}

fn add(from: &Object, to: &Object, by: i64) -> oprc_tests::Call {
    let payload = json!({ "by": by }).to_string();
    let arguments =
        json!({ "class": to.class.name, "id": to.id, "method": "add", "payload": payload });
    from.method("ask")
        .json(&arguments)
        .header("idempotency-key", "k")
        .header("x-request-timeout-ms", 5_000)
}

async fn nested_call_takes_effect_once(kind: Kind) {
    let (server, class) = prepared(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let a = class.object("a");
    let b = class.object("b");
    dies_at(&server, CRASH, async || {
        drop(add(&a, &b, 5).try_send().await);
    })
    .await;
    assert_eq!(
        b.fields().await,
        json!({ "n": 5 }),
        "the callee had committed"
    );
    eventually("the turn is finished without its client", || async {
        (a.get().await.status == 200).then_some(())
    })
    .await;
    for _ in 0..2 {
        assert_eq!(add(&a, &b, 5).send().await.expect(200).json(), "5");
    }
    assert_eq!(
        (a.fields().await, b.fields().await),
        (json!({ "calls": 1 }), json!({ "n": 5 }))
    );
}

/// Then the called object may have forgotten the call.
#[test]
fn call_is_not_repeated_after_half_an_hour() {
    run(async {
        let (server, class) = prepared(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let a = class.object("a");
        let b = class.object("b");
        stops_at(&server, CRASH, async || {
            drop(add(&a, &b, 5).try_send().await);
        })
        .await;
        server.start_host_with(&[("OPRC_TEST_CLOCK_OFFSET_MS", "2400000")]);
        server.ready().await;
        let problem = add(&a, &b, 5).send().await.problem(Code::Conflict);
        assert!(
            problem["detail"]
                .as_str()
                .unwrap()
                .contains("too much time has passed"),
            "{problem}"
        );
        assert_eq!(b.fields().await, json!({ "n": 5 }));
    });
}

#[test]
fn replay_reads_the_same_clock() {
    run(async {
        let (server, class) = prepared(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let a = class.object("a");
        let b = class.object("b");
        // It adds the nanoseconds of the clock to b.
        let roll = || {
            let arguments = json!({ "class": class.name, "id": "b" });
            a.method("roll")
                .json(&arguments)
                .header("idempotency-key", "k")
        };
        dies_at(&server, CRASH, async || drop(roll().try_send().await)).await;
        let before = b.fields().await;
        let reply = roll().send().await.expect(200).json();
        assert_eq!(
            (reply.as_str().unwrap().to_owned(), b.fields().await),
            (before["n"].to_string(), before)
        );
    });
}

/// The host dies in a function that a method has called, after the function's writing calls.
#[test]
fn function_of_a_replayed_method_must_repeat_its_calls() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "readonly = ['value']";
        let class = Class::deploy(&server, "Call", guests::caller(), manifest).await;
        let payer = class.object("payer");
        let ask = |id: &str, function: &str, arguments: &serde_json::Value| {
            let call = class.object(id).method("ask-function");
            call.json(&json!([class.name, function, arguments.to_string()]))
                .header("idempotency-key", "k")
        };

        // The second run leaves out the calls, and then it chooses another payee.
        for (always, place, left) in [(false, "after-call:3", -1), (true, "after-call:2", -2)] {
            let pay = || ask(place, "pay-by-clock", &json!([class.name, always]));
            dies_at(&server, place, async || drop(pay().try_send().await)).await;
            pay().send().await.problem(Code::NondeterministicReplay);
            assert_eq!(payer.fields().await, json!({ "n": left }));
        }

        let relay = || ask("a", "relay", &json!([class.name, "payer", "add", "[7]"]));
        dies_at(&server, CRASH, async || drop(relay().try_send().await)).await;
        assert_eq!(relay().send().await.expect(200).json(), "\"5\"");
    });
}

#[test]
fn nested_call_of_a_message_takes_effect_once() {
    run(async {
        let (server, class) = prepared(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mail = Class::deploy(&server, "Mail", guests::mailer(), "")
            .await
            .object("m");
        let ask =
            json!({ "class": class.name, "id": "b", "method": "add", "payload": "{\"by\": 2}" });
        let post = json!({
            "class": class.name, "id": "a", "method": "ask", "payload": ask.to_string(), "delay": 0, "key": null,
        });
        dies_at(&server, CRASH, async || {
            drop(mail.method("post").json(&post).try_send().await);
        })
        .await;
        let a = class.object("a");
        let b = class.object("b");
        eventually("the message has been run", || async {
            let reply = a.get().await;
            (reply.status == 200).then_some(())
        })
        .await;
        assert_eq!(
            (a.fields().await, b.fields().await),
            (json!({ "calls": 1 }), json!({ "n": 2 }))
        );
    });
}

both!(nested_call_takes_effect_once);
