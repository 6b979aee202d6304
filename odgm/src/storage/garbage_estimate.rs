//! Estimates the disk space of deleted and overwritten data, and decides when that garbage is worth
//! a compaction. [`super::compaction`] takes the samples and does the work.
//!
//! A tombstone does not have the size of the value that it deletes, so `RocksDB` knows nothing of
//! that garbage until a compaction merges the two records. Until then the garbage is *hidden*. The
//! estimate needs no work for each commit: between two samples, hidden garbage grows by what the
//! blob files have gained, and by what the classes have lost.
//!
//! | event | blob files | classes | hidden garbage |
//! | --- | --- | --- | --- |
//! | a large value is added | + | + | unchanged |
//! | a large value is overwritten | + | | + |
//! | any value is deleted | | - | + |
//! | a compaction finds a dead blob | - | | -, and `RocksDB` counts the blob as dead |
//!
//! The classes count their bytes before compression, so the estimate of compressible data is too
//! high. Overwritten small values are left out, because leveled compaction bounds them.
//!
//! To free garbage, a compaction may copy all live data. So the tolerated garbage is a fraction of
//! the live data, which bounds the write amplification:
//!
//! | situation | tolerated |
//! | --- | --- |
//! | a deletion has ended, or the host is idle | 1/16 |
//! | writes continue, and would make new garbage at once | 1/2 |
//! | in both cases, at most | 1/4 of the available disk space |

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use oprc_types::limits::MIB_U64;

const SETTLED_DIVISOR: u64 = 16;
const BUSY_DIVISOR: u64 = 2;
const AVAILABLE_DIVISOR: u64 = 4;
/// Even on a full disk, this part of the live data is not worth a copy of all the rest.
const FULL_DISK_DIVISOR: u64 = 256;
/// Less garbage is never worth a compaction.
const GARBAGE_BYTES_MIN: u64 = 4 * MIB_U64;
/// While writes continue, the regular compactions of `RocksDB` soon find this much garbage.
const BUSY_GARBAGE_BYTES_MIN: u64 = 128 * MIB_U64;
/// A deletion has ended when a sample adds at most this part to its bytes.
const ENDED_DELETION_DIVISOR: u64 = 8;
/// A host is idle after [`IDLE_SAMPLES`] samples in a row with at most this many written bytes
/// each.
const IDLE_BYTES_MAX: u64 = 64 * 1024;
const IDLE_SAMPLES: u32 = 6;

/// What the compaction task shares with the rest of the host.
#[derive(Default)]
pub(crate) struct Garbage {
    /// The last result of [`GarbageEstimate::reclaimable_bytes`].
    pub(super) reclaimable_bytes: AtomicU64,
    /// See [`Sample::dropped_bytes`].
    pub(super) dropped_bytes: AtomicU64,
    /// Set by [`Self::report_orphans`], and cleared by each sample.
    pub(super) has_orphans: AtomicBool,
}

impl Garbage {
    /// An estimate of the disk space that deleted, overwritten and expired data occupies.
    pub(crate) fn reclaimable_bytes(&self) -> u64 {
        self.reclaimable_bytes.load(Ordering::Relaxed)
    }

    /// Reports that fields of deleted objects still lack their tombstones. A compaction would keep
    /// these fields, so it waits.
    pub(crate) fn report_orphans(&self) {
        self.has_orphans.store(true, Ordering::Relaxed);
    }
}

/// The sizes of the state at one moment.
#[derive(Clone, Copy, Default)]
#[allow(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(super) struct Sample {
    /// The objects and messages of all classes, before compression.
    pub(super) class_bytes: u64,
    /// Their stored outcomes, before compression.
    pub(super) outcome_bytes: u64,
    /// The table files of the main column family.
    pub(super) table_bytes: u64,
    /// The table files of the expiring records.
    pub(super) expiring_bytes: u64,
    /// The blobs that table files refer to.
    pub(super) blob_bytes: u64,
    /// The other blobs.
    pub(super) dead_blob_bytes: u64,
    /// The write buffers.
    pub(super) buffered_bytes: u64,
    /// The rows of all indexes that were dropped since the start. They count for no class.
    pub(super) dropped_bytes: u64,
    /// All writes since the start.
    pub(super) written_bytes: u64,
    /// Free disk space above the reserve.
    pub(super) available_bytes: u64,
}

