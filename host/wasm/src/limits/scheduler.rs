//! Decides on which thread a guest runs.
//!
//! | state | where | until |
//! | --- | --- | --- |
//! | inline | the task of its request | it is interrupted after its first time slice: queued |
//! | queued | the [fair queue](crate::fair_queue) | it is released, or its deadline passes: computing |
//! | computing | the pool of low priority | it waits for something, or ends: inline |
//!
//! Most calls end inline, and pay only for a flag. A guest that waits does not count as computing,
//! so a nested call cannot wait behind its caller. The computing guests of all classes take
//! turns at each interrupt. So a class with many slow calls delays another class no more than one
//! with a few.
//!
//! A task of a class is in the pool from its start to its end, so that thousands of small polls do
//! not delay requests. It takes a permit for each poll. So the tasks of a class take turns,
//! whatever processor time they have used before.
//!
//! Machine code of the host, such as the hash of a password, cannot take turns. The guest waits
//! while it runs in a [`BlockingThread`] of the pool, which the operating system preempts.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::{MaybeDone, maybe_done, poll_immediate};
use oprc_pool::{ClassSemaphores, KeyedSemaphores};
use oprc_types::catalog::MethodKind;
use oprc_types::id::ClassName;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::task::{JoinError, JoinHandle, yield_now};
use tokio::time::{Instant, timeout_at};

use super::runtime_threads;
use crate::call::{CallContext, WORKFLOW_REPLAY_FACTOR};
use crate::fair_queue::{Call, FairQueue, Flow, Work, flow_key};

/// Computing guests of one class, for each thread of the pool. With more than one, a few long calls
/// do not block their class.
const GUESTS_PER_THREAD: usize = 2;

thread_local! {
    /// Why the last poll on this thread was pending. The engine returns the same `Pending` for an
    /// interrupt as for a wait.
    static IS_PREEMPTED: Cell<bool> = const { Cell::new(false) };
    /// How long the run that this thread polls has been queued.
    static QUEUED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Returns how long the guest on this thread has waited in the fair queue, in total.
pub(crate) fn queued_time() -> Duration {
    QUEUED.get()
}

/// Notes that the guest on this thread is about to yield, and has used up its first time slice.
pub(crate) fn mark_preempted() {
    IS_PREEMPTED.set(true);
}

/// The threads for guests that compute for long.
pub struct Scheduler {
    /// `None` in a simulation, and while the scheduler is dropped.
    threads: Option<Runtime>,
    pool: Handle,
    /// The guests of one class that compute at the same time.
    pub(crate) computing_max: usize,
    pub(crate) queue: FairQueue,
    tasks: ClassSemaphores,
    /// By class, and by whether the call is a recovery.
    blocking: KeyedSemaphores<(ClassName, bool)>,
}

/// The right of a class to occupy one thread with work that cannot be interrupted.
pub(crate) struct BlockingThread {
    pool: Handle,
    permit: Option<OwnedSemaphorePermit>,
}

impl BlockingThread {
    /// Returns the output of `work` and its processor time. If the future is dropped, the work
    /// keeps its permit until it ends.
    ///
    /// # Errors
    /// If `work` panics, or the host stops.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<(T, Duration), JoinError> {
        let Self { pool, permit } = self;
        let task = pool.spawn_blocking(move || {
            let _permit = permit;
            let start = oprc_system::thread_time();
            let output = work();
            (output, oprc_system::thread_time().saturating_sub(start))
        });
        task.await
    }
}

/// What the scheduler must know about a call.
pub struct ScheduledCall {
    class: ClassName,
    caller_key: u64,
    object_key: u64,
    is_recovery: bool,
    is_task: bool,
    deadline: Instant,
    /// How long the run may be queued whatever `deadline` is. The replay of a workflow moves its
    /// deadline by up to this time at each recorded wait.
    queued_min: Duration,
}

