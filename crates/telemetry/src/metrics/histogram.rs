//! Histograms of atomics. An observation is two additions without locks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The buckets of a histogram.
#[derive(Debug)]
pub struct Buckets {
    /// The largest value of each bucket, ascending. One more bucket has no upper bound.
    upper_bounds: &'static [u64],
    /// Observed values are divided by this for the output.
    scale: u32,
}

impl Buckets {
    /// The largest value of a bucket; `u64::MAX` for the last one.
    pub(super) fn upper_bound(&self, bucket: usize) -> u64 {
        self.upper_bounds.get(bucket).copied().unwrap_or(u64::MAX)
    }
}

/// Durations, observed in nanoseconds and written in seconds.
pub static SECONDS: Buckets = Buckets {
    upper_bounds: &[
        100_000,
        250_000,
        500_000,
        1_000_000,
        2_500_000,
        5_000_000,
        10_000_000,
        25_000_000,
        50_000_000,
        100_000_000,
        250_000_000,
        500_000_000,
        1_000_000_000,
        2_500_000_000,
        10_000_000_000,
    ],
    scale: 1_000_000_000,
};

/// Small numbers, such as the size of a batch.
pub static COUNTS: Buckets = Buckets {
    upper_bounds: &[1, 2, 4, 8, 16, 32, 64, 128, 256, 1_024],
    scale: 1,
};

/// Sizes in bytes, from 64 KiB to 1 GiB.
pub static SIZES: Buckets = Buckets {
    upper_bounds: &[
        1 << 16,
        1 << 18,
        1 << 20,
        1 << 21,
        1 << 22,
        1 << 24,
        1 << 26,
        1 << 28,
        1 << 30,
    ],
    scale: 1,
};

/// A histogram.
#[derive(Debug)]
pub struct Histogram {
    buckets: &'static Buckets,
    counts: Box<[AtomicU64]>,
    sum: AtomicU64,
}

/// The values of a histogram at one time.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct HistogramSnapshot {
    pub(super) sum: f64,
    pub(super) count: u64,
    /// Upper bound and count of each bucket; the last bound is infinite.
    pub(super) buckets: Vec<(f64, u64)>,
}

impl Histogram {
    /// Creates an empty histogram.
    pub fn new(buckets: &'static Buckets) -> Self {
        let counts = (0..=buckets.upper_bounds.len())
            .map(|_| AtomicU64::new(0))
            .collect();
        Self {
            buckets,
            counts,
            sum: AtomicU64::new(0),
        }
    }

    /// Records a value.
    pub fn observe(&self, value: u64) {
        let bucket = self
            .buckets
            .upper_bounds
            .partition_point(|end| *end < value);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Records a duration, for [`SECONDS`].
    pub fn observe_duration(&self, duration: Duration) {
        self.observe(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Number of recorded values.
    pub fn count(&self) -> u64 {
        self.bucket_counts().sum()
    }

    /// Number of recorded values in each bucket.
    pub(super) fn bucket_counts(&self) -> impl Iterator<Item = u64> {
        self.counts
            .iter()
            .map(|count| count.load(Ordering::Relaxed))
    }

    #[allow(
        clippy::cast_precision_loss,
        reason = "the format has no other numbers"
    )]
    pub(super) fn snapshot(&self) -> HistogramSnapshot {
        let per_unit = f64::from(self.buckets.scale);
        let ends = self
            .buckets
            .upper_bounds
            .iter()
            .map(|end| *end as f64 / per_unit)
            .chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = ends.zip(self.bucket_counts()).collect();
        HistogramSnapshot {
            sum: self.sum.load(Ordering::Relaxed) as f64 / per_unit,
            // from the same counts, so that sum and buckets agree
            count: buckets.iter().map(|(_, count)| count).sum(),
            buckets,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upper_bounds_are_inclusive() {
        for buckets in [&SECONDS, &COUNTS, &SIZES] {
            assert!(buckets.upper_bounds.is_sorted());
            for (at, end) in buckets.upper_bounds.iter().enumerate() {
                let histogram = Histogram::new(buckets);
                histogram.observe(*end);
                histogram.observe(end + 1);
                let snapshot = histogram.snapshot();
                assert_eq!(
                    (
                        snapshot.buckets[at].1,
                        snapshot.buckets[at + 1].1,
                        snapshot.count
                    ),
                    (1, 1, 2),
                    "{end}"
                );
            }
        }
    }

    #[test]
    fn snapshot_is_in_base_units() {
        let histogram = Histogram::new(&SECONDS);
        histogram.observe_duration(Duration::from_millis(1_500));
        histogram.observe_duration(Duration::MAX);
        let snapshot = histogram.snapshot();
        assert_eq!(snapshot.buckets[0].0.to_string(), "0.0001");
        assert_eq!(snapshot.buckets.last().copied(), Some((f64::INFINITY, 1)));
        assert_eq!((snapshot.count, histogram.count()), (2, 2));
    }
}
