//! A key that is revoked through one gateway is rejected by all gateways, and its open streams end. The key of a team has a
//! storage quota on every host.

use std::time::Instant;

use oprc_tests::values::large_fields;
use oprc_tests::{Class, Cli, Events, Http, Plan, guests, run, write_secret};
use serde_json::json;

/// The data is in one partition, but the leaders of all partitions have a replica of it.
async fn followers_count_the_data_of_a_team(root: &Http, unlimited: &Class) {
    let wanted = json!({ "name": "red", "scopes": ["deploy:Red*", "invoke:Red*"] });
    let made = root.post("/api/v1/keys").json(&wanted).send().await;
    let red = root.with_key(made.expect(201).json()["token"].as_str().unwrap());
    let manifest = "[class.limits]\npayload_kib = 16384";
    let class = Class::deploy(&red, "Red", guests::counter(), manifest).await;
    let fields = large_fields(5 << 20);
    oprc_tests::eventually("the data is stored", || async {
        let status = class.object("large").put(&fields).send().await.status;
        // 507 if an earlier attempt took effect
        matches!(status, 200 | 201 | 507).then_some(())
    })
    .await;
    oprc_tests::eventually("all hosts report the team", || async {
        let cluster = root.get("/api/v1/cluster").send().await.json();
        (cluster["exceeded_quotas"].as_array()?.len() == 3).then_some(())
    })
    .await;
    for (class, expected) in [(&class, 507), (unlimited, 200)] {
        for id in ["a", "b", "c", "d", "e", "f"] {
            oprc_tests::eventually("only the team's writes are refused", || async {
                let reply = class
                    .object(id)
                    .invoke("increment", json!({ "by": 1 }))
                    .await;
                (reply.status == expected).then_some(())
            })
            .await;
        }
    }
}

#[test]
fn revoked_key_is_rejected_by_every_gateway() {
    run(async {
        let place = tempfile::tempdir().unwrap();
        let token = Cli::run(&["key", "token"], place.path(), &[], None)
            .await
            .ok();
        let file = place.path().join("root");
        write_secret(&file, &token);
        let file = file.to_str().unwrap();
        let plan = Plan::of(3)
            .gateways(2)
            .host_args(&["--team-quota-mib", "4"])
            .gateway_args(&["--auth", "--root-key-file", file]);
        let cluster = plan.token(token.trim()).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let [first, second] = [0, 1].map(|number| cluster.gateway(number));
        let class = Class::deploy(&cluster, "Revoked", guests::counter(), "").await;
        class
            .object("o")
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200);
        for round in 0..3 {
            let name = format!("k{round}");
            let wanted = json!({ "name": name, "scopes": ["read"] });
            let made = first
                .post("/api/v1/keys")
                .json(&wanted)
                .send()
                .await
                .expect(201)
                .json();
            let holder = second.with_key(made["token"].as_str().unwrap());
            let held = class.through(&holder).object("o");
            oprc_tests::eventually("the other gateway knows the key", || async {
                (held.get().await.status == 200).then_some(())
            })
            .await;
            let mut events =
                Events::watch(&holder, &format!("/classes/{}/events", class.name), None).await;
            first
                .delete(format!("/api/v1/keys/{name}"))
                .send()
                .await
                .expect(204);
            let begin = Instant::now();
            oprc_tests::eventually("the key is rejected", || async {
                (held.get().await.status == 401).then_some(())
            })
            .await;
            println!("round {round}: it counted for {:?}", begin.elapsed());
            let last = events.next().await.expect("the stream ends with a reason");
            assert_eq!(last.data["reason"], "denied", "{last:?}");
            assert!(events.next().await.is_none());
        }
        followers_count_the_data_of_a_team(&first, &class).await;
    });
}
