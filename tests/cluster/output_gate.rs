//! Outgoing HTTP requests pass the same output gate as nested calls. No request leaves before the
//! state that its turn read is committed.

use oprc_tests::{Class, HttpOrigin, Party, Plan, ReceivedRequest, eventually, guests, run};
use serde_json::json;

const DEADLINE_MS: u64 = 60_000;

/// The isolated leader runs a turn that it cannot commit, and then a turn that would send a
/// request.
#[test]
#[ignore = "slow"]
fn no_request_is_sent_on_uncommitted_state() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let origin = HttpOrigin::new().await;
        let manifest = format!("[class.allow]\nhttp = {:?}", [origin.url()]);
        let class = Class::deploy(&cluster, "Web", guests::web(), &manifest).await;
        let object = class.object("o");
        let put = object
            .method("put")
            .json(&json!({ "key": "a", "value": "1" }));
        put.clone().send().await.expect(204);
        let wish =
            json!({ "method": "POST", "url": origin.url() + "/held", "headers": [], "body": "" });
        let fetch = object
            .method("fetch-and-count")
            .json(&json!({ "wish": wish }));
        let fetch = fetch
            .header("idempotency-key", "k")
            .header("x-request-timeout-ms", DEADLINE_MS);

        let leader = cluster.leader_of(&class.name, "o").await;
        let others = || (0..3).filter(|&host| host != leader).map(Party::Host);
        others().for_each(|host| cluster.signal(host, "STOP"));
        let before = tokio::spawn(put.header("x-request-timeout-ms", DEADLINE_MS).try_send());
        tokio::time::sleep(cluster.past_the_lease() / 5).await; // its turn has run, and the lease holds
        let first = tokio::spawn(fetch.clone().try_send());
        tokio::time::sleep(cluster.past_the_lease()).await;
        assert_eq!(
            origin.received("/held").len(),
            0,
            "the turn read uncommitted state"
        );
        others().for_each(|host| cluster.signal(host, "CONT"));
        drop((before.await.unwrap(), first.await.unwrap()));

        eventually("the call is done", || async {
            let reply = fetch.clone().try_send().await.ok()?;
            (reply.status == 200).then_some(())
        })
        .await;
        assert_eq!(object.fields().await["calls"], 1);
        let key = |request: &ReceivedRequest| request.headers["idempotency-key"].clone();
        let keys: Vec<_> = origin.received("/held").iter().map(key).collect();
        assert!(
            !keys.is_empty() && keys.iter().all(|key| *key == keys[0]),
            "{keys:?}"
        );
    });
}
