//! The age of the oldest unfinished disk operation. Unlike the durations of finished operations, it
//! also shows a disk that hangs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The start times of the unfinished operations, by ascending numbers. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct PendingIo(Arc<Mutex<BTreeMap<u64, Instant>>>);

/// An operation, which is unfinished until this is dropped.
pub(crate) struct IoGuard {
    all: PendingIo,
    number: u64,
}

impl PendingIo {
    pub(crate) fn begin(&self) -> IoGuard {
        let mut operations = self.0.lock();
        let number = operations.last_key_value().map_or(0, |(last, _)| last + 1);
        operations.insert(number, Instant::now());
        IoGuard {
            all: self.clone(),
            number,
        }
    }

    /// `None` if all operations have finished.
    pub(crate) fn oldest_age(&self) -> Option<Duration> {
        self.0.lock().values().next().map(Instant::elapsed)
    }
}

impl Drop for IoGuard {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.number);
    }
}
