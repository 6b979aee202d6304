//! A call under a key takes effect once and keeps its result, however many calls with large results
//! follow in its partition.

use futures::StreamExt as _;
use futures::stream;
use oprc_tests::{Class, Kind, Object, Reply, Server, guests, run};
use serde_json::json;

/// With results of 0.9 MB, these are more than the write buffer holds.
const CALLS: usize = 40;

async fn letters(class: &Class, number: usize) -> Reply {
    let call = class
        .object(format!("b{number}"))
        .method("letters")
        .json(&json!({ "bytes": 900_000 }));
    call.header("idempotency-key", format!("large-{number}"))
        .send()
        .await
}

async fn add(object: &Object) -> Reply {
    object
        .method("add")
        .json(&json!({ "by": 5 }))
        .header("idempotency-key", "key")
        .send()
        .await
}

#[test]
fn large_results_do_not_displace_keys() {
    run(displaced_results());
}

/// On a server of its own: others would wait for its disk.
async fn displaced_results() {
    let server = Server::start(Kind::Embedded).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(
        &server,
        "Stored",
        guests::prober(),
        "grid = { partitions = 1, replicas = 1 }\n",
    )
    .await;
    let object = class.object("a");
    assert_eq!(add(&object).await.expect(200).json(), 5);
    letters(&class, 0).await.expect(200);
    let calls = stream::iter(1..CALLS)
        .map(|number| letters(&class, number))
        .buffer_unordered(4);
    calls
        .for_each(|reply| async move { drop(reply.expect(200)) })
        .await;

    let again = add(&object).await.expect(200);
    assert_eq!(
        (again.json(), again.header("idempotency-replayed")),
        (json!(5), Some("true"))
    );
    assert_eq!(
        object.fields().await,
        json!({ "n": 5 }),
        "the call took effect once"
    );

    for number in [0, CALLS - 1] {
        let again = letters(&class, number).await.expect(200);
        assert_eq!(
            (again.body.len(), again.header("idempotency-replayed")),
            (900_002, Some("true"))
        );
    }
}
