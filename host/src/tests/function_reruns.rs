//! Which runs of a nested function share the ids of their calls, so that the second one skips those of the first.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_odgm::NewRevision;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::Problem;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Answer, Invoke, Invoked, Op, WaitingCaller};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::test_host::{TestHost, deploy_revision, new_revision, soon};
use crate::requests::invoke::invoke;
use crate::wasm::bench::upload;
use crate::wasm::tests::guest;

/// Answers all calls, and keeps their ids.
#[derive(Default)]
struct CallIds(Mutex<Vec<String>>);

impl OperationHandler for CallIds {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        if let Op::Invoke(call) = op {
            self.0.lock().push(call.invocation);
        }
        ready(Ok(Answer::Invoked(Invoked::default()))).boxed()
    }
}

/// Runs a function of the team `A*` twice with one id, for a method of the team `caller`. Returns whether the first calls of both runs
/// have the same id.
async fn skips_first_call(caller: &str, deterministic: bool, payloads: [&'static str; 2]) -> bool {
    let host = TestHost::new().await;
    let ids = Arc::new(CallIds::default());
    host.mesh.serve(ids.clone()).await.unwrap();
    let component = guest("guest_handler");
    let digest = upload(&host.runtime, &component).await.unwrap();
    let mut settings = Manifest::default().settings;
    settings.deterministic = Vec::from_iter(deterministic.then(|| "call-all".into()));
    settings.access = ClassSettings::of_team("A*").access;
    let reach = settings.access.as_mut().unwrap().reach.as_mut().unwrap();
    reach.callable.patterns.push("C".into());
    let revision = NewRevision {
        generic: true,
        ..new_revision("A", digest, settings)
    };
    deploy_revision(&host.odgm, revision).await;
    for payload in payloads {
        let method = WaitingCaller {
            class: caller.replace('*', "Caller"),
            object: Some("o".into()),
            team: ClassSettings::of_team(caller).team().unwrap().number(),
        };
        let call = Invoke {
            class: "A".into(),
            method: "call-all".into(),
            payload: payload.into(),
            invocation: format!("nested {0:032x}", 7),
            chain: vec![method],
            revision: host.turns.locator.catalog().class("A").unwrap().revision,
            ..Invoke::default()
        };
        invoke(&host.turns, call, soon()).await.unwrap();
    }
    host.odgm.shutdown().await;
    let ids = ids.0.lock();
    assert_eq!(ids.len(), 4);
    ids[0] == ids[2]
}

const SAME: [&str; 2] = ["put wallet,x ", "put wallet,x "];
const DIFFERENT: [&str; 2] = ["put wallet,x ", "put wallet,y "];

#[tokio::test(flavor = "multi_thread")]
async fn rerun_of_an_own_method_skips_the_calls_of_its_function() {
    assert!(skips_first_call("A*", false, SAME).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_team_cannot_make_a_function_skip_calls() {
    assert!(!skips_first_call("Evil*", false, SAME).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn deterministic_function_skips_calls_for_another_team_only_with_the_same_arguments() {
    assert!(skips_first_call("Evil*", true, SAME).await);
    assert!(!skips_first_call("Evil*", true, DIFFERENT).await);
}
