#![allow(clippy::unwrap_used)]

use std::future::pending;
use std::pin::pin;

use futures::FutureExt as _;
use tokio::time::timeout;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn admit(calls: &RunningCalls, seconds: u32) -> Result<AwaitedCall, Handover> {
    calls.register_call(Instant::now() + SECOND * seconds, false)
}

async fn still_waits(future: impl Future) -> bool {
    timeout(SECOND, future).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn one_long_call_keeps_no_other_call_out() {
    let calls = RunningCalls::default();
    let long = admit(&calls, 30).ok().unwrap();
    let mut finish = pin!(calls.finish());
    for _ in 0..20 {
        assert!(still_waits(&mut finish).await);
        assert!(admit(&calls, 60).is_ok());
        assert!(calls.admit_task().now_or_never().is_some());
    }
    drop(long);
    let closed = timeout(SECOND, finish).await.unwrap();
    assert!(admit(&calls, 1).is_err());
    drop(closed);
    assert!(admit(&calls, 1).is_ok(), "an abandoned handover reopens");
}

#[tokio::test(start_paused = true)]
async fn overlapping_calls_close_the_group_to_calls_that_would_prolong_the_wait() {
    let calls = RunningCalls::default();
    let first = admit(&calls, 30).ok().unwrap();
    let mut finish = pin!(calls.finish());
    assert!(still_waits(&mut finish).await);
    let second = admit(&calls, 30).ok().unwrap();
    drop(first);
    assert!(still_waits(&mut finish).await);

    let short = admit(&calls, 10).ok().unwrap();
    let handover = admit(&calls, 30).err().unwrap();
    assert!(handover.refusal().is_handover());
    assert!(calls.admit_task().now_or_never().is_none());
    let run = pin!(pending::<()>());
    let mut unawaited = pin!(Handover::drive(Some(handover), run));
    assert!(still_waits(&mut unawaited).await);

    drop(second);
    assert!(still_waits(&mut finish).await, "the short call is awaited");
    drop(short);
    let _closed = timeout(SECOND, finish).await.unwrap();
    let refusal = unawaited
        .await
        .unwrap_err()
        .hold_back(Instant::now() + PHASE_MAX);
    assert!(refusal.now_or_never().unwrap().is_handover());
}

#[tokio::test(start_paused = true)]
async fn endless_task_is_awaited_for_one_phase() {
    let calls = RunningCalls::default();
    let _task = calls.admit_task().await;
    assert!(still_waits(calls.finish()).await, "an abandoned handover");
    tokio::time::advance(PHASE_MAX * 2).await;
    let mut finish = pin!(calls.finish());
    let almost = PHASE_MAX.checked_sub(SECOND).unwrap();
    assert!(timeout(almost, &mut finish).await.is_err());
    assert!(timeout(SECOND * 2, finish).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn stop_without_a_successor_admits_only_nested_calls_and_leaves_tasks() {
    let calls = RunningCalls::default();
    let _task = calls.admit_task().await;
    let running = admit(&calls, 30).ok().unwrap();
    let mut stop = pin!(calls.stop());
    assert!(admit(&calls, 1).is_err());
    assert!(calls.register_call(Instant::now() + SECOND, true).is_ok());
    assert!(still_waits(&mut stop).await);
    drop(running);
    assert!(!still_waits(stop).await);
    assert!(calls.admit_task().now_or_never().is_none());
}

#[tokio::test(start_paused = true)]
async fn unhealthy_leader_waits_only_for_tasks() {
    let calls = RunningCalls::default();
    let _stalled = admit(&calls, 30).ok().unwrap();
    let task = calls.admit_task().await;
    let mut finish = pin!(calls.finish_tasks());
    assert!(still_waits(&mut finish).await);
    drop(task);
    assert!(!still_waits(finish).await);
}

#[tokio::test(start_paused = true)]
async fn tasks_defer_each_move_up_to_the_limit() {
    let calls = RunningCalls::default();
    let _call = admit(&calls, 30).ok().unwrap();
    assert!(!calls.defer_move());
    let _task = calls.admit_task().await;
    for defers in [true, true, false, true] {
        assert_eq!(calls.defer_move(), defers);
        tokio::time::advance(DEFERRAL_MAX / 2).await;
    }
}
