//! Workers fail while they hold runs. Each task has an object of its own, which counts its replies.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_tests::{Class, Object, PATIENCE, Party, Plan, eventually, guests, run, saga};
use serde_json::{Value, json};

use super::process::{CAPACITY, MANIFEST, Worker};

const TASKS: usize = 1_000;

#[test]
#[ignore = "needs Python"]
fn each_task_has_one_reply_when_workers_are_killed_and_frozen() {
    run(async {
        let cluster = Plan::of(3).long_lease().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Web", guests::web(), MANIFEST).await;
        let mut killed = Worker::start(&cluster, Party::Host(0), &class, "killed").await;
        let frozen = Worker::start(&cluster, Party::Host(1), &class, "frozen").await;

        let owners: Vec<_> = (0..TASKS).map(|n| class.object(n.to_string())).collect();
        let (early, late) = owners.split_at(TASKS / 2);
        start_tasks(early).await;
        killed.hold();
        frozen.hold();
        start_tasks(late).await;
        killed.printed("holding", CAPACITY).await;
        frozen.printed("holding", CAPACITY).await;

        frozen.process.signal("STOP");
        killed.process.kill();
        killed.release();
        killed.process.restart_with(&[]);
        work_ends(&class).await;

        // Its runs go on with a write and a result, although their tasks have ended.
        frozen.release();
        frozen.process.signal("CONT");
        frozen.printed("ended without a result", CAPACITY).await;
        work_ends(&class).await;

        let mut retried = 0;
        for owner in &owners {
            let fields = fields_after_reply(owner).await;
            assert_eq!(fields["replies"], 1, "{fields}");
            assert_eq!(fields["runs"], 1, "{fields}");
            assert_eq!(fields["stamp"], fields["reply"]["value"], "{fields}");
            retried += usize::from(!fields["stamp"].as_str().unwrap().ends_with(" 1"));
        }
        assert!(retried >= 2 * CAPACITY, "{retried} tasks ran again");

        // The frozen worker has lost its link, and joins again by itself.
        killed.process.terminate();
        killed.process.ended(PATIENCE).await;
        let who = saga::send(|| class.function("who").json(&json!([]))).await;
        assert_eq!(who.json()[0], "frozen");
    });
}

#[test]
#[ignore = "needs Python"]
fn job_survives_a_restart_of_its_host() {
    run(async {
        let plan = Plan::of(1).host_args(&["--bootstrap-expect", "1"]);
        let cluster = plan.start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Web", guests::web(), MANIFEST).await;
        let worker = Worker::start(&cluster, Party::Host(0), &class, "one").await;
        let owner = class.object("film");
        worker.hold();
        saga::call(&owner, "start", json!(["encode", "[]", 1])).await;
        worker.printed("holding", 1).await;

        cluster.kill(Party::Host(0));
        cluster.start_host(0).await;
        cluster.ready().await;
        eventually("the next attempt waits in the worker", || async {
            let logs = class.http.get(format!("{}/logs", class.path()));
            let logs = logs.send().await.json().to_string();
            let is_waiting = logs.contains("waiting for an earlier attempt");
            is_waiting.then_some(())
        })
        .await;
        worker.release();

        let fields = fields_after_reply(&owner).await;
        assert_eq!(fields["reply"]["value"], 1, "{fields}");
        assert_eq!(worker.process.log().matches("encoding").count(), 1);
    });
}

async fn start_tasks(owners: &[Object]) {
    stream::iter(owners)
        .for_each_concurrent(16, |owner| async move {
            saga::call(owner, "start", json!(["work", "[]", 1])).await;
        })
        .await;
}

/// Waits until no task or reply is left, for as long as their number falls.
async fn work_ends(class: &Class) {
    let mut left = usize::MAX;
    while left > 0 {
        left = eventually("a further task ends", || async move {
            // a long listing competes with the tasks for the processors
            tokio::time::sleep(Duration::from_millis(500)).await;
            Some(class.work("").await.len()).filter(|now| *now < left)
        })
        .await;
    }
}

async fn fields_after_reply(owner: &Object) -> Value {
    eventually("the task has replied", || async {
        let fields = owner.get().await.json()["fields"].take();
        fields.get("reply").is_some().then_some(fields)
    })
    .await
}
