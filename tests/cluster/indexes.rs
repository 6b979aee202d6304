//! Every index agrees with its objects after a kill, the split of a log, and the rebuild of a host.
//! The soak repeats this among random faults.

use oprc_tests::{Party, Plan, run, seed};

use crate::indexed_objects::IndexedObjects;
use crate::maintenance::{LogSplit, check_replicas, rebuild, settled};

#[test]
#[ignore = "slow"]
fn indexes_agree_after_a_kill_a_split_and_a_rebuild() {
    run(async {
        let mut rng = seed::rng("indexes_agree_after_a_kill_a_split_and_a_rebuild");
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let indexed = IndexedObjects::open(&cluster).await;
        let load = indexed.load(&mut rng);
        indexed.progress(200).await;

        // All partitions share one log, so any object has the same leader.
        let leader = cluster.leader_of("Any", "any").await;
        cluster.kill(Party::Host(leader));
        indexed.progress(100).await;
        cluster.start_host(leader).await;
        settled(&cluster).await;

        let split = LogSplit::begin(&cluster, &mut rng)
            .await
            .expect("the partitions share a log");
        split.ended(&cluster).await;
        indexed.progress(100).await;

        rebuild(&cluster, cluster.leader_of("Any", "any").await).await;
        indexed.progress(50).await;
        load.stop().await;
        indexed.check().await;
        check_replicas(&cluster).await;
    });
}
