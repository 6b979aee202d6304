//! A cluster works with the longest round trip that the guide supports.

use std::time::{Duration, Instant};

use oprc_tests::{Class, Party, Plan, eventually, guests, run};
use serde_json::json;

#[test]
#[ignore = "slow"]
fn cluster_with_round_trips_of_200_ms_serves_and_fails_over() {
    run(async {
        let cluster = Plan::of(3)
            .round_trip(Duration::from_millis(200))
            .start()
            .await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Distant", guests::counter(), "").await;
        let object = class.object("a");
        let increment = async |when: &str| {
            let begin = Instant::now();
            eventually(when, || async {
                let call = object.method("increment").json(&json!({ "by": 1 }));
                (call.try_send().await.ok()?.status == 200).then_some(())
            })
            .await;
            println!("{when}: {:?}", begin.elapsed());
        };
        increment("the first write").await;
        // Meanwhile only heartbeats keep the lease.
        tokio::time::sleep(cluster.past_the_lease()).await;
        increment("a write after a pause").await;
        let leader = Party::Host(cluster.leader_of(&class.name, &object.id).await);
        cluster.part(&[Party::Gateway(0)], &[leader]);
        increment("a write without a link to the leader").await;
        cluster.kill(leader);
        increment("a write after the loss of the leader").await;
    });
}
