//! The threads of Raft and the mesh. They run no guest code, so that no class can delay a heartbeat
//! and cause an election.

use std::future::{Future, poll_fn};

use tokio::runtime::{Builder, Handle, Runtime};

use crate::failure::{Result, during};

/// Where the tasks of the object store and of the mesh run. Dropping it ends its own threads.
pub(super) struct RaftThreads(Option<Runtime>);

impl RaftThreads {
    /// Starts as many threads as the current runtime has.
    pub(super) fn start() -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(Handle::current().metrics().num_workers())
            .thread_name("oprc-raft")
            .enable_all()
            .build()
            .map_err(during("starting threads"))?;
        Ok(Self(Some(runtime)))
    }

    /// Uses the threads of the requests, which saves each commit two switches of threads. For a
    /// host without peers: it can lose no election.
    pub(super) const fn of_requests() -> Self {
        Self(None)
    }

    /// Runs `work` here, and all tasks that it spawns on the threads.
    pub(super) fn enter<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        let mut work = Box::pin(work);
        poll_fn(move |cx| {
            let _context = self.0.as_ref().map(Runtime::enter);
            work.as_mut().poll(cx)
        })
    }
}

impl Drop for RaftThreads {
    fn drop(&mut self) {
        // waits for the threads, so that none of them uses a database while the process exits
        tokio::task::block_in_place(|| drop(self.0.take()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn only_tasks_that_are_spawned_within_run_on_the_threads() {
        let Ok(threads) = RaftThreads::start() else {
            panic!("the threads do not start")
        };
        let runs_there = async || {
            let task = tokio::spawn(async { std::thread::current().name() == Some("oprc-raft") });
            task.await.unwrap()
        };
        assert!(threads.enter(runs_there()).await);
        assert!(!runs_there().await);
    }
}
