//! Tasks, requests and workflows behave alike in all SDKs. `tests/guests/saga/wit/world.wit`
//! describes the class.
//!
//! The scenarios are one test, because they share a cluster, its compiled interpreters and its
//! elections.

use bytes::Bytes;
use oprc_tests::saga::{self, call, notes, outcome, send, start};
use oprc_tests::{
    Class, Cluster, Events, Ingress as _, ModelServer, Object, Party, Plan, eventually, run,
};
use serde_json::{Value, json};

use super::projects::Language;

const DAY_MS: u32 = 86_400_000;

#[test]
#[ignore = "needs Node.js and Python"]
fn scenarios_pass_in_each_language() {
    // Python finds the class of another object by its name in the source.
    let classes = [
        ("RustSaga", saga::MANIFEST, Language::Rust),
        ("TypeScriptSaga", "", Language::TypeScript),
        ("Saga", "", Language::Python),
    ];
    let classes = classes.map(|(name, keys, language)| (name, keys, &language.components().sagas));
    run(Box::pin(async {
        let cluster = Plan::of(3).shared_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let model = ModelServer::start().await;
        let sagas = classes.map(|(name, keys, editions)| Saga {
            class: Class {
                http: cluster.http(),
                name: name.to_owned(),
            },
            manifest: format!("{keys}{}[class.messages]\nattempts = 2", model.allow()),
            editions,
        });
        for saga in &sagas {
            let class = &saga.class;
            eprintln!("the scenarios of {}", class.name);
            saga.deploy(1).await;
            tasks_and_requests_get_one_reply(class).await;
            task_streams_until_it_ends_or_is_cancelled(class, &model).await;
            early_signal_is_kept(class, &model).await;
            failed_steps_are_compensated(class).await;
            cancellation_is_compensated(class, &model).await;
            loser_of_a_race_takes_no_signal(class).await;
            errors_end_a_workflow_and_keep_its_steps(class).await;
            mistakes_are_named(class).await;
            dead_letter_goes_on_in_corrected_code(saga).await;
        }
        kills_and_deployments_repeat_no_step(&cluster, &sagas).await;
    }));
}

/// The class in one language.
struct Saga {
    class: Class,
    manifest: String,
    editions: &'static [Bytes; 2],
}

impl Saga {
    /// Deploys the edition 1 or 2, as soon as the catalog has a leader.
    async fn deploy(&self, edition: usize) {
        let reply = eventually("the class is deployed", || async {
            let component = self.editions[edition - 1].clone();
            let reply = self.class.redeploy_carefully(component, &self.manifest);
            Some(reply.await).filter(|reply| !matches!(reply.status, 503 | 504))
        });
        reply.await.ok();
    }
}

async fn tasks_and_requests_get_one_reply(class: &Class) {
    let (object, peer) = pair(class, "replies");
    let mut expected = Vec::new();
    for (method, arguments, reply) in [
        ("begin", json!(["ok"]), "job:ok:done"),
        ("begin", json!(["refuse"]), "job:function-error:refused"),
        ("begin", json!(["flaky"]), "job:ok:attempt 2"),
        // The manifest does not allow this origin, so each attempt traps.
        ("begin", json!(["http://127.0.0.1:1"]), "job:trap"),
        ("ask", json!([peer.id, "hi"]), "ask:ok:hi"),
        ("ask", json!([peer.id, "bad"]), "ask:function-error:refused"),
    ] {
        call(&object, method, arguments).await;
        expected.push(reply);
        assert_notes(&object, &expected).await;
    }
    assert_notes(&peer, &["hi"]).await;
    assert_eq!(dead_letters(class, "purge").await, 0);
}

async fn task_streams_until_it_ends_or_is_cancelled(class: &Class, model: &ModelServer) {
    let object = class.object("stream");
    let mut events = watch(&object).await;
    call(&object, "begin", json!([model.url()])).await;
    let mut request = model.request().await;
    for line in ["one", "två"] {
        request.send(line).await;
        assert_eq!(tokens(&mut events, 1).await, [line]);
    }
    call(&object, "note", json!(["free"])).await;
    request.finish().await;
    assert_notes(&object, &["free", "job:ok:2"]).await;

    call(&object, "begin", json!([model.url()])).await;
    let request = model.request().await;
    call(&object, "stop", json!([])).await;
    request.closed().await;
    assert_notes(&object, &["free", "job:ok:2", "job:cancelled"]).await;
}

async fn early_signal_is_kept(class: &Class, model: &ModelServer) {
    let (object, peer) = pair(class, "early");
    notify(&object, "shipped", "before the workflow").await;
    let workflow = start(&object, "checkout", json!([peer.id, model.url(), DAY_MS])).await;
    let charge = model.request().await;
    notify(&object, "shipped", "first").await;
    notify(&object, "shipped", "second").await;
    charge.finish().await;
    assert_result(class, &workflow, "1:0:first:v1").await;
    assert_eq!(total(&object).await, 2);
    assert_notes(&peer, &["reserve"]).await;
}

async fn failed_steps_are_compensated(class: &Class) {
    for (mode, code) in [("refuse", "function-error"), ("ok", "timeout")] {
        let (object, peer) = pair(class, code);
        let workflow = start(&object, "checkout", json!([peer.id, mode, 20])).await;
        assert_undone(&object, &peer, &workflow, code).await;
    }
}

