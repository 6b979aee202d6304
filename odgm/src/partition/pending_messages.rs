//! Limits the entries with messages that are pending in a log.
//!
//! Such entries do not pass the proposer, and an entry stays in the log after its caller has timed
//! out. Without limits, the retries of the callers would arrive faster than a slow log commits
//! them, and it would never recover. So an entry keeps what it gets here until it has an outcome.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::id::PartitionId;
use oprc_types::limits::MIB;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

/// Size of the pending batches of a log. A single entry may be larger.
const PENDING_BYTES_MAX: usize = 4 * MIB;
/// Their number. Each pair of partitions can have a batch, each batch is an entry, and a commit
/// waits for all entries before it. While a sender waits here, its next batch grows.
const PENDING_BATCHES_MAX: usize = 32;

/// The capacity for pending batches in one log. They get it in the order of their arrival.
pub(crate) struct MessageBudgets(Arc<Semaphore>);

/// One lock for each partition that sends to a partition. The sender's batch holds it from its
/// arrival to its outcome.
#[derive(Default)]
pub(crate) struct SenderLocks(Mutex<HashMap<PartitionId, Arc<AsyncMutex<()>>>>);

impl MessageBudgets {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(PENDING_BYTES_MAX)))
    }

    /// Waits until a delivered batch of this size may be proposed.
    pub(super) async fn admit_batch(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes_min = PENDING_BYTES_MAX / PENDING_BATCHES_MAX;
        let permits = bytes.clamp(bytes_min, PENDING_BYTES_MAX) as u32;
        self.0.clone().acquire_many_owned(permits).await.ok() // The semaphore is never closed.
    }
}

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
    fn full_budget_keeps_out_batches_and_a_single_one_may_exceed_it() {
        let budgets = MessageBudgets::new();
        let admit = |bytes| budgets.admit_batch(bytes).now_or_never().flatten();
        let fill = |bytes| std::iter::from_fn(|| admit(bytes)).collect::<Vec<_>>();
        let large = fill(PENDING_BYTES_MAX / 2);
        assert_eq!(large.len(), 2);
        assert!(admit(1).is_none());
        drop(large);
        assert_eq!(fill(PENDING_BYTES_MAX + 1).len(), 1);
        assert_eq!(fill(1).len(), PENDING_BATCHES_MAX);
    }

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
