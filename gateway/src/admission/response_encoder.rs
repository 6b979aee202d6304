//! Converts large answers of hosts to JSON on threads that serve no calls.
//!
//! A request of a few bytes can ask for megabytes, and an escape has six bytes for one. On a worker of Tokio, this would delay
//! the requests of all callers. An answer no longer has a call slot while it waits here, so it counts for a share of memory.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread::available_parallelism;

use oprc_types::limits::{KIB, MIB};

use super::caller_share_pool::CallerPool;
use super::cpu_work_queue::BlockingQueue;
use crate::http::api_error::ApiError;

/// An answer up to this size is converted at once, which takes less than a millisecond.
const INLINE_BYTES_MAX: usize = 64 * KIB;
/// Size of all answers that wait for a thread or use one.
const WAITING_BYTES_MAX: usize = 256 * MIB;

/// Builds responses from the answers of hosts.
pub(crate) struct ResponseEncoder {
    queue: BlockingQueue,
    /// In KiB.
    memory: Arc<CallerPool>,
}

impl ResponseEncoder {
    /// An encoder with one thread for each core, so that large reads can still use an idle machine.
    pub(crate) fn new() -> Self {
        Self {
            queue: BlockingQueue::new(available_parallelism().map_or(1, NonZeroUsize::get)),
            memory: CallerPool::new(WAITING_BYTES_MAX / KIB),
        }
    }

    /// Runs `encode`, which converts an answer of `answer_bytes` for `caller`.
    ///
    /// # Errors
    /// Those of `encode`. `overloaded` with the outcome `not-run` if too many answers wait: after a change, set another outcome.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        caller: &str,
        answer_bytes: usize,
        encode: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        if answer_bytes <= INLINE_BYTES_MAX {
            return encode();
        }
        let memory = self.memory.take(caller, answer_bytes.div_ceil(KIB));
        let memory = memory.map_err(|reached| reached.error("KiB of responses to encode"))?;
        // the thread holds the share, because it continues if the client leaves
        let work = move || {
            let _memory = memory;
            encode()
        };
        // boxed, so that the future of a small response stays small
        Box::pin(self.queue.run(caller, work)).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::thread;

    use oprc_types::error::Code;

    use super::*;

    #[tokio::test]
    async fn only_large_answers_leave_the_worker() {
        let encoder = ResponseEncoder::new();
        let worker = thread::current().id();
        let thread_of = |bytes| encoder.run("a", bytes, || Ok(thread::current().id()));
        assert_eq!(thread_of(INLINE_BYTES_MAX).await.unwrap(), worker);
        assert_ne!(thread_of(INLINE_BYTES_MAX + 1).await.unwrap(), worker);
    }

    #[tokio::test]
    async fn answers_of_one_caller_leave_memory_for_others() {
        let encoder = ResponseEncoder::new();
        let run = |caller: &'static str, bytes| encoder.run(caller, bytes, || Ok(()));
        let share_bytes = WAITING_BYTES_MAX / 4 * 3;
        run("a", share_bytes).await.unwrap();
        let _waiting = encoder.memory.take("a", share_bytes / KIB).unwrap();
        let error = run("a", INLINE_BYTES_MAX + 1).await.unwrap_err();
        assert_eq!(error.problem().kind(), Code::Overloaded);
        run("a", INLINE_BYTES_MAX).await.unwrap();
        run("b", 16 * MIB).await.unwrap();
    }
}
