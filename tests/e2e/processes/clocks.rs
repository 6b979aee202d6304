//! A partition whose clock was a day ahead for a while: nothing waits until the real time has
//! caught up.

use std::time::Duration;

use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use serde_json::json;

#[test]
fn clock_that_was_ahead_delays_no_message() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.launch().await;
        let class = Class::deploy(&server, "Ahead", guests::mailer(), "").await;
        let object = class.object("o");
        server.restart_ahead(Duration::from_hours(24)).await;
        let keyed = || {
            object
                .method("bump")
                .json(&json!([]))
                .header("idempotency-key", "k")
        };
        keyed().send().await.expect(204);
        let post = |delay| json!([class.name, "o", "bump", "[]", delay, null]);
        object.invoke("post", post(0)).await.expect(204);
        eventually("the message has run", || async {
            (object.fields().await["n"] == 2).then_some(())
        })
        .await;
        assert!(server.stop().await.success());
        server.launch().await;
        keyed().send().await.expect(204);
        assert_eq!(object.fields().await["n"], 2, "the key is known");
        let accepted = object
            .method("bump")
            .json(&json!([]))
            .header("prefer", "respond-async")
            .send()
            .await;
        accepted.expect(202);
        object.invoke("post", post(0)).await.expect(204);
        object.invoke("post", post(300)).await.expect(204);
        eventually("all have run", || async {
            (object.fields().await["n"] == 5).then_some(())
        })
        .await;
    });
}
