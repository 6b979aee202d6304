//! A method may run as long as its class allows, also if its partition has nothing else to do: it
//! runs once, and its commit succeeds.

use std::time::Duration;

use oprc_tests::{Call, Class, Cluster, Plan, guests, run, within};
use serde_json::json;

/// Longer than the time after which an idle partition hibernates, and its leader's lease.
const NAP_MS: u64 = 13_000;
const PATIENCE: Duration = Duration::from_mins(1);

/// How often a guest began to run the call with this key.
fn runs(cluster: &Cluster, key: &str) -> usize {
    let line = format!("napping for {NAP_MS} ms in {key}");
    let hosts = cluster.hosts().into_iter().map(oprc_tests::Party::Host);
    hosts
        .map(|host| cluster.log(host).matches(&line).count())
        .sum()
}

fn nap(class: &Class, key: &str) -> Call {
    let call = class
        .object(key)
        .method("nap")
        .json(&json!({ "ms": NAP_MS }));
    call.header("idempotency-key", key)
        .header("x-request-timeout-ms", 60_000)
}

#[test]
#[ignore = "slow"]
fn long_method_runs_once_on_an_idle_cluster() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let limits = "[class.limits]\nwall_ms = 60000";
        let class = Class::deploy(&cluster, "Long", guests::prober(), limits).await;
        let waiting = tokio::spawn(nap(&class, "waited-for").send());
        let accepted = nap(&class, "later")
            .header("prefer", "respond-async")
            .send()
            .await
            .expect(202);
        let location = accepted.header("location").unwrap().to_owned();
        waiting.await.unwrap().expect(204);
        within(PATIENCE, "the asynchronous call is done", || async {
            let reply = class
                .http
                .get(format!("{location}?wait=20s"))
                .try_send()
                .await
                .ok()?;
            (reply.status == 200 && reply.json()["state"] == "done").then_some(())
        })
        .await;
        assert_eq!(
            (runs(&cluster, "waited-for"), runs(&cluster, "later")),
            (1, 1),
            "each ran once"
        );
    });
}
