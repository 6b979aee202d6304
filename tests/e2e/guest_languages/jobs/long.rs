//! A long workflow stays in its instance, and its code cannot tell. Its replay may take as
//! long as all its turns have taken.

use oprc_tests::metrics::Metrics;
use oprc_tests::saga::start;
use oprc_tests::{Class, Kind, Server, eventually};
use oprc_types::error::Code;
use serde_json::json;

use super::fixture::{assert_paused, assert_result, notify, waits_for};
use crate::guest_languages::projects::{Components, Language, in_each_language};

in_each_language!(long_workflows_are_not_replayed);
in_each_language!(replay_has_limits_for_each_wait);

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

async fn replay_has_limits_for_each_wait(language: Language, components: &'static Components) {
    // A turn has 400 ms. A page takes about 25 ms, and so all pages take three times that limit.
    const LIMITS: &str = "limits.cpu_ms = 20\nmessages.attempts = 1";
    const PAGES: u32 = 48;
    let rounds = match language {
        Language::Rust => 50_000_000,
        Language::TypeScript => 500_000,
        Language::Python => 400_000,
    };
    let server = Server::start(Kind::Embedded).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class {
        http: server.http(),
        name: "Saga".to_owned(),
    };
    let [finite, endless] = components.sagas.clone();
    class.redeploy(finite.clone(), "").await.ok();
    let object = class.object("long");
    let workflow = start(&object, "grind", json!([PAGES, rounds])).await;
    waits_for(&object, "go").await;

    let refused = class.redeploy_carefully(endless.clone(), LIMITS).await;
    let detail = refused.problem(Code::Conflict)["detail"].to_string();
    assert!(
        detail.contains("replay exceeded 40 times cpu_ms"),
        "{detail}"
    );

    // Both the dry run and the next turn replay all pages.
    class.redeploy_carefully(finite, LIMITS).await.ok();
    eventually("a call stays within the low limit", || async {
        let reply = object.invoke("notify", json!(["go", "ended"])).await;
        (reply.status < 300).then_some(())
    })
    .await;
    assert_result(&class, &workflow, "ended").await;

    // New work does not get the limits of a replay.
    class.redeploy_carefully(endless, LIMITS).await.ok();
    let object = class.object("endless");
    start(&object, "grind", json!([2, 0])).await;
    assert_paused(&object, "cpu-limit", &["20 times cpu_ms"]).await;
}
