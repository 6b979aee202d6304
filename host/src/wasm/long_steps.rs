//! Keeps the long steps of guests away from the threads that serve other calls, Raft and the network.
//!
//! A step is one poll of a turn. An interrupt ends most steps within a tick, but not a large `memory.copy`, or the engine's copy
//! of a large value. So after a long step, all turns of the class or its team run on spare threads for [`PENALTY_FACTOR`] times as
//! long. The operating system can preempt those. [Large turns](super::large_turns) move there before their first long step.
//!
//! The host cannot foresee every long step. So the steps of all teams together leave one runtime thread free, and a further step
//! takes a spare thread.
//!
//! A turn is busy after its first 2 ms. Each further step on a runtime thread then needs one of the [`StepPermits`]. So do the
//! earlier steps, while the class or its team exceeds its budget in [`StepBudgets`].

use std::cell::Cell;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Sleep, sleep};

use super::abandoned_values::abandon;
use super::cpu_time_and_deadline::nanos;
use super::epoch_ticker::TICK;
use super::spare_threads;
use super::step_budgets::{SHORT_STEP, StepBudgets};
use super::thread_flag::FlagGuard;
use crate::fairness::{
    FairPool, Share, Shareholder, StepPermit, StepPermits, runtime_threads, thread_nanos,
};

/// The steps of a turn need permits once they have taken this long together.
const FIRST_SLICE: Duration = Duration::from_millis(2);
/// The processor time from which a step is long.
const LONG_STEP: Duration = TICK.saturating_mul(3);
/// Long steps of a class take about one part in this many of the time of a runtime thread.
const PENALTY_FACTOR: u32 = 20;
/// The longest wait of a step that has found no thread. A thousand turns can wait at once.
const RETRY_DELAY_MAX: Duration = TICK.saturating_mul(16);

thread_local! {
    /// When this thread last read its processor time, and the result.
    static LAST_READING: Cell<Option<(Instant, u64)>> = const { Cell::new(None) };
    /// See [`queued_scope`].
    static IS_IN_QUEUED_STEP: Cell<bool> = const { Cell::new(false) };
    /// See [`measured_scope`].
    static IS_MEASURED: Cell<bool> = const { Cell::new(false) };
    /// See [`thread_step_time`].
    static STEP_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// How a step got its thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StepKind {
    /// It has not waited, and counts for the budget of its class or team.
    Immediate,
    /// It has waited for a permit or a spare thread.
    Queued,
}

/// Measures the steps of all turns of a host, and decides where they run.
#[derive(Debug)]
pub(super) struct LongSteps {
    /// One class can have one for each runtime thread.
    pub(super) spare_threads: FairPool,
    /// One for each runtime thread.
    pub(super) permits: Arc<StepPermits>,
    /// The runtime threads that teams may occupy: all but one.
    team_threads: Semaphore,
    budgets: StepBudgets,
    created: Instant,
    /// Until when the steps of a class or team run on spare threads, in nanoseconds since `created`.
    penalty_ends: Mutex<HashMap<Shareholder, u64>>,
    /// The latest of them. After it, a step needs no lock.
    last_penalty_end: AtomicU64,
}

impl LongSteps {
    pub(super) fn new() -> Self {
        let threads = runtime_threads();
        Self {
            spare_threads: FairPool::new(2 * threads),
            permits: Arc::new(StepPermits::new(threads)),
            team_threads: Semaphore::new(threads - 1),
            budgets: StepBudgets::new(threads),
            created: Instant::now(),
            penalty_ends: Mutex::default(),
            last_penalty_end: AtomicU64::new(0),
        }
    }

    /// Runs the `work` of a turn. It has a permit or a spare thread only during a step, and never while it waits.
    pub(super) fn run<'s, 'w, F: Future>(
        &'s self,
        work: Pin<&'w mut Option<F>>,
        holder: Shareholder,
    ) -> Steps<'s, 'w, F> {
        let gate = StepGate::new(self, holder);
        Steps { gate, work }
    }

    /// Runs `work` of a turn that cannot wait. It counts like a step without a permit.
    pub(super) fn run_at_once<T>(&self, holder: &Shareholder, work: impl FnOnce() -> T) -> T {
        let mut used = Duration::ZERO;
        self.measure(holder, StepKind::Immediate, Instant::now(), &mut used, work)
    }

