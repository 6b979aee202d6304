//! A cancelled asynchronous call takes no effect later.

use std::time::Duration;

use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use serde_json::json;

use crate::messaging::async_invocations::{
    accepted, add, decided, fresh, keyed, later, read_invocation,
};
use crate::messaging::call_listings::{LONG_TURNS, in_background};

async fn cancel(class: &Class, location: &str) {
    let reply = class.http.post(format!("{location}/cancel")).send().await;
    assert_eq!(reply.expect(200).json()["problem"]["code"], "conflict");
}

#[test]
fn cancelled_function_takes_no_effect() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Relay", guests::caller(), LONG_TURNS).await;
        let object = class.object("o");
        let has_calls =
            async |calls| (class.work("object=o&kind=turn").await.len() == calls).then_some(());
        let busy = in_background(object.method("linger").json(&json!([50_000])), "busy");
        eventually("the object is busy", || has_calls(1)).await;
        let relay = async |amount: &str| {
            let call = class.http.post(class.path() + "/functions/relay");
            let call = call.json(&json!([class.name, "o", "add", amount]));
            accepted(&later(call).send().await)
        };
        relay("[3]").await;
        eventually("a function waits for the object", || has_calls(2)).await;
        let location = relay("[7]").await;
        eventually("a second one waits behind it", || has_calls(3)).await;
        cancel(&class, &location).await;
        // Without the cancellation, the first call would be the first to reach its timeout.
        eventually("a call is dropped", || has_calls(2)).await;
        busy.abort();
        assert_eq!(add(&object, 1).send().await.expect(200).json(), 4);
    });
}

#[test]
fn cancellation_outlasts_its_stored_outcome() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let object = fresh(&server, "[class.messages]\nattempts = 100\n").await;
        let class = &object.class;
        let stuck = accepted(&later(object.method("explode")).send().await);
        let queued = accepted(&later(add(&object, 7)).send().await);
        let last = accepted(&later(add(&object, 1)).send().await);
        cancel(class, &queued).await;
        server.restart_ahead(Duration::from_hours(48)).await;
        // A commit with an outcome deletes the expired ones.
        keyed(add(&object, 0), "sweep").send().await.expect(200);
        let outcomes = class.work("object=o&kind=call&state=done&state=failed");
        assert_eq!(outcomes.await.len(), 1);
        let state = read_invocation(class, &queued).await["state"].clone();
        cancel(class, &stuck).await;
        assert_eq!(decided(class, &last).await["result"], 1);
        assert_eq!(state, "failed");
    });
}
