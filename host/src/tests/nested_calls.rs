//! Chains of nested calls on a host that runs as many guests as it may, and their stored outcomes.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use oprc_mesh::OperationHandler;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::CALL_DEPTH;
use oprc_types::wire::{Answer, Invoke, Invoked, Op, WaitingCaller};
use tokio::time::Instant;

use super::test_host::{TestHost, soon};
use crate::executor::TurnExecutor;
use crate::requests::invoke::invoke;
use crate::tests::guest;

/// Serves only calls.
pub(super) struct CallHandler(pub(super) Arc<TurnExecutor>);

impl OperationHandler for CallHandler {
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            let Op::Invoke(call) = op else {
                return Err(Problem::new(Code::Internal, "no call"));
            };
            invoke(&self.0, call, deadline).await.map(Answer::Invoked)
        }
        .boxed()
    }
}

/// A host that runs at most `turns_max` guests at the same time, half of them of one class, nested
/// calls not counted.
async fn walkers(turns_max: u32) -> TestHost {
    let host = TestHost::with(&guest("guest_walker"), turns_max).await;
    host.mesh
        .serve(Arc::new(CallHandler(host.turns.clone())))
        .await
        .unwrap();
    host
}

/// Starts a chain of `steps` nested calls at the object `first`.
async fn walk(host: &TestHost, first: String, steps: u64) -> Result<Invoked, Problem> {
    let call = Invoke {
        class: "C".into(),
        object: Some(first.into()),
        method: "walk".into(),
        payload: format!("[{steps}]").into(),
        revision: host.revision,
        ..Invoke::default()
    };
    invoke(&host.turns, call, soon()).await
}

/// The length of the chain that a walk reports.
fn length(invoked: Result<Invoked, Problem>) -> u64 {
    let payload = invoked.unwrap().payload.unwrap();
    std::str::from_utf8(&payload).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn chain_completes_on_a_host_that_runs_one_guest() {
    let host = walkers(1).await;
    assert_eq!(
        length(walk(&host, "a".into(), CALL_DEPTH.default).await),
        CALL_DEPTH.default + 1
    );
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn competing_chains_all_complete() {
    let host = walkers(4).await;
    // Twice as many chains as the host admits, each with 17 runs. The others wait.
    let chain = async |n: u64| length(walk(&host, format!("{n}"), CALL_DEPTH.default).await);
    for length in join_all((0..4).map(chain)).await {
        assert_eq!(length, CALL_DEPTH.default + 1);
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_waits_for_a_slot_does_not_block_the_guest_that_has_it() {
    let host = walkers(1).await;
    walk(&host, "loaded".into(), 0).await.unwrap();

    // `a` takes the only slot and calls `ax`, whose own client has the turn by then.
    let (caller, waiting) = tokio::join!(
        biased;
        walk(&host, "a".into(), 1),
        walk(&host, "ax".into(), 0),
    );
    assert_eq!(length(caller), 2);
    if let Err(problem) = waiting {
        assert!(problem.detail.contains("quota of the slots"), "{problem}");
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_beyond_the_maximum_depth_is_not_made() {
    let host = walkers(8).await;
    assert_eq!(
        length(walk(&host, "a".into(), CALL_DEPTH.default + 1).await),
        0
    );
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_of_a_callee_is_stored_unless_a_task_has_called() {
    let component = r#"(component
        (core module $m (func (export "f") (result i32) unreachable))
        (core instance $i (instantiate $m))
        (func (export "crash") (result u32) (canon lift (core func $i "f"))))"#;
    let host = TestHost::with(&wat::parse_str(component).unwrap(), 8).await;
    for is_task in [false, true] {
        let caller = WaitingCaller {
            class: "C".into(),
            is_task,
            ..WaitingCaller::default()
        };
        let call = Invoke {
            class: "C".into(),
            object: Some("a".into()),
            method: "crash".into(),
            invocation: format!("nested {:032x}", u8::from(is_task)).into(),
            chain: vec![caller],
            revision: host.revision,
            ..Invoke::default()
        };
        invoke(&host.turns, call.clone(), soon()).await.unwrap_err();
        let again = invoke(&host.turns, call, soon()).await.unwrap_err();
        assert_eq!((again.kind(), again.replayed), (Code::Trap, !is_task));
    }
    host.odgm.shutdown().await;
}
