//! A semaphore for each class that needs one at the moment.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::id::ClassName;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Semaphores with the same number of permits. They are never closed.
#[derive(Debug)]
pub struct ClassSemaphores {
    permits: usize,
    by_class: Mutex<HashMap<ClassName, Arc<Semaphore>>>,
}

impl ClassSemaphores {
    pub fn new(permits: usize) -> Self {
        Self {
            permits,
            by_class: Mutex::default(),
        }
    }

    /// Returns the semaphore of a class, and forgets those that are not in use.
    pub fn of(&self, class: &ClassName) -> Arc<Semaphore> {
        let mut by_class = self.by_class.lock();
        by_class.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        let new = || Arc::new(Semaphore::new(self.permits));
        Arc::clone(by_class.entry(class.clone()).or_insert_with(new))
    }
}
