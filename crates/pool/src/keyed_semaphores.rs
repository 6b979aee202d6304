//! A semaphore for each key that needs one at the moment.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use oprc_types::id::ClassName;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// A semaphore for each class.
pub type ClassSemaphores = KeyedSemaphores<ClassName>;

/// Semaphores that are created at their first use, and forgotten once nothing refers to them. They
/// are never closed.
#[derive(Debug)]
pub struct KeyedSemaphores<K> {
    permits: usize,
    by_key: Mutex<HashMap<K, Arc<Semaphore>>>,
}

impl<K: Clone + Eq + Hash> KeyedSemaphores<K> {
    /// Each semaphore has this many permits.
    pub fn new(permits: usize) -> Self {
        Self {
            permits,
            by_key: Mutex::default(),
        }
    }

    /// Returns the semaphore of a key.
    pub fn of(&self, key: &K) -> Arc<Semaphore> {
        self.with_permits(key, self.permits)
    }

    /// Like [`Self::of`], for a key that determines its own number of permits.
    pub fn with_permits(&self, key: &K, permits: usize) -> Arc<Semaphore> {
        let mut by_key = self.by_key.lock();
        // Unused semaphores are removed only if the map would have to grow, so that a lookup is
        // cheap.
        if by_key.len() == by_key.capacity() && !by_key.contains_key(key) {
            by_key.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        }
        let new = || Arc::new(Semaphore::new(permits));
        Arc::clone(by_key.entry(key.clone()).or_insert_with(new))
    }
}
