//! The deployed class, and the observations that the scenarios share.

use bytes::Bytes;
use oprc_tests::saga::{call, notes, outcome, send, start};
use oprc_tests::{Class, Events, Object, Reply, eventually};
use serde_json::{Value, json};

use crate::guest_languages::projects::Language;

pub(super) const DAY_MS: u32 = 86_400_000;

/// The class in one language.
pub(super) struct Saga {
    pub(super) class: Class,
    pub(super) manifest: String,
    pub(super) language: Language,
    pub(super) editions: &'static [Bytes; 2],
}

impl Saga {
    /// Deploys the edition 1 or 2, also if workflows will pause in it.
    pub(super) async fn deploy(&self, edition: usize) {
        self.upload(edition, "pause_workflows=true").await.ok();
    }

    /// Uploads an edition with this query, as soon as the catalog has a leader.
    pub(super) async fn upload(&self, edition: usize, query: &str) -> Reply {
        let reply = eventually("the class is deployed", || async {
            let component = self.editions[edition - 1].clone();
            let reply = self.class.redeploy_with(query, component, &self.manifest);
            Some(reply.await).filter(|reply| !matches!(reply.status, 503 | 504))
        });
        reply.await
    }
}

/// Returns the object's workflows that are unfinished or have failed.
async fn workflows(object: &Object) -> Vec<Value> {
    let Object { class, id } = object;
    let path = format!("{}/work?kind=workflow&object={id}", class.path());
    let page = send(|| class.http.get(&path)).await.json();
    page["items"].as_array().unwrap().clone()
}

/// Waits until a workflow of the object is listed with this value in a member, and returns it.
pub(super) async fn listed(object: &Object, member: &str, value: &str) -> Value {
    let what = format!("{} has a workflow with the {member} {value}", object.path());
    eventually(&what, || async {
        let mut items = workflows(object).await.into_iter();
        items.find(|item| item[member] == value)
    })
    .await
}

/// Waits until the object's workflow has committed all that precedes this step.
pub(super) async fn waits_for(object: &Object, step: &str) {
    listed(object, "step", step).await;
}

/// Checks that the object's workflow pauses with a problem that has this code and these words.
/// Returns the workflow.
pub(super) async fn assert_paused(object: &Object, code: &str, words: &[&str]) -> Value {
    let workflow = listed(object, "state", "paused").await;
    assert_eq!(workflow["problem"]["code"], code, "{workflow}");
    assert_mentions(&workflow["problem"], words);
    workflow
}

/// Checks that `wrong` breaks a rule in its first turn, which its caller learns with these words.
pub(super) async fn assert_refused(class: &Class, how: &str, words: &[&str]) {
    let workflow = start(&class.object(how), "wrong", json!([how])).await;
    assert_mentions(&failure(class, &workflow, "invalid").await, words);
}

fn assert_mentions(problem: &Value, words: &[&str]) {
    let problem = problem.to_string();
    for word in words {
        assert!(problem.contains(word), "{problem} lacks {word}");
    }
}

/// Retries the object's workflow.
pub(super) async fn retry(object: &Object) {
    let Object { class, id } = object;
    let path = format!("{}/work/retry?kind=workflow&object={id}", class.path());
    assert_eq!(send(|| class.http.post(&path)).await.json()["count"], 1);
}

/// An object and its peer.
pub(super) fn pair(class: &Class, id: &str) -> (Object, Object) {
    (class.object(id), class.object(format!("{id}-peer")))
}

pub(super) async fn notify(object: &Object, signal: &str, text: &str) {
    call(object, "notify", json!([signal, text])).await;
}

pub(super) async fn total(object: &Object) -> Value {
    call(object, "total", json!([])).await.json()
}

pub(super) async fn watch(object: &Object) -> Events {
    let Object { class, id } = object;
    let path = format!("/classes/{}/objects/{id}/events?since=oldest", class.name);
    Events::watch(&class.http, &path, None).await
}

/// Reads `count` tokens, or all until the object is deleted.
pub(super) async fn tokens(events: &mut Events, count: usize) -> Vec<Value> {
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

pub(super) async fn assert_notes(object: &Object, expected: &[&str]) {
    let notes = notes(object, expected.len()).await;
    assert_eq!(notes, json!(expected), "{}", object.path());
}

pub(super) async fn assert_result(class: &Class, workflow: &str, expected: &str) {
    let invocation = outcome(class, workflow).await;
    assert_eq!(invocation["result"], expected, "{invocation}");
}

/// Checks that `checkout` has compensated a failure with this code, once.
pub(super) async fn assert_undone(object: &Object, peer: &Object, workflow: &str, code: &str) {
    assert_result(&object.class, workflow, &format!("undone:{code}")).await;
    assert_eq!(total(object).await, 1, "{}", object.path());
    assert_notes(object, &["undone"]).await;
    assert_notes(peer, &["reserve", "release"]).await;
}

/// Checks that a workflow fails with this code, and returns the problem.
pub(super) async fn failure(class: &Class, workflow: &str, code: &str) -> Value {
    let mut invocation = outcome(class, workflow).await;
    assert_eq!(invocation["problem"]["code"], code, "{invocation}");
    invocation["problem"].take()
}
