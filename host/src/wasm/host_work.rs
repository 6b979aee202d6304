//! Limits the processor time that the host spends on the turns and reads of a team, outside their guests.
//!
//! Triggers and indexes can turn a guest's microseconds into tens of milliseconds, also if the commit is then rejected. So the host
//! measures each poll of a turn, without the steps of its guest. Polls above [`SHORT_STEP`] use a budget of the team. While that is
//! exceeded, each poll is a [busy step](super::long_steps). Ordinary turns never wait here.
//!
//! All polls of a read count. Reads need no place, so the guests of other hosts can have thousands of them in the run queue.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::{Duration, Instant};

use futures::future::Either;
use oprc_types::access::Team;

use super::long_steps::{
    LongSteps, StepGate, is_measured, measured_scope, queued_scope, recent_thread_nanos,
    thread_step_time,
};
use super::step_budgets::{SHORT_STEP, StepBudgets};
use crate::fairness::{Shareholder, runtime_threads, thread_nanos};

/// The budgets of all teams for the work of a host.
pub(crate) struct HostWork {
    steps: Arc<LongSteps>,
    budgets: StepBudgets,
    /// The number of measured turns.
    #[cfg(test)]
    pub(crate) turns: parking_lot::Mutex<usize>,
}

impl HostWork {
    pub(super) fn new(steps: Arc<LongSteps>) -> Self {
        let budgets = StepBudgets::new(runtime_threads());
        Self {
            steps,
            budgets,
            #[cfg(test)]
            turns: 0.into(),
        }
    }

    /// Runs a `turn` for the team of its class. Without a team, it is not measured.
    pub(crate) fn run<F: Future>(
        &self,
        team: Option<Team>,
        turn: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        let Some(holder) = team.map(Shareholder::Team) else {
            return Either::Left(turn);
        };
        #[cfg(test)]
        {
            *self.turns.lock() += 1;
        }
        Either::Right(self.run_with_budget(holder, SHORT_STEP, turn))
    }

    /// Runs a request that reads a class of `holder`.
    pub(crate) fn read<F: Future>(
        &self,
        holder: Shareholder,
        read: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        self.run_with_budget(holder, Duration::ZERO, read)
    }

    /// Runs `work`, whose polls count if they take more than `free`.
    fn run_with_budget<F: Future>(
        &self,
        holder: Shareholder,
        free: Duration,
        mut work: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        let mut gate = StepGate::new(&self.steps, holder.clone());
        poll_fn(move |cx| {
            if !gate.is_waiting() && is_measured() {
                return work.as_mut().poll(cx); // it counts for the request or guest that polls it
            }
            let mut poll =
                |cx: &mut Context<'_>| self.measure(&holder, free, || work.as_mut().poll(cx));
            if !gate.is_waiting() && !self.budgets.is_exceeded(Instant::now(), || holder.clone()) {
                return poll(cx);
            }
            gate.poll(cx, true, |cx| {
                let _scope = queued_scope();
                poll(cx)
            })
        })
    }

    /// Runs `work`, and charges its processor time without that of the steps in it, if that is more than `free`.
    fn measure<T>(&self, holder: &Shareholder, free: Duration, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let (read_at, before) = recent_thread_nanos(start);
        let steps_before = thread_step_time();
        let _scope = measured_scope();
        let output = work();
        let steps = thread_step_time().saturating_sub(steps_before);
        let mut used = start.elapsed().saturating_sub(steps);
        if used > SHORT_STEP {
            // Other tasks may have run between the reading and the start.
            let all = Duration::from_nanos(thread_nanos().saturating_sub(before));
            used = all
                .saturating_sub(steps + (start - read_at))
                .max(SHORT_STEP);
        }
        if used > free {
            self.budgets.charge(holder, start, used);
        }
        output
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use oprc_types::catalog::ClassSettings;
    use tokio::time::timeout;

    use super::*;
    use crate::wasm::long_steps::tests::{spin, steps_without_refill};
    use crate::wasm::spare_threads;

    const BUDGET: Duration = Duration::from_millis(50);

    fn work_without_refill() -> HostWork {
        HostWork {
            steps: Arc::new(steps_without_refill()),
            budgets: StepBudgets::with_size(BUDGET, Duration::from_hours(1)),
            turns: 0.into(),
        }
    }

    #[tokio::test]
    async fn many_short_reads_use_up_the_budget() {
        let work = work_without_refill();
        let red = Shareholder::Team(ClassSettings::of_team("Red*").team().unwrap());
        let runs_at_once = || {
            let short = pin!(async { spin(SHORT_STEP / 2) });
            work.read(red.clone(), short).now_or_never().is_some()
        };
        assert!(runs_at_once());
        assert!(!(0..1_000).all(|_| runs_at_once()));
        // within the step of a guest, which is measured itself
        assert!(work.steps.run_at_once(&red, runs_at_once));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn permit_of_the_host_does_not_keep_a_large_guest_on_a_runtime_thread() {
        let work = work_without_refill();
        let red = ClassSettings::of_team("Red*").team();
        let holder = Shareholder::Team(red.unwrap());
        let guest = pin!(Some(async {
            spare_threads::move_turn().await;
            // the host's gate has not seen the request, and takes permits from now on
            work.budgets.charge(&holder, Instant::now(), 2 * BUDGET);
            tokio::task::yield_now().await;
            spare_threads::is_current()
        }));
        let turn = pin!(work.steps.run(guest, holder.clone()));
        let is_spare = timeout(Duration::from_mins(1), work.run(red, turn)).await;
        assert!(is_spare.unwrap());
    }

    #[tokio::test]
    async fn turns_wait_for_one_permit_after_much_work_outside_their_guests() {
        let work = work_without_refill();
        let [red, blue] = ["Red*", "Blue*"].map(|team| ClassSettings::of_team(team).team());
        let holder = Shareholder::Team(red.unwrap());
        let with_guest = async |time| {
            work.steps
                .run(pin!(Some(async { spin(time) })), holder.clone())
                .await;
        };
        let runs_at_once = |team| work.run(team, pin!(async {})).now_or_never().is_some();

        work.run(red, pin!(with_guest(2 * BUDGET))).await;
        work.run(red, pin!(async { std::thread::sleep(2 * BUDGET) }))
            .await;
        assert!(runs_at_once(red));
        work.run(red, pin!(async { spin(2 * BUDGET) })).await;
        assert_eq!([red, blue, None].map(runs_at_once), [false, true, true]);

        // The guest needs a permit too. There is only one, which never expires.
        let turn = pin!(with_guest(Duration::ZERO));
        timeout(Duration::from_mins(1), work.run(red, turn))
            .await
            .unwrap();
    }
}
