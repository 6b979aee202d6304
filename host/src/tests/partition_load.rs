//! Which turns count as the load by which groups are split.
//!
//! The host's load monitor takes the same counts now and then. So a test can miss a run, but never
//! sees one too many.

#![allow(clippy::unwrap_used)]

use oprc_odgm::NewRevision;
use oprc_types::error::Code;
use oprc_types::id::ObjectId;
use oprc_types::limits::{KIB, WALL_MS};
use oprc_types::manifest::Manifest;
use oprc_types::wire::Invoke;

use super::support::upload;
use super::test_host::{TestHost, deploy_revision, new_revision, soon};
use super::{guest, test_class};
use crate::requests::invoke::invoke;

/// Deploys class `A`, which can store 1 MiB, and returns its revision.
async fn deploy(host: &TestHost) -> u64 {
    let component = guest("guest_handler");
    let digest = upload(&host.runtime, &component).await.unwrap();
    let mut settings = Manifest::default().settings;
    settings.limits.wall_ms = WALL_MS.cap;
    settings.limits.storage_mib = 1;
    settings.readonly = vec!["name".into(), "fail-json".into()];
    let revision = NewRevision {
        generic: true,
        ..new_revision("A", digest, settings)
    };
    deploy_revision(&host.odgm, revision).await
}

/// Calls a new object, with a key. Returns the error, and the runs that have counted as load.
async fn call(host: &TestHost, revision: u64, method: &str, kib: usize) -> (Option<Code>, u32) {
    let id = uuid::Uuid::new_v4().to_string();
    let object = ObjectId::parse(&id).unwrap();
    let request = Invoke {
        class: "A".into(),
        object: Some(id.into()),
        method: method.into(),
        payload: vec![b'x'; kib * KIB].into(),
        invocation: "k".into(),
        keyed: true,
        revision,
        ..Invoke::default()
    };
    let failure = invoke(&host.turns, request, soon()).await.err();

    let location = host.turns.locator.locate(&test_class("A"), &object);
    let work = location.unwrap().partition.take_call_work();
    (failure.map(|problem| problem.kind()), work.runs)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_turns_that_succeed_are_load() {
    let host = TestHost::new().await;
    let revision = deploy(&host).await;

    for method in ["put", "echo", "name"] {
        let mut outcomes = Vec::new();
        for _ in 0..5 {
            outcomes.push(call(&host, revision, method, 0).await);
        }
        assert!(outcomes.contains(&(None, 1)), "{method}: {outcomes:?}");
    }

    for (method, code) in [
        ("fail-text", Code::FunctionError),
        ("fail-json", Code::FunctionError),
        ("put-keys", Code::Trap),
    ] {
        let outcome = call(&host, revision, method, 0).await;
        assert_eq!(outcome, (Some(code), 0), "{method}");
    }

    // At the quota, the guest succeeds and its commit is refused.
    for _ in 0..2 {
        assert_eq!(call(&host, revision, "put", 600).await.0, None);
    }
    let refused = call(&host, revision, "put", 600).await;
    assert_eq!(refused, (Some(Code::DiskFull), 0));
}