/// The garbage of the state database, according to a series of samples.
#[derive(Default)]
pub(super) struct GarbageEstimate {
    last: Sample,
    /// Negative while the write buffers have new values, which a flush adds to the blob files.
    hidden_bytes: i64,
    /// How far the classes have shrunk since the last merge.
    deleted_bytes: u64,
    /// Whether the last sample has added much to `deleted_bytes`.
    is_deleting: bool,
    /// How far the stored outcomes have shrunk since the last sweep.
    expired_bytes: u64,
    idle_samples: u32,
}

impl GarbageEstimate {
    pub(super) fn add(&mut self, sample: Sample) {
        let last = std::mem::replace(&mut self.last, sample);
        let growth =
            |size: fn(&Sample) -> u64| size(&sample).cast_signed() - size(&last).cast_signed();

        let deleted = growth(|it| it.dropped_bytes) - growth(|it| it.class_bytes);
        self.hidden_bytes = (self.hidden_bytes + deleted + growth(|it| it.blob_bytes)).clamp(
            -sample.buffered_bytes.cast_signed(),
            (sample.table_bytes + sample.blob_bytes).cast_signed(),
        );
        self.deleted_bytes = self.deleted_bytes.saturating_add_signed(deleted);
        self.is_deleting = deleted > (self.deleted_bytes / ENDED_DELETION_DIVISOR).cast_signed();

        let expired = -growth(|it| it.outcome_bytes);
        let expired_bytes = self.expired_bytes.saturating_add_signed(expired);
        self.expired_bytes = expired_bytes.min(sample.expiring_bytes);

        let is_idle = growth(|it| it.written_bytes) <= IDLE_BYTES_MAX.cast_signed();
        self.idle_samples = if is_idle {
            self.idle_samples.saturating_add(1)
        } else {
            0
        };
    }

    /// The garbage in the main column family that only a merge of table files can find.
    pub(super) fn hidden_bytes(&self) -> u64 {
        self.hidden_bytes.max(0).unsigned_abs()
    }

    /// Whether a deletion is still in progress.
    pub(super) fn is_deleting(&self) -> bool {
        self.is_deleting
    }

    /// All garbage.
    pub(super) fn reclaimable_bytes(&self) -> u64 {
        self.hidden_bytes() + self.last.dead_blob_bytes + self.expired_bytes
    }

    /// The tolerated garbage of the main column family, if that family has more than this.
    pub(super) fn exceeded_tolerance(&self) -> Option<u64> {
        let last = &self.last;
        let live = (last.table_bytes + last.blob_bytes).saturating_sub(self.hidden_bytes());
        let settled = self.tolerance(live, live / SETTLED_DIVISOR);
        let has_deletion_ended = !self.is_deleting && self.deleted_bytes > settled;
        let tolerated = if has_deletion_ended || self.idle_samples >= IDLE_SAMPLES {
            settled
        } else {
            self.tolerance(live, BUSY_GARBAGE_BYTES_MIN.max(live / BUSY_DIVISOR))
        };
        (self.hidden_bytes() + last.dead_blob_bytes > tolerated).then_some(tolerated)
    }

    /// Whether the expired outcomes are worth a compaction of the expiring records.
    pub(super) fn is_sweep_due(&self) -> bool {
        let live = self.last.expiring_bytes - self.expired_bytes;
        self.expired_bytes > self.tolerance(live, live / SETTLED_DIVISOR)
    }

    /// Limits the `wanted` tolerance for `live_bytes` by the disk space.
    fn tolerance(&self, live_bytes: u64, wanted: u64) -> u64 {
        let of_disk = self.last.available_bytes / AVAILABLE_DIVISOR;
        let lowest = GARBAGE_BYTES_MIN.max(live_bytes / FULL_DISK_DIVISOR);
        wanted.min(of_disk).max(lowest)
    }

