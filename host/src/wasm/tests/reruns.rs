//! The rerun of a held turn is too slow only if it takes too long by itself.

use std::iter::from_fn;
use std::pin::pin;

use futures::FutureExt as _;
use oprc_types::error::Code;
use tokio::task::yield_now;

use super::{call_error, class, json, types};
use crate::fairness::{HostWait, Rerun, runtime_threads};
use crate::wasm::{CallContext, LoadedComponent};

fn rerun(method: &str, body: &str) -> CallContext {
    let mut call = json(method, body).rerun_if(true);
    call.limits.wall_ms = 100;
    call
}

/// On a busy machine, a run can wait too long for a processor.
async fn is_soon_too_slow(component: &LoadedComponent, call: CallContext) -> bool {
    for _ in 0..50 {
        let problem = super::run(component, call.clone()).await.unwrap_err();
        if problem.kind() == Code::WallLimit {
            return true;
        }
    }
    false
}

#[tokio::test]
async fn sleeping_and_computing_count() {
    let (_fixture, component) = types().await;
    for call in [rerun("sleep-for", "[60000]"), rerun("spin", "")] {
        assert!(Rerun::run(class("Bench"), is_soon_too_slow(&component, call)).await);
    }
}

#[tokio::test]
async fn waits_for_the_host_do_not_count() {
    let (_fixture, component) = types().await;
    let run = async {
        let _read = HostWait::begin();
        call_error(&component, rerun("sleep-for", "[60000]"), Code::CallTimeout).await;
    };
    Rerun::run(class("Bench"), run).await;
}

#[tokio::test]
async fn waits_for_step_permits_do_not_count() {
    let (_fixture, component) = types().await;
    let permits = &component.limits.long_steps.permits;
    // Each of these keeps its permit for the whole lease, so a round takes longer than the run.
    let request = |n| permits.request(&class(&format!("Other{n}")));
    let _requests: Vec<_> = (0..100 * runtime_threads()).map(request).collect();
    yield_now().await;
    let run = call_error(&component, rerun("spin", ""), Code::CallTimeout);
    let problem = Rerun::run(class("Bench"), run).await;
    assert!(problem.detail.contains("by itself"), "{problem}");
}

#[tokio::test]
async fn rerun_waits_for_a_place() {
    let (_fixture, component) = types().await;
    let places = &component.limits.places;
    let taken: Vec<_> = from_fn(|| places.take(&class("Bench")).ok()).collect();
    let call = json("increment", "[1]");
    call_error(&component, call.clone(), Code::Overloaded).await;
    let mut rerun = pin!(super::run(&component, call.rerun_if(true)));
    assert!(rerun.as_mut().now_or_never().is_none());
    drop(taken);
    rerun.await.unwrap();
}
