//! The guests' tasks that run on the leader of a group. They stop with its term and start again
//! from their beginning, so a leader that has the choice lets them finish before it hands over.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// How long a handover waits for tasks. New tasks wait as long, and the whole shutdown of a host
/// has 60 s in `packaging/`.
const FINISH_MAX: Duration = Duration::from_secs(20);
/// How long tasks defer a move that only balances the load. It is their default time limit.
const DEFERRAL_MAX: Duration = Duration::from_mins(15);

/// Counts the running tasks of one group on this host.
pub(crate) struct RunningTasks {
    running: TaskTracker,
    pauses: TaskTracker,
    deferred_since: Mutex<Option<Instant>>,
}

impl RunningTasks {
    pub(crate) fn new() -> Self {
        let running = TaskTracker::new();
        let pauses = TaskTracker::new();
        // A closed tracker still gives out tokens, and `wait` returns whenever none is left.
        running.close();
        pauses.close();
        Self {
            running,
            pauses,
            deferred_since: Mutex::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.running.len()
    }

    /// Waits until a task may start. It counts as running until the token is dropped.
    pub(crate) async fn admit(&self) -> TaskTrackerToken {
        self.pauses.wait().await;
        self.running.token()
    }

    /// Admits no task until the token is dropped.
    pub(crate) fn pause(&self) -> TaskTrackerToken {
        self.pauses.token()
    }

    /// Waits until no task runs, but no longer than [`FINISH_MAX`].
    pub(crate) async fn finish(&self) {
        if timeout(FINISH_MAX, self.running.wait()).await.is_err() {
            let tasks = self.count();
            tracing::warn!(tasks, "unfinished tasks will run again on the next leader");
        }
    }

    /// Whether a move that is due, but not urgent, should be tried again later. [`DEFERRAL_MAX`]
    /// counts from the first `true`.
    pub(crate) fn defer_move(&self) -> bool {
        let mut since = self.deferred_since.lock();
        let first = since.unwrap_or_else(Instant::now);
        *since = (self.count() > 0 && first.elapsed() < DEFERRAL_MAX).then_some(first);
        since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn handover_admits_no_task_and_waits_for_running_ones_up_to_the_limit() {
        let tasks = RunningTasks::new();
        let running = tasks.admit().await;
        let pause = tasks.pause();
        assert!(tasks.admit().now_or_never().is_none());
        assert!(timeout(FINISH_MAX / 2, tasks.finish()).await.is_err());
        assert!(timeout(FINISH_MAX * 2, tasks.finish()).await.is_ok());
        drop((running, pause));
        assert!(tasks.finish().now_or_never().is_some());
        assert!(tasks.admit().now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_defer_each_move_up_to_the_limit() {
        let tasks = RunningTasks::new();
        assert!(!tasks.defer_move());
        let _running = tasks.admit().await;
        for defers in [true, true, false, true] {
            assert_eq!(tasks.defer_move(), defers);
            tokio::time::advance(DEFERRAL_MAX / 2).await;
        }
    }
}
