//! Tests of where and when steps run.

#![allow(clippy::unwrap_used)]
use std::future::poll_fn;
use std::pin::pin;
use std::sync::mpsc;

use futures::FutureExt as _;
use oprc_types::catalog::ClassSettings;
use tokio::time::timeout;

use super::*;
use crate::wasm::abandoned_values::TurnValues;

const BUDGET: Duration = Duration::from_millis(10);

/// Uses this much processor time.
pub(crate) fn spin(time: Duration) {
    let end = thread_nanos() + nanos(time);
    while thread_nanos() < end {
        std::hint::spin_loop();
    }
}

/// Has one permit. Neither its lease nor the refill of a budget matters during a test.
pub(in crate::wasm) fn steps_without_refill() -> LongSteps {
    LongSteps {
        permits: Arc::new(StepPermits::with_lease(1, Duration::from_hours(1))),
        budgets: StepBudgets::with_size(BUDGET, Duration::from_hours(1)),
        ..LongSteps::new()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn step_with_much_processor_time_moves_only_its_class() {
    let steps = LongSteps::new();
    let [slow, other] = ["A", "B"].map(Shareholder::class);
    let start = Instant::now();
    steps.run_at_once(&slow, || std::thread::sleep(2 * LONG_STEP));
    assert!(!steps.needs_spare_thread(&slow, start));
    steps.run_at_once(&slow, || spin(LONG_STEP + TICK));
    let during = start + LONG_STEP * PENALTY_FACTOR;
    assert!(steps.needs_spare_thread(&slow, during));
    assert!(!steps.needs_spare_thread(&other, during));
    assert!(!steps.needs_spare_thread(&slow, start + Duration::from_hours(1)));
}

#[tokio::test]
async fn many_short_turns_need_permits_from_their_first_step() {
    let steps = steps_without_refill();
    let [busy, other] = ["A", "B"].map(Shareholder::class);
    let taken = steps.permits.request(&other).await.unwrap();
    let runs_at_once = |holder: &Shareholder| {
        let work = pin!(Some(async { spin(FIRST_SLICE / 2) }));
        steps.run(work, holder.clone()).now_or_never().is_some()
    };
    assert!(runs_at_once(&busy));
    assert!((0..1_000).any(|_| !runs_at_once(&busy)));
    assert!(runs_at_once(&other));
    drop(taken);
    let work = pin!(Some(async {}));
    let queued = timeout(Duration::from_mins(1), steps.run(work, busy.clone())).await;
    queued.expect("the turn gets the permit");
}

#[test]
fn budget_counts_only_the_processor_time_of_immediate_steps() {
    let steps = steps_without_refill();
    let holder = Shareholder::class("A");
    let is_exceeded = || steps.budgets.is_exceeded(Instant::now(), || holder.clone());
    let mut total = Duration::ZERO;
    let work = || spin(2 * BUDGET);
    steps.measure(&holder, StepKind::Queued, Instant::now(), &mut total, work);
    steps.run_at_once(&holder, || std::thread::sleep(2 * BUDGET));
    assert!(!is_exceeded());
    steps.run_at_once(&holder, work);
    assert!(is_exceeded());
}

#[test]
fn short_steps_use_up_the_budget_of_a_team() {
    let steps = steps_without_refill();
    let holder = Shareholder::Team(ClassSettings::of_team("Red*").team().unwrap());
    for _ in 0..200 {
        steps.run_at_once(&holder, || spin(BUDGET / 100));
    }
    assert!(steps.budgets.is_exceeded(Instant::now(), || holder));
}

#[tokio::test]
async fn busy_turn_needs_a_permit_only_for_its_steps() {
    let steps = steps_without_refill();
    let holder = Shareholder::class("A");
    let permit = || timeout(Duration::from_mins(1), steps.permits.request(&holder));
    let taken = permit().await.unwrap();
    assert!(
        steps
            .run(pin!(Some(async {})), holder.clone())
            .now_or_never()
            .is_some()
    );

    let done = Cell::new(0);
    let work = pin!(Some(poll_fn(|_| {
        done.set(done.get() + 1);
        std::thread::sleep(FIRST_SLICE);
        Poll::<()>::Pending
    })));
    let mut run = pin!(steps.run(work, holder.clone()));
    for _ in 0..3 {
        assert!(run.as_mut().now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    assert_eq!(done.get(), 1, "the second step waits");
    drop(taken);
    while done.get() < 2 {
        tokio::task::yield_now().await;
        assert!(run.as_mut().now_or_never().is_none());
    }
    permit()
        .await
        .expect("a turn that waits has no permit")
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn paused_turn_keeps_no_spare_thread_from_its_class() {
    let steps = LongSteps {
        spare_threads: FairPool::new(2),
        ..LongSteps::new()
    };
    let holder = Shareholder::class("A");
    steps.add_penalty(holder.clone(), Duration::from_hours(1));
    let taken = steps.spare_threads.take(&holder).unwrap();
    let work = pin!(Some(async {}));
    let mut paused = pin!(steps.run(work, holder.clone()));
    assert!(paused.as_mut().now_or_never().is_none());
    drop(taken);
    let patience = Duration::from_mins(1);
    let other = timeout(patience, steps.run(pin!(Some(async {})), holder.clone())).await;
    other.expect("another turn gets the thread");
    let resumed = timeout(patience, paused).await;
    resumed.expect("the paused turn goes on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn other_tasks_run_during_a_step_on_a_spare_thread() {
    let turn = async {
        let threads = FairPool::new(2);
        let steps = LongSteps {
            spare_threads: threads.clone(),
            ..LongSteps::new()
        };
        let holder = Shareholder::class("A");
        steps.add_penalty(holder.clone(), Duration::from_hours(1));
        // blocks the only worker until another task has run
        let work = pin!(Some(async {
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_mins(1))
        }));
        let taken = threads.take(&holder).unwrap();
        let mut run = pin!(steps.run(work, holder.clone()));
        assert!(run.as_mut().now_or_never().is_none(), "it needs a thread");
        drop(taken);
        run.await.unwrap();
        assert_eq!(threads.usage().in_use, 0);
    };
    tokio::spawn(turn).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn teams_leave_one_runtime_thread_free() {
    let steps = LongSteps::new();
    let red = Shareholder::Team(ClassSettings::of_team("Red*").team().unwrap());
    let is_spare = async |holder: &Shareholder| {
        let step = pin!(Some(async { spare_threads::is_current() }));
        steps.run(step, holder.clone()).await
    };
    let _first = steps.team_threads.try_acquire().unwrap();
    assert!(!is_spare(&red).await);
    let second = steps.team_threads.try_acquire().unwrap();
    assert!(is_spare(&red).await);
    assert!(!is_spare(&Shareholder::class("A")).await);

    let _spare: Vec<_> = std::iter::from_fn(|| steps.spare_threads.take(&red).ok()).collect();
    let mut waiting = pin!(is_spare(&red));
    assert!(timeout(5 * TICK, &mut waiting).await.is_err());
    drop(second);
    assert!(!timeout(Duration::from_mins(1), waiting).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn values_of_unfinished_work_are_freed_on_another_thread() {
    struct Arguments(mpsc::Sender<Option<String>>);

    impl Drop for Arguments {
        fn drop(&mut self) {
            let thread = std::thread::current().name().map(str::to_owned);
            self.0.send(thread).unwrap();
        }
    }

    let (sender, dropped) = mpsc::channel();
    let (begun, has_begun) = oneshot::channel();
    let turn = tokio::spawn(async move {
        let steps = LongSteps::new();
        let work = pin!(Some(async {
            let _arguments = TurnValues(Some(Arguments(sender)));
            spin(FIRST_SLICE);
            begun.send(()).unwrap();
            std::future::pending::<()>().await;
        }));
        steps.run(work, Shareholder::class("A")).await;
    });
    has_begun.await.unwrap();
    turn.abort();
    turn.await.unwrap_err();
    assert_eq!(dropped.recv().unwrap().unwrap(), "oprc-free");
}
