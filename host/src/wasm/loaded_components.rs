//! The components in the memory of a host, within a limit on their bytes and one on their number.
//!
//! Only this cache and the calls in progress refer to a component. A component without calls is idle. The cache evicts only idle
//! ones, so every component in memory counts for the class that loaded it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::id::Digest;
use parking_lot::{Mutex, RwLock};
use tokio::sync::OwnedMutexGuard;

use super::component::LoadedComponent;
use crate::fairness::{
    FairPool, PoolSize, PoolUsage, Share, ShareReached, Shareholder, runtime_threads,
};

/// One class alone can use three quarters of the bytes; see [`PoolSize::factor`].
const SHARE_FACTOR: usize = 3;
/// With fewer threads for loads, one class or team would leave none for others.
const LOAD_THREADS_MIN: usize = 2;

/// The loaded components.
pub(super) struct LoadedComponents {
    entries: RwLock<HashMap<Digest, Entry>>,
    memory: FairPool,
    /// Each component keeps a file open. There are more only while they have calls.
    components_max: usize,
    /// The number of loads so far. It orders the uses of components, and a call only has to read it.
    clock: AtomicU64,
    /// A lock for each component that is being loaded.
    loads: Mutex<HashMap<Digest, Arc<tokio::sync::Mutex<()>>>>,
    /// A place for each thread that loads code from disk. The thread keeps it, because it goes on if the caller leaves.
    pub(super) disk_loads: FairPool,
    /// The same for code that was just compiled. A deleted file takes disk space until it is loaded, so it must not wait
    /// behind the other loads.
    pub(super) new_loads: FairPool,
}

struct Entry {
    component: Arc<LoadedComponent>,
    share: Share,
    /// The clock at its last use.
    used_at: AtomicU64,
}

impl Entry {
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.component) == 1
    }
}

impl LoadedComponents {
    pub(super) fn new(bytes_max: usize, components_max: usize) -> Self {
        let threads = runtime_threads().max(LOAD_THREADS_MIN);
        Self {
            entries: RwLock::default(),
            memory: FairPool::with_size(PoolSize {
                shared: bytes_max,
                factor: SHARE_FACTOR,
                nested: 0,
            }),
            components_max,
            clock: AtomicU64::new(0),
            loads: Mutex::default(),
            disk_loads: FairPool::new(threads),
            new_loads: FairPool::new(threads),
        }
    }

    /// Returns the bytes in use and their limit.
    pub(super) fn usage(&self) -> PoolUsage {
        self.memory.usage()
    }

    /// Returns a component if it is loaded. It stays loaded until the caller drops it.
    pub(super) fn get(&self, digest: &Digest) -> Option<Arc<LoadedComponent>> {
        let entries = self.entries.read();
        let entry = entries.get(digest)?;
        let now = self.clock.load(Ordering::Relaxed);
        entry.used_at.store(now, Ordering::Relaxed);
        Some(Arc::clone(&entry.component))
    }

    /// Waits until no other task loads the component. Others wait until the guard is dropped.
    pub(super) async fn begin_load(&self, digest: Digest) -> OwnedMutexGuard<()> {
        let lock = {
            let mut loads = self.loads.lock();
            loads.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(loads.entry(digest).or_default())
        };
        lock.lock_owned().await
    }

    /// Returns the empty share of a component that `holder` loads.
    pub(super) fn share(&self, holder: &Shareholder) -> Share {
        self.memory.share(holder.clone(), 0)
    }

    /// Adds `bytes` to a share, and evicts idle components to make room.
    ///
    /// # Errors
    /// [`ShareReached`] if components with calls leave too little. Then nothing is evicted.
    pub(super) fn reserve(&self, share: &mut Share, bytes: usize) -> Result<(), ShareReached> {
        loop {
            let Err(reached) = share.grow(bytes) else {
                return Ok(());
            };
            // its own go first, so that a class with many deployments replaces them
            let is_other = |holder: &Shareholder| holder != share.holder();
            if !self.fits_without_idle(&reached, bytes) || !self.evict(is_other) {
                return Err(reached);
            }
        }
    }

    /// Adds a component with the share of its bytes.
    pub(super) fn insert(&self, digest: Digest, component: Arc<LoadedComponent>, share: Share) {
        let entry = Entry {
            component,
            share,
            used_at: AtomicU64::new(self.clock.fetch_add(1, Ordering::Relaxed)),
        };
        self.entries.write().insert(digest, entry);
        while self.len() > self.components_max && self.evict_from_largest_holder() {}
    }

    /// Removes a component that no class uses.
    pub(super) fn remove(&self, digest: &Digest) {
        let removed = self.entries.write().remove(digest);
        drop(removed); // after the lock, because unloading takes time
    }

    fn len(&self) -> usize {
        self.entries.read().len()
    }

    /// Whether the class would get `bytes` if all idle components were evicted.
    fn fits_without_idle(&self, reached: &ShareReached, bytes: usize) -> bool {
        let PoolUsage { in_use, max } = self.memory.usage();
        let mut free = max - in_use;
        let mut held = reached.held;
        for entry in self.entries.read().values() {
            if entry.is_idle() {
                free += entry.share.units();
                if *entry.share.holder() == reached.holder {
                    held = held.saturating_sub(entry.share.units());
                }
            }
        }
        free.checked_sub(bytes)
            .is_some_and(|free| held + bytes <= SHARE_FACTOR * (free + 1))
    }

    /// Evicts an idle component. Those of the shareholder with the most components go first.
    fn evict_from_largest_holder(&self) -> bool {
        let mut counts: HashMap<Shareholder, usize> = HashMap::new();
        for entry in self.entries.read().values() {
            *counts.entry(entry.share.holder().clone()).or_default() += 1;
        }
        self.evict(|holder| Reverse(counts.get(holder).copied()))
    }

    /// Evicts the idle component whose holder has the lowest `rank`, and among those the one that was unused for the longest
    /// time. Returns `false` if none is idle.
    fn evict<R: Ord>(&self, rank: impl Fn(&Shareholder) -> R) -> bool {
        let mut entries = self.entries.write();
        let idle = entries.iter().filter(|(_, entry)| entry.is_idle());
        let oldest = idle.min_by_key(|(_, entry)| {
            let used_at = entry.used_at.load(Ordering::Relaxed);
            (rank(entry.share.holder()), used_at)
        });
        let digest = oldest.map(|(digest, _)| *digest);
        let evicted = digest.and_then(|digest| entries.remove(&digest));
        drop(entries); // first, because unloading takes time
        evicted.is_some()
    }
}
