//! The components in the memory of a host: a cache that evicts the least recently used one.
//!
//! Only this cache and the calls in progress refer to a component. One with calls is never evicted,
//! because that would free nothing. So the cache can exceed its limits until the next load. That
//! does little harm, since the code is mapped from files.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::id::Digest;
use parking_lot::RwLock;

use super::component::LoadedComponent;

/// The loaded components.
pub(super) struct LoadedComponents {
    entries: RwLock<HashMap<Digest, Entry>>,
    /// A logical clock, which advances with each use of a component.
    clock: AtomicU64,
    /// The clock at the last call of [`Self::remove_idle`].
    swept_at: AtomicU64,
    pub(super) bytes_max: usize,
    /// The number has a limit too, because each component keeps a file open.
    components_max: usize,
}

struct Entry {
    component: Arc<LoadedComponent>,
    bytes: usize,
    used_at: AtomicU64,
}

impl Entry {
    fn has_calls(&self) -> bool {
        Arc::strong_count(&self.component) > 1
    }
}

impl LoadedComponents {
    pub(super) fn new(bytes_max: usize, components_max: usize) -> Self {
        Self {
            entries: RwLock::default(),
            clock: AtomicU64::new(0),
            swept_at: AtomicU64::new(0),
            bytes_max,
            components_max,
        }
    }

    /// Returns the size of all loaded code.
    pub(super) fn bytes(&self) -> usize {
        self.entries.read().values().map(|entry| entry.bytes).sum()
    }

    /// Returns a component if it is loaded. It stays loaded until the caller drops it.
    pub(super) fn get(&self, digest: &Digest) -> Option<Arc<LoadedComponent>> {
        let entries = self.entries.read();
        let entry = entries.get(digest)?;
        entry.used_at.store(self.tick(), Ordering::Relaxed);
        Some(Arc::clone(&entry.component))
    }

    /// Adds a component whose code has this size, and evicts others beyond the limits.
    pub(super) fn insert(&self, digest: Digest, component: Arc<LoadedComponent>, bytes: usize) {
        let entry = Entry {
            component,
            bytes,
            used_at: AtomicU64::new(self.tick()),
        };
        self.entries.write().insert(digest, entry);
        while self.take_excess().is_some() {}
    }

    /// Removes a component that no class uses.
    pub(super) fn remove(&self, digest: &Digest) {
        let removed = self.entries.write().remove(digest);
        drop(removed); // after the lock, because unloading takes time
    }

    /// Removes the components that nothing has used since the last call of this function, except
    /// those in `kept`.
    pub(super) fn remove_idle(&self, kept: &BTreeSet<Digest>) {
        let since = self.swept_at.swap(self.tick(), Ordering::Relaxed);
        let is_idle = |digest: &Digest, entry: &mut Entry| {
            !kept.contains(digest) && !entry.has_calls() && *entry.used_at.get_mut() < since
        };
        let removed: Vec<_> = self.entries.write().extract_if(is_idle).collect();
        drop(removed); // after the lock
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed)
    }

    /// Takes the least recently used component without calls, if a limit is exceeded. The caller
    /// drops it outside the lock.
    fn take_excess(&self) -> Option<Entry> {
        let mut entries = self.entries.write();
        let bytes: usize = entries.values().map(|entry| entry.bytes).sum();
        if bytes <= self.bytes_max && entries.len() <= self.components_max {
            return None;
        }
        let (&oldest, _) = entries
            .iter()
            .filter(|(_, entry)| !entry.has_calls())
            .min_by_key(|(_, entry)| entry.used_at.load(Ordering::Relaxed))?;
        entries.remove(&oldest)
    }
}
