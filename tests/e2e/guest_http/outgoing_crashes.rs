//! A turn that sent a request and died before its commit is run again, also without its client. It
//! sends the request again under the same key, so that the receiver can recognise it, and commits
//! once.

use std::time::Duration;

use oprc_tests::{
    Class, HttpOrigin, Kind, ReceivedRequest, Server, embedded, eventually, guests, run,
};
use serde_json::{Value, json};

use crate::durable::nested_call_crashes::dies_at;

/// The failpoint between the response and the commit.
const CRASH: &str = "after-request:1";

struct Scene {
    server: Server,
    origin: HttpOrigin,
    class: Class,
}

impl Scene {
    async fn set(kind: Kind) -> Self {
        let server = Server::start(kind).await;
        let origin = HttpOrigin::new().await;
        let manifest = format!("[class.allow]\nhttp = {:?}", [origin.url()]);
        let class = Class::deploy(&server, "Web", guests::web(), &manifest).await;
        Self {
            server,
            origin,
            class,
        }
    }

    fn wish(&self) -> Value {
        let url = self.origin.url() + "/order";
        json!({ "wish": { "method": "POST", "url": url, "headers": [], "body": "" } })
    }

    /// The idempotency keys of the requests that the origin has received.
    fn keys(&self) -> Vec<String> {
        let key = |request: &ReceivedRequest| {
            request.headers["idempotency-key"]
                .to_str()
                .unwrap()
                .to_owned()
        };
        self.origin.received("/order").iter().map(key).collect()
    }
}

async fn call_with_an_idempotency_key(kind: Kind) {
    let scene = Scene::set(kind).await;
    let _logs_on_panic = scene.server.show_logs_on_panic();
    let object = scene.class.object("o");
    let call = object.method("fetch-and-count").json(&scene.wish());
    let call = call
        .header("idempotency-key", "k")
        .header("x-request-timeout-ms", 5_000);
    dies_at(&scene.server, CRASH, async || {
        drop(call.clone().try_send().await);
    })
    .await;
    eventually("the turn is finished without its client", || async {
        (object.get().await.status == 200).then_some(())
    })
    .await;
    for _ in 0..2 {
        call.clone().send().await.expect(200);
    }
    assert_eq!(object.fields().await, json!({ "before": 1, "calls": 1 }));
    let keys = scene.keys();
    assert_eq!(
        keys.len(),
        2,
        "once for each run, and none for the stored outcome"
    );
    assert_eq!(keys[0], keys[1]);
}

#[test]
fn turn_of_a_message() {
    run(async {
        let scene = Scene::set(Kind::Embedded).await;
        let _logs_on_panic = scene.server.show_logs_on_panic();
        let mail = Class::deploy(&scene.server, "Mail", guests::mailer(), "")
            .await
            .object("m");
        let post = json!({
            "class": scene.class.name, "id": "o", "method": "fetch-and-count", "payload": scene.wish().to_string(),
            "delay": 0, "key": null,
        });
        dies_at(&scene.server, CRASH, async || {
            drop(mail.method("post").json(&post).try_send().await);
        })
        .await;
        let object = scene.class.object("o");
        eventually("the message has been run", || async {
            let reply = object.get().await;
            (reply.status == 200).then_some(())
        })
        .await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(object.fields().await, json!({ "before": 1, "calls": 1 }));
        let keys = scene.keys();
        assert_eq!((keys.len(), &keys[0]), (2, &keys[1]));
    });
}

embedded!(call_with_an_idempotency_key);
