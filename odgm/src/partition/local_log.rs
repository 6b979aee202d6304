//! A log on this host with its proposer. One or more partitions use it.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::batch_proposer::{Proposer, QUEUED_COMMITS_MAX, QueuedCommit};
use super::bytes_in_flight::BytesInFlight;
use crate::catalog::SharedCatalog;
use crate::messaging::pending_messages::MessageBudgets;
use crate::raft::Group;
use crate::storage::failure_latch::Poison;

/// A running log.
pub(crate) struct LocalLog {
    pub(crate) group: Arc<Group>,
    pub(crate) poison: Poison,
    pub(crate) commits: mpsc::Sender<QueuedCommit>,
    pub(super) in_flight: BytesInFlight,
    pub(crate) budgets: MessageBudgets,
    /// See [`Self::spawn`].
    tasks: TaskTracker,
    /// Has the limits of classes.
    pub(crate) catalog: Arc<SharedCatalog>,
    /// One permit for each entry that may be pending.
    entry_permits: Arc<Semaphore>,
    entries_max: u32,
    /// Stops the proposer and the tasks.
    stop: CancellationToken,
    /// Cancelled when the proposer has ended.
    finished: CancellationToken,
}

impl LocalLog {
    /// Creates the log of a running group. The caller must run the proposer until `stop`.
    pub(crate) fn new(
        group: Arc<Group>,
        entries_in_flight: usize,
        catalog: Arc<SharedCatalog>,
        stop: CancellationToken,
    ) -> (Self, Proposer) {
        let (commits, queue) = mpsc::channel(QUEUED_COMMITS_MAX);
        let entries_max = entries_in_flight.max(1) as u32;
        let entry_permits = Arc::new(Semaphore::new(entries_max as usize));
        let finished = CancellationToken::new();
        let poison = group.poison().clone();
        let proposer = Proposer::new(
            group.clone(),
            poison.clone(),
            queue,
            entry_permits.clone(),
            finished.clone(),
        );
        (
            Self {
                group,
                poison,
                commits,
                in_flight: BytesInFlight::default(),
                budgets: MessageBudgets::new(),
                tasks: TaskTracker::new(),
                catalog,
                entry_permits,
                entries_max,
                stop,
                finished,
            },
            proposer,
        )
    }

    pub(crate) fn group(&self) -> &Arc<Group> {
        &self.group
    }

    /// Runs work that must outlast its caller. The result is `None` if the log stops first.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        self.tasks
            .spawn(self.stop.clone().run_until_cancelled_owned(work))
    }

    /// Waits until no entry is pending. No further entry is proposed while the returned permit exists.
    pub(super) async fn pause(&self) -> Option<SemaphorePermit<'_>> {
        self.entry_permits.acquire_many(self.entries_max).await.ok() // The semaphore is never closed.
    }

    /// Accepts no further commits, waits for the outcome of the submitted ones, and stops the group.
    pub(super) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        self.finished.cancelled().await;
        self.group.shutdown().await;
        // The state machine ends after the group, and with it this channel. Until then it may write.
        let mut partitions = self.group.watch_partitions();
        while partitions.changed().await.is_ok() {}
    }
}
