//! Primitives stay within the limits of their call.

#![allow(clippy::unwrap_used)]

use std::sync::{Arc, mpsc};
use std::thread;

use futures::FutureExt as _;
use oprc_types::error::{Code, Problem};

use super::compute::Cost;
use crate::call::CallContext;
use crate::http::HttpClient;
use crate::imports::bindings::primitives::oprc::primitives::crypto::Host as _;
use crate::instance::StoreData;
use crate::limits::{ExecutionTime, Scheduler};
use crate::tests::{MapObject, call};

fn scheduler() -> Arc<Scheduler> {
    Arc::new(Scheduler::start().unwrap())
}

fn run_of(call: CallContext, scheduler: &Arc<Scheduler>) -> StoreData {
    let deadline = call.deadline;
    let object = Box::new(MapObject::default());
    let time = Arc::new(ExecutionTime::new());
    StoreData::new(
        &HttpClient::new(),
        scheduler,
        Arc::new(call),
        object,
        deadline,
        time,
    )
}

#[tokio::test]
async fn only_short_work_runs_on_the_thread_of_the_request() {
    let mut run = run_of(call("A", "m").unwrap(), &scheduler());
    for (cost, is_inline) in [
        (Cost::Linear(100), true),
        (Cost::Linear(1 << 20), false),
        (Cost::High(0), false),
    ] {
        let used = run.compute(cost, || Ok(thread::current().id())).await;
        assert_eq!(used.unwrap().unwrap() == thread::current().id(), is_inline);
    }
}

#[tokio::test]
async fn time_on_another_thread_counts_for_the_call() {
    let mut call = call("A", "m").unwrap();
    call.limits.cpu_ms = 100;
    let mut run = run_of(call, &scheduler());

    for _ in 0..1_000 {
        let derived = run.pbkdf2("sha256".into(), vec![1], vec![2], 10_000, 32);
        if let Err(error) = derived.await {
            assert_eq!(error.downcast::<Problem>().unwrap().kind(), Code::CpuLimit);
            return;
        }
    }
    panic!("ten million iterations were free");
}

#[tokio::test]
async fn scrypt_beyond_the_memory_of_the_call_names_the_limit() {
    let mut run = run_of(call("A", "m").unwrap(), &scheduler());
    let derived = run.scrypt(vec![1], vec![2], 1 << 19, 8, 1, 32).await;
    let message = derived.unwrap().unwrap_err().message;
    assert!(
        message.contains("512 MiB, more than memory_mib"),
        "{message}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn abandoned_work_delays_only_its_own_class() {
    let scheduler = scheduler();
    let [mut first, mut second, mut neighbour] =
        ["A", "A", "B"].map(|class| run_of(call(class, "m").unwrap(), &scheduler));
    let (release, released) = mpsc::channel::<()>();

    let abandoned = first.compute(Cost::High(0), move || Ok(released.recv()));
    assert!(abandoned.now_or_never().is_none());
    assert!(
        second
            .compute(Cost::High(0), || Ok(()))
            .now_or_never()
            .is_none()
    );
    assert!(second.primitives.queued_since.is_some());
    assert!(neighbour.compute(Cost::High(0), || Ok(())).await.is_ok());

    drop(release);
    assert!(second.compute(Cost::High(0), || Ok(())).await.is_ok());
}
