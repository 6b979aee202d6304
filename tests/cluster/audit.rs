//! The audit log is replicated with the catalog: after the death of its leader, the next one has
//! every record, and continues their numbers.

use oprc_tests::{Class, Cluster, Ingress as _, Party, Plan, eventually, guests, run};
use serde_json::{Value, json};

/// Waits until the log can be read, and returns its records.
async fn records(cluster: &Cluster) -> Vec<Value> {
    eventually("the audit log can be read", || async {
        let reply = cluster.http().get("/api/v1/audit").try_send().await.ok()?;
        (reply.status == 200).then(|| reply.json()["items"].as_array().unwrap().clone())
    })
    .await
}

#[test]
#[ignore = "slow"]
fn audit_log_is_complete_after_the_death_of_the_leader() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Audited", guests::counter(), "").await;
        let read_only = format!("{}/read-only", class.path());
        class.http.put(&read_only).send().await.expect(204);
        class.http.delete(&read_only).send().await.expect(204);
        let before = records(&cluster).await;
        let operations: Vec<_> = before.iter().map(|record| &record["operation"]).collect();
        assert_eq!(operations, ["deploy", "begin-read-only", "end-read-only"]);
        assert_eq!(before[0]["class"], json!(class.name));
        for round in 1..=2 {
            let leader = cluster.catalog_leader().await;
            cluster.kill(Party::Host(leader));
            let after = records(&cluster).await;
            assert_eq!(after[..before.len()], before);
            assert_eq!(after.len(), before.len() + round - 1);
            let created = json!({ "name": format!("k{round}"), "scopes": ["read"] });
            eventually("a key is created", || async {
                let reply = cluster
                    .http()
                    .post("/api/v1/keys")
                    .json(&created)
                    .send()
                    .await;
                // the leader may have gone after it had created the key
                matches!(reply.status, 201 | 409).then_some(())
            })
            .await;
            let last = records(&cluster).await.pop().unwrap();
            assert_eq!(
                (&last["operation"], &last["number"]),
                (&json!("create-key"), &json!(before.len() + round))
            );
            cluster.start_host(leader).await;
            cluster.settled(3).await;
        }
        // Last, because a drained host gives up its vote for a while, and the catalog then cannot
        // lose another host.
        let host = cluster.node_id(0).unwrap();
        for (action, operation) in [("drain", "drain-host"), ("undrain", "undrain-host")] {
            cluster.cli(&["cluster", action, &host]).await.ok();
            let last = records(&cluster).await.pop().unwrap();
            assert_eq!(last["operation"], operation);
            assert_eq!(last["host"], json!(host));
        }
    });
}