    /// Like [`Self::run_at_once`], but on a spare thread if the class or team can have one now.
    pub(super) fn run_long_at_once<T>(&self, holder: &Shareholder, work: impl FnOnce() -> T) -> T {
        let measured = || self.run_at_once(holder, work);
        if spare_threads::is_current() || !spare_threads::are_available() {
            return measured();
        }
        match self.spare_threads.take(holder) {
            Ok(_thread) => spare_threads::run(measured),
            Err(_) => measured(),
        }
    }

    fn needs_spare_thread(&self, holder: &Shareholder, now: Instant) -> bool {
        let now = nanos(now - self.created);
        if now >= self.last_penalty_end.load(Ordering::Relaxed) {
            return false;
        }
        let end = self.penalty_ends.lock().get(holder).copied();
        end.is_some_and(|end| now < end) && spare_threads::are_available()
    }

    /// Runs `step` on this thread, which becomes a spare one if teams would otherwise occupy all runtime threads. Returns `None`
    /// if the team cannot have a spare thread then.
    fn run_beside_free_thread<T>(
        &self,
        holder: &Shareholder,
        step: impl FnOnce() -> T,
    ) -> Option<T> {
        if holder.team().is_none() || spare_threads::is_current() {
            return Some(step());
        }
        let runtime_thread = self.team_threads.try_acquire();
        if runtime_thread.is_ok() || !spare_threads::are_available() {
            return Some(step());
        }
        let _spare_thread = self.spare_threads.take(holder).ok()?;
        Some(spare_threads::run(step))
    }

    fn add_penalty(&self, holder: Shareholder, step: Duration) {
        let now = nanos(self.created.elapsed());
        let end = now + nanos(step * PENALTY_FACTOR);
        let mut ends = self.penalty_ends.lock();
        ends.retain(|_, end| *end > now);
        let latest = ends.entry(holder).or_default();
        *latest = end.max(*latest);
        self.last_penalty_end.fetch_max(end, Ordering::Relaxed);
    }

    /// Runs a step that begins at `start`, and adds its duration to `total`. Charges the budget, and extends the penalty if it is long.
    fn measure<T>(
        &self,
        holder: &Shareholder,
        kind: StepKind,
        start: Instant,
        total: &mut Duration,
        step: impl FnOnce() -> T,
    ) -> T {
        let (read_at, before) = recent_thread_nanos(start);
        let _scope = measured_scope();
        let output = step();
        let duration = start.elapsed();
        *total += duration;
        // on a busy machine, the thread may not have run
        let used = if duration <= SHORT_STEP {
            duration // not worth a system call
        } else {
            Duration::from_nanos(thread_nanos().saturating_sub(before))
        };
        STEP_TIME.set(STEP_TIME.get() + used.min(duration));
        if kind == StepKind::Immediate {
            // other tasks may have run between the reading and the step
            let own = used.saturating_sub(start - read_at);
            let counted = own.max(duration.min(SHORT_STEP));
            self.budgets.charge(holder, start, counted);
        }
        if duration >= LONG_STEP && used >= LONG_STEP {
            self.add_penalty(holder.clone(), used);
        }
        output
    }
}

/// The future of [`LongSteps::run`]. Dropping it [abandons](super::abandoned_values) unfinished work.
pub(super) struct Steps<'s, 'w, F> {
    gate: StepGate<'s>,
    /// `None` after its end.
    work: Pin<&'w mut Option<F>>,
}

impl<F: Future> Future for Steps<'_, '_, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Self { gate, work } = self.get_mut();
        gate.poll(cx, false, |cx| {
            let Some(unfinished) = work.as_mut().as_pin_mut() else {
                return Poll::Pending;
            };
            let output = ready!(unfinished.poll(cx));
            work.set(None);
            Poll::Ready(output)
        })
    }
}

impl<F> Drop for Steps<'_, '_, F> {
    fn drop(&mut self) {
        // freeing values takes less time than creating them
        if self.work.is_some() && self.gate.used >= FIRST_SLICE && spare_threads::are_available() {
            abandon(|| self.work.set(None));
        }
    }
}

/// Decides when and where the steps of one future run.
pub(super) struct StepGate<'s> {
    steps: &'s LongSteps,
    holder: Shareholder,
    thread_request: Option<BoxFuture<'s, Share>>,
    permit_request: Option<oneshot::Receiver<StepPermit>>,
    retry: Option<Retry>,
    used: Duration,
    /// The future has asked for spare threads.
    is_large: bool,
}

/// The last step has found no thread. Either kind can become free, so it tries again after a delay instead of queueing.
struct Retry {
    timer: Pin<Box<Sleep>>,
    delay: Duration,
}

