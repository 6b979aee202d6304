//! The log of a Raft group on this host, with its proposer. One or more partitions use it.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::batch_proposer::{Pacing, Proposer, Submission};
use super::bytes_in_flight::BytesInFlight;
use crate::catalog::SharedCatalog;
use crate::raft::Group;
use crate::storage::failure_latch::Poison;

/// Submissions in the queue. Further callers wait until there is space.
const QUEUED_MAX: usize = 4096;

/// A running log.
pub(crate) struct LocalLog {
    pub(crate) group: Arc<Group>,
    pub(crate) poison: Poison,
    pub(super) commits: mpsc::Sender<Submission>,
    pub(super) in_flight: BytesInFlight,
    /// The proposer, and those of [`Self::spawn`].
    tasks: TaskTracker,
    /// Has the limits of classes.
    pub(crate) catalog: Arc<SharedCatalog>,
    pub(super) pacing: Arc<Pacing>,
    /// Stops the proposer and the tasks.
    stop: CancellationToken,
}

impl LocalLog {
    /// Creates the log of a running group. The caller must run the returned proposer, which ends
    /// with the log.
    pub(crate) fn new(
        group: Arc<Group>,
        catalog: Arc<SharedCatalog>,
    ) -> (Self, impl Future<Output = ()>) {
        let (commits, queue) = mpsc::channel(QUEUED_MAX);
        let log = Self {
            poison: group.poison().clone(),
            group,
            commits,
            in_flight: BytesInFlight::default(),
            tasks: TaskTracker::new(),
            catalog,
            pacing: Arc::new(Pacing::new()),
            stop: CancellationToken::new(),
        };
        let proposer = Proposer {
            group: log.group.clone(),
            queue,
            pacing: log.pacing.clone(),
        };
        let proposing = log.tasks.track_future(proposer.run(log.stop.clone()));
        (log, proposing)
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

    /// Accepts no further commits, waits for the outcome of the submitted ones, and stops the
    /// group.
    pub(super) async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        self.group.shutdown().await;
        // The state machine ends after the group, and with it this channel. Until then it may
        // write.
        let mut partitions = self.group.watch_partitions();
        while partitions.changed().await.is_ok() {}
    }
}
