//! Measures the processor time of a turn, and runs a turn until its deadline.
//!
//! The replay of a workflow repeats the work of many turns, so one limit for all of it would stop
//! a workflow that has never exceeded a limit. Such a run is divided into [`Section`]s instead.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use oprc_types::catalog::MethodKind;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::WORKFLOW_CPU_FACTOR;
use parking_lot::Mutex;
use tokio::task::coop::unconstrained;

use super::epoch_ticker::TICK;
use super::thread_nanos;
use crate::call::CallContext;

/// The maximum that the first poll counts. The ticker interrupts a running guest, and so ends its
/// poll, at the first or second tick. If more time passed, the thread was not running.
const FIRST_POLL_MAX: Duration = TICK.saturating_mul(2);
/// The value of `poll_start` during the first poll.
const FIRST_POLL: u64 = u64::MAX;

/// A part of a run with limits of its own: the replay of a workflow from one recorded wait to the
/// next, or the new work after the replay.
#[derive(Debug, Clone, Copy)]
struct Section {
    /// The processor time that the run had used before the section.
    earlier: Duration,
    /// The section has this multiple of the processor time of a turn.
    factor: u32,
    deadline: tokio::time::Instant,
}

/// The processor time of one turn: the time that its thread ran during the turn's polls.
///
/// Reading a thread's clock is a system call, and most turns end with their first poll. So the
/// first poll is measured by the wall clock, up to [`FIRST_POLL_MAX`], and only later polls by the
/// thread's clock.
///
/// The measured future and the interrupt callback share the value. Both run on the same thread, so
/// relaxed loads and stores are enough.
#[derive(Debug)]
pub(crate) struct ExecutionTime {
    start: Instant,
    /// Nanoseconds of the completed polls.
    completed: AtomicU64,
    /// The thread's clock at the start of the current poll, in nanoseconds; or [`FIRST_POLL`].
    poll_start: AtomicU64,
    /// Nanoseconds of the current poll in which nested calls ran.
    excluded: AtomicU64,
    /// The current poll ends with an interrupt, and not with a wait.
    is_interrupted: AtomicBool,
    /// `None` while the limits apply to the whole run.
    section: Mutex<Option<Section>>,
}

