//! A gateway applies the limits that a key or a class has on its rate, its concurrent calls and its
//! bodies.

use std::time::Duration;

use oprc_tests::grpc::{Grpc, call as grpc_call};
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Http, Kind, Reply, Server, embedded, eventually, guests, run, unique};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tonic_types::StatusExt as _;

use crate::access::authorization::closed;

embedded!(
    #[ignore = "slow"]
    class_rate_limit,
    #[ignore = "slow"]
    class_rate_limit_over_grpc,
    #[ignore = "slow"]
    calls_in_flight_of_a_class_are_limited
);

/// Sends calls until one is rejected. Returns the number of accepted calls, and the rejection.
async fn until_refused(class: &Class) -> (usize, Reply) {
    for done in 0..1_000 {
        let reply = class.object("o").invoke("value", json!({})).await;
        if reply.status == 429 {
            return (done, reply);
        }
        reply.expect(200);
    }
    panic!("no call was refused");
}

/// The `Retry-After` of a rejection, in whole seconds.
fn retry_after(refusal: &Reply) -> Duration {
    let after = refusal
        .header("retry-after")
        .expect("the rejection has Retry-After");
    Duration::from_secs(after.parse().expect("whole seconds"))
}

/// Waits for the `Retry-After` of `refusal`, and checks that the next call is admitted.
async fn assert_admitted_after_retry_after(class: &Class, refusal: &Reply) {
    tokio::time::sleep(retry_after(refusal)).await;
    class
        .object("o")
        .invoke("value", json!({}))
        .await
        .expect(200);
}

async fn class_rate_limit(server: Server) {
    let limits = "[class.limits]\nrate = 1\nburst = 5";
    let class = Class::deploy(&server, "Rated", guests::prober(), limits).await;
    let other = Class::deploy(&server, "Free", guests::prober(), "").await;
    let (done, refusal) = until_refused(&class).await;
    assert!(done >= 5, "the burst is admitted at once: {done}");
    let problem = refusal.problem(Code::Overloaded);
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        detail.contains(&class.name) && detail.contains("rate"),
        "{detail}"
    );
    assert_eq!(problem["outcome"], "not-run");
    assert_eq!(retry_after(&refusal), Duration::from_secs(1));
    other
        .object("o")
        .invoke("value", json!({}))
        .await
        .expect(200);
    assert_admitted_after_retry_after(&class, &refusal).await;
    // direct reads and writes count too
    let writes = (0..20).map(|n| class.object(format!("w{n}")).put(&json!({ "n": 1 })).send());
    assert!(
        futures::future::join_all(writes)
            .await
            .iter()
            .any(|reply| reply.status == 429)
    );
    // new limits apply from the next deployment
    class.redeploy(guests::prober(), "").await.expect(201);
    for _ in 0..20 {
        class
            .object("o")
            .invoke("value", json!({}))
            .await
            .expect(200);
    }
}

async fn class_rate_limit_over_grpc(server: Server) {
    let limits = "[class.limits]\nrate = 1\nburst = 2";
    let class = Class::deploy(&server, "Rated", guests::prober(), limits).await;
    let grpc = Grpc::to(&server).await;
    let calls = (0..10).map(|_| grpc.invoke(grpc_call(&class, Some("o"), "value", &json!({}))));
    let refused = futures::future::join_all(calls)
        .await
        .into_iter()
        .find_map(Result::err)
        .expect("one is");
    assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
    let retry = refused
        .get_details_retry_info()
        .expect("the rejection has Retry-After")
        .retry_delay;
    assert!(
        retry.is_some_and(|delay| !delay.is_zero() && delay <= Duration::from_secs(1)),
        "{retry:?}"
    );
}

async fn calls_in_flight_of_a_class_are_limited(server: Server) {
    let limits = "[class.limits]\nconcurrency = 3\nwall_ms = 60000";
    let class = Class::deploy(&server, "Narrow", guests::prober(), limits).await;
    let naps: Vec<_> = (0..3)
        .map(|n| nap(&class, &format!("o{n}"), 60_000))
        .collect();
    let refusal = eventually("three calls are in flight", || async {
        let reply = class.object("o").invoke("value", json!({})).await;
        (reply.status == 429).then_some(reply)
    })
    .await;
    let problem = refusal.problem(Code::Overloaded);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("limit `concurrency`"),
        "{problem}"
    );
    naps[0].abort();
    eventually("an aborted call frees its slot", || async {
        let reply = class.object("o").invoke("value", json!({})).await;
        (reply.status == 200).then_some(())
    })
    .await;
    for nap in naps {
        nap.abort();
    }
}

