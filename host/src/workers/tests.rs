//! The states of a run, on a paused clock. The mesh has no network, so no worker has a token.

#![allow(clippy::unwrap_used)]

use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use oprc_mesh::{ExternalFunction, Mesh, MeshConfig};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_wasm::{CallContext, CallOutput, ObjectAccess};
use serde_json::{Value, json};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, advance, sleep};

use super::dispatcher::{Dispatcher, loss};
use super::protocol::RunKey;
use super::queues::{Queues, Urgency};
use super::run::run_on_worker;

type Running = JoinHandle<Result<CallOutput, Problem>>;

struct NoObjects;

impl ObjectAccess for NoObjects {}

fn function(name: &str) -> ExternalFunction {
    ("C".parse().unwrap(), name.parse().unwrap())
}

async fn dispatcher() -> Dispatcher {
    Dispatcher::new(Mesh::open(MeshConfig::default()).await.unwrap(), NodeId(1))
}

/// Queues a call of `C.f`, which may run for 100 s.
async fn call(dispatcher: &Dispatcher) -> Running {
    let mut context = CallContext::blank("C", "f").unwrap();
    context.limits.wall_ms = 100_000;
    context.deadline = Instant::now() + Duration::from_mins(2);

    let dispatcher = dispatcher.clone();
    let run = async move { run_on_worker(&dispatcher, &context, &mut NoObjects).await };
    let running = tokio::spawn(run);
    yield_now().await;
    running
}

/// Returns whether the worker has got a run.
async fn take(dispatcher: &Dispatcher) -> bool {
    let key = RunKey {
        worker: "w".into(),
        run: "r".into(),
    };
    let reply = dispatcher.take(&key, &[function("f")].into()).await;
    reply.unwrap() != "{}"
}

async fn send(dispatcher: &Dispatcher, verb: &str, payload: Value) -> Result<(), Code> {
    let key = format!("oprc/runs/1/w/r/{verb}");
    let reply = dispatcher.answer(&key, payload.to_string().into()).await;
    reply.map(drop).map_err(|problem| problem.kind())
}

async fn failure(running: Running) -> (Code, Execution) {
    let problem = running.await.unwrap().unwrap_err();
    (problem.kind(), problem.execution())
}

#[test]
fn callers_go_first_and_then_the_oldest_run_that_the_worker_serves() {
    let mut queues = Queues::default();
    queues.push(function("unserved"), Urgency::Caller, 0);
    queues.push(function("g"), Urgency::Background, 2);
    queues.push(function("f"), Urgency::Background, 3);
    queues.push(function("g"), Urgency::Caller, 1);

    let served = [function("f"), function("g")].into();
    let order: Vec<_> = std::iter::from_fn(|| queues.pop(&served)).collect();
    assert_eq!(order, [1, 2, 3]);
    assert_eq!(queues.functions().count(), 1);
}

#[test]
fn token_keeps_a_silent_worker_for_longer() {
    assert!(loss(7, false).is_some());
    assert!(loss(120, true).is_none());
    assert!(loss(121, true).is_some());
}

#[tokio::test(start_paused = true)]
async fn call_that_has_failed_for_lack_of_a_worker_never_runs() {
    let dispatcher = dispatcher().await;
    let running = call(&dispatcher).await;
    assert_eq!(failure(running).await, (Code::NoWorker, Execution::NotRun));
    assert_eq!(dispatcher.waiting_runs(), 0);
    assert!(!take(&dispatcher).await);
}

#[tokio::test(start_paused = true)]
async fn repeated_take_gets_no_second_run() {
    let dispatcher = dispatcher().await;
    let _calls = [call(&dispatcher).await, call(&dispatcher).await];
    assert!(take(&dispatcher).await);
    assert!(take(&dispatcher).await);
    assert_eq!(dispatcher.waiting_runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn silent_worker_is_lost_and_its_result_refused() {
    let dispatcher = dispatcher().await;
    let running = call(&dispatcher).await;
    assert!(take(&dispatcher).await);
    assert_eq!(
        failure(running).await,
        (Code::WorkerLost, Execution::Unknown)
    );

    let end = json!({"seq": 1, "end": {"value": 1}});
    assert_eq!(send(&dispatcher, "report", end).await, Err(Code::NotFound));
    assert_eq!(dispatcher.leased_runs(), 0);
}

#[tokio::test(start_paused = true)]
async fn run_outlasts_a_pause_of_the_host_but_not_its_wall_limit() {
    let dispatcher = dispatcher().await;
    let running = call(&dispatcher).await;
    assert!(take(&dispatcher).await);
    advance(Duration::from_secs(70)).await;
    sleep(Duration::from_millis(1)).await;

    while send(&dispatcher, "heartbeat", Value::Null).await.is_ok() {
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(
        failure(running).await,
        (Code::WallLimit, Execution::Unknown)
    );
}

#[tokio::test(start_paused = true)]
async fn worker_of_an_unused_reservation_gets_the_next_run() {
    let dispatcher = dispatcher().await;
    let served = function("f");
    let mut reserved = pin!(dispatcher.reserve(&served, "task".into()));
    assert!(reserved.as_mut().now_or_never().is_none());
    let mut taken = pin!(take(&dispatcher));
    assert!(taken.as_mut().now_or_never().is_none());

    let reserved = reserved.await;
    let _running = call(&dispatcher).await;
    assert!(dispatcher.is_reserved(&served, "task".into()));
    drop(reserved);
    assert!(taken.await);
}

#[tokio::test(start_paused = true)]
async fn report_that_breaks_the_protocol_ends_the_run() {
    let dispatcher = dispatcher().await;
    for report in [
        json!({"seq": 0}),
        json!({"seq": 2}),
        json!({"seq": 1, "result": 1}),
        json!({"seq": 1, "output": [{"topic": "t", "payload": 1}]}),
        json!({"seq": 1, "call": {"class": "*", "method": "m"}}),
    ] {
        let running = call(&dispatcher).await;
        assert!(take(&dispatcher).await);
        assert_eq!(
            send(&dispatcher, "report", report).await,
            Err(Code::Invalid)
        );
        assert_eq!(failure(running).await.0, Code::Invalid);
    }
}
