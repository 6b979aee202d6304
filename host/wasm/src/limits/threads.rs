//! The number of threads of a host, and the processor time of one.

use std::num::NonZeroUsize;
use std::thread::available_parallelism;

use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Returns the number of runtime threads: one for each processor, unless `TOKIO_WORKER_THREADS` is set.
///
/// A container without a limit on processor time sees all processors of its machine, however little memory it has.
pub(crate) fn runtime_threads() -> usize {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            runtime.metrics().num_workers()
        }
        _ => available_parallelism().map_or(1, NonZeroUsize::get),
    }
}

/// The processor time of this thread since its start, in nanoseconds.
pub(crate) fn thread_nanos() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    // never negative, and no thread lives for 500 years
    time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn threads_are_those_of_the_runtime() {
        assert_eq!(runtime_threads(), 3);
    }
}