/// Starts a call that sleeps until it is aborted. A probe of the test may occupy its slot at first.
fn nap(class: &Class, object: &str, ms: u64) -> tokio::task::JoinHandle<u16> {
    let call = class
        .object(object)
        .method("nap")
        .json(&json!({ "ms": ms }));
    let call = call.header("x-request-timeout-ms", 60_000);
    tokio::spawn(async move {
        loop {
            let status = call.clone().send().await.status;
            if status != 429 {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
}

async fn limited_key(root: &Http, limits: Value) -> (String, Http) {
    let name = unique("key");
    let body = json!({ "name": name, "scopes": ["write", "read"], "limits": limits });
    let made = root
        .post("/api/v1/keys")
        .json(&body)
        .send()
        .await
        .expect(201)
        .json();
    assert_eq!(made["limits"], limits);
    (name, root.with_key(made["token"].as_str().unwrap()))
}

#[test]
fn bulk_write_within_the_concurrency_of_its_key_counts_no_rejection() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Bulk", guests::counter(), "").await;
        let (_, narrow) = limited_key(&root, json!({ "concurrency": 2 })).await;
        let object = |n| (format!("o{n}"), json!({ "fields": { "count": n } }));
        let objects: Value = (0..7).map(object).collect();

        let write = narrow.post(format!("{}/writes", class.path()));
        let written = write.json(&json!({ "objects": objects })).send().await;
        assert_eq!(written.ok().json()["failed"], json!({}));
        let metrics = Metrics::of(&root).await;
        let calls = [("reason", "calls")];
        assert_eq!(metrics.sum("oprc_gateway_shed_total", &calls), 0);
    });
}

async fn key_limits(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(
        &root,
        "Keys",
        guests::prober(),
        "[class.limits]\nwall_ms = 60000",
    )
    .await;
    let (_, rated) = limited_key(&root, json!({ "rate": 1, "burst": 4 })).await;
    let (done, refusal) = until_refused(&class.through(&rated)).await;
    assert!(done >= 4, "{done}");
    let problem = refusal.problem(Code::Overloaded);
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        detail.contains("the key's limit `rate`") && !detail.contains(&class.name),
        "{detail}"
    );
    assert_eq!(retry_after(&refusal), Duration::from_secs(1));
    assert_admitted_after_retry_after(&class.through(&rated), &refusal).await;
    // other keys and the operator are not affected
    let (_, narrow) = limited_key(&root, json!({ "concurrency": 2, "payload_kib": 1 })).await;
    let narrow = class.through(&narrow);
    narrow
        .object("o")
        .invoke("value", json!({}))
        .await
        .expect(200);
    class
        .object("o")
        .invoke("value", json!({}))
        .await
        .expect(200);
    let swallow = |bytes: usize| narrow.object("o").method("swallow").octets(vec![7; bytes]);
    swallow(1024).send().await.expect(200);
    swallow(1025).send().await.problem(Code::PayloadTooLarge);
    let naps: Vec<_> = (0..2)
        .map(|n| nap(&narrow, &format!("o{n}"), 60_000))
        .collect();
    eventually("two calls are in flight", || async {
        let reply = narrow.object("o").invoke("value", json!({})).await;
        (reply.status == 429).then(|| reply.problem(Code::Overloaded))
    })
    .await;
    for nap in naps {
        nap.abort();
    }
    let listed = root.get("/api/v1/keys").send().await.expect(200).json();
    assert!(
        listed["items"]
            .as_array()
            .unwrap()
            .iter()
            .any(|key| key["limits"]["concurrency"] == 2),
        "{listed}"
    );
    for bad in [
        json!({ "burst": 1 }),
        json!({ "rate": 0 }),
        json!({ "calls": 1 }),
        json!({ "concurrency": 100_001 }),
    ] {
        let body = json!({ "name": "bad", "scopes": ["read"], "limits": bad });
        root.post("/api/v1/keys")
            .json(&body)
            .send()
            .await
            .problem(Code::Invalid);
    }
}

#[test]
#[ignore = "slow"]
fn cli_creates_a_key_with_limits() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let token = root
            .authorization()
            .unwrap()
            .strip_prefix("Bearer ")
            .unwrap()
            .to_owned();
        let env = [("OPRC_KEY", token.as_str())];
        let limits = [
            "--rate",
            "100",
            "--burst",
            "200",
            "--concurrency",
            "20",
            "--payload-kib",
            "64",
        ];
        let create = [&["key", "create", "ci", "--scope", "read"][..], &limits].concat();
        server.cli_with(&create, &env, None).await.ok();
        let listed = server.cli_with(&["key", "ls"], &env, None).await.ok();
        assert!(
            listed.contains("100/s (burst 200), 20 concurrent, 64 KiB"),
            "{listed}"
        );
    });
}

embedded!(
    #[ignore = "slow"]
    key_limits
);