    /// Records that the garbage up to the last sample is not hidden any more. Only the files are
    /// taken from `after`, so that the next sample counts the deletions during the merge.
    pub(super) fn merged(&mut self, after: Sample) {
        self.hidden_bytes = 0;
        self.deleted_bytes = 0;
        self.last.table_bytes = after.table_bytes;
        self.last.blob_bytes = after.blob_bytes;
        self.last.dead_blob_bytes = after.dead_blob_bytes;
    }

    /// Records a compaction of the expiring records.
    pub(super) fn swept(&mut self) {
        self.expired_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A busy host with 1,600 MiB of large values, and much free space.
    fn host() -> GarbageEstimate {
        let mut estimate = GarbageEstimate::default();
        step(&mut estimate, |it| {
            it.class_bytes = 1_600 * MIB_U64;
            it.blob_bytes = 1_600 * MIB_U64;
            it.available_bytes = 100_000 * MIB_U64;
        });
        estimate
    }

    /// Adds a sample with writes. Returns whether a compaction is due.
    fn step(estimate: &mut GarbageEstimate, change: impl FnOnce(&mut Sample)) -> bool {
        let mut sample = estimate.last;
        sample.written_bytes += MIB_U64;
        change(&mut sample);
        estimate.add(sample);
        estimate.exceeded_tolerance().is_some()
    }

    fn overwrite(sample: &mut Sample) {
        sample.blob_bytes += 10 * MIB_U64;
    }

    #[test]
    fn deletion_is_reclaimed_when_it_has_ended_also_on_a_busy_host() {
        let mut estimate = host();
        for _ in 0..3 {
            assert!(!step(&mut estimate, |it| it.class_bytes -= 50 * MIB_U64));
        }
        assert_eq!(estimate.reclaimable_bytes(), 150 * MIB_U64);
        assert!(step(&mut estimate, overwrite));
    }

    #[test]
    fn steady_overwrites_are_tolerated_up_to_half_of_the_live_data() {
        let mut estimate = host();
        let first_due = (1..100).find(|_| step(&mut estimate, overwrite));
        assert_eq!(first_due, Some(81));
    }

    #[test]
    fn overwrites_are_reclaimed_when_the_host_is_idle_or_needs_the_space() {
        let [mut idle, mut full] = [host(), host()];
        for _ in 0..20 {
            assert!(!step(&mut idle, overwrite) && !step(&mut full, overwrite));
        }
        assert!(step(&mut full, |it| it.available_bytes = 700 * MIB_U64));
        let first_due = (1..100).find(|_| step(&mut idle, |it| it.written_bytes -= MIB_U64));
        assert_eq!(first_due, Some(IDLE_SAMPLES));
    }

    #[test]
    fn new_values_are_no_garbage_before_or_after_their_flush() {
        let mut estimate = host();
        step(&mut estimate, |it| {
            it.class_bytes += 20 * MIB_U64;
            it.buffered_bytes = 20 * MIB_U64;
        });
        assert_eq!(estimate.reclaimable_bytes(), 0);
        step(&mut estimate, |it| {
            it.blob_bytes += 20 * MIB_U64;
            it.buffered_bytes = 0;
        });
        assert_eq!(estimate.reclaimable_bytes(), 0);
    }

    #[test]
    fn deletions_before_a_start_and_dropped_indexes_count() {
        let mut estimate = GarbageEstimate::default();
        step(&mut estimate, |it| {
            it.class_bytes = 10;
            it.blob_bytes = 100;
            it.table_bytes = 50;
        });
        assert_eq!(estimate.reclaimable_bytes(), 90);
        step(&mut estimate, |it| it.dropped_bytes = 30);
        assert_eq!(estimate.reclaimable_bytes(), 120);
    }

    #[test]
    fn expired_outcomes_cause_one_sweep() {
        let mut estimate = host();
        step(&mut estimate, |it| {
            it.outcome_bytes = 160 * MIB_U64;
            it.expiring_bytes = 160 * MIB_U64;
        });
        for is_due in [false, true] {
            step(&mut estimate, |it| it.outcome_bytes -= 8 * MIB_U64);
            assert_eq!(estimate.is_sweep_due(), is_due);
        }
        estimate.swept();
        assert!(!estimate.is_sweep_due());
    }
}
