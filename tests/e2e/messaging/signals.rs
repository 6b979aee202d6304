//! A signal that no workflow takes is a dead letter.

use oprc_tests::{Server, embedded, eventually, saga};
use serde_json::{Value, json};

use super::job_listings::workflow_at;

embedded!(
    signal_without_a_workflow_is_kept_and_can_be_retried,
    signal_that_a_workflow_leaves_is_kept_if_it_had_a_use_for_it
);

const DAY_MS: u64 = 86_400_000;

async fn signal_without_a_workflow_is_kept_and_can_be_retried(server: Server) {
    let class = saga::deploy(&server, "").await;
    let order = class.object("order");
    saga::call(&order, "notify", json!(["shipped", "parcel"])).await;
    let letters = class.work("state=dead-letter").await;
    let detail = "the signal `shipped` has found no workflow";
    assert_eq!(letters[0]["problem"]["detail"], detail, "{letters:?}");
    assert_eq!(letters[0]["payload"], "parcel");

    let id = letters[0]["id"].as_str().unwrap();
    server.cli(&["work", "retry", &class.name, id]).await.ok();
    let letters = class.work("state=dead-letter").await;
    assert_eq!(letters.len(), 1);

    // The signal may have been for an earlier workflow, so the operator must name it.
    let workflow = saga::start(&order, "checkout", json!(["stock", "ok", DAY_MS])).await;
    let retry_all = ["work", "retry", &class.name, "--state", "dead-letter"];
    server.cli(&retry_all).await.ok();
    assert_eq!(class.work("state=dead-letter").await, letters);
    let id = letters[0]["id"].as_str().unwrap();
    server.cli(&["work", "retry", &class.name, id]).await.ok();
    let ended = saga::outcome(&class, &workflow).await;
    assert_eq!(ended["result"], "1:done:parcel:v1");
    assert_eq!(class.work("").await, [] as [Value; 0]);
}

async fn signal_that_a_workflow_leaves_is_kept_if_it_had_a_use_for_it(server: Server) {
    let class = saga::deploy(&server, "").await;
    let object = class.object("relay");
    let workflow = saga::start(&object, "relay", json!(["peer"])).await;
    workflow_at(&object, "waiting", "s1").await;
    for (name, text) in [("s1", ""), ("s1", "again"), ("for another", ""), ("s2", "")] {
        saga::call(&object, "notify", json!([name, text])).await;
    }
    for name in ["s3", "s4"] {
        saga::call(&object, "notify", json!([name, ""])).await;
    }
    saga::outcome(&class, &workflow).await;

    let letters = eventually("a dead letter is listed", || async {
        Some(class.work("state=dead-letter").await).filter(|letters| !letters.is_empty())
    });
    let letters = letters.await;
    assert_eq!(
        (letters.len(), &letters[0]["payload"]),
        (1, &json!("again"))
    );
    let detail = letters[0]["problem"]["detail"].to_string();
    assert!(
        detail.contains("without taking the signal `s1`"),
        "{detail}"
    );
}
