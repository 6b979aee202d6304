//! Class `A` of a team calls class `C` of another owner, which does not answer.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_odgm::NewRevision;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::WALL_MS;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Answer, AuditedOperation, Invoke, Invoked, Op};
use tokio::time::Instant;

use super::test_host::{TestHost, deploy_with, soon};
use crate::requests::invoke::invoke;
use crate::turn::foreign_waits::{FOREIGN_WAIT_MAX, foreign_cause};
use crate::turn::hold::unfinished_turns::HeldObjectKey;
use crate::wasm::bench::upload;
use crate::wasm::tests::guest;

/// Answers only the method `echo`, and no withdrawal.
struct SilentCallee;

impl OperationHandler for SilentCallee {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let answer = match op {
            Op::Invoke(call) if call.method == "echo" => Ok(Answer::Invoked(Invoked::default())),
            _ => Err(Problem::new(Code::CallTimeout, "the index is being built")),
        };
        ready(answer).boxed()
    }
}

async fn host_with_caller(atomic: &[&str]) -> TestHost {
    let host = TestHost::new().await;
    host.mesh.serve(Arc::new(SilentCallee)).await.unwrap();
    let digest = upload(&host.runtime, &guest("guest_handler"))
        .await
        .unwrap();
    let accepts = Manifest::parse("[class.allow]\natomic_callers = [\"A\"]").unwrap();
    deploy_with(&host.odgm, digest, accepts).await;
    let mut settings = Manifest::default().settings;
    settings.limits.wall_ms = WALL_MS.cap;
    settings.atomic = atomic.iter().map(|&method| method.into()).collect();
    settings.access = ClassSettings::of_team("A*").access;
    let reach = settings.access.as_mut().unwrap().reach.as_mut().unwrap();
    reach.callable.patterns.push("C".into());
    let revision = NewRevision {
        class: ClassName::parse("A").unwrap(),
        digest,
        settings,
        methods: Vec::new(),
        generic: true,
        serves_http: false,
        deployed_at_ms: 0,
        force: false,
        canary: None,
        deployable: None,
        start: None,
    };
    let operation = AuditedOperation::default();
    host.odgm
        .catalog()
        .deploy(revision, &operation)
        .await
        .unwrap();
    host
}

async fn failure_of(
    host: &TestHost,
    object: Option<&str>,
    method: &str,
    payload: &'static str,
) -> Problem {
    let call = Invoke {
        class: "A".into(),
        object: object.map(Into::into),
        method: method.into(),
        payload: payload.into(),
        invocation: "k".into(),
        keyed: true,
        revision: host.turns.locator.catalog().class("A").unwrap().revision,
        ..Invoke::default()
    };
    invoke(&host.turns, call, soon()).await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn run_without_a_hold_names_the_class_that_does_not_answer() {
    for (atomic, object) in [
        (&[][..], Some("o")),
        (&[], None),
        (&["call-all"], Some("o")),
    ] {
        let host = host_with_caller(atomic).await;
        let problem = failure_of(&host, object, "call-all", "value x ").await;
        assert_eq!(problem.kind(), Code::CallTimeout, "{problem}");
        assert_eq!(foreign_cause(&problem), Some("C"));
        host.odgm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn held_turn_ends_after_the_limit() {
    let host = host_with_caller(&[]).await;
    // The guest gets the failure of a read-only method, and returns an error. The outcome of the other call is unknown.
    for (id, method, payload, end) in [
        ("reads", "call-and-read", "", Code::FunctionError),
        ("writes", "call-all", "put x ", Code::Conflict),
    ] {
        let first = failure_of(&host, Some(id), method, payload).await;
        assert_eq!(first.kind(), Code::CallTimeout, "{first}");
        let name = ClassName::parse("A").unwrap();
        let object = ObjectId::parse(id).unwrap();
        let location = host.turns.locator.locate(&name, &object).unwrap();
        let unfinished = host.turns.holds.unfinished.finish(HeldObjectKey {
            group: location.partition.group(),
            class: location.class,
            name,
            object,
        });
        unfinished.set_since(Instant::now().checked_sub(FOREIGN_WAIT_MAX).unwrap());
        let last = failure_of(&host, Some(id), method, payload).await;
        assert_eq!(last.kind(), end, "{last}");
    }
    host.odgm.shutdown().await;
}
