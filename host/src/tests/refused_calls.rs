//! The host of a callee refuses a call, or the repetition of one that has taken effect.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::tests::support::upload;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_odgm::NewRevision;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::WALL_MS;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Answer, CancelledCall, CancelledState, Invoke, Invoked, Op};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::test_host::{TestHost, deploy_revision, new_revision, soon};
use crate::requests::invoke::invoke;
use crate::tests::guest;

/// Gives no answers at first. Then it cannot load its class, but has the outcome of the call.
#[derive(Default)]
struct RefusingCallee {
    is_reachable: AtomicBool,
}

impl OperationHandler for RefusingCallee {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let answer = match (op, self.is_reachable.load(Ordering::Acquire)) {
            (Op::Invoke(_), true) => Err(Problem::not_run(Code::Denied, "not loaded")),
            (Op::CancelCall(_), true) => Ok(Answer::CallCancelled(CancelledCall {
                state: CancelledState::Done as i32,
                invoked: Some(Invoked::default()),
                ..CancelledCall::default()
            })),
            _ => Err(Problem::new(Code::CallTimeout, "no answer")),
        };
        ready(answer).boxed()
    }
}

/// Has no space. Before it says so, it can fail one attempt that may still run.
struct FullCallee {
    uncertain_failure: Mutex<Option<Code>>,
    cancellations: AtomicUsize,
}

impl OperationHandler for FullCallee {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        if let Op::CancelCall(_) = op {
            self.cancellations.fetch_add(1, Ordering::AcqRel);
            let never = CancelledCall {
                state: CancelledState::Never as i32,
                ..CancelledCall::default()
            };
            return ready(Ok(Answer::CallCancelled(never))).boxed();
        }
        let problem = match self.uncertain_failure.lock().take() {
            Some(code) => Problem::new(code, "lost").with_execution(Execution::Unknown),
            None => Problem::not_run(Code::DiskFull, "no space"),
        };
        ready(Err(problem)).boxed()
    }
}

/// Deploys a class, and returns a call of it that makes one nested call.
async fn calling_turn(host: &TestHost) -> Invoke {
    let component = guest("guest_handler");
    let digest = upload(&host.runtime, &component).await.unwrap();
    let mut settings = Manifest::default().settings;
    settings.limits.wall_ms = WALL_MS.cap;
    let revision = NewRevision {
        generic: true,
        ..new_revision("A", digest, settings)
    };
    Invoke {
        class: "A".into(),
        object: Some("o".into()),
        method: "call-all".into(),
        payload: "put x ".into(),
        invocation: "k".into(),
        keyed: true,
        revision: deploy_revision(&host.odgm, revision).await,
        ..Invoke::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn call_without_space_is_cancelled_only_if_an_attempt_may_still_run() {
    for failure in [None, Some(Code::Unavailable), Some(Code::Overloaded)] {
        let host = TestHost::new().await;
        let callee = Arc::new(FullCallee {
            uncertain_failure: Mutex::new(failure),
            cancellations: AtomicUsize::new(0),
        });
        host.mesh.serve(callee.clone()).await.unwrap();
        let call = calling_turn(&host).await;
        let problem = invoke(&host.turns, call, soon()).await.unwrap_err();
        assert_eq!(problem.kind(), Code::FunctionError, "{problem}");
        let cancellations = callee.cancellations.load(Ordering::Acquire);
        assert_eq!(cancellations, usize::from(failure.is_some()), "{failure:?}");
        host.odgm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_gets_the_outcome_of_a_call_that_is_refused_now() {
    let host = TestHost::new().await;
    let callee = Arc::new(RefusingCallee::default());
    host.mesh.serve(callee.clone()).await.unwrap();
    let call = calling_turn(&host).await;
    let first = invoke(&host.turns, call.clone(), soon()).await.unwrap_err();
    assert_eq!(first.kind(), Code::CallTimeout, "{first}");
    callee.is_reachable.store(true, Ordering::Release);
    invoke(&host.turns, call, soon()).await.unwrap();
    host.odgm.shutdown().await;
}
