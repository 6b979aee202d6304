//! Class `A` of a team calls class `C` of another owner, which does not answer.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use crate::tests::support::upload;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_odgm::NewRevision;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::WALL_MS;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Answer, Invoke, Invoked, Op};
use tokio::time::Instant;

use super::function_replays::run_for_message;
use super::test_host::{TestHost, deploy_revision, deploy_with, new_revision, soon};
use crate::guest::call_log::is_entry_request;
use crate::requests::invoke::invoke;
use crate::tests::guest;

/// Answers only the method `echo` and the object `ok`, and no cancellation.
struct SilentCallee;

impl OperationHandler for SilentCallee {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let answer = match op {
            Op::Invoke(call) if is_entry_request(&call) => Ok(Answer::Invoked(Invoked {
                payload: Some(call.payload.clone()),
                ..Invoked::default()
            })),
            Op::Invoke(call) if call.method == "echo" || call.object.as_deref() == Some("ok") => {
                Ok(Answer::Invoked(Invoked::default()))
            }
            _ => Err(Problem::new(Code::CallTimeout, "the index is being built")),
        };
        ready(answer).boxed()
    }
}

async fn host_with_caller(atomic: &[&str]) -> TestHost {
    let host = TestHost::new().await;
    host.mesh.serve(Arc::new(SilentCallee)).await.unwrap();
    deploy_caller(&host, atomic).await;
    host
}

/// Deploys `C`, and the class `A` of a team that may call it.
pub(super) async fn deploy_caller(host: &TestHost, atomic: &[&str]) {
    let digest = upload(&host.runtime, &guest("guest_handler"))
        .await
        .unwrap();
    let manifest = "[class.allow]
        atomic_callers = ['A']
        methods = ['echo', 'put', 'value']
        functions = ['echo']";
    let accepts = Manifest::parse(manifest).unwrap();
    deploy_with(&host.odgm, digest, accepts).await;
    let mut settings = Manifest::default().settings;
    settings.limits.wall_ms = WALL_MS.cap;
    settings.atomic = atomic.iter().map(|&method| method.into()).collect();
    settings.deterministic = vec!["call-all".into()];
    settings.access = ClassSettings::of_team("A*").access;
    let reach = settings.access.as_mut().unwrap().reach.as_mut().unwrap();
    reach.callable.patterns.push("C".into());
    reach.readable.patterns.push("C".into());
    let revision = NewRevision {
        generic: true,
        ..new_revision("A", digest, settings)
    };
    deploy_revision(&host.odgm, revision).await;
}

fn call_of(host: &TestHost, object: Option<&str>, method: &str, payload: &'static str) -> Invoke {
    Invoke {
        class: "A".into(),
        object: object.map(Into::into),
        method: method.into(),
        payload: payload.into(),
        invocation: "k".into(),
        keyed: true,
        revision: host.turns.locator.catalog().class("A").unwrap().revision,
        ..Invoke::default()
    }
}

async fn failure_of(
    host: &TestHost,
    object: Option<&str>,
    method: &str,
    payload: &'static str,
) -> Problem {
    let call = call_of(host, object, method, payload);
    invoke(&host.turns, call, soon()).await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn run_without_a_lock_times_out() {
    for (atomic, object) in [
        (&[][..], Some("o")),
        (&[], None),
        (&["call-all"], Some("o")),
    ] {
        let host = host_with_caller(atomic).await;
        let problem = failure_of(&host, object, "call-all", "value x ").await;
        assert_eq!(problem.kind(), Code::CallTimeout, "{problem}");
        host.odgm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_query_after_an_effect_fails_at_once() {
    let host = host_with_caller(&[]).await;
    let problem = failure_of(&host, Some("o"), "call-and-find", "no JSON").await;
    assert_eq!(problem.kind(), Code::Invalid, "{problem}");
    host.odgm.shutdown().await;
}

/// The next attempt would make its calls with new ids.
#[tokio::test(flavor = "multi_thread")]
async fn timeout_of_a_message_after_a_call_is_no_attempt() {
    let host = host_with_caller(&[]).await;
    for function in ["call-and-read", "call-function-and-read"] {
        let problem = run_for_message(&host, "A", function, "").await.unwrap_err();
        assert_eq!(problem.kind(), Code::CallTimeout, "{problem}");
        assert!(!problem.counts_as_attempt, "{function}");
    }
    host.odgm.shutdown().await;
}
