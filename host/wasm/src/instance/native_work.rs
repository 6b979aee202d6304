//! Work that the host does for a call in machine code: primitives, and the conversion of large
//! values. The engine cannot interrupt it, so it runs in a thread of the pool. It counts for the
//! call's `cpu_ms` like the work of the guest.

use std::time::Duration;

use tokio::time::Instant;

use super::store_data::StoreData;

impl StoreData {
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
        self.memory
            .count_native(self.primitives.codec_bytes + bytes)?;
        let (output, time) = thread.run(work).await?;
        self.memory.count_native(self.primitives.codec_bytes)?;

        self.execution_time.add(time);
        self.execution_time.check(&self.call)?;
        Ok((output, time))
    }
}
