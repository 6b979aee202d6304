//! A large answer arrives while the calling run of class `A` gets no step.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::OperationHandler;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::MIB;
use oprc_types::wire::{Answer, Invoke, Invoked, Op};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::silent_callees::deploy_caller;
use super::test_host::{TestHost, soon};
use crate::fairness::Shareholder;
use crate::requests::invoke::invoke;

const RESULT_BYTES: usize = 4 * MIB;
/// Another team may return this much. It is a multiple of the step in which answers count.
const ACCEPTED_BYTES: usize = MIB / 2;

/// Answers one call, when the test allows it.
#[derive(Default)]
struct SlowCallee {
    result: Mutex<Option<Bytes>>,
    called: CancellationToken,
    may_answer: CancellationToken,
}

impl OperationHandler for SlowCallee {
    fn handle(&self, _: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            self.called.cancel();
            self.may_answer.cancelled().await;
            let payload = self.result.lock().take();
            Ok(Answer::Invoked(Invoked {
                payload,
                ..Invoked::default()
            }))
        }
        .boxed()
    }
}

/// Runs a method of `A` until it has called a read-only method that will return `result`. The method then gets no further step.
async fn paused_caller(
    host: &TestHost,
    result: Bytes,
) -> (BoxFuture<'_, Result<Invoked, Problem>>, Arc<SlowCallee>) {
    let callee = Arc::new(SlowCallee::default());
    *callee.result.lock() = Some(result);
    host.mesh.serve(callee.clone()).await.unwrap();
    deploy_caller(host, &[]).await;
    let call = Invoke {
        class: "A".into(),
        object: Some("o".into()),
        method: "call-all".into(),
        payload: "value x ".into(),
        revision: host.turns.locator.catalog().class("A").unwrap().revision,
        ..Invoke::default()
    };
    let deadline = Instant::now() + Duration::from_mins(5);
    let mut run = invoke(&host.turns, call, deadline).boxed();
    let ended = callee.called.run_until_cancelled(&mut run).await;
    assert!(ended.is_none(), "{ended:?}");
    (run, callee)
}

async fn until(condition: impl Fn() -> bool) {
    let deadline = soon();
    while !condition() {
        assert!(Instant::now() < deadline, "the condition never held");
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answer_counts_until_its_caller_takes_it() {
    let host = TestHost::new().await;
    let (run, callee) = paused_caller(&host, vec![0; ACCEPTED_BYTES].into()).await;
    let in_use = || host.runtime.usage().memory_bytes;
    let before = in_use();
    callee.may_answer.cancel();
    until(|| in_use() >= before + ACCEPTED_BYTES).await;
    run.await.unwrap();
    until(|| in_use() == 0).await;
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn answer_beyond_the_share_is_dropped_and_ends_the_run() {
    let host = TestHost::new().await;
    let result = Bytes::from(vec![0; RESULT_BYTES]);
    let (run, callee) = paused_caller(&host, result.clone()).await;
    let class = ClassName::parse("A").unwrap();
    let holder = Shareholder::find(&host.turns.locator.catalog(), &class);
    let share: Vec<_> = std::iter::from_fn(|| host.runtime.take_mib(holder.clone())).collect();
    callee.may_answer.cancel();
    until(|| result.is_unique()).await;
    drop(share);
    // The guest fails with `function-error` if it sees a call fail.
    assert_eq!(run.await.unwrap_err().kind(), Code::Overloaded);
    host.odgm.shutdown().await;
}
