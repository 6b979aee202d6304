//! A semaphore for each name that is in use, such as that of a caller.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Semaphores by name. They are never closed.
pub(super) struct KeyedSemaphores {
    permits: usize,
    by_name: Mutex<HashMap<String, Weak<Semaphore>>>,
}

impl KeyedSemaphores {
    /// Each semaphore has this number of `permits`.
    pub(super) fn new(permits: usize) -> Self {
        Self {
            permits,
            by_name: Mutex::default(),
        }
    }

    /// The semaphore of `name`. It exists until its last reference or owned permit is dropped.
    pub(super) fn get(&self, name: &str) -> Arc<Semaphore> {
        let mut by_name = self.by_name.lock();
        if let Some(semaphore) = by_name.get(name).and_then(Weak::upgrade) {
            return semaphore;
        }
        // not for each new name, because thousands can be in use
        if by_name.len() == by_name.capacity() {
            by_name.retain(|_, semaphore| semaphore.strong_count() > 0);
            let in_use = by_name.len();
            by_name.reserve(in_use);
        }
        let semaphore = Arc::new(Semaphore::new(self.permits));
        by_name.insert(name.to_owned(), Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_names_are_removed() {
        let semaphores = KeyedSemaphores::new(1);
        let used = semaphores.get("used");
        for number in 0..1_000 {
            drop(semaphores.get(&number.to_string()));
        }
        assert!(semaphores.by_name.lock().len() < 16);
        assert!(Arc::ptr_eq(&used, &semaphores.get("used")));
    }
}
