//! Deploys and calls the class Saga, which has tasks and workflows.
//! `tests/guests/saga/src/lib.rs` describes it.
//!
//! Requests are repeated while a partition has no leader. Calls have idempotency keys, so they take
//! effect once.

use serde_json::{Value, json};

use crate::{Call, Class, Ingress, Object, Reply, eventually, guests, unique};

/// Deploys the component in Rust under a unique name. `manifest` has the keys of `[class]`.
pub async fn deploy(at: &impl Ingress, manifest: &str) -> Class {
    Class::deploy(at, "Saga", guests::saga(), manifest).await
}

/// Calls a method that must succeed. A workflow is only started.
pub async fn call(object: &Object, method: &str, arguments: Value) -> Reply {
    let key = unique("saga");
    let call = || object.method(method).header("idempotency-key", &key);
    send(|| call().json(&arguments)).await
}

/// Starts a workflow, and returns the path of its invocation.
///
/// # Panics
/// If it is not accepted.
pub async fn start(object: &Object, workflow: &str, arguments: Value) -> String {
    let reply = call(object, workflow, arguments).await.expect(202);
    reply.header("location").expect("a location").to_owned()
}

/// Waits until the invocation at this path is `done` or `failed`, and returns its document.
pub async fn outcome(class: &Class, location: &str) -> Value {
    eventually("the workflow ends", || async {
        let reply = send(|| class.http.get(format!("{location}?wait=5s"))).await;
        Some(reply.json()).filter(|call| call["state"] == "done" || call["state"] == "failed")
    })
    .await
}

/// Waits until the object's log has at least `count` entries, and returns all as an array.
pub async fn notes(object: &Object, count: usize) -> Value {
    let what = format!("{} has {count} notes", object.path());
    eventually(&what, || async {
        let notes = send(|| object.method("notes").json(&json!([])))
            .await
            .json();
        (notes.as_array()?.len() >= count).then_some(notes)
    })
    .await
}

/// Sends a request until the cluster can answer it, and checks that it succeeds.
pub async fn send(request: impl Fn() -> Call) -> Reply {
    let answer = || async {
        Some(request().send().await).filter(|reply| !matches!(reply.status, 503 | 504))
    };
    eventually("the cluster answers", answer).await.ok()
}
