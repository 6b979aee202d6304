//! Finds ranges of the state in which reads step over many deleted keys, for [`super::compaction`].

use std::ops::Range;

use parking_lot::Mutex;
use rocksdb::perf::{PerfContext, PerfMetric};
use tokio::sync::Notify;

/// If a read steps over more deleted keys, its range is compacted. This number costs it a few milliseconds.
pub(super) const SKIPPED_KEYS_MAX: u64 = 10_000;

/// The range that is to be compacted next. Others are found again by later reads.
#[derive(Default)]
pub(super) struct DenseDeletions {
    range: Mutex<Option<Range<Vec<u8>>>>,
    found: Notify,
}

impl DenseDeletions {
    /// Runs `seek`, which positions an iterator. If it steps over too many deleted keys, `range` is compacted later.
    pub(super) fn watch<I>(
        &self,
        iterator: &mut I,
        seek: impl FnOnce(&mut I),
        range: impl FnOnce(&I) -> Range<Vec<u8>>,
    ) {
        let before = skipped_keys();
        seek(iterator);
        if skipped_keys() - before > SKIPPED_KEYS_MAX {
            self.report(range(iterator));
        }
    }

    /// Lets `range` be compacted later.
    pub(super) fn report(&self, range: Range<Vec<u8>>) {
        *self.range.lock() = Some(range);
        self.found.notify_one();
    }

    /// Waits until reads have found a range.
    pub(super) async fn found(&self) {
        self.found.notified().await;
    }

    pub(super) fn take(&self) -> Option<Range<Vec<u8>>> {
        self.range.lock().take()
    }
}

/// The deleted keys that iterators of this thread have stepped over. `RocksDB` counts them by default.
pub(super) fn skipped_keys() -> u64 {
    PerfContext::default().metric(PerfMetric::InternalDeleteSkippedCount)
}
