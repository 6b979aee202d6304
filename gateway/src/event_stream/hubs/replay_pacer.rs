//! Limits the processor time that the replays of one caller take from other tasks.
//!
//! A replay whose filter matches nothing sends nothing, so its client never slows it down. Without a limit, each
//! replay would decode and compare a whole log while other calls wait. So the replays of a caller read few pages at
//! a time, encode one at a time, and let other tasks run after each.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;

use super::pacer::run_in_rotation;

/// Reads of one caller within their [`READ_LEASE`]. The responses to other calls wait while the mesh decodes these.
const LEASED_READS_MAX: usize = 2;
/// After this time, a read lets the next one begin. Otherwise a partition without a leader would stop the replays
/// of all other partitions.
const READ_LEASE: Duration = Duration::from_millis(20);

/// Runs the pages of one caller's replays in the order of their arrival.
pub(crate) struct ReplayPacer {
    leased_reads: Semaphore,
    /// Separate from the lock for the comparisons of hubs, so that live events do not wait behind pages.
    encoding: Mutex<()>,
}

impl ReplayPacer {
    pub(super) fn new() -> Self {
        Self {
            leased_reads: Semaphore::new(LEASED_READS_MAX),
            encoding: Mutex::new(()),
        }
    }

    /// Runs the read of a page after those that already wait.
    pub(crate) async fn read<T>(&self, read: impl Future<Output = T>) -> T {
        let mut read = pin!(read);
        let lease = self.leased_reads.acquire().await; // the semaphore is never closed
        if let Ok(result) = timeout(READ_LEASE, &mut read).await {
            return result;
        }
        drop(lease);
        read.await
    }

    /// Encodes a page after those that already wait, and then lets other tasks run.
    pub(crate) async fn encode<T>(&self, encode: impl FnOnce() -> T) -> T {
        run_in_rotation(&self.encoding, encode).await
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::future::join_all;
    use futures::poll;
    use tokio::sync::watch;

    use super::*;

    const PATIENCE: Duration = Duration::from_mins(1);

    #[tokio::test]
    async fn further_reads_begin_when_the_leases_of_slow_ones_end() {
        const READS: usize = 10;
        let pacer = ReplayPacer::new();
        let (count, mut begun) = watch::channel(0);
        let slow_read = |_| {
            pacer.read(async {
                count.send_modify(|count| *count += 1);
                pending::<()>().await;
            })
        };
        let mut reads = pin!(join_all((0..READS).map(slow_read)));
        assert!(poll!(&mut reads).is_pending());
        assert_eq!(*begun.borrow(), LEASED_READS_MAX);
        let all_begun = timeout(PATIENCE, begun.wait_for(|count| *count == READS));
        tokio::select! {
            _ = reads => unreachable!("the reads never end"),
            result = all_begun => assert!(result.is_ok()),
        }
    }
}