impl Retry {
    fn after(last: Option<Self>) -> Self {
        let delay = last.map_or(TICK, |last| RETRY_DELAY_MAX.min(2 * last.delay));
        Self {
            timer: Box::pin(sleep(delay)),
            delay,
        }
    }
}

impl<'s> StepGate<'s> {
    pub(super) fn new(steps: &'s LongSteps, holder: Shareholder) -> Self {
        Self {
            steps,
            holder,
            thread_request: None,
            permit_request: None,
            retry: None,
            used: Duration::ZERO,
            is_large: false,
        }
    }

    /// Whether the gate has a place in a queue or waits for a retry, which only [`Self::poll`] ends.
    pub(super) fn is_waiting(&self) -> bool {
        self.thread_request.is_some() || self.permit_request.is_some() || self.retry.is_some()
    }

    /// Runs `step` as soon as it may. With `is_busy`, it needs a permit or a spare thread in any case.
    pub(super) fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        is_busy: bool,
        step: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let (output, is_requested) =
            spare_threads::take_request(|| self.poll_step(cx, is_busy, step));
        self.is_large |= is_requested;
        if self.is_large && IS_IN_QUEUED_STEP.get() {
            spare_threads::request(); // the outer gate chooses the thread
        }
        output
    }

    fn poll_step<T>(
        &mut self,
        cx: &mut Context<'_>,
        is_busy: bool,
        step: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let Self {
            steps,
            holder,
            thread_request,
            permit_request,
            retry,
            used,
            is_large,
        } = self;
        let now = Instant::now();
        if IS_IN_QUEUED_STEP.get() {
            // An outer gate has waited. A second permit would expire during its next wait.
            (*thread_request, *permit_request, *retry) = (None, None, None);
            if *is_large && !spare_threads::is_current() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            return steps.measure(holder, StepKind::Queued, now, used, || step(cx));
        }
        if !*is_large && thread_request.is_none() && !steps.needs_spare_thread(holder, now) {
            if let Some(Retry { timer, .. }) = retry {
                ready!(timer.as_mut().poll(cx));
            }
            let owned = || holder.clone();
            let is_busy = is_busy || *used >= FIRST_SLICE || steps.budgets.is_exceeded(now, owned);
            let permit = ready!(
                steps
                    .permits
                    .poll_permit(cx, permit_request, is_busy, owned)
            );
            let kind = if permit.is_some() {
                StepKind::Queued
            } else {
                StepKind::Immediate
            };
            let measured = || steps.measure(holder, kind, now, used, || step(cx));
            let last_retry = retry.take();
            return steps
                .run_beside_free_thread(holder, measured)
                .unwrap_or_else(|| {
                    *retry = Some(Retry::after(last_retry));
                    cx.waker().wake_by_ref();
                    Poll::Pending
                });
        }
        (*permit_request, *retry) = (None, None);
        // a paused HTTP handler is not polled
        let wait = thread_request
            .get_or_insert_with(|| Box::pin(steps.spare_threads.wait_in_task(holder.clone())));
        let _thread = ready!(wait.as_mut().poll(cx));
        *thread_request = None;
        spare_threads::run(|| {
            steps.measure(holder, StepKind::Queued, Instant::now(), used, || step(cx))
        })
    }
}

/// Lets the gates of this thread run all steps. The thread must have a permit, or be a spare one.
pub(super) fn queued_scope() -> FlagGuard {
    FlagGuard::set(&IS_IN_QUEUED_STEP)
}

/// Notes that the time of this thread counts for a class or team.
pub(super) fn measured_scope() -> FlagGuard {
    FlagGuard::set(&IS_MEASURED)
}

/// Whether this thread is in a [`measured_scope`].
pub(super) fn is_measured() -> bool {
    IS_MEASURED.get()
}

/// The processor time of all measured steps of this thread.
pub(super) fn thread_step_time() -> Duration {
    STEP_TIME.get()
}

/// Returns a time at most one tick ago, and the processor time of this thread then. A reading is a system call, which small turns avoid.
pub(super) fn recent_thread_nanos(now: Instant) -> (Instant, u64) {
    match LAST_READING.get() {
        Some((read, used)) if now - read < TICK => (read, used),
        _ => {
            let used = thread_nanos();
            LAST_READING.set(Some((now, used)));
            (now, used)
        }
    }
}

#[cfg(test)]
#[path = "long_steps_tests.rs"]
pub(super) mod tests;
