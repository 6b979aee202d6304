//! The purge of a class with its own grid keeps the decisions of atomic methods until their
//! branches have committed.

use oprc_tests::{Call, Class, Party, Plan, eventually, guests, run};
use serde_json::json;

const MANIFEST: &str = "atomic = [\"ask\"]\ngrid = { partitions = 1, replicas = 1 }\n\
                        [class.limits]\nwall_ms = 10000";

fn purge(class: &Class, query: &str) -> Call {
    let path = format!("{}?purge=true{query}", class.path());
    class.http.delete(path)
}

/// Repeats the purge until the class is gone. An attempt whose response was lost may have purged
/// it.
async fn purge_eventually(class: &Class, query: &str) {
    eventually("the class is purged", || async {
        let status = purge(class, query).send().await.status;
        (status == 204 || status == 404).then_some(())
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn purge_waits_for_the_branches_of_committed_transactions() {
    run(async {
        let crashing = |plan: Plan, host| plan.host_env(host, "OPRC_TEST_CRASH", "after-decision");
        let cluster = (0..3).fold(Plan::of(3), crashing).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let caller = Class::deploy(&cluster, "Caller", guests::caller(), MANIFEST).await;
        let target = Class::deploy(&cluster, "Target", guests::caller(), MANIFEST).await;
        let mut hosts = Vec::new();
        for class in [&caller, &target] {
            let host = eventually("the class serves calls", || async {
                let added = class.object("o").invoke("add", json!({ "by": 1 })).await;
                (added.status == 200).then_some(())?;
                let partitions = cluster.status().await?.partitions;
                let own = partitions.iter().find(|one| one.grid == class.name)?;
                cluster.host_with(own.leader.as_ref()?)
            });
            hosts.push(host.await);
        }
        let [coordinator, participant] = [hosts[0], hosts[1]];
        assert_ne!(coordinator, participant);

        let payload = json!({ "by": 1 }).to_string();
        let arguments =
            json!({ "class": target.name, "id": "new", "method": "add", "payload": payload });
        let ask = caller.object("o").method("ask").json(&arguments);
        drop(ask.send().await);
        cluster.ended(Party::Host(coordinator)).await;
        cluster.kill(Party::Host(participant));
        cluster.start_host(coordinator).await;
        eventually("the purge is refused", || async {
            let purge = purge(&caller, "").header("x-request-timeout-ms", 2_000);
            let reply = purge.send().await;
            assert!(reply.status != 204, "the decision was deleted");
            let problem = reply.json().to_string();
            problem.contains("removed but not purged").then_some(())
        })
        .await;

        cluster.start_host(participant).await;
        purge_eventually(&caller, "").await;
        eventually("the branch has committed", || async {
            (target.object("new").get().await.status == 200).then_some(())
        })
        .await;

        // A lost partition does not keep its class for ever.
        cluster.kill(Party::Host(participant));
        purge_eventually(&target, "&force=true").await;
    });
}
