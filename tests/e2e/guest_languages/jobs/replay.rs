//! A replay is the same, or the workflow pauses before it sends anything.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use oprc_tests::saga::{notes, send, start};
use oprc_tests::{Class, Cluster, Party, eventually, root};
use oprc_types::error::Code;
use oprc_types::limits::WORKFLOW_STEPS_MAX;
use serde_json::json;

use super::fixture::{
    DAY_MS, Saga, assert_notes, assert_paused, assert_refused, assert_result, notify, pair, retry,
    tokens, total, waits_for, watch,
};
use crate::guest_languages::projects::Language;

const DIVERGED: &str = "nondeterministic-replay";

/// Begins with the edition 1, and ends with the edition 2.
pub(super) async fn check(saga: &Saga) {
    clock_and_random_numbers_are_replayed_and_logs_are_not(&saga.class).await;
    mistakes_are_named(saga).await;
    longest_workflow_ends_with_default_limits(&saga.class).await;
    new_code_must_declare_its_changes(saga).await;
    paused_workflows_go_on_in_corrected_code(saga).await;
    new_workflow_takes_the_path_of_a_patch(&saga.class).await;
}

async fn clock_and_random_numbers_are_replayed_and_logs_are_not(class: &Class) {
    let (object, peer) = pair(class, "replayed");
    let workflow = start(&object, "replayed", json!([peer.id])).await;
    waits_for(&object, "go").await;
    notify(&object, "go", "").await;
    let sent: Vec<String> = serde_json::from_value(notes(&peer, 2).await).unwrap();
    let sent = sent.join(",");
    assert_result(class, &workflow, &sent).await;

    let stamps: Vec<Vec<_>> = sent
        .split(',')
        .map(|stamp| stamp.split(' ').collect())
        .collect();
    let time = |index: usize| stamps[index][0].parse::<u64>().unwrap();
    assert!(time(0) < time(3), "the clock advances at a wait: {sent}");
    let random: BTreeSet<_> = stamps.iter().flat_map(|stamp| &stamp[1..]).collect();
    assert_eq!(random.len(), 8, "no random value comes twice: {sent}");

    let path = format!("{}/logs?object={}", class.path(), object.id);
    let logs = eventually("the second line is logged", || async {
        let logs = send(|| class.http.get(&path)).await.json().to_string();
        logs.contains("after the wait").then_some(logs)
    })
    .await;
    for line in ["before the wait", "after the wait"] {
        assert_eq!(logs.matches(line).count(), 1, "{logs}");
    }
}

async fn mistakes_are_named(saga: &Saga) {
    let line = line_of_the_stale_read(saga.language);
    let mut mistakes = vec![
        ("twice", "invalid", &["two steps", "`nap`"][..]),
        ("misfit", DIVERGED, &["`go`"]),
    ];
    // In Rust, only a step has the fields, so code that uses them elsewhere does not compile.
    if saga.language == Language::Rust {
        assert_refused(&saga.class, "config", &["LIMIT", "outside a step", &line]).await;
    } else {
        assert_refused(&saga.class, "read", &["count", "outside a step", &line]).await;
        assert_refused(&saga.class, "config", &["LIMIT", "outside a step"]).await;
        mistakes.push(("loose", "invalid", &["count", "outside a step"]));
    }

    for (how, code, words) in mistakes {
        let object = saga.class.object(how);
        start(&object, "wrong", json!([how])).await;
        if how == "misfit" {
            waits_for(&object, "go").await;
            notify(&object, "go", "no number").await;
        }
        assert_paused(&object, code, words).await;
        assert_eq!(total(&object).await, 0, "{how}");
    }
}

/// Returns the file, as the built project names it, and the line.
fn line_of_the_stale_read(language: Language) -> String {
    let (source, name) = match language {
        Language::Rust => ("tests/guests/saga/src/lib.rs", "src/lib.rs"),
        Language::TypeScript => ("tests/sdks/typescript/saga.ts", "src/index.ts"),
        Language::Python => ("tests/sdks/python/saga.py", "app.py"),
    };
    let source = fs::read_to_string(root().join(source)).unwrap();
    let index = source
        .lines()
        .position(|line| line.contains("the stale read"));
    format!("{name}:{})", index.unwrap() + 1)
}

/// With the steps `fill` and `go`, the workflow has the most steps, and 95 % of the most bytes.
async fn longest_workflow_ends_with_default_limits(class: &Class) {
    const VALUE_BYTES: usize = 1_450;
    let steps = WORKFLOW_STEPS_MAX - 2;
    let object = class.object("long");
    let workflow = start(&object, "long", json!([steps, VALUE_BYTES])).await;
    waits_for(&object, "go").await;
    notify(&object, "go", "").await;
    assert_result(class, &workflow, &(steps * VALUE_BYTES).to_string()).await;
    assert_eq!(total(&object).await, steps);
}

