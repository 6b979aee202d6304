//! A long workflow stays in its instance, and its code cannot tell.

use oprc_tests::metrics::Metrics;
use oprc_tests::saga::start;
use oprc_tests::{Class, Kind, Server};
use serde_json::json;

use super::fixture::{assert_result, notify, waits_for};
use crate::guest_languages::projects::{Components, Language, in_each_language};

in_each_language!(long_workflows_are_not_replayed);

async fn long_workflows_are_not_replayed(_: Language, components: &'static Components) {
    let server = Server::start(Kind::Embedded).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class {
        http: server.http(),
        name: "Saga".to_owned(),
    };
    class.redeploy(components.sagas[0].clone(), "").await.ok();
    let replayed = async || {
        let metrics = Metrics::of_host(&server).await;
        metrics.sum("oprc_host_workflow_steps_replayed_total", &[])
    };

    // Without tasks, the workflow is so short that each turn replays it.
    let mut costs = Vec::new();
    for tasks in [0, 30, 300] {
        let before = replayed().await;
        sees_what_others_write_between_its_waits(&class, tasks).await;
        costs.push(replayed().await - before);
    }
    assert!(costs[0] > 0 && costs[1] == costs[2], "{costs:?}");
}

async fn sees_what_others_write_between_its_waits(class: &Class, tasks: u32) {
    let object = class.object(format!("row{tasks}"));
    let writes = [
        object.patch(&json!({ "count": 10 })),
        object.patch(&json!({ "count": 20 })),
        object.field("DELETE", "count"),
        object.field("GET", "count"),
    ];
    object.put(&json!({ "count": 1 })).send().await.ok();
    let workflow = start(&object, "row", json!([tasks, writes.len()])).await;
    for (round, write) in writes.into_iter().enumerate() {
        waits_for(&object, &format!("go {round}")).await;
        write.send().await.ok();
        notify(&object, "go", "").await;
    }
    assert_result(class, &workflow, "11,21,1,2").await;
}
