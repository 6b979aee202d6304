//! The stopped work and the calls of a cluster are counted once, although each host has a replica
//! of all work, and runs only some of the calls.

use oprc_tests::box_office::{self, announce, await_stopped_work, check_out};
use oprc_tests::{Ingress as _, Party, Plan, eventually, run};
use serde_json::json;

const ORDERS: u64 = 12;

#[test]
#[ignore = "slow"]
fn work_and_calls_of_all_hosts_are_counted_once() {
    run(async {
        let cluster = Plan::of(3).groups("3").start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let project = tempfile::tempdir().unwrap();
        box_office::write_project(project.path());
        let manifest = project.path().join("oprc.toml").display().to_string();
        cluster.cli(&["deploy", "--manifest", &manifest]).await.ok();

        let http = cluster.http();
        announce(&http, 100).await;
        for n in 0..ORDERS {
            check_out(&http, &format!("paused{n}"), "a@example.org", 1, "offline").await;
            check_out(&http, &format!("unsent{n}"), "ben", 1, "visa").await;
        }
        await_stopped_work(&http, ORDERS, ORDERS).await;

        // Each charge that fails has two attempts. A host counts a call after its commit.
        let expected = json!([3 * ORDERS, { "trap": 2 * ORDERS }]);
        eventually("the faults of all hosts are added up", || async {
            let classes = await_stopped_work(&http, ORDERS, ORDERS).await;
            let charge = &classes["Payment"]["failing_methods"][0];
            (json!([charge["calls"], charge["faults"]]) == expected).then_some(())
        })
        .await;
        let statistics = http.get("/api/v1/classes/Payment/statistics").send().await;
        let total = &statistics.expect(200).json()["total"];
        assert_eq!(
            json!([total["calls"], total["faults"]]),
            json!([3 * ORDERS, 2 * ORDERS])
        );

        // Other hosts now lead the partitions of this one.
        cluster.kill(Party::Host(0));
        await_stopped_work(&cluster.http(), ORDERS, ORDERS).await;
    });
}
