//! A host with the data of another cluster ends with the reason. Calls do not notice it.

use oprc_tests::{Class, Cluster, Kind, Party, Plan, Server, copy, guests, run};
use serde_json::json;

async fn increment_all(cluster: &Cluster, class: &Class, expected: u32) {
    for number in 0..24 {
        let add = class
            .object(format!("o{number}"))
            .method("add")
            .json(&json!({ "by": 1 }));
        // the first call on each host waits until the host has compiled the component
        let reply = add.header("x-request-timeout-ms", 60_000).send().await;
        assert_eq!(
            reply.expect(200).json(),
            expected,
            "{}",
            cluster.log(Party::Gateway(0))
        );
    }
}

#[test]
#[ignore = "slow"]
fn host_of_another_cluster_ends_and_disturbs_no_calls() {
    run(async {
        let other = Server::start(Kind::Apart).await;
        Class::deploy(&other, "Other", guests::prober(), "").await;
        assert!(other.stop().await.success());

        let cluster = Plan::of(3).router().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Own", guests::prober(), "").await;
        increment_all(&cluster, &class, 1).await;
        copy(&other.data_dir(), &cluster.data_dir(3)).unwrap();
        let stray = Party::Host(cluster.add_host().await);
        increment_all(&cluster, &class, 2).await;
        assert!(!cluster.ended(stray).await.success());
        let log = cluster.log(stray);
        assert!(
            log.contains("belongs to the cluster") && log.contains("--cluster"),
            "{log}"
        );
        increment_all(&cluster, &class, 3).await;
    });
}
