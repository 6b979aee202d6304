//! Finds ranges of the state in which reads step over many deleted keys, for [`super::compaction`].

use std::ops::Range;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// If a [scan](super::scan) steps over more deleted keys, its range is compacted. This number costs it a few milliseconds.
pub(crate) const SKIPPED_KEYS_MAX: u64 = 10_000;

/// The range that is to be compacted next. Others are found again by later reads.
#[derive(Default)]
pub(crate) struct DenseDeletions {
    range: Mutex<Option<Range<Vec<u8>>>>,
    found: Notify,
}

impl DenseDeletions {
    /// Lets `range` be compacted later.
    pub(crate) fn report(&self, range: Range<Vec<u8>>) {
        *self.range.lock() = Some(range);
        self.found.notify_one();
    }

    /// Waits until reads have found a range.
    pub(crate) async fn found(&self) {
        self.found.notified().await;
    }

    pub(crate) fn take(&self) -> Option<Range<Vec<u8>>> {
        self.range.lock().take()
    }
}
