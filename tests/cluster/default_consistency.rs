//! By default, a read needs a majority. A leader that has just lost its majority does not answer by
//! its lease, also for a method that could write but does not.

use oprc_tests::{Class, Party, Plan, guests, run};
use serde_json::json;
use tokio::task::JoinSet;

#[test]
#[ignore = "slow"]
fn isolated_leader_answers_no_read_by_its_lease() {
    run(async {
        let cluster = Plan::of(3).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class =
            Class::deploy(&cluster, "Sure", guests::prober(), "readonly = [\"value\"]").await;
        let object = class.object("o");
        object.invoke("add", json!([1])).await.expect(200);
        object.get().await.expect(200);
        let hosts = [0, 1, 2].map(Party::Host);
        cluster.part(&hosts, &hosts);
        let reads = [
            object.class.http.get(object.path()),
            object.field("GET", "n"),
            object.method("value").json(&json!([])),
            object.method("run").json(&json!([[{ "get": "n" }]])),
        ];
        let reads = reads.into_iter().cycle().take(40);
        let reads: JoinSet<_> = reads
            .map(|read| read.header("x-request-timeout-ms", 500).send())
            .collect();
        for reply in reads.join_all().await {
            assert!(reply.status >= 500, "{} without a majority", reply.status);
        }
        cluster.heal();
        cluster.settled(3).await;
        assert_eq!(
            object.invoke("value", json!([])).await.expect(200).json(),
            1
        );
    });
}
