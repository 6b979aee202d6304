//! Limits how many streams of one caller are ready to run at a time.
//!
//! Each stream parses, copies and sends its events itself. If an event woke thousands of streams at once, every
//! call would wait behind all of them in the run queues of the runtime. So the streams wait in a queue of their
//! caller instead. Its pacer wakes one batch of them, and then moves behind all tasks that are ready to run.
//!
//! Hubs compare events with the filters of a caller in the same way: one batch at a time, over all classes and
//! partitions.
//!
//! The pacer never waits for a stream or a timer. A client that does not read therefore delays no other stream,
//! and a caller can use all processors while no other task needs them.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::Poll;

use parking_lot::Mutex;
use tokio_util::task::TaskTracker;

/// A batch ends when its cost reaches this.
pub(super) const BATCH_COST_BYTES: usize = 256 * 1024;
/// The cost of a write besides its bytes. It limits a batch to 128 streams, half of a worker's run queue in Tokio.
pub(super) const WRITE_COST_BYTES: usize = 2 * 1024;

/// A stream that reads only what its pacer has released.
pub(super) trait PacedStream: Send + Sync {
    /// Lets the stream read its next chunks, and wakes it. Returns the cost of these chunks.
    fn release(&self) -> usize;
}

/// The streams of one caller that have data, in the order in which they got it.
#[derive(Default)]
pub(super) struct Pacer {
    state: Mutex<State>,
    /// Locked from the start of a batch of comparisons until other tasks have run.
    comparing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Weak<dyn PacedStream>>,
    has_task: bool,
}

impl Pacer {
    /// Releases `stream` once, after all that already wait. A task in `tasks` runs while streams wait.
    pub(super) fn enqueue(self: &Arc<Self>, stream: Weak<dyn PacedStream>, tasks: &TaskTracker) {
        let mut state = self.state.lock();
        state.waiting.push_back(stream);
        let had_task = std::mem::replace(&mut state.has_task, true);
        drop(state);
        if !had_task {
            tasks.spawn(self.clone().run());
        }
    }

    /// Runs a batch of comparisons after those that already wait, and then lets other tasks run.
    pub(super) async fn compare<T>(&self, batch: impl FnOnce() -> T) -> T {
        run_in_rotation(&self.comparing, batch).await
    }

    async fn run(self: Arc<Self>) {
        while !self.end_task_if_idle() {
            self.release_batch();
            move_to_end_of_run_queue().await;
        }
    }

    /// Returns whether no stream waits. The next one then starts a new task.
    fn end_task_if_idle(&self) -> bool {
        let mut state = self.state.lock();
        state.has_task = !state.waiting.is_empty();
        !state.has_task
    }

    fn release_batch(&self) {
        let mut cost_bytes = 0;
        while cost_bytes < BATCH_COST_BYTES {
            // unlocked during `release`, because a stream holds its own lock in `enqueue`
            let Some(stream) = self.state.lock().waiting.pop_front() else {
                return;
            };
            cost_bytes += stream.upgrade().map_or(0, |stream| stream.release());
        }
    }
}

/// Runs `batch` with `lock`, and keeps the lock until other tasks have run.
pub(super) async fn run_in_rotation<T>(
    lock: &tokio::sync::Mutex<()>,
    batch: impl FnOnce() -> T,
) -> T {
    let _running = lock.lock().await;
    let result = batch();
    move_to_end_of_run_queue().await;
    result
}

/// A task that wakes itself goes to the end of the run queue, behind the tasks that its batch has woken. After
/// `yield_now`, it could run again before they have.
pub(super) async fn move_to_end_of_run_queue() {
    let mut has_moved = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_moved, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
