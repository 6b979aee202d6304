//! Work that the host does for a call in machine code: primitives, and the conversion of large
//! values. The engine cannot interrupt it, so it runs in a thread of the pool. It counts for the
//! call's `cpu_ms` like the work of the guest.

use std::time::Duration;

use oprc_types::error::Problem;
use oprc_types::limits::KIB;
use tokio::time::Instant;

use super::store_data::StoreData;

/// The conversion of a value of this size takes less than a time slice, and needs no other thread.
pub(crate) const INLINE_BYTES_MAX: usize = 128 * KIB;

impl StoreData {
    /// Counts `bytes` that the host occupies for the call, in place of those that it counted last.
    ///
    /// # Errors
    /// `overloaded` if the class has no memory for them.
    pub(crate) fn count_native(&mut self, bytes: usize) -> Result<(), Problem> {
        self.memory
            .count_native(self.primitives.codec_bytes + bytes)
    }

    /// Runs `work`, which occupies `bytes` of memory. Returns its output and its processor time.
    ///
    /// # Errors
    /// `cpu-limit` if it has used up the time of the call; `overloaded` if the class has no memory
    /// for it.
    pub(crate) async fn run_native<T: Send + 'static>(
        &mut self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> wasmtime::Result<(T, Duration)> {
        let since = *self.primitives.queued_since.insert(Instant::now());
        let thread = self.scheduler.blocking_thread(&self.call).await;
        self.primitives.queued_since = None;
        self.primitives.queued += since.elapsed();

        // Counted only now, so that a burst of logins waits instead of being refused.
        self.count_native(bytes)?;
        let (output, time) = thread.run(work).await?;
        self.count_native(0)?;

        self.execution_time.add(time);
        self.execution_time.check(&self.call)?;
        Ok((output, time))
    }
}
