//! Read-only methods run beside the object's turns, on one consistent state, and cannot write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use oprc_tests::{Class, Server, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

embedded!(
    reads_run_beside_a_turn,
    reads_see_one_snapshot,
    writes_are_rejected,
    with_get
);

const MANIFEST: &str =
    "readonly = [\"value\", \"run\", \"peek-twice\"]\n[class.limits]\nwall_ms = 60000";

/// A read-only method responds while a turn of the same object runs, and sees the state before that
/// turn.
async fn reads_run_beside_a_turn(server: Server) {
    let class = Class::deploy(&server, "Readonly", guests::prober(), MANIFEST).await;
    let object = class.object("o");
    object.put(&json!({ "n": 7 })).send().await.ok();
    let nap = tokio::spawn({
        let nap = object
            .method("nap")
            .json(&json!({ "ms": 6000 }))
            .header("x-request-timeout-ms", 60_000);
        async move { nap.send().await.expect(204) }
    });
    server.logged(&["napping for 6000 ms", &class.name]).await;
    for _ in 0..5 {
        assert_eq!(
            object.invoke("value", json!({})).await.expect(200).json(),
            7
        );
        let seen = object
            .invoke("run", json!([[{ "get": "dirty" }]]))
            .await
            .expect(200);
        assert_eq!((seen.json(), seen.version()), (json!(["none"]), 1));
    }
    assert!(!nap.is_finished(), "the reads did not wait for the turn");
    nap.await.unwrap();
    assert_eq!(
        object
            .invoke("run", json!([[{ "get": "dirty" }]]))
            .await
            .expect(200)
            .json(),
        json!(["some 1"])
    );
}

/// All reads of one call see the same snapshot, despite concurrent commits.
async fn reads_see_one_snapshot(server: Server) {
    let class = Class::deploy(&server, "Readonly", guests::prober(), MANIFEST).await;
    let object = class.object("o");
    let write = |n: u64| json!({ "a": n, "b": n, "z": n });
    object.put(&write(0)).send().await.ok();
    let over = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let writer = tokio::spawn({
        let object = object.clone();
        let over = Arc::clone(&over);
        let written = Arc::clone(&written);
        async move {
            while !over.load(Ordering::SeqCst) {
                let n = written.fetch_add(1, Ordering::SeqCst) + 1;
                if n.is_multiple_of(10) {
                    object.delete().send().await.ok();
                }
                object.put(&write(n)).send().await.ok();
            }
        }
    });
    let steps = json!([[
        { "get": "a" }, { "get": "b" }, { "get": "z" }, { "scan": ["", "", 10] }, { "get": "a" }, { "get": "z" }
    ]]);
    let mut reads = 0;
    while reads < 150 || (written.load(Ordering::SeqCst) <= 10 && !writer.is_finished()) {
        reads += 1;
        let lines = object.invoke("run", steps.clone()).await.expect(200).json();
        let line = |at: usize| lines[at].as_str().unwrap();
        let one = line(0);
        assert!(
            [line(1), line(2), line(4), line(5)]
                .iter()
                .all(|other| *other == one),
            "{lines}"
        );
        let scan = one
            .strip_prefix("some ")
            .map(|n| format!("a={n},b={n},z={n}"))
            .unwrap_or_default();
        assert_eq!(line(3), scan, "{lines}");
    }
    over.store(true, Ordering::SeqCst);
    writer.await.unwrap();
}

/// A link calls a read-only method, and a cache can ask whether its result is still current.
async fn with_get(server: Server) {
    let class = Class::deploy(
        &server,
        "Links",
        guests::types(),
        "readonly = [\"join\", \"echo-list\"]",
    )
    .await;
    let object = class.object("o");
    let get = |call: &str| class.http.get(format!("{}/invoke/{call}", object.path()));
    let joined = get("join?left=a+b&right=%26c&times=2")
        .send()
        .await
        .expect(200);
    assert_eq!(joined.json(), "a b&c&c");
    let tag = joined.header("etag").unwrap().to_owned();
    let current = get("join?left=a+b&right=%26c&times=2")
        .header("if-none-match", &tag)
        .send()
        .await
        .expect(304);
    assert_eq!(
        (current.body.len(), current.header("etag")),
        (0, Some(tag.as_str()))
    );
    let other = get("join?left=a&right=b&times=1")
        .header("if-none-match", &tag)
        .send()
        .await
        .expect(200);
    assert_eq!(other.json(), "ab");
    assert_eq!(
        get("echo-list?value=1&value=2")
            .send()
            .await
            .expect(200)
            .json(),
        json!([1, 2])
    );
    assert_eq!(get("echo-list").send().await.expect(200).json(), json!([]));
    for (call, named) in [
        ("join?left=a", "right"),
        ("join?lft=a", "lft"),
        ("echo-list?value=x", "u32"),
    ] {
        let problem = get(call).send().await.problem(Code::Invalid);
        assert!(
            problem["detail"].as_str().unwrap().contains(named),
            "{call}: {problem}"
        );
    }
    let refused = get("echo-u32?value=1").send().await;
    assert!(
        refused.problem_with(Code::Invalid, 405)["hint"]
            .as_str()
            .unwrap()
            .contains("read-only")
    );
    assert_eq!(refused.header("allow"), Some("POST"));
}

async fn writes_are_rejected(server: Server) {
    let class = Class::deploy(&server, "Readonly", guests::prober(), MANIFEST).await;
    let object = class.object("o");
    object.put(&json!({ "n": 1 })).send().await.ok();
    let before = object.get().await.etag();
    for step in [
        json!({ "set": ["a", "1"] }),
        json!({ "delete": "n" }),
        json!({ "delete": "absent" }),
        json!({ "increment": ["n", 1] }),
        json!({ "clear": true }),
    ] {
        let problem = object
            .invoke("run", json!([[{ "get": "n" }, step]]))
            .await
            .problem(Code::Invalid);
        let detail = problem["detail"].as_str().unwrap();
        assert!(
            detail.contains("read-only") || detail.contains("readonly"),
            "{step}: the error gives the reason: {detail}"
        );
        class
            .object("absent")
            .invoke("run", json!([[step]]))
            .await
            .problem(Code::Invalid);
    }
    assert_eq!(object.get().await.etag(), before);
    class.object("absent").get().await.problem(Code::NotFound);
    // the description marks the read-only methods
    let described = class.http.get(class.path()).send().await.expect(200).json();
    let readonly: Vec<&Value> = described["methods"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|method| method["readonly"] == true)
        .map(|method| &method["name"])
        .collect();
    assert_eq!(readonly, ["peek-twice", "run", "value"]);
    // after a deployment without the list, they are ordinary methods
    class.redeploy(guests::prober(), "").await.expect(201);
    eventually("the deployment shows", || async {
        let reply = object.invoke("run", json!([[{ "set": ["a", "1"] }]])).await;
        (reply.status == 200).then_some(())
    })
    .await;
}
