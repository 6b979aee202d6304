//! The components in the memory of a host, within a limit on their bytes and one on their number.
//!
//! Only this cache and the calls in progress refer to a component. A component without calls is idle. The cache evicts only idle
//! ones, so every component in memory counts for the class that loaded it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use oprc_types::id::{ClassName, Digest};
use parking_lot::{Mutex, RwLock};
use tokio::sync::OwnedMutexGuard;

use crate::limits::{ClassPool, LimitReached, PoolSize, PoolUsage, Reservation, runtime_threads};
use crate::runtime::component::LoadedComponent;

/// One class alone can use three quarters of the bytes; see [`PoolSize::factor`].
const SHARE_FACTOR: usize = 3;
/// With fewer threads for loads, one class would leave none for others.
const LOAD_THREADS_MIN: usize = 2;
/// A component that was unused for this time is stale. Otherwise inactive classes would keep their slots forever.
const STALE_AFTER: Duration = Duration::from_mins(5);

/// The loaded components.
pub(crate) struct LoadedComponents {
    entries: RwLock<HashMap<Digest, Entry>>,
    memory: ClassPool,
    /// Each component keeps a file open. There are more only while they have calls.
    components_max: usize,
    created: Instant,
    /// A lock for each component that is being loaded.
    loads: Mutex<HashMap<Digest, Arc<tokio::sync::Mutex<()>>>>,
    /// A slot for each thread that loads code from disk. The thread keeps it, because it goes on if the caller leaves.
    pub(crate) disk_loads: ClassPool,
    /// The same for code that was just compiled. A deleted file takes disk space until it is loaded, so it must not wait
    /// behind the other loads.
    pub(crate) new_loads: ClassPool,
}

struct Entry {
    component: Arc<LoadedComponent>,
    reservation: Reservation,
    /// [`LoadedComponents::now_ns`] at its last use.
    used_at: AtomicU64,
}

impl Entry {
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.component) == 1
    }
}

/// The order of eviction beyond the limit on the number of components. The lowest goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum EvictionRank {
    Stale,
    /// With the number of components of its class.
    Recent(Reverse<usize>),
}

impl EvictionRank {
    fn of(holder_components: usize, unused: Duration) -> Self {
        if unused > STALE_AFTER {
            Self::Stale
        } else {
            Self::Recent(Reverse(holder_components))
        }
    }
}

impl LoadedComponents {
    pub(crate) fn new(bytes_max: usize, components_max: usize) -> Self {
        let threads = runtime_threads().max(LOAD_THREADS_MIN);
        Self {
            entries: RwLock::default(),
            memory: ClassPool::with_size(PoolSize {
                shared: bytes_max,
                factor: SHARE_FACTOR,
            }),
            components_max,
            created: Instant::now(),
            loads: Mutex::default(),
            disk_loads: ClassPool::new(threads),
            new_loads: ClassPool::new(threads),
        }
    }

    /// Returns the bytes in use and their limit.
    pub(crate) fn usage(&self) -> PoolUsage {
        self.memory.usage()
    }

    /// Returns a component if it is loaded. It stays loaded until the caller drops it.
    pub(crate) fn get(&self, digest: &Digest) -> Option<Arc<LoadedComponent>> {
        let entries = self.entries.read();
        let entry = entries.get(digest)?;
        entry.used_at.store(self.now_ns(), Ordering::Relaxed);
        Some(Arc::clone(&entry.component))
    }

    /// Waits until no other task loads the component. Others wait until the guard is dropped.
    pub(crate) async fn begin_load(&self, digest: Digest) -> OwnedMutexGuard<()> {
        let lock = {
            let mut loads = self.loads.lock();
            loads.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(loads.entry(digest).or_default())
        };
        lock.lock_owned().await
    }

    /// Returns the empty reservation of a component that `class` loads.
    pub(crate) fn reservation(&self, class: &ClassName) -> Reservation {
        self.memory.reservation(class)
    }

