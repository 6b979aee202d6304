//! Memory for the records of holds that other calls wait for: nested turns that run again, and prepared atomic methods.

use std::sync::Arc;

use oprc_types::limits::MIB;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::class_share_pool::{FairPool, Share};
use super::shareholder::Shareholder;
use super::shareholder_queues::ShareholderQueues;

/// Size of the loaded records of all classes. Half of it can be of one class or team.
const POOL_BYTES: usize = 256 * MIB;

/// Memory that classes share. Small records count too, because no places limit their number.
pub(crate) struct RecordMemory {
    pool: FairPool,
    /// Room for one further record of any size, which the waiting classes get in rotation. Otherwise other classes, or smaller
    /// records, could keep a large one out forever.
    spare: Arc<Mutex<()>>,
    queues: ShareholderQueues,
}

/// The memory of one record. Dropping it returns the memory.
#[expect(dead_code, reason = "the fields are guards")]
pub(crate) enum RecordShare {
    Pool(Share),
    Spare(OwnedMutexGuard<()>),
}

impl RecordMemory {
    pub(crate) fn new() -> Self {
        Self {
            pool: FairPool::new(POOL_BYTES),
            spare: Arc::default(),
            queues: ShareholderQueues::default(),
        }
    }

    /// Takes the memory for a record of this size. Returns `None` if the class has its share.
    pub(crate) fn try_take(&self, holder: &Shareholder, bytes: usize) -> Option<RecordShare> {
        let mut share = self.pool.share(holder.clone(), 0);
        share.grow(bytes).ok()?;
        Some(RecordShare::Pool(share))
    }

    /// Waits for the memory of a record. The waiting records of a class get it in the order of their arrival.
    pub(crate) async fn wait(&self, holder: &Shareholder, bytes: usize) -> RecordShare {
        let queue = self.queues.of(holder);
        let _first = queue.lock().await;
        tokio::select! {
            biased;
            share = self.pool.wait_for(holder, bytes) => RecordShare::Pool(share),
            spare = self.spare.clone().lock_owned() => RecordShare::Spare(spare),
        }
    }

    /// Takes all memory that a class can get.
    #[cfg(test)]
    pub(crate) async fn exhaust(&self, holder: &Shareholder) -> [RecordShare; 2] {
        let share = self.wait(holder, POOL_BYTES / 2).await;
        [share, self.wait(holder, POOL_BYTES).await]
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn records_beyond_their_share_get_the_spare_room_in_rotation() {
        let memory = RecordMemory::new();
        let [red, blue] = ["Red", "Blue"].map(Shareholder::class);
        let [_share, spare] = memory.exhaust(&red).await;
        assert!(memory.try_take(&red, 1).is_none());
        assert!(memory.try_take(&blue, POOL_BYTES / 4).is_some());

        let mut first_red = pin!(memory.wait(&red, 1));
        let mut second_red = pin!(memory.wait(&red, 1));
        let mut large_blue = pin!(memory.wait(&blue, POOL_BYTES / 2));
        for waiting in [&mut first_red, &mut second_red, &mut large_blue] {
            assert!(waiting.now_or_never().is_none());
        }
        drop(spare);
        drop(first_red.now_or_never().unwrap());
        assert!(second_red.as_mut().now_or_never().is_none());
        drop(large_blue.now_or_never().unwrap());
        assert!(second_red.now_or_never().is_some());
    }
}
