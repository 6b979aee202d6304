//! A queue for each class or team that waits for a shared resource.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::shareholder::Shareholder;

/// Only the first request of each queue competes with other shareholders. So a shareholder gains nothing by many requests.
#[derive(Debug, Default)]
pub(crate) struct ShareholderQueues(Mutex<HashMap<Shareholder, Arc<tokio::sync::Mutex<()>>>>);

impl ShareholderQueues {
    /// Returns a lock that the requests of a shareholder get in the order of their arrival.
    pub(crate) fn of(&self, holder: &Shareholder) -> Arc<tokio::sync::Mutex<()>> {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        queues.entry(holder.clone()).or_default().clone()
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }
}