    /// Adds `bytes` to a reservation, and evicts idle components to make room.
    ///
    /// # Errors
    /// [`LimitReached`] if components with calls leave too little. Then nothing is evicted.
    pub(crate) fn reserve(
        &self,
        reservation: &mut Reservation,
        bytes: usize,
    ) -> Result<(), LimitReached> {
        loop {
            let Err(reached) = reservation.grow(bytes) else {
                return Ok(());
            };
            // its own go first, so that a class with many deployments replaces them
            let is_other = |class: &ClassName, _: Duration| class != reservation.class();
            if !self.fits_without_idle(&reached, bytes) || !self.evict(is_other) {
                return Err(reached);
            }
        }
    }

    /// Adds a component with the reservation of its bytes.
    pub(crate) fn insert(
        &self,
        digest: Digest,
        component: Arc<LoadedComponent>,
        reservation: Reservation,
    ) {
        let entry = Entry {
            component,
            reservation,
            used_at: AtomicU64::new(self.now_ns()),
        };
        self.entries.write().insert(digest, entry);
        while self.len() > self.components_max && self.evict_for_slot() {}
    }

    /// Removes a component that no class uses.
    pub(crate) fn remove(&self, digest: &Digest) {
        let removed = self.entries.write().remove(digest);
        drop(removed); // after the lock, because unloading takes time
    }

    /// The monotonic time since the cache was created.
    fn now_ns(&self) -> u64 {
        u64::try_from(self.created.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn len(&self) -> usize {
        self.entries.read().len()
    }

    /// Whether the class would get `bytes` if all idle components were evicted.
    fn fits_without_idle(&self, reached: &LimitReached, bytes: usize) -> bool {
        let PoolUsage { in_use, max } = self.memory.usage();
        let mut free = max - in_use;
        let mut held = reached.held;
        for entry in self.entries.read().values() {
            if entry.is_idle() {
                free += entry.reservation.units();
                if *entry.reservation.class() == reached.class {
                    held = held.saturating_sub(entry.reservation.units());
                }
            }
        }
        free.checked_sub(bytes)
            .is_some_and(|free| held + bytes <= SHARE_FACTOR * (free + 1))
    }

    /// Evicts an idle component. The order is that of [`EvictionRank`].
    fn evict_for_slot(&self) -> bool {
        let mut counts: HashMap<ClassName, usize> = HashMap::new();
        for entry in self.entries.read().values() {
            *counts.entry(entry.reservation.class().clone()).or_default() += 1;
        }
        self.evict(|class, unused| {
            EvictionRank::of(counts.get(class).copied().unwrap_or(0), unused)
        })
    }

    /// Evicts the idle component with the lowest `rank`, and among those the one that was unused for the longest time.
    /// `rank` gets the class and that time. Returns `false` if none is idle.
    fn evict<R: Ord>(&self, rank: impl Fn(&ClassName, Duration) -> R) -> bool {
        let now_ns = self.now_ns();
        let mut entries = self.entries.write();
        let idle = entries.iter().filter(|(_, entry)| entry.is_idle());
        let oldest = idle.min_by_key(|(_, entry)| {
            let used_at = entry.used_at.load(Ordering::Relaxed);
            let unused = Duration::from_nanos(now_ns.saturating_sub(used_at));
            (rank(entry.reservation.class(), unused), used_at)
        });
        let digest = oldest.map(|(digest, _)| *digest);
        let evicted = digest.and_then(|digest| entries.remove(&digest));
        drop(entries); // first, because unloading takes time
        evicted.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_component_goes_before_those_of_the_largest_holder() {
        let of_largest = EvictionRank::of(20, Duration::ZERO);
        assert!(of_largest < EvictionRank::of(1, STALE_AFTER));
        assert!(EvictionRank::of(1, STALE_AFTER + Duration::from_nanos(1)) < of_largest);
    }
}