impl ExecutionTime {
    /// Starts the measurement of the first poll.
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
            completed: AtomicU64::new(0),
            poll_start: AtomicU64::new(FIRST_POLL),
            excluded: AtomicU64::new(0),
            is_interrupted: AtomicBool::new(false),
            section: Mutex::new(None),
        }
    }

    /// Returns the processor time so far, with the current poll. Call it from within a poll.
    pub(crate) fn used(&self) -> Duration {
        let own = |all: u64| all.saturating_sub(self.excluded.load(Ordering::Relaxed));
        let current = match self.poll_start.load(Ordering::Relaxed) {
            FIRST_POLL => own(nanos(self.start.elapsed())).min(nanos(FIRST_POLL_MAX)),
            start => own(thread_nanos().saturating_sub(start)),
        };
        Duration::from_nanos(self.completed.load(Ordering::Relaxed) + current)
    }

    /// Runs `work` without counting its time: a callee can run within a poll of its caller, and has
    /// its own limit.
    pub(crate) fn exclude<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let output = work();
        let elapsed = nanos(start.elapsed());
        self.excluded.fetch_add(elapsed, Ordering::Relaxed);
        output
    }

    /// Counts the time that another thread has worked for the turn.
    pub(crate) fn add(&self, time: Duration) {
        self.completed.fetch_add(nanos(time), Ordering::Relaxed);
    }

    /// Gives the run `factor` times the processor time of a turn from now on, and replaces the
    /// deadline of [`run_metered`]. Call it from within a poll.
    pub(crate) fn begin_section(&self, factor: u32, deadline: tokio::time::Instant) {
        *self.section.lock() = Some(Section {
            earlier: self.used(),
            factor,
            deadline,
        });
    }

    /// Returns the processor time that the current section may use, or else the whole run.
    pub(crate) fn limit(&self, call: &CallContext) -> Duration {
        call.cpu_time() * self.section().map_or(1, |section| section.factor)
    }

    /// Returns the part of [`Self::limit`] that is not used yet. Call it from within a poll.
    pub(crate) fn left(&self, call: &CallContext) -> Duration {
        let earlier = self.section().map_or(Duration::ZERO, |it| it.earlier);
        (earlier + self.limit(call)).saturating_sub(self.used())
    }

    fn section(&self) -> Option<Section> {
        *self.section.lock()
    }

    /// Checks the processor time so far. Call it from within a poll.
    ///
    /// # Errors
    /// `cpu-limit` if it exceeds `cpu_ms`.
    pub(crate) fn check(&self, call: &CallContext) -> Result<(), Problem> {
        self.check_ahead(Duration::ZERO, call)
    }

    /// As [`Self::check`], as if the turn had used `further` time.
    pub(crate) fn check_ahead(&self, further: Duration, call: &CallContext) -> Result<(), Problem> {
        let prefix = call.limit_prefix();
        let cpu_ms = call.limits.cpu_ms;
        let (earlier, factor) = self
            .section()
            .map_or((Duration::ZERO, 1), |it| (it.earlier, it.factor));
        if self.used() + further <= earlier + self.limit(call) {
            return Ok(());
        }
        let detail = if factor > 1 {
            let times = WORKFLOW_CPU_FACTOR * factor;
            format!("the replay exceeded {times} times cpu_ms = {cpu_ms} between two waits")
        } else if call.kind == MethodKind::Workflow {
            format!(
                "the workflow exceeded {WORKFLOW_CPU_FACTOR} times cpu_ms = {cpu_ms} in one turn"
            )
        } else {
            format!("the method exceeded its processor time of {prefix}cpu_ms = {cpu_ms}")
        };
        let hint = format!("raise {prefix}cpu_ms in the manifest, or do less in one call");
        Err(Problem::new(Code::CpuLimit, detail).hint(hint))
    }

    /// Notes that the guest is about to yield, although it could go on.
    pub(crate) fn mark_interrupted(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
    }

    /// Returns whether that has happened in the current poll.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::Relaxed)
    }

    /// Starts the measurement anew, for the first poll of another turn.
    pub(crate) fn restart(&self) {
        self.completed.store(0, Ordering::Relaxed);
        *self.section.lock() = None;
        self.resume();
    }

    /// Starts a poll other than the first one.
    fn resume(&self) {
        self.is_interrupted.store(false, Ordering::Relaxed);
        self.excluded.store(0, Ordering::Relaxed);
        self.poll_start.store(thread_nanos(), Ordering::Relaxed);
    }

    /// Ends a poll that another one will follow.
    fn pause(&self) {
        self.completed.store(nanos(self.used()), Ordering::Relaxed);
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Runs `future` and measures its time. Returns `None` if it is not ready by `deadline`, or by
/// the deadline of its current section. Only a future that needs a second poll pays for a timer.
pub(crate) async fn run_metered<F: Future>(
    mut future: Pin<&mut F>,
    execution_time: &ExecutionTime,
    deadline: tokio::time::Instant,
) -> Option<F::Output> {
    let mut timer = None;
    std::future::poll_fn(|cx| {
        if timer.is_some() {
            execution_time.resume();
        }
        match future.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => {
                execution_time.pause();
                let deadline = execution_time.section().map_or(deadline, |it| it.deadline);
                let timer =
                    timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
                if timer.deadline() != deadline {
                    timer.as_mut().reset(deadline);
                }
                // The guest may have used up the budget of the task. Within it, the timer would
                // then never be ready.
                pin!(unconstrained(timer.as_mut())).poll(cx).map(|()| None)
            }
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn time_of_a_callee_does_not_count() {
        let time = ExecutionTime::new();
        let callee = Duration::from_millis(20);
        time.resume();
        let end = thread_nanos() + nanos(callee);
        time.exclude(|| while thread_nanos() < end {});
        assert!(time.used() < callee);
    }

    fn far_deadline() -> tokio::time::Instant {
        tokio::time::Instant::now() + Duration::from_mins(10)
    }

    /// Keeps the processor busy until `done`. Yields at every tick, as an interrupted guest does.
    async fn spin_until(mut done: impl FnMut() -> bool) {
        let mut tick = Instant::now();
        while !done() {
            if tick.elapsed() >= TICK {
                tokio::task::yield_now().await;
                tick = Instant::now();
            }
        }
    }

    #[tokio::test]
    async fn only_running_time_is_counted() {
        let meter = ExecutionTime::new();
        let work = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let before = meter.used();
            spin_until(|| meter.used() >= Duration::from_millis(20)).await;
            before
        };
        let before = run_metered(pin!(work), &meter, far_deadline())
            .await
            .unwrap();
        assert!(
            before <= FIRST_POLL_MAX * 2,
            "waiting counted as {before:?}"
        );
        assert!(
            meter.used() >= Duration::from_millis(20),
            "{:?}",
            meter.used()
        );
    }

    /// A sleeping thread stands for a process that is stopped during a turn.
    #[tokio::test]
    async fn time_of_a_stopped_thread_is_not_counted() {
        for polls_before in [0, 3] {
            let meter = ExecutionTime::new();
            let work = async {
                for _ in 0..polls_before {
                    tokio::task::yield_now().await;
                }
                std::thread::sleep(Duration::from_millis(500));
                meter.used()
            };
            let used = run_metered(pin!(work), &meter, far_deadline())
                .await
                .unwrap();
            assert!(
                used < Duration::from_millis(100),
                "{used:?} after {polls_before} polls"
            );
        }
    }

    /// Another thread uses processor time during a poll of the turn, which only waits for that
    /// thread.
    #[tokio::test]
    async fn time_of_other_threads_is_not_counted() {
        const OTHER_TIME: Duration = Duration::from_millis(200);
        let other_turn = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()
                .unwrap();
            let meter = ExecutionTime::new();
            let work = spin_until(|| meter.used() >= OTHER_TIME);
            runtime
                .block_on(run_metered(pin!(work), &meter, far_deadline()))
                .unwrap();
        };
        let meter = ExecutionTime::new();
        let work = async {
            // Only polls after the first one are measured by the thread's clock.
            tokio::task::yield_now().await;
            std::thread::spawn(other_turn).join().unwrap();
            meter.used()
        };
        let used = run_metered(pin!(work), &meter, far_deadline())
            .await
            .unwrap();
        assert!(used < OTHER_TIME / 2, "{used:?}");
    }

    #[tokio::test]
    async fn future_that_uses_up_the_task_budget_ends_at_its_deadline() {
        let start = tokio::time::Instant::now();
        let work = async {
            while start.elapsed() < Duration::from_mins(1) {
                tokio::task::coop::consume_budget().await;
            }
        };
        let soon = start + Duration::from_millis(5);
        assert_eq!(
            run_metered(pin!(work), &ExecutionTime::new(), soon).await,
            None
        );
    }

    #[tokio::test]
    async fn each_section_has_its_own_processor_time() {
        let call = crate::tests::call("C", "m").unwrap();
        let turn = call.cpu_time();
        let time = ExecutionTime::new();
        for _ in 0..10 {
            time.begin_section(2, far_deadline());
            time.add(turn * 3 / 2);
            time.check(&call).unwrap();
        }
        // What earlier sections have left over is lost.
        time.begin_section(1, far_deadline());
        time.add(turn * 3 / 2);
        assert_eq!(time.check(&call).unwrap_err().kind(), Code::CpuLimit);
    }

    #[tokio::test]
    async fn deadline_of_a_section_replaces_that_of_the_run() {
        let time = ExecutionTime::new();
        let start = tokio::time::Instant::now();
        let mut has_outlasted_run = false;
        let work = async {
            time.begin_section(1, far_deadline());
            tokio::time::sleep(Duration::from_millis(20)).await;
            has_outlasted_run = true;
            time.begin_section(1, start);
            std::future::pending::<()>().await;
        };
        assert_eq!(run_metered(pin!(work), &time, start).await, None);
        assert!(has_outlasted_run);
    }

    #[tokio::test]
    async fn waiting_future_ends_at_its_deadline() {
        let soon = tokio::time::Instant::now() + Duration::from_millis(5);
        assert_eq!(
            run_metered(
                pin!(std::future::pending::<()>()),
                &ExecutionTime::new(),
                soon
            )
            .await,
            None
        );
    }
}
