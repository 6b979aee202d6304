//! Class `A` runs within the transaction of an atomic method, and its own call of `C` gets no
//! answer.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{Answer, Invoke, Op, Transaction};
use tokio::time::Instant;

use super::silent_callees::deploy_caller;
use super::test_host::{TestHost, soon};
use crate::executor::participant;

struct FailingHost(Problem);

impl OperationHandler for FailingHost {
    fn handle(&self, _: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        ready(Err(self.0.clone())).boxed()
    }
}

/// Returns whether the transaction must roll back after the call of `C` has failed in this way.
async fn must_roll_back(code: Code, execution: Execution) -> bool {
    let host = TestHost::new().await;
    let problem = Problem::new(code, "no answer").with_execution(execution);
    host.mesh
        .serve(Arc::new(FailingHost(problem)))
        .await
        .unwrap();
    deploy_caller(&host, &[]).await;
    let call = Invoke {
        class: "A".into(),
        method: "call-all".into(),
        payload: "put x ".into(),
        revision: host.turns.locator.catalog().class("A").unwrap().revision,
        ..Invoke::default()
    };
    let called = participant::call(&host.turns, Transaction::default(), &call, soon());
    let called = called.await.unwrap();
    host.odgm.shutdown().await;
    assert!(called.problem.is_some());
    called.must_roll_back
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_may_have_run_rolls_the_transaction_back() {
    assert!(must_roll_back(Code::Deadline, Execution::Unknown).await);
    assert!(must_roll_back(Code::Internal, Execution::Unspecified).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_call_lets_the_transaction_go_on() {
    assert!(!must_roll_back(Code::Suspended, Execution::NotRun).await);
    assert!(!must_roll_back(Code::Denied, Execution::Unspecified).await);
}