impl ScheduledCall {
    /// Describes a call that begins now.
    pub fn new(call: &CallContext) -> Self {
        Self {
            class: call.class.clone(),
            caller_key: flow_key(&call.caller),
            object_key: call.object_key,
            is_recovery: call.is_part_of_recovery(),
            is_task: call.kind == MethodKind::Task,
            deadline: call.deadline.min(Instant::now() + call.wall_time()),
            queued_min: if call.kind == MethodKind::Workflow {
                call.wall_time() * WORKFLOW_REPLAY_FACTOR
            } else {
                Duration::ZERO
            },
        }
    }
}

/// A run or its output.
type Run<F> = MaybeDone<Pin<Box<F>>>;

/// A run that a task of the pool polls.
struct PooledRun<F: Future> {
    run: Arc<Mutex<Run<F>>>,
    /// Returns the new [`queued_time`].
    task: JoinHandle<Duration>,
}

impl Scheduler {
    /// Starts as many threads as the current runtime has.
    pub(crate) fn start() -> std::io::Result<Self> {
        let count = runtime_threads();
        let computing_max = GUESTS_PER_THREAD * count;
        let start = || {
            Builder::new_multi_thread()
                .worker_threads(count)
                .thread_name("oprc-guest")
                .on_thread_start(lower_priority)
                // each poll takes a whole tick, so the threads look for new tasks and timers often
                .global_queue_interval(2)
                .event_interval(2)
                .enable_time()
                .build()
        };
        let threads = (!oprc_system::is_simulated()).then(start).transpose()?;
        Ok(Self {
            pool: threads
                .as_ref()
                .map_or_else(Handle::current, |own| own.handle().clone()),
            threads,
            computing_max,
            queue: FairQueue::new(count),
            tasks: ClassSemaphores::new(computing_max),
            blocking: KeyedSemaphores::new(count),
        })
    }

    /// Waits until the class of `call` occupies fewer blocking threads than the pool has workers.
    pub(crate) async fn blocking_thread(&self, call: &CallContext) -> BlockingThread {
        let key = (call.class.clone(), call.is_part_of_recovery());
        let permit = self.blocking.of(&key).acquire_owned().await.ok();
        BlockingThread {
            pool: self.pool.clone(),
            permit,
        }
    }

