//! Runs work that takes a millisecond or more on a limited number of threads, so that Tokio's workers stay free for calls.
//!
//! Callers take turns: the work of one caller waits behind its own work first. The queue has no limit of its own, so each user
//! holds a permit for its request.

use std::sync::Arc;

use oprc_allocator::spawn_blocking;
use oprc_types::error::{Code, Execution};
use tokio::sync::Semaphore;

use super::keyed_semaphores::KeyedSemaphores;
use crate::http::api_error::ApiError;

/// Work that waits for a thread.
pub(crate) struct BlockingQueue {
    threads: Arc<Semaphore>,
    /// For each caller with work, limits how much of it runs or competes for `threads`.
    callers: KeyedSemaphores,
}

impl BlockingQueue {
    pub(crate) fn new(threads_max: usize) -> Self {
        Self::with_share(threads_max, threads_max)
    }

    /// A queue in which one caller can use only `threads_per_caller` of the threads.
    pub(super) fn with_share(threads_max: usize, threads_per_caller: usize) -> Self {
        Self {
            threads: Arc::new(Semaphore::new(threads_max)),
            callers: KeyedSemaphores::new(threads_per_caller),
        }
    }

    /// Runs `work` for `caller`. If the future is dropped, work that has not started never runs.
    ///
    /// # Errors
    /// Those of `work`; `internal` if it panics.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        caller: &str,
        work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        // the semaphores are never closed
        let own = self.callers.get(caller).acquire_owned().await;
        let thread = self.threads.clone().acquire_owned().await;
        // the thread holds the permits, because it continues if the client leaves
        let result = spawn_blocking(move || {
            let _thread = thread;
            let _own = own;
            work()
        });
        result.await.map_err(|error| {
            let detail = format!("the gateway failed on this request: {error}");
            ApiError::new(Code::Internal, detail).execution(Execution::Unknown)
        })?
    }

    /// As [`Self::run`], but the members of `caller` also take turns among themselves.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub(crate) async fn run_for_member<T: Send + 'static>(
        &self,
        caller: &str,
        member: &str,
        work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let own = self.callers.get(&format!("{caller} {member}"));
        let _own = own.acquire_owned().await;
        self.run(caller, work).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::mpsc;

    use futures::FutureExt as _;
    use futures::future::try_join_all;
    use parking_lot::Mutex;

    use super::*;

    /// The runtime has one thread, so the test also shows that work does not block it.
    #[tokio::test]
    async fn callers_take_turns_and_abandoned_work_keeps_its_thread() {
        let queue = BlockingQueue::new(1);
        let (finish, finished) = mpsc::channel();
        let abandoned = queue.run("a", move || {
            finished.recv().unwrap();
            Ok(())
        });
        assert!(abandoned.now_or_never().is_none());
        assert_eq!(queue.threads.available_permits(), 0);
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut waiting = Box::pin(try_join_all(["a", "a", "b"].map(|caller| {
            let order = order.clone();
            queue.run(caller, move || {
                order.lock().push(caller);
                Ok(())
            })
        })));
        assert!(waiting.as_mut().now_or_never().is_none());
        finish.send(()).unwrap();
        waiting.await.unwrap();
        assert_eq!(*order.lock(), ["b", "a", "a"]);
    }

    #[tokio::test]
    async fn members_of_a_caller_take_turns() {
        let queue = BlockingQueue::new(1);
        let thread = queue.threads.acquire().await.unwrap();
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut waiting = Box::pin(try_join_all(["a", "a", "b"].map(|member| {
            let order = order.clone();
            queue.run_for_member("caller", member, move || {
                order.lock().push(member);
                Ok(())
            })
        })));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(thread);
        waiting.await.unwrap();
        assert_eq!(*order.lock(), ["a", "b", "a"]);
    }
}
