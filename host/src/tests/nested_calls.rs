//! Chains of nested calls on a host that runs as many guests as it may.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use oprc_mesh::OperationHandler;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{CALL_DEPTH, DECODED_ITEM_BYTES, MIB, WRITE_KEYS};
use oprc_types::wire::{Answer, FieldWrite, Invoke, Invoked, Op, WaitingCaller, WriteObject};
use tokio::time::{Instant, sleep};

use super::test_host::{TestHost, soon};
use crate::fairness::Shareholder;
use crate::requests::invoke::invoke;
use crate::requests::write_object::write_object;
use crate::turn::TurnExecutor;
use crate::turn::mailbox::QueuedCall;
use crate::wasm::tests::guest;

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

/// A host that runs at most `turns_max` guests at the same time, half of them of one class, nested calls not counted.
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
        object: Some(first),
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
    // Twice as many chains as the host admits, each with 17 runs. A chain that is rejected starts again; an admitted one
    // completes.
    let chain = async |n: u64| loop {
        match walk(&host, format!("{n}"), CALL_DEPTH.default).await {
            Err(problem) if problem.kind() == Code::Overloaded => {
                sleep(Duration::from_millis(50)).await;
            }
            invoked => break length(invoked),
        }
    };
    for length in join_all((0..4).map(chain)).await {
        assert_eq!(length, CALL_DEPTH.default + 1);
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
async fn waiting_nested_calls_use_the_memory_share_of_their_caller() {
    let host = TestHost::new().await;
    let class = host.turns.locator.catalog().class("C").unwrap().id;
    let object = ObjectId::parse("busy").unwrap();
    let mailboxes = &host.turns.mailboxes;
    let _turn = mailboxes
        .enter(class, &object, QueuedCall::default())
        .await
        .unwrap();
    let call = |caller: &str, depth, bytes| {
        let caller = WaitingCaller {
            class: caller.into(),
            ..WaitingCaller::default()
        };
        let call = Invoke {
            class: "C".into(),
            object: Some("busy".into()),
            method: "other".into(),
            payload: vec![0; bytes].into(),
            chain: vec![caller; depth],
            ..Invoke::default()
        };
        invoke(&host.turns, call, soon()).boxed()
    };
    let in_use = || host.runtime.usage().memory_bytes;
    let mut waiting = call("Red", 1, MIB);
    assert!((&mut waiting).now_or_never().is_none() && in_use() > MIB);
    drop(waiting);
    assert_eq!(in_use(), 0);

    let take = || host.runtime.take_mib(Shareholder::class("Red"));
    let _share: Vec<_> = std::iter::from_fn(take).collect();
    let rejected = call("Red", 1, MIB).now_or_never().unwrap().unwrap_err();
    assert_eq!(rejected.kind(), Code::Overloaded);
    for admitted in [
        call("Blue", 1, MIB),
        call("Red", 16, MIB),
        call("Red", 1, 9),
    ] {
        assert!(admitted.now_or_never().is_none());
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_requests_leave_half_of_the_memory_share_for_turns() {
    let host = TestHost::new().await;
    let class = ClassName::parse("C").unwrap();
    let write = WriteObject {
        invocation: "x".repeat(MIB),
        ..WriteObject::default()
    };
    let wait = || host.turns.write_memory(&class, &write).ok().flatten();
    let dropped: Vec<_> = std::iter::from_fn(wait).collect();
    let requests_max = dropped.len();
    drop(dropped);
    let waiting: Vec<_> = std::iter::from_fn(wait).collect();
    assert!(requests_max > 0 && waiting.len() == requests_max);
    let take = || host.runtime.take_mib(Shareholder::class("C"));
    let for_turns: Vec<_> = std::iter::from_fn(take).collect();
    assert!(for_turns.len() >= requests_max);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tiny_fields_count_for_memory_and_too_many_do_not_wait() {
    let host = TestHost::new().await;
    let class = ClassName::parse("C").unwrap();
    let deletions = |count: u64| {
        let deletion = |number: u64| FieldWrite {
            key: number.to_string(),
            value: None,
        };
        WriteObject {
            class: "C".into(),
            object: "o".into(),
            fields: (0..count).map(deletion).collect(),
            revision: host.revision,
            ..WriteObject::default()
        }
    };
    // its encoding has 7 kB
    let memory = host.turns.write_memory(&class, &deletions(1_000)).unwrap();
    assert!(host.runtime.usage().memory_bytes >= 1_000 * DECODED_ITEM_BYTES);
    drop(memory);

    // without memory, only the check before the queue can give `write-limit`
    let at_limit = deletions(WRITE_KEYS.default);
    let wait = || host.turns.write_memory(&class, &at_limit).ok().flatten();
    let _waiting: Vec<_> = std::iter::from_fn(wait).collect();
    for (excess, code) in [(0, Code::Overloaded), (1, Code::WriteLimit)] {
        let write = write_object(&host.turns, deletions(WRITE_KEYS.default + excess), soon());
        assert_eq!(Box::pin(write).await.unwrap_err().kind(), code);
    }
    host.odgm.shutdown().await;
}
