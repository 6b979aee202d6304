//! Each way to other code tries the waiting workflows first, and without effects.

use futures::StreamExt as _;
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, eventually, guests, run, saga};
use oprc_types::error::Code;
use oprc_types::wire::PathTrial;
use serde_json::json;

use super::job_listings::workflow_at;
use crate::classes::accepted_changes::offered;

#[test]
fn deployment_rollback_and_promotion_need_a_consent_to_pause_workflows() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = saga::deploy(&server, "").await;
        let old = class.object("old");
        saga::start(&old, "changed", json!(["peer", "unknown"])).await;
        workflow_at(&old, "waiting", "go").await;

        for query in ["force=true", "canary=50"] {
            let refused = class.redeploy_with(query, guests::saga_v2(), "").await;
            let problem = refused.problem(Code::Conflict).to_string();
            for words in [
                "1 waiting workflow",
                "`charge`",
                "flow.renamed",
                "--pause-workflows",
            ] {
                assert!(problem.contains(words), "{problem}");
            }
        }
        assert_eq!(
            saga::notes(&class.object("peer"), 1).await,
            json!(["charge"])
        );
        let logs = server.cli(&["logs", &class.name]).await.ok();
        assert!(!logs.contains("`charge`"), "{logs}");

        let query = "canary=1&pause_workflows=true";
        let accepted = class.redeploy_with(query, guests::saga_v2(), "").await.ok();
        let warning = accepted.json()["warnings"][0].to_string();
        assert!(warning.contains("would pause"), "{warning}");
        let promote = ["class", "promote", &class.name];
        let refusal = server.cli(&promote).await.err;
        assert!(refusal.contains("/old.changed"), "{refusal}");
        let name = format!("{}.changed:paused-workflows", class.name);
        assert_eq!(offered(&refusal), [name.as_str()]);
        let accepting = [&promote[..], &["--accept", &name]].concat();
        server.cli(&accepting).await.ok();

        // One that is paused already is no reason against a deployment.
        saga::call(&old, "notify", json!(["go", ""])).await;
        workflow_at(&old, "paused", "go").await;
        let other_settings = "[class.messages]\nattempts = 9";
        class
            .redeploy_carefully(guests::saga_v2(), other_settings)
            .await
            .ok();

        let new = class.object("new");
        saga::start(&new, "changed", json!(["peer", "unknown"])).await;
        workflow_at(&new, "waiting", "go").await;
        let back = [
            "class",
            "rollback",
            &class.name,
            "--to=1",
            "--pause-workflows",
        ];
        let refusal = server.cli(&back[..4]).await.err;
        assert!(
            refusal.contains("1 waiting") && refusal.contains("`pay`"),
            "{refusal}"
        );
        server.cli(&back).await.ok();
    });
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
fn trial_replays_a_sample_of_a_common_path_and_finds_a_rare_one() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = saga::deploy(&server, "").await;
        let rare = class.object("rare");
        saga::start(&rare, "changed", json!(["peer", "shape"])).await;
        workflow_at(&rare, "waiting", "go").await;
        let replayed = async || {
            let metrics = Metrics::of_host(&server).await;
            metrics.sum("oprc_host_workflow_steps_replayed_total", &[])
        };

        for numbers in [0..500, 500..2_000] {
            start_waiting(&class, numbers).await;
            let before = replayed().await;
            let refused = class.redeploy_carefully(guests::saga_v2(), "").await;
            let detail = refused.problem(Code::Conflict)["detail"].to_string();
            assert!(detail.contains("/rare.changed"), "{detail}");

            // The common path has one step, and the rare one has two.
            let steps = replayed().await - before;
            assert!(
                (PathTrial::SAMPLE..=2 * PathTrial::SAMPLE + 2).contains(&steps),
                "{steps}"
            );
        }
    });
}

/// Starts workflows that both editions can continue, and waits until all of them wait.
async fn start_waiting(class: &Class, numbers: std::ops::Range<u32>) {
    let start = async |number: u32| {
        saga::start(&class.object(number.to_string()), "relay", json!(["peer"])).await;
    };
    futures::stream::iter(numbers)
        .for_each_concurrent(32, start)
        .await;
    eventually("all workflows wait", || async {
        let busy = class
            .work("kind=workflow&state=pending&state=running")
            .await;
        busy.is_empty().then_some(())
    })
    .await;
}
