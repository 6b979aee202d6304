//! Limits how many WebSockets of one caller handle a message of their client at a time.
//!
//! No rate limit covers pings, invalid messages and rejected requests, but each needs a reply. If thousands of
//! sockets replied at once, every call would wait behind them in the run queues of the runtime. So each message
//! first waits for a permit of its caller. Its socket reads nothing meanwhile, which slows the client down.
//!
//! A message keeps its permit only until other tasks have run. So a client that does not read delays no other socket.
//!
//! Connections without credit wait for the same permits before each HTTP/1.1 request or batch of HTTP/2 frames.

use std::sync::Arc;

use super::pacer::move_to_end_of_run_queue;
use super::queue_memory::{CallerAccount, MESSAGE_PERMITS_MAX};

/// A message takes a further permit for each multiple of this size, because it can consist of empty frames.
const PERMIT_BYTES: u64 = 4 * 1024;
/// Four batches of HTTP/2 frames pass at a time. They start up to 128 tasks, half of a worker's run queue in Tokio.
const FRAME_BATCH_PERMITS: u32 = MESSAGE_PERMITS_MAX / 4;

/// Lets the messages of one caller pass in batches, in the order of their arrival.
pub(crate) struct MessagePacer {
    /// `None` if messages pass at once.
    account: Option<Arc<CallerAccount>>,
}

impl MessagePacer {
    pub(super) fn new(account: Option<Arc<CallerAccount>>) -> Self {
        Self { account }
    }

    /// Waits until a socket may handle a message, for which it has read `read_bytes` from its connection.
    pub(crate) async fn wait(&self, read_bytes: u64) {
        let permits = u32::try_from(1 + read_bytes / PERMIT_BYTES).unwrap_or(u32::MAX);
        self.pass(permits.min(MESSAGE_PERMITS_MAX)).await;
    }

    /// Waits until an HTTP/2 connection may read a batch of frames.
    pub(crate) async fn wait_for_frames(&self) {
        self.pass(FRAME_BATCH_PERMITS).await;
    }

    /// Waits until an HTTP/1.1 connection may handle a request. It counts as a small message, because it starts no task.
    pub(crate) async fn wait_for_request(&self) {
        self.pass(1).await;
    }

    async fn pass(&self, permits: u32) {
        let Some(account) = &self.account else {
            return;
        };
        let _permits = account.messages.acquire_many(permits).await; // the semaphore is never closed
        move_to_end_of_run_queue().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::event_stream::hubs::queue_memory::QueueMemory;

    /// The number of sockets that get their permits before other tasks have run, with one message each.
    fn batch_size(read_bytes: u64) -> usize {
        let memory = QueueMemory::new(0);
        let pacer = |caller| MessagePacer::new(Some(memory.account(caller)));
        let sockets: Vec<_> = (0..100).map(|_| pacer("key:a")).collect();
        let mut waits: Vec<_> = sockets
            .iter()
            .map(|socket| Box::pin(socket.wait(read_bytes)))
            .collect();
        for wait in &mut waits {
            assert!(wait.as_mut().now_or_never().is_none());
        }
        let other = pacer("key:b");
        let mut other = Box::pin(other.wait(read_bytes));
        assert!(other.as_mut().now_or_never().is_none());
        assert!(other.now_or_never().is_some(), "another caller passes");
        let mut passed = 0;
        for wait in &mut waits {
            passed += usize::from(wait.as_mut().now_or_never().is_some());
        }
        passed
    }

    #[test]
    fn sockets_of_a_caller_share_one_batch() {
        let whole_batch = MESSAGE_PERMITS_MAX as usize;
        assert_eq!(batch_size(PERMIT_BYTES - 1), whole_batch);
        assert_eq!(batch_size(PERMIT_BYTES), whole_batch / 2);
        assert_eq!(batch_size(u64::MAX), 1);
    }
}
