//! Converts large answers of hosts to JSON on threads that serve no calls.
//!
//! A request of a few bytes can ask for megabytes, and an escape has six bytes for one. On a worker of Tokio, this would delay
//! the requests of all callers. An answer no longer has a call slot while it waits here, so it counts for a share of memory.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread::available_parallelism;

use oprc_types::error::Execution;
use oprc_types::limits::{KIB, MIB};

use super::caller_share_pool::CallerPool;
use super::cpu_work_queue::BlockingQueue;
use crate::http::api_error::ApiError;

/// An answer up to this size is converted at once, which takes less than a millisecond.
const INLINE_BYTES_MAX: usize = 64 * KIB;
/// Answers that wait for a thread or use one can have this multiple of the response buffer, as unsent responses can ...
const RESPONSE_BUFFER_FACTOR: usize = 2;
/// ... but at least this size.
const WAITING_BYTES_MIN: usize = 256 * MIB;

/// Builds responses from the answers of hosts.
pub(crate) struct ResponseEncoder {
    queue: BlockingQueue,
    /// In KiB.
    memory: Arc<CallerPool>,
}

impl ResponseEncoder {
    /// An encoder for a gateway whose response buffer has `response_bytes_max`.
    ///
    /// A caller can use one thread for each core, so that large reads can still use an idle machine. As many remain for others.
    /// Otherwise each of their short conversions would wait for a long one.
    pub(crate) fn new(response_bytes_max: usize) -> Self {
        let cores = available_parallelism().map_or(1, NonZeroUsize::get);
        let waiting_bytes_max = response_bytes_max.saturating_mul(RESPONSE_BUFFER_FACTOR);
        Self {
            queue: BlockingQueue::with_share(2 * cores, cores),
            memory: CallerPool::new(waiting_bytes_max.max(WAITING_BYTES_MIN) / KIB),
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

    /// Converts `error` with `encode`. That of a function can have megabytes. If too many answers wait, it converts
    /// an `overloaded` with the id of the call instead.
    pub(crate) async fn run_for_error<T: Send + 'static>(
        &self,
        caller: &str,
        error: ApiError,
        encode: impl Fn(ApiError) -> T + Clone + Send + 'static,
    ) -> T {
        let error_bytes = error.problem().error.len() + error.problem().detail.len();
        if error_bytes <= INLINE_BYTES_MAX {
            return encode(error);
        }
        let invocation = error.invocation_id().map(str::to_owned);
        let on_thread = encode.clone();
        let work = move || Ok(on_thread(error));
        let encoded = self.run(caller, error_bytes, work).await;
        encoded.unwrap_or_else(|rejection| {
            // the function has run
            let rejection = rejection.execution(Execution::Unknown).on("send", "error");
            encode(match invocation {
                Some(id) => rejection.invocation(&id),
                None => rejection,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::RwLock;
    use std::thread;

    use futures::FutureExt as _;
    use oprc_types::error::{Code, Problem};

    use super::*;

    #[tokio::test]
    async fn only_large_answers_leave_the_worker() {
        let encoder = ResponseEncoder::new(0);
        let worker = thread::current().id();
        let thread_of = |bytes| encoder.run("a", bytes, || Ok(thread::current().id()));
        assert_eq!(thread_of(INLINE_BYTES_MAX).await.unwrap(), worker);
        assert_ne!(thread_of(INLINE_BYTES_MAX + 1).await.unwrap(), worker);
    }

    #[tokio::test]
    async fn answers_of_one_caller_leave_memory_for_others() {
        let encoder = ResponseEncoder::new(0);
        let run = |caller: &'static str, bytes| encoder.run(caller, bytes, || Ok(()));
        let share_bytes = WAITING_BYTES_MIN / 4 * 3;
        run("a", share_bytes).await.unwrap();
        let _waiting = encoder.memory.take("a", share_bytes / KIB).unwrap();
        let error = run("a", INLINE_BYTES_MAX + 1).await.unwrap_err();
        assert_eq!(error.problem().kind(), Code::Overloaded);
        run("a", INLINE_BYTES_MAX).await.unwrap();
        run("b", 16 * MIB).await.unwrap();
    }

    #[tokio::test]
    async fn large_error_leaves_the_worker_or_keeps_the_id_of_its_call() {
        let encoder = ResponseEncoder::new(0);
        let worker = thread::current().id();
        let run = |bytes: usize| {
            let problem = Problem {
                error: "x".repeat(bytes),
                ..Problem::new(Code::FunctionError, "")
            };
            let error = ApiError::from(problem).invocation("i");
            encoder.run_for_error("", error, |error| (thread::current().id(), error))
        };
        assert_eq!(run(INLINE_BYTES_MAX).await.0, worker);
        assert_ne!(run(INLINE_BYTES_MAX + 1).await.0, worker);
        let _waiting = encoder.memory.take("", WAITING_BYTES_MIN / KIB).unwrap();
        let (_, error) = run(INLINE_BYTES_MAX + 1).await;
        assert_eq!(error.problem().kind(), Code::Overloaded);
        assert_eq!(error.invocation_id(), Some("i"));
    }

    #[tokio::test]
    async fn memory_grows_with_the_response_buffer() {
        let encoder = ResponseEncoder::new(256 * MIB);
        let run = |bytes| encoder.run("", bytes, || Ok(()));
        run(512 * MIB).await.unwrap();
        run(512 * MIB + 1).await.unwrap_err();
    }

    #[test]
    fn long_conversions_of_one_caller_leave_threads_for_others() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let _context = runtime.enter();
        let encoder = ResponseEncoder::new(0);
        let gate = Arc::new(RwLock::new(()));
        let _closed = gate.write().unwrap();
        for _ in 0..=2 * available_parallelism().map_or(1, NonZeroUsize::get) {
            let gate = gate.clone();
            let long = encoder.run("a", INLINE_BYTES_MAX + 1, move || Ok(gate.read().is_ok()));
            assert!(long.now_or_never().is_none());
        }
        let short = encoder.run("b", INLINE_BYTES_MAX + 1, || Ok(()));
        let short = tokio::time::timeout(std::time::Duration::from_mins(1), short);
        runtime.block_on(short).unwrap().unwrap();
    }
}
