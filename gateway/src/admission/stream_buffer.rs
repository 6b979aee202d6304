//! The memory into which a WebSocket or a gRPC stream copies the messages of one direction.
//!
//! The libraries for both protocols never shrink this buffer. One large event for many streams would
//! otherwise occupy its size once for each of them, for as long as they are open.

use std::sync::Arc;

use super::caller_share_pool::{CallerPool, CallerShare, NoUnits};

/// This much of each buffer needs no share. Shares grow in steps of the same size.
const STEP_BYTES: usize = 16 * 1024;

/// Counts the buffer of one stream for its caller.
pub(crate) struct StreamBuffer {
    pool: Arc<CallerPool>,
    caller: Box<str>,
    capacity_bytes: usize,
    shares: Vec<CallerShare>,
}

impl StreamBuffer {
    /// An empty buffer. The units of `pool` are bytes.
    pub(crate) fn new(pool: &Arc<CallerPool>, caller: &str) -> Self {
        Self {
            pool: pool.clone(),
            caller: caller.into(),
            capacity_bytes: STEP_BYTES,
            shares: Vec::new(),
        }
    }

    /// Makes room for messages of this size, until the buffer is dropped.
    ///
    /// # Errors
    /// [`NoUnits`] if the buffer would have to grow beyond the caller's share.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), NoUnits> {
        if bytes > self.capacity_bytes {
            let growth = (bytes - self.capacity_bytes).next_multiple_of(STEP_BYTES);
            self.shares.push(self.pool.take(&self.caller, growth)?);
            self.capacity_bytes += growth;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_message_counts_until_the_stream_ends() {
        let pool = CallerPool::new(5 * STEP_BYTES);
        let mut large = StreamBuffer::new(&pool, "key:a");
        assert!(large.reserve(4 * STEP_BYTES).is_ok() && large.reserve(1).is_ok());
        assert_eq!(pool.in_use(), 3 * STEP_BYTES);
        let mut second = StreamBuffer::new(&pool, "key:a");
        assert!(second.reserve(STEP_BYTES).is_ok() && second.reserve(STEP_BYTES + 1).is_err());
        assert!(
            StreamBuffer::new(&pool, "key:b")
                .reserve(STEP_BYTES + 1)
                .is_ok()
        );
        drop(large);
        assert!(second.reserve(STEP_BYTES + 1).is_ok());
    }
}
