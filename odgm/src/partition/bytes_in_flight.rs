//! Limits the size of the commits that one class has in flight in a log.
//!
//! A log takes commits in order, so a commit waits for all that were submitted before it. With this
//! limit, the further commits of a busy class wait outside the queue, where those of other classes
//! pass them.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::id::ClassId;
use oprc_types::limits::{IN_FLIGHT_KIB_DEFAULT, KIB};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Commits up to this size need no permit. The limit on concurrent calls bounds their number.
pub(super) const SMALL_COMMIT_BYTES_MAX: usize = 4 * KIB;
/// Permits of each class. A commit takes them in proportion to the limit, so a deployment can
/// change the limit at any time.
const PERMITS: u64 = 1 << 20;

/// A semaphore for each class that has large commits in flight.
#[derive(Default)]
pub(super) struct BytesInFlight(Mutex<HashMap<ClassId, Arc<Semaphore>>>);

impl BytesInFlight {
    /// Waits until a commit fits into the limit of its class, in order of arrival. A commit above
    /// the limit waits until it is the only one. `limit_kib` is 0 for the default.
    pub(crate) async fn acquire(
        &self,
        class: ClassId,
        bytes: usize,
        limit_kib: u64,
    ) -> Option<OwnedSemaphorePermit> {
        let limit_kib = if limit_kib == 0 {
            IN_FLIGHT_KIB_DEFAULT
        } else {
            limit_kib
        };
        let permits = (bytes.div_ceil(KIB) as u64 * PERMITS / limit_kib).min(PERMITS);
        self.of(class).acquire_many_owned(permits as u32).await.ok() // The semaphore is never closed.
    }

    fn of(&self, class: ClassId) -> Arc<Semaphore> {
        let mut classes = self.0.lock();
        // Each permit and each waiting commit has a reference.
        classes.retain(|other, semaphore| *other == class || Arc::strong_count(semaphore) > 1);
        classes
            .entry(class)
            .or_insert_with(|| Arc::new(Semaphore::new(PERMITS as usize)))
            .clone()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn commit_past_the_limit_waits_only_for_its_own_class() {
        let in_flight = BytesInFlight::default();
        let acquire = |class, kib: usize| in_flight.acquire(class, kib * KIB, 64).now_or_never();
        let permits = [63, 1].map(|kib| acquire(ClassId(1), kib).unwrap());
        assert!(acquire(ClassId(1), 1).is_none() && acquire(ClassId(2), 64).is_some());
        drop(permits);
        assert!(
            acquire(ClassId(1), 65).is_some(),
            "a single commit may be larger"
        );
        assert_eq!(in_flight.0.lock().len(), 1);
    }
}
