//! Class `C` of another owner loses the stored outcome of a call before the calling turn runs again, as in a purge.

#![allow(clippy::unwrap_used)]

use std::collections::HashSet;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::MIB;
use oprc_types::wire::{Answer, Invoke, Invoked, Op, WithdrawnCall, WithdrawnState};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::foreign_waits::deploy_caller;
use super::test_host::{TestHost, soon};
use crate::requests::invoke::invoke;

/// The object `slow` does not answer its first call, and so forces a rerun. The object `paid` answers its first call.
struct Vendor {
    result_bytes: usize,
    loses_outcome: bool,
    called: Mutex<HashSet<String>>,
}

impl Vendor {
    fn answer(&self, object: &str) -> Result<Answer, Problem> {
        let is_first = self.called.lock().insert(object.to_owned());
        match (object, is_first) {
            ("slow", true) => Err(Problem::new(Code::CallTimeout, "no answer")),
            ("paid", false) if self.loses_outcome => {
                Err(Problem::new(Code::NotFound, "purged").with_execution(Execution::NotRun))
            }
            _ => Ok(Answer::Invoked(Invoked {
                payload: Some(vec![0; self.result_bytes].into()),
                ..Invoked::default()
            })),
        }
    }
}

impl OperationHandler for Vendor {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let answer = match op {
            Op::Invoke(call) => self.answer(&call.object.unwrap()),
            Op::WithdrawCall(call) if call.object == "paid" => {
                Ok(Answer::CallWithdrawn(WithdrawnCall {
                    state: WithdrawnState::Never as i32,
                    ..WithdrawnCall::default()
                }))
            }
            _ => Err(Problem::new(Code::CallTimeout, "no answer")),
        };
        ready(answer).boxed()
    }
}

/// The end of a turn that calls `paid` and `slow`. Its guest fails with `function-error` if it sees a call fail.
async fn rerun(result_bytes: usize, loses_outcome: bool) -> Result<(), Code> {
    let host = TestHost::new().await;
    let vendor = Vendor {
        result_bytes,
        loses_outcome,
        called: Mutex::default(),
    };
    host.mesh.serve(Arc::new(vendor)).await.unwrap();
    deploy_caller(&host, &[]).await;
    let call = Invoke {
        class: "A".into(),
        object: Some("o".into()),
        method: "call-all".into(),
        payload: "put paid,slow ".into(),
        invocation: "k".into(),
        keyed: true,
        revision: host.turns.locator.catalog().class("A").unwrap().revision,
        ..Invoke::default()
    };
    let first = invoke(&host.turns, call.clone(), soon()).await.unwrap_err();
    assert_eq!(first.kind(), Code::CallTimeout, "{first}");
    let result = invoke(&host.turns, call, soon()).await;
    host.odgm.shutdown().await;
    result.map(drop).map_err(|problem| problem.kind())
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_gets_the_answer_that_another_owner_has_lost() {
    assert_eq!(rerun(1_000, true).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_goes_on_only_if_a_large_answer_is_the_same() {
    assert_eq!(rerun(MIB, false).await, Ok(()));
    assert_eq!(rerun(MIB, true).await, Err(Code::NondeterministicRerun));
}
