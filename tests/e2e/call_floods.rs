//! What the tests of overload share: floods of calls, and an object that sleeps meanwhile.

use oprc_tests::{Class, Http, Server, eventually};
use oprc_types::error::Code;
use serde_json::json;
use tokio::task::JoinSet;

/// The concurrency limit of a gateway.
pub(crate) const GATEWAY_CALLS_MAX: usize = 1024;
/// Concurrent calls on one HTTP/2 connection. Servers allow somewhat more.
const PER_CONNECTION: usize = 100;

/// Sends `count` concurrent calls of `method`, over as many connections as needed. Returns how many succeeded, and how
/// many were rejected as overloaded. Any other response fails the test.
pub(crate) async fn flood(
    gateways: &[Http],
    class: &Class,
    method: &'static str,
    count: usize,
) -> (usize, usize) {
    let mut calls = JoinSet::new();
    let mut sent = 0;
    while sent < count {
        let http = gateways[(sent / PER_CONNECTION) % gateways.len()]
            .multiplexed()
            .await;
        for _ in 0..PER_CONNECTION.min(count - sent) {
            let object = class.through(&http).object("o");
            let call = object
                .method(method)
                .json(&json!({ "by": 1 }))
                .header("x-request-timeout-ms", 60_000);
            calls.spawn(call.send());
            sent += 1;
        }
    }
    let mut done = 0;
    let mut refused = 0;
    for reply in calls.join_all().await {
        if reply.status == 200 {
            done += 1;
        } else {
            reply.problem(Code::Overloaded);
            let after = reply
                .header("retry-after")
                .expect("the rejection has Retry-After");
            assert!(after.parse::<u64>().unwrap() >= 1, "{after}");
            refused += 1;
        }
    }
    (done, refused)
}

/// Long enough for a flood to arrive meanwhile, also on a busy machine.
const NAP_MS: u64 = 15_000;
pub(crate) const SLEEPY: &str = "[class.limits]\nwall_ms = 60000";

pub(crate) async fn asleep(server: &Server, class: &Class) -> tokio::task::JoinHandle<()> {
    let object = class.object("o");
    let nap = tokio::spawn(async move {
        let call = object
            .method("nap")
            .json(&json!({ "ms": NAP_MS }))
            .header("x-request-timeout-ms", 60_000);
        call.send().await.expect(204);
    });
    server
        .logged(&[&format!("napping for {NAP_MS} ms"), &class.name])
        .await;
    nap
}

/// Fills all slots of the gateway with calls that wait for the sleeping object. The returned task ends with the last of them.
pub(crate) async fn fill_gateway(server: &Server, class: &Class) -> tokio::task::JoinHandle<()> {
    let flooded = tokio::spawn({
        let class = class.clone();
        let http = server.http();
        async move { flood(&[http], &class, "add", GATEWAY_CALLS_MAX + 50).await }
    });
    let refills = std::sync::Mutex::new(JoinSet::new());
    eventually("the gateway is full", || async {
        let reply = class.object("other").invoke("value", json!({})).await;
        if reply.status == 429 {
            return Some(());
        }
        // this call may have had the last slot while the gateway rejected the rest of the flood
        let call = class.object("o").method("add").json(&json!({ "by": 1 }));
        let call = call.header("x-request-timeout-ms", 60_000);
        refills.lock().unwrap().spawn(call.send());
        None
    })
    .await;
    tokio::spawn(async move {
        flooded.await.unwrap();
        refills.into_inner().unwrap().join_all().await;
    })
}