    /// Drives the `run` of a guest to its end. When the future is dropped, the run has been dropped
    /// too, wherever it was.
    pub async fn run<F>(&self, call: ScheduledCall, mut run: Pin<Box<F>>) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let mut queued = Duration::ZERO;
        loop {
            let inline = poll_fn(|cx| match poll_guest(&mut run, queued, cx) {
                Slice::Ended(output) => Poll::Ready(Some(output)),
                Slice::Preempted => Poll::Ready(None),
                Slice::Waiting => Poll::Pending,
            });
            let mut pooled = if call.is_task {
                self.keep_in_pool(&call, run)
            } else {
                if let Some(output) = inline.await {
                    return output;
                }
                self.move_to_pool(&call, queued, run)
            };
            match (&mut pooled.task).await.map_err(JoinError::try_into_panic) {
                Ok(total) => queued = total,
                Err(Ok(panic)) => resume_unwind(panic),
                Err(Err(_cancelled)) => {}
            }
            match pooled.take() {
                MaybeDone::Future(waiting) => run = waiting,
                MaybeDone::Done(output) => return output,
                MaybeDone::Gone => unreachable!("the run is taken only once"),
            }
        }
    }

    /// The flow in which a guest waits for the pool.
    fn flow_of(&self, call: &ScheduledCall) -> Flow {
        let place = Call {
            caller: call.caller_key,
            object: call.object_key,
            running_max: self.computing_max,
        };
        let work = if call.is_recovery {
            Work::Recover(place)
        } else {
            Work::Continue(place)
        };
        self.queue.flow(&call.class, work)
    }

    /// Starts a task that polls `run` until it waits or ends.
    fn move_to_pool<F>(
        &self,
        call: &ScheduledCall,
        mut queued: Duration,
        run: Pin<Box<F>>,
    ) -> PooledRun<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let flow = self.flow_of(call);
        let run = Arc::new(Mutex::new(maybe_done(run)));
        let shared = Arc::clone(&run);
        let requests = Handle::current();
        let compute = move |queued, cx: &mut Context<'_>| {
            // nested calls, timers and sockets of the guest belong to the runtime of its request
            let _context = requests.enter();
            let mut run = shared.lock();
            let is_cancelled = matches!(*run, MaybeDone::Gone);
            if is_cancelled || !matches!(poll_guest(&mut *run, queued, cx), Slice::Preempted) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        };
        let deadline = call.deadline.max(Instant::now() + call.queued_min);
        let task = self.pool.spawn(async move {
            let mut next_step = pin!(flow.step());
            let mut step = poll_immediate(&mut next_step).await;
            if step.is_none() {
                let since = Instant::now();
                // at its deadline the run leaves the queue, because it must be polled to end with
                // its timeout
                step = timeout_at(deadline, next_step).await.ok();
                queued += since.elapsed();
            }
            poll_fn(|cx| {
                let begun = Instant::now();
                let polled = compute(queued, cx);
                if let Some(step) = &mut step {
                    step.cost += begun.elapsed();
                }
                polled
            })
            .await;
            queued
        });
        PooledRun { run, task }
    }

    /// Polls `run` in the pool until it ends.
    fn keep_in_pool<F>(&self, call: &ScheduledCall, run: Pin<Box<F>>) -> PooledRun<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let semaphore = self.tasks.of(&call.class);
        let run = Arc::new(Mutex::new(maybe_done(run)));
        let shared = Arc::clone(&run);
        let requests = Handle::current();
        let wakeup = Arc::new(Wakeup::default());
        let waker = Waker::from(Arc::clone(&wakeup));
        let poll_to_end = move || {
            let _context = requests.enter();
            let mut run = shared.lock();
            let mut cx = Context::from_waker(&waker);
            matches!(*run, MaybeDone::Gone) || Pin::new(&mut *run).poll(&mut cx).is_ready()
        };
        let task = self.pool.spawn(async move {
            loop {
                let permit = semaphore.acquire().await;
                // The permit covers the wait for a thread. So a turn in the pool waits behind only
                // a few tasks of each class.
                yield_now().await;
                if poll_to_end() {
                    return Duration::ZERO;
                }
                drop(permit);
                wakeup.0.notified().await;
            }
        });
        PooledRun { run, task }
    }
}

/// The waker of a run that needs a permit before its next poll.
#[derive(Default)]
struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// How one poll of a run has ended.
enum Slice<T> {
    Ended(T),
    Preempted,
    Waiting,
}

fn poll_guest<F: Future + Unpin>(
    run: &mut F,
    queued: Duration,
    cx: &mut Context<'_>,
) -> Slice<F::Output> {
    IS_PREEMPTED.set(false);
    let outer = QUEUED.replace(queued);
    let polled = Pin::new(run).poll(cx);
    QUEUED.set(outer);
    // The run can be a nested call within the poll of its caller, which then waits and is not
    // preempted.
    let is_preempted = IS_PREEMPTED.replace(false);
    match polled {
        Poll::Ready(output) => Slice::Ended(output),
        Poll::Pending if is_preempted => Slice::Preempted,
        Poll::Pending => Slice::Waiting,
    }
}

/// Gives this thread half the weight of others. A much lower priority would starve guests beside
/// any other busy process.
fn lower_priority() {
    if let Err(error) = oprc_system::linux::lower_thread_priority(3) {
        tracing::warn!(%error, "cannot lower the priority of a thread for guests");
    }
}

impl<F: Future> PooledRun<F> {
    /// Takes the run from the pool. Blocks until its next interrupt if it is computing.
    fn take(&self) -> Run<F> {
        self.task.abort();
        std::mem::replace(&mut self.run.lock(), MaybeDone::Gone)
    }
}

