//! The age of the oldest unfinished write. Unlike the durations of finished writes, it also shows a disk that hangs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The start times of the unfinished writes to one database, by ascending numbers. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct PendingWrites(Arc<Mutex<BTreeMap<u64, Instant>>>);

/// A write, which is unfinished until this is dropped.
pub(crate) struct PendingWrite {
    all: PendingWrites,
    number: u64,
}

impl PendingWrites {
    pub(crate) fn begin(&self) -> PendingWrite {
        let mut writes = self.0.lock();
        let number = writes.last_key_value().map_or(0, |(last, _)| last + 1);
        writes.insert(number, Instant::now());
        PendingWrite {
            all: self.clone(),
            number,
        }
    }

    /// `None` if all writes have finished.
    pub(crate) fn oldest_age(&self) -> Option<Duration> {
        self.0.lock().values().next().map(Instant::elapsed)
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.number);
    }
}