async fn new_code_must_declare_its_changes(saga: &Saga) {
    // Each change with the notes of the old code; an undeclared one also with its step.
    let declared = [
        ("renamed", &["charge"][..]),
        ("removed", &["charge"]),
        ("patched", &[]),
    ];
    let undeclared = [
        ("arguments", &["v1"][..], "`charge`"),
        ("unknown", &["charge"], "`charge`"),
        ("shape", &[], "`quote`"),
    ];
    let class = &saga.class;
    let mut begun = BTreeMap::new();
    for how in [
        declared.map(|(how, _)| how),
        undeclared.map(|(how, ..)| how),
    ]
    .concat()
    {
        let (object, peer) = pair(class, how);
        let workflow = start(&object, "changed", json!([peer.id, how])).await;
        waits_for(&object, "go").await;
        begun.insert(how, (object, peer, workflow));
    }

    // The trial finds exactly those that then pause.
    for query in ["force=true", "dry_run=true"] {
        let refusal = saga.upload(2, query).await.problem(Code::Conflict);
        let detail = refusal["detail"].as_str().unwrap();
        let count = |line: &str| {
            line.split_once(" waiting workflow")?
                .0
                .parse::<usize>()
                .ok()
        };
        let pausing: usize = detail.lines().filter_map(count).sum();
        assert_eq!(pausing, undeclared.len(), "{detail}");
        for (_, _, step) in undeclared {
            assert!(detail.contains(step), "{detail}");
        }
    }
    saga.deploy(2).await;
    for (object, ..) in begun.values() {
        notify(object, "go", "").await;
    }
    for (how, sent) in declared {
        let (_, peer, workflow) = &begun[how];
        assert_result(class, workflow, "v2").await;
        assert_notes(peer, sent).await;
    }
    for (how, _, step) in undeclared {
        assert_paused(&begun[how].0, DIVERGED, &[step]).await;
    }

    // The old code continues the paused workflows, which have sent nothing meanwhile.
    saga.deploy(1).await;
    for (how, sent, _) in undeclared {
        let (object, peer, workflow) = &begun[how];
        retry(object).await;
        assert_result(class, workflow, "v1").await;
        assert_notes(peer, sent).await;
    }
}

async fn paused_workflows_go_on_in_corrected_code(saga: &Saga) {
    let class = &saga.class;
    let mut paused = Vec::new();
    for (id, method, arguments, attempts) in [
        ("bug-in-workflow", "wrong", json!(["bug"]), 2),
        ("bug-in-task", "limited", json!(["bug", 1, DAY_MS]), 1),
    ] {
        let object = class.object(id);
        let workflow = start(&object, method, arguments).await;
        let listed = assert_paused(&object, "trap", &["a bug"]).await;
        assert_eq!(listed["attempts"], attempts, "{listed}");
        paused.push((object, workflow));
    }

    saga.deploy(2).await;
    for (object, workflow) in paused {
        retry(&object).await;
        assert_result(class, &workflow, "fixed").await;
    }
}

async fn new_workflow_takes_the_path_of_a_patch(class: &Class) {
    let (object, peer) = pair(class, "after-the-patch");
    let workflow = start(&object, "changed", json!([peer.id, "patched"])).await;
    notify(&object, "go", "").await;
    assert_result(class, &workflow, "v2").await;
    assert_notes(&peer, &["audit"]).await;
}

/// Before each signal, the leader is killed and the other edition is deployed. The workflows begin
/// in the edition 2.
pub(super) async fn kills_and_deployments_repeat_no_step(cluster: &Cluster, sagas: &[Saga]) {
    let mut relays = Vec::new();
    for saga in sagas {
        let (object, peer) = pair(&saga.class, "relay");
        let workflow = start(&object, "relay", json!([peer.id])).await;
        relays.push((saga, object, peer, workflow));
    }
    for (signal, edition) in [("s1", 1), ("s2", 2), ("s3", 1), ("s4", 2)] {
        for (_, object, ..) in &relays {
            waits_for(object, signal).await;
        }
        // All partitions are in one Raft group, so this host leads the objects of all classes.
        let leader = cluster.leader_of(&sagas[0].class.name, "relay").await;
        cluster.kill(Party::Host(leader));
        cluster.start_host(leader).await;
        cluster.settled(3).await;
        for (saga, object, ..) in &relays {
            saga.deploy(edition).await;
            notify(object, signal, "go").await;
        }
    }
    for (Saga { class, .. }, object, peer, workflow) in relays {
        eprintln!("the relay of {}", class.name);
        assert_result(class, &workflow, "v2").await;
        assert_eq!(total(&object).await, 2);
        assert_notes(&object, &["v1"]).await;
        assert_notes(&peer, &["v2"]).await;
        // The deletion marks the end of the events, so a second run of the task would show before
        // it.
        send(|| object.delete()).await;
        assert_eq!(tokens(&mut watch(&object).await, 3).await, ["a", "b"]);
    }
}