/// The caller of a cancelled run unlocks its object next. The guest must have stopped by then, or
/// it could still call others.
impl<F: Future> Drop for PooledRun<F> {
    fn drop(&mut self) {
        drop(self.take());
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.take() {
            threads.shutdown_background(); // a plain drop would block, which Tokio forbids in a task
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::fair_queue::Step;
    use crate::limits::test_class;

    fn call(class: &str) -> ScheduledCall {
        ScheduledCall {
            class: test_class(class),
            caller_key: 0,
            object_key: 0,
            is_recovery: false,
            is_task: false,
            deadline: Instant::now() + Duration::from_hours(1),
            queued_min: Duration::ZERO,
        }
    }

    /// Lets as many guests of a class compute as may at a time.
    async fn occupy(scheduler: &Scheduler, class: &str) -> Vec<Step> {
        let flow = scheduler.flow_of(&call(class));
        let mut steps = Vec::new();
        for _ in 0..scheduler.computing_max {
            steps.push(flow.step().await);
        }
        steps
    }

    async fn interrupt() {
        mark_preempted();
        yield_now().await;
    }

    fn is_in_pool() -> bool {
        std::thread::current().name() == Some("oprc-guest")
    }

    #[tokio::test]
    async fn guest_is_in_the_pool_from_its_interrupt_until_it_waits() {
        let guest = Box::pin(async {
            assert!(!is_in_pool());
            interrupt().await;
            interrupt().await;
            assert!(is_in_pool());
            let callee = tokio::spawn(async { is_in_pool() });
            yield_now().await;
            assert!(!is_in_pool());
            assert!(!callee.await.unwrap());
        });
        Scheduler::start().unwrap().run(call("A"), guest).await;
    }

    #[tokio::test]
    async fn busy_class_delays_neither_other_classes_nor_recovery_nor_timeouts() {
        let scheduler = Scheduler::start().unwrap();
        let all = occupy(&scheduler, "A").await;
        let mut queued = Box::pin(scheduler.run(call("A"), Box::pin(interrupt())));
        let recovery = ScheduledCall {
            is_recovery: true,
            ..call("A")
        };
        let late = ScheduledCall {
            deadline: Instant::now(),
            ..call("A")
        };
        for other in [call("B"), recovery, late] {
            assert!(queued.as_mut().now_or_never().is_none());
            scheduler.run(other, Box::pin(interrupt())).await;
        }
        drop(all);
        queued.await;
    }

    #[tokio::test]
    async fn tasks_that_never_wait_block_neither_turns_nor_other_tasks() {
        let scheduler = Scheduler::start().unwrap();
        let task = || ScheduledCall {
            is_task: true,
            ..call("A")
        };
        let spin = || async {
            loop {
                interrupt().await;
            }
        };
        let count = 2 * GUESTS_PER_THREAD * runtime_threads();
        let mut busy: Vec<_> = (0..count)
            .map(|_| Box::pin(scheduler.run(task(), Box::pin(spin()))))
            .collect();
        assert!(busy.iter_mut().all(|run| run.now_or_never().is_none()));
        scheduler.run(call("A"), Box::pin(interrupt())).await;
        let waiting = Box::pin(async {
            interrupt().await;
            tokio::time::sleep(Duration::from_millis(1)).await;
            is_in_pool()
        });
        assert!(scheduler.run(task(), waiting).await);
    }

    #[tokio::test]
    async fn cancelled_guest_is_dropped_before_its_caller_goes_on() {
        let scheduler = Scheduler::start().unwrap();
        let (sender, mut receiver) = tokio::sync::watch::channel(());
        let guest = Box::pin(async move {
            interrupt().await;
            while sender.send(()).is_ok() {
                interrupt().await;
            }
        });
        let mut run = Box::pin(scheduler.run(call("A"), guest));
        assert!(run.as_mut().now_or_never().is_none());
        receiver.changed().await.unwrap();
        drop(run);
        assert!(receiver.has_changed().is_err());
    }

    #[tokio::test]
    async fn guest_knows_its_time_in_the_queue_also_after_a_wait() {
        let scheduler = Scheduler::start().unwrap();
        let _all = occupy(&scheduler, "A").await;
        for (class, is_queued) in [("A", true), ("B", false)] {
            let guest = Box::pin(async {
                interrupt().await;
                yield_now().await;
                queued_time()
            });
            let call = ScheduledCall {
                deadline: Instant::now() + Duration::from_millis(20),
                ..call(class)
            };
            assert_eq!(scheduler.run(call, guest).await > Duration::ZERO, is_queued);
        }
    }
}
