//! A workflow in Rust iterates its hash maps in the same order in each replay.

use oprc_tests::{Class, Kind, Object, guests, run_on, saga};
use oprc_types::error::Code;
use serde_json::json;

use super::job_listings::workflow_at;

const PEOPLE: [&str; 8] = ["ann", "bob", "cy", "dee", "eve", "fay", "gus", "hal"];

#[test]
fn order_is_the_same_in_each_replay_or_the_deployment_is_refused() {
    run_on(Kind::Embedded, |server| async move {
        let class = saga::deploy(&server, "").await;
        let (few, few_workflow) = begin(&class, 1).await;
        let (many, many_workflow) = begin(&class, 3).await;

        let deploy = || class.redeploy_with("force=true", guests::saga_v2(), "");
        let problem = deploy().await.problem(Code::Conflict).to_string();
        assert!(problem.contains("HashMap"), "{problem}");
        finish(&many, &many_workflow).await;

        deploy().await.ok();
        finish(&few, &few_workflow).await;
    });
}

/// Runs a workflow up to the wait in its loop. In the next edition, it has `audits` more steps.
async fn begin(class: &Class, audits: u32) -> (Object, String) {
    let object = class.object(format!("audits-{audits}"));
    let workflow = saga::start(&object, "payroll", json!([PEOPLE, audits])).await;
    workflow_at(&object, "waiting", "go").await;
    (object, workflow)
}

/// Checks that the workflow handles each entry of its map and of its set once.
async fn finish(object: &Object, workflow: &str) {
    saga::call(object, "notify", json!(["go", ""])).await;
    let outcome = saga::outcome(&object.class, workflow).await;
    assert_eq!(outcome["state"], "done", "{outcome}");

    let notes = saga::notes(object, 2 * PEOPLE.len()).await;
    let mut notes: Vec<String> = serde_json::from_value(notes).unwrap();
    for round in notes.chunks_mut(PEOPLE.len()) {
        round.sort();
        assert_eq!(round, PEOPLE);
    }
}
