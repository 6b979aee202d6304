//! A host whose clock is a day ahead of the others leads nothing and says why, and the cluster
//! works as usual.

use oprc_tests::{Class, Cluster, Plan, guests, run, within};
use serde_json::{Value, json};

const DAY_MS: &str = "86400000";
const WRONG: usize = 1;
/// Time for the hosts to compare their clocks, and to hand over all groups.
const PATIENCE: std::time::Duration = std::time::Duration::from_mins(1);

/// What `/cluster` shows of the host with the wrong clock.
async fn node(cluster: &Cluster) -> Option<Value> {
    let id = cluster.node_id(WRONG)?;
    let reply = cluster
        .gateway(0)
        .get("/api/v1/cluster")
        .try_send()
        .await
        .ok()?;
    let document = reply.expect(200).json();
    document["hosts"]
        .as_array()?
        .iter()
        .find(|node| node["id"] == id.as_str())
        .cloned()
}

#[test]
#[ignore = "slow"]
fn host_with_a_wrong_clock_leads_nothing() {
    run(async {
        // With three logs, each host would lead one.
        let cluster = Plan::of(3)
            .groups("3")
            .host_env(WRONG, "OPRC_TEST_CLOCK_OFFSET_MS", DAY_MS)
            .start()
            .await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let node = within(PATIENCE, "the host leads nothing", || async {
            node(&cluster)
                .await
                .filter(|node| node["leads"] == 0 && node["reason"].is_string())
        })
        .await;
        assert_eq!(node["state"], "alive");
        assert!(
            node["reason"].as_str().unwrap().contains("86400 s ahead"),
            "{node}"
        );
        let class = Class::deploy(&cluster, "Clocks", guests::prober(), "").await;
        for number in 0..20 {
            let object = class.object(format!("o{number}"));
            let add = || {
                object
                    .method("add")
                    .json(&json!([1]))
                    .header("idempotency-key", "k")
            };
            let accepted = add()
                .header("prefer", "respond-async")
                .send()
                .await
                .expect(202);
            let location = accepted.header("location").unwrap().to_owned();
            let done = class
                .http
                .get(format!("{location}?wait=30s"))
                .send()
                .await
                .expect(200)
                .json();
            assert_eq!(done["state"], "done", "{done}");
            assert_eq!(add().send().await.expect(200).json(), 1, "the key is known");
        }
        assert_eq!(node_leads(&cluster).await, Some(0));
    });
}

async fn node_leads(cluster: &Cluster) -> Option<u64> {
    node(cluster).await?["leads"].as_u64()
}
