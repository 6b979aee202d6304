//! A queue for each class or team that waits for a shared resource.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use super::shareholder::Shareholder;

/// Only the first request of each queue competes with other shareholders. So a shareholder gains nothing by many requests.
#[derive(Debug, Default)]
pub(crate) struct ShareholderQueues(Mutex<HashMap<Shareholder, Queue>>);

/// The waiting requests of one shareholder.
#[derive(Debug, Default, Clone)]
pub(crate) struct Queue(Arc<AsyncMutex<()>>);

impl ShareholderQueues {
    /// Returns the queue of a shareholder.
    pub(crate) fn of(&self, holder: &Shareholder) -> Queue {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| Arc::strong_count(&queue.0) > 1);
        queues.entry(holder.clone()).or_default().clone()
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }
}

impl Queue {
    /// Waits for the head of the queue, in the order of arrival.
    pub(crate) async fn lock(self) -> OwnedMutexGuard<()> {
        self.0.lock_owned().await
    }
}
