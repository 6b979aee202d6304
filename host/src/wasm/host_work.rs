//! Limits the processor time that the host spends on the turns of a team, outside their guests.
//!
//! Triggers and indexes can turn a guest's microseconds into tens of milliseconds, also if the commit is then rejected. So the host
//! measures each poll of a turn, without the steps of its guest. Polls above [`SHORT_STEP`] use a budget of the team. While that is
//! exceeded, each poll is a [busy step](super::long_steps). Ordinary turns never wait here.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::{Duration, Instant};

use futures::future::Either;
use oprc_types::access::Team;

use super::long_steps::{LongSteps, QueuedStep, StepGate, recent_thread_nanos, thread_step_time};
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
        mut turn: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        let Some(holder) = team.map(Shareholder::Team) else {
            return Either::Left(turn);
        };
        #[cfg(test)]
        {
            *self.turns.lock() += 1;
        }
        let mut gate = StepGate::new(&self.steps, holder.clone());
        Either::Right(poll_fn(move |cx| {
            let mut poll = |cx: &mut Context<'_>| self.measure(&holder, || turn.as_mut().poll(cx));
            if !gate.is_waiting() && !self.budgets.is_exceeded(Instant::now(), || holder.clone()) {
                return poll(cx);
            }
            gate.poll(cx, true, |cx| {
                let _step = QueuedStep::enter();
                poll(cx)
            })
        }))
    }

    /// Runs `work`, and charges its processor time without that of the steps in it.
    fn measure<T>(&self, holder: &Shareholder, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let (read_at, before) = recent_thread_nanos(start);
        let steps_before = thread_step_time();
        let output = work();
        let steps = thread_step_time().saturating_sub(steps_before);
        if start.elapsed() > steps + SHORT_STEP {
            // Other tasks may have run between the reading and the start.
            let all = Duration::from_nanos(thread_nanos().saturating_sub(before));
            let used = all.saturating_sub(steps + (start - read_at));
            if used > SHORT_STEP {
                self.budgets.charge(holder, start, used);
            }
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

    const BUDGET: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn turns_wait_for_one_permit_after_much_work_outside_their_guests() {
        let work = HostWork {
            steps: Arc::new(steps_without_refill()),
            budgets: StepBudgets::with_size(BUDGET, Duration::from_hours(1)),
            turns: 0.into(),
        };
        let [red, blue] = ["Red*", "Blue*"].map(|team| ClassSettings::of_team(team).team());
        let holder = Shareholder::Team(red.unwrap());
        let with_guest = async |time| {
            work.steps
                .run(pin!(async { spin(time) }), holder.clone())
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
