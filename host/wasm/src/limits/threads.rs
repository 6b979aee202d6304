//! The number of threads of a host, and the processor time of one.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Returns the number of runtime threads: one for each processor, unless `TOKIO_WORKER_THREADS` is
/// set.
///
/// A container without a limit on processor time sees all processors of its machine, however little
/// memory it has.
pub(crate) fn runtime_threads() -> usize {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            runtime.metrics().num_workers()
        }
        _ => oprc_system::processors(),
    }
}

/// The processor time of this thread since its start, in nanoseconds.
pub(crate) fn thread_nanos() -> u64 {
    oprc_system::thread_time().as_nanos() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn threads_are_those_of_the_runtime() {
        assert_eq!(runtime_threads(), 3);
    }
}