async fn cancellation_is_compensated(class: &Class, model: &ModelServer) {
    let (object, peer) = pair(class, "by-client");
    let workflow = start(&object, "checkout", json!([peer.id, model.url(), DAY_MS])).await;
    let charge = model.request().await;
    send(|| class.http.post(format!("{workflow}/cancel"))).await;
    charge.closed().await;
    assert_undone(&object, &peer, &workflow, "cancelled").await;

    let (object, peer) = pair(class, "by-method");
    let workflow = start(&object, "checkout", json!([peer.id, "ok", DAY_MS])).await;
    waits_for(&object, "shipped").await;
    let invocation = send(|| class.http.get(&workflow)).await.json();
    assert_eq!(invocation["state"], "running");
    call(&object, "give-up", json!([])).await;
    assert_undone(&object, &peer, &workflow, "cancelled").await;

    // This workflow does not catch the cancellation.
    let workflow = start(&object, "relay", json!([peer.id])).await;
    waits_for(&object, "s1").await;
    call(&object, "give-up", json!([])).await;
    failure(class, &workflow, "conflict").await;
}

async fn loser_of_a_race_takes_no_signal(class: &Class) {
    for winner in ["left", "right"] {
        let (object, peer) = pair(class, winner);
        let workflow = start(&object, "fan", json!([peer.id])).await;
        notify(&object, winner, "first").await;
        notify(&object, "left", "second").await;
        assert_result(class, &workflow, "a,b,first,second").await;
        assert_notes(&peer, &["a", "b"]).await;
    }
}

async fn errors_end_a_workflow_and_keep_its_steps(class: &Class) {
    for how in ["uncaught", "own"] {
        let object = class.object(how);
        let workflow = start(&object, "wrong", json!([how])).await;
        let problem = failure(class, &workflow, "function-error").await;
        assert_eq!(problem["error"], "refused", "{problem}");
        assert_eq!(total(&object).await, 1, "{how}");
    }
}

async fn mistakes_are_named(class: &Class) {
    for (how, words) in [
        ("twice", ["two steps", "`nap`"]),
        ("loose", ["count", "outside a step"]),
    ] {
        let object = class.object(how);
        let workflow = start(&object, "wrong", json!([how])).await;
        let detail = failure(class, &workflow, "invalid").await["detail"].to_string();
        assert!(words.iter().all(|word| detail.contains(word)), "{detail}");
        assert_eq!(total(&object).await, 0, "{how}");
    }
    assert_eq!(dead_letters(class, "purge").await, 2);
}

async fn dead_letter_goes_on_in_corrected_code(saga: &Saga) {
    let class = &saga.class;
    let workflow = start(&class.object("bug"), "wrong", json!(["bug"])).await;
    let problem = failure(class, &workflow, "trap").await;
    assert!(problem["detail"].to_string().contains("a bug"), "{problem}");
    saga.deploy(2).await;
    assert_eq!(dead_letters(class, "retry").await, 1);
    assert_result(class, &workflow, "fixed").await;
}

/// Before each signal, the leader is killed and the other edition is deployed. The workflows begin
/// in the edition 2.
async fn kills_and_deployments_repeat_no_step(cluster: &Cluster, sagas: &[Saga]) {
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

/// An object and its peer.
fn pair(class: &Class, id: &str) -> (Object, Object) {
    (class.object(id), class.object(format!("{id}-peer")))
}

async fn notify(object: &Object, signal: &str, text: &str) {
    call(object, "notify", json!([signal, text])).await;
}

async fn total(object: &Object) -> Value {
    call(object, "total", json!([])).await.json()
}

/// Waits until the object's workflow has committed all that precedes this step.
async fn waits_for(object: &Object, step: &str) {
    let path = format!("{}/workflows", object.path());
    eventually(&format!("{path} waits for {step}"), || async {
        let page = send(|| object.class.http.get(&path)).await.json();
        (page["items"][0]["step"] == step).then_some(())
    })
    .await;
}

/// Retries or purges the dead letters, and returns their number.
async fn dead_letters(class: &Class, action: &str) -> Value {
    let path = format!("{}/dead-letters/{action}", class.path());
    send(|| class.http.post(&path)).await.json()["count"].take()
}

async fn watch(object: &Object) -> Events {
    let Object { class, id } = object;
    let path = format!("/classes/{}/objects/{id}/events?since=oldest", class.name);
    Events::watch(&class.http, &path, None).await
}

/// Reads `count` tokens, or all until the object is deleted.
async fn tokens(events: &mut Events, count: usize) -> Vec<Value> {
    let mut tokens = Vec::new();
    while tokens.len() < count {
        let event = events.event().await;
        if event["action"] == "delete" {
            break;
        }
        for piece in event["emitted"].as_array().unwrap() {
            assert_eq!(piece["topic"], "token");
            tokens.push(piece["payload"].clone());
        }
    }
    tokens
}

async fn assert_notes(object: &Object, expected: &[&str]) {
    let notes = notes(object, expected.len()).await;
    assert_eq!(notes, json!(expected), "{}", object.path());
}

async fn assert_result(class: &Class, workflow: &str, expected: &str) {
    let invocation = outcome(class, workflow).await;
    assert_eq!(invocation["result"], expected, "{invocation}");
}

/// Checks that `checkout` has compensated a failure with this code, once.
async fn assert_undone(object: &Object, peer: &Object, workflow: &str, code: &str) {
    assert_result(&object.class, workflow, &format!("undone:{code}")).await;
    assert_eq!(total(object).await, 1, "{}", object.path());
    assert_notes(object, &["undone"]).await;
    assert_notes(peer, &["reserve", "release"]).await;
}

/// Checks that a workflow fails with this code, and returns the problem.
async fn failure(class: &Class, workflow: &str, code: &str) -> Value {
    let mut invocation = outcome(class, workflow).await;
    assert_eq!(invocation["problem"]["code"], code, "{invocation}");
    invocation["problem"].take()
}
