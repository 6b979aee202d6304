//! Finds ranges of the state in which reads step over many deleted keys, for [`super::compaction`].

use std::ops::Range;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// If a [scan](super::scan) steps over more deleted keys, its range is compacted. This number costs
/// it half a millisecond, and a listing pays that for each partition.
pub(crate) const SKIPPED_KEYS_MAX: u64 = 2_000;
/// Further ranges are found again by later reads.
const RANGES_MAX: usize = 256;

/// The ranges that are to be compacted next.
#[derive(Default)]
pub(crate) struct DenseDeletions {
    ranges: Mutex<Vec<Range<Vec<u8>>>>,
    found: Notify,
}

impl DenseDeletions {
    /// Lets `range` be compacted later.
    pub(crate) fn report(&self, range: Range<Vec<u8>>) {
        let mut ranges = self.ranges.lock();
        // A repeated read reports the same keys again.
        ranges.retain(|known| known.end <= range.start || range.end <= known.start);
        ranges.truncate(RANGES_MAX - 1);
        ranges.push(range);
        self.found.notify_one();
    }

    /// Waits until reads have found a range.
    pub(crate) async fn found(&self) {
        self.found.notified().await;
    }

    pub(crate) fn take(&self) -> Option<Range<Vec<u8>>> {
        self.ranges.lock().pop()
    }
}
