//! Runs each delivery in its own task.
//!
//! A guest blocks its task during its first time slice, so deliveries do not share a task.

use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

/// The deliveries of one partition in one term. Dropping it aborts them.
pub(super) struct DeliveryTasks<T> {
    running: JoinSet<T>,
    /// An aborted task still ends its step. The host waits for this before it closes the storage.
    tracker: TaskTracker,
}

impl<T: Send + 'static> DeliveryTasks<T> {
    pub(super) fn new(tracker: TaskTracker) -> Self {
        Self {
            running: JoinSet::new(),
            tracker,
        }
    }

    pub(super) fn spawn(&mut self, delivery: impl Future<Output = T> + Send + 'static) {
        self.running.spawn(self.tracker.track_future(delivery));
    }

    /// Waits until a delivery ends. Returns `None` if none runs. Cancel safe.
    ///
    /// A delivery that panics has no result. So its message keeps its slot, and does not run again
    /// in this term.
    pub(super) async fn join_next(&mut self) -> Option<T> {
        loop {
            match self.running.join_next().await? {
                Ok(result) => return Some(result),
                Err(error) => tracing::error!(%error, "the delivery of a message broke off"),
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::pending;
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::task::block_in_place;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn long_step_delays_no_other_delivery_and_the_shutdown_waits_for_it() {
        let tracker = TaskTracker::new();
        let mut tasks = DeliveryTasks::new(tracker.clone());
        let storage = Arc::new(());
        let used_storage = storage.clone();
        let (begin, has_started) = oneshot::channel();
        let (end, ended) = mpsc::channel();
        tasks.spawn(async move {
            begin.send(()).unwrap();
            block_in_place(move || ended.recv_timeout(Duration::from_mins(1))).unwrap();
            pending::<()>().await;
            drop(used_storage);
            0
        });
        tasks.spawn(async move {
            has_started.await.unwrap();
            7
        });
        assert_eq!(tasks.join_next().await, Some(7));

        drop(tasks);
        tracker.close();
        assert_eq!(tracker.len(), 1);
        end.send(()).unwrap();
        tracker.wait().await;
        assert_eq!(Arc::strong_count(&storage), 1);
    }
}
