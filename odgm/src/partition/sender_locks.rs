//! Limits the deliveries that wait for a log.
//!
//! A delivery goes on after its sender has timed out. Without a limit, the retries of the senders
//! would arrive faster than a slow log commits them, and it would never recover.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::id::PartitionId;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// One lock for each partition that sends to a partition. The sender's batch holds it from its
/// arrival to its outcome.
#[derive(Default)]
pub(crate) struct SenderLocks(Mutex<HashMap<PartitionId, Arc<AsyncMutex<()>>>>);

impl SenderLocks {
    /// Waits until no other batch of this sender waits or is pending.
    pub(crate) async fn lock(&self, from_partition: PartitionId) -> OwnedMutexGuard<()> {
        self.of(from_partition).lock_owned().await
    }

    fn of(&self, from_partition: PartitionId) -> Arc<AsyncMutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|partition, lock| *partition == from_partition || Arc::strong_count(lock) > 1);
        locks.entry(from_partition).or_default().clone()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn lock_keeps_out_only_its_own_sender_and_is_forgotten() {
        let locks = SenderLocks::default();
        let lock = |from_partition| locks.lock(from_partition).now_or_never();
        let first = lock(PartitionId(1)).unwrap();
        assert!(lock(PartitionId(2)).is_some());
        assert!(lock(PartitionId(1)).is_none());
        drop(first);
        assert!(lock(PartitionId(1)).is_some());
        assert_eq!(locks.0.lock().len(), 1);
    }
}
