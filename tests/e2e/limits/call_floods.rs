//! What the tests of overload share: floods of calls, and an object that sleeps meanwhile.

use oprc_tests::{Class, Http, Reply, Server};
use oprc_types::error::Code;
use serde_json::json;
use tokio::task::JoinSet;

/// The default limit of a gateway on the concurrent calls of one class.
pub(crate) const GATEWAY_CALLS_MAX: usize = 1024;
/// Concurrent calls on one HTTP/2 connection. Servers allow somewhat more.
const PER_CONNECTION: usize = 100;

/// Sends `count` concurrent calls of `method`, over as many connections as needed. Returns how many
/// succeeded, and how many were rejected as overloaded. Any other response fails the test.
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

/// The value of `max-concurrency` for [`fill_class`].
pub(crate) const FEW_CALLS: usize = 64;

/// Occupies all [`FEW_CALLS`] slots of a [`SLEEPY`] class for a minute, or until the returned calls
/// are dropped.
pub(crate) async fn fill_class(class: &Class) -> JoinSet<Reply> {
    let nap = class
        .object("o")
        .method("nap")
        .json(&json!({ "ms": 60_000 }));
    let nap = nap.header("x-request-timeout-ms", 120_000);
    let mut naps: JoinSet<_> = (0..=FEW_CALLS).map(|_| nap.clone().send()).collect();
    // one call is too many, and is rejected only after all others were admitted
    let rejected = naps.join_next().await.unwrap().unwrap();
    rejected.problem(Code::Overloaded);
    naps
}
