//! Calls between objects that live on different hosts: the chain of callers goes along.

use std::collections::BTreeMap;

use oprc_tests::{Class, ClusterStatus, Plan, guests, run};
use serde_json::json;

/// The time limit for a whole chain, because its outermost turn waits for all others.
const WALL_MS: u64 = 60_000;
/// Enough objects that each host leads some.
const OBJECTS: u32 = 64;

#[test]
#[ignore = "slow"]
fn call_chain_crosses_all_hosts() {
    run(async {
        let cluster = Plan::of(3).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let limits = format!("[class.limits]\nwall_ms = {WALL_MS}");
        let class = Class::deploy(&cluster, "Call", guests::caller(), &limits).await;
        let by_leader = |status: &ClusterStatus| -> BTreeMap<String, String> {
            let of = |n: u32| format!("o{n}");
            (1..=OBJECTS)
                .filter_map(|n| Some((status.of(&class.name, &of(n)).leader.clone()?, of(n))))
                .collect()
        };
        // two hosts may lead all partitions for a while
        let status = cluster
            .wait_for_status("the objects are spread", |status| {
                by_leader(status).len() == 3
            })
            .await;
        let mut path: Vec<String> = by_leader(&status).into_values().collect();
        path.extend((0..).map(|n| format!("more{n}")).take(16 - path.len()));
        let walk = async |path: &[String]| {
            let arguments = json!({ "class": class.name, "path": path });
            let call = class.object("o0").method("walk").json(&arguments);
            call.header("x-request-timeout-ms", WALL_MS)
                .send()
                .await
                .expect(200)
                .json()
        };
        assert_eq!(walk(&path).await, "17");
        let deeper = [&path[..], &["deeper".to_owned()]].concat();
        assert_eq!(walk(&deeper).await, "call-depth");
        let around = [&path[..7], &path[2..3]].concat();
        assert_eq!(walk(&around).await, "reentrant-call");
    });
}
