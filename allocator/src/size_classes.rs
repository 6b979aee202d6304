//! Counts the live bytes in each size class of mimalloc, and limits the sum of their peaks.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicU64, AtomicUsize};
use std::sync::{Mutex, PoisonError};

const KIB: usize = 1024;
/// mimalloc gives a larger block a page of its own.
const BLOCK_BYTES_MAX: usize = 512 * KIB;
/// Eight classes up to 64 bytes, and four for each further doubling.
const CLASSES: usize = 60;
/// A thread passes on its count for a class when that has changed by this much. So the counts of larger blocks are exact.
const BATCH_BYTES: usize = 16 * KIB;
/// A page has at most this many of these larger blocks.
const LARGE_BLOCKS_PER_PAGE: usize = 48;
/// Peaks change in these steps. Each class has the first one outside the limit.
const PEAK_STEP_BYTES: usize = 1024 * KIB;

static PEAKS: Peaks = Peaks::new();

thread_local! {
    static BATCHES: Batches = const { Batches([const { Cell::new(0) }; CLASSES]) };
}

/// Limits the sum of the peaks, in bytes.
pub(crate) fn set_limit(bytes: usize) {
    PEAKS.set_limit(bytes);
}

/// The blocks of one size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SizeClass {
    index: usize,
    block_bytes: usize,
}

impl SizeClass {
    /// Returns the class for an allocation. `None` if it gets a page of its own.
    #[inline]
    pub(crate) const fn of(bytes: usize) -> Option<Self> {
        let last = bytes.saturating_sub(1);
        if last >= BLOCK_BYTES_MAX {
            return None;
        }
        // the classes up to 64 bytes have the distance of those from 32 to 64
        let shift = (last | 32).ilog2() - 2;
        let steps = last >> shift;
        Some(Self {
            index: 4 * (shift as usize - 3) + steps,
            block_bytes: (steps + 1) << shift,
        })
    }

    /// Whether the class has reached its peak, and that cannot grow.
    #[inline]
    pub(crate) fn is_full(self) -> bool {
        PEAKS.is_full(self.index)
    }

    #[inline]
    pub(crate) fn count_allocation(self) {
        self.count(self.block_bytes.cast_signed());
    }

    #[inline]
    pub(crate) fn count_free(self) {
        self.count(-self.block_bytes.cast_signed());
    }

    #[inline]
    fn count(self, bytes: isize) {
        let due = BATCHES.try_with(|batches| {
            let batch = &batches.0[self.index];
            let sum = batch.get() + bytes;
            let is_due = sum.unsigned_abs() >= BATCH_BYTES;
            batch.set(if is_due { 0 } else { sum });
            is_due.then_some(sum)
        });
        // a thread that ends has no batches
        if let Some(bytes) = due.unwrap_or(Some(bytes)) {
            PEAKS.add(self.index, bytes, self.block_bytes >= BATCH_BYTES);
        }
    }
}

/// The bytes that one thread has allocated in each class, less those that it has freed, and has not passed on yet.
struct Batches([Cell<isize>; CLASSES]);

impl Drop for Batches {
    fn drop(&mut self) {
        for (index, batch) in self.0.iter().enumerate() {
            if batch.get() != 0 {
                PEAKS.add(index, batch.get(), false);
            }
        }
    }
}

/// The live bytes of each class, and the most that its pages can take.
struct Peaks {
    /// One bit for each class. Each allocation reads it, so it shares no cache line with the counts.
    full: CacheLine<AtomicU64>,
    /// Negative if the batch of an allocation comes after that of its free.
    live: [AtomicIsize; CLASSES],
    peak: [AtomicUsize; CLASSES],
    /// The sum of the peaks without their first steps.
    sum: AtomicUsize,
    sum_max: AtomicUsize,
    /// Peaks and bits change only under this lock. It does not allocate, unlike that of `parking_lot`.
    lock: Mutex<()>,
}

#[repr(align(128))]
struct CacheLine<T>(T);

impl Peaks {
    const fn new() -> Self {
        Self {
            full: CacheLine(AtomicU64::new(0)),
            live: [const { AtomicIsize::new(0) }; CLASSES],
            peak: [const { AtomicUsize::new(PEAK_STEP_BYTES) }; CLASSES],
            sum: AtomicUsize::new(0),
            sum_max: AtomicUsize::new(usize::MAX),
            lock: Mutex::new(()),
        }
    }

    fn set_limit(&self, bytes: usize) {
        self.sum_max.store(bytes, Relaxed);
    }

    #[inline]
    fn is_full(&self, index: usize) -> bool {
        // another peak may have fallen since the bit was set
        self.has_bit(index) && self.update(index, false)
    }

    #[inline]
    fn has_bit(&self, index: usize) -> bool {
        self.full.0.load(Relaxed) & (1 << index) != 0
    }

    /// Changes the live bytes of a class. With `is_large`, its peak also falls if its blocks are too few to keep that many pages.
    #[cold]
    fn add(&self, index: usize, bytes: isize, is_large: bool) {
        // elsewhere, the first use of a lock allocates
        if cfg!(target_os = "linux") {
            self.live[index].fetch_add(bytes, Relaxed);
            self.update(index, is_large);
        }
    }

    /// Adjusts the peak and the bit of a class. Returns whether it is full.
    #[cold]
    fn update(&self, index: usize, is_large: bool) -> bool {
        let next = self.next_peak(index, is_large);
        let is_full = next.is_none();
        if is_full == self.has_bit(index)
            && next.is_none_or(|next| next == self.peak[index].load(Relaxed))
        {
            return is_full;
        }
        let _lock = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(next) = self.next_peak(index, is_large) else {
            self.full.0.fetch_or(1 << index, Relaxed);
            return true;
        };
        let last = self.peak[index].swap(next, Relaxed);
        self.sum
            .store(self.sum.load(Relaxed) + next - last, Relaxed);
        if self.has_bit(index) {
            self.full.0.fetch_and(!(1 << index), Relaxed);
        }
        false
    }

    /// Returns the peak for the live bytes of a class. `None` if it would grow beyond the limit.
    fn next_peak(&self, index: usize, is_large: bool) -> Option<usize> {
        let in_steps = |bytes: usize| bytes.max(1).next_multiple_of(PEAK_STEP_BYTES);
        let live = self.live[index].load(Relaxed).max(0).cast_unsigned();
        let peak = self.peak[index].load(Relaxed);
        if live > peak {
            let sum = self.sum.load(Relaxed) + in_steps(live) - peak;
            (sum <= self.sum_max.load(Relaxed)).then_some(in_steps(live))
        } else if is_large {
            Some(peak.min(in_steps(live * LARGE_BLOCKS_PER_PAGE)))
        } else {
            Some(peak)
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const STEP: isize = PEAK_STEP_BYTES.cast_signed();

    #[test]
    fn blocks_of_one_class_have_one_size_in_mimalloc() {
        let mut sizes = [None; CLASSES];
        for bytes in 1..=BLOCK_BYTES_MAX {
            let class = SizeClass::of(bytes).unwrap();
            // SAFETY: the function has no preconditions.
            #[allow(unsafe_code, reason = "it calls mimalloc")]
            let size = unsafe { libmimalloc_sys::mi_good_size(bytes) };
            assert_eq!(*sizes[class.index].get_or_insert(size), size, "{bytes}");
            assert!((class.block_bytes..=class.block_bytes + 8).contains(&size));
        }
        assert!(sizes.iter().all(Option::is_some));
        assert_eq!(SizeClass::of(BLOCK_BYTES_MAX + 1), None);
    }

    #[test]
    fn class_is_full_while_it_exceeds_a_peak_that_cannot_grow() {
        let peaks = Peaks::new();
        peaks.set_limit(10 * PEAK_STEP_BYTES);
        peaks.add(0, 11 * STEP, false);
        peaks.add(1, STEP, false);
        assert!(!peaks.is_full(0) && !peaks.is_full(1));
        peaks.add(0, 1, false);
        assert!(peaks.is_full(0) && !peaks.is_full(1));
        peaks.add(0, -11 * STEP, false);
        peaks.add(1, 1, false);
        assert!(!peaks.is_full(0) && peaks.is_full(1));
    }

    #[test]
    fn peak_of_large_blocks_falls_to_the_pages_that_they_can_keep() {
        let peaks = Peaks::new();
        peaks.set_limit(99 * PEAK_STEP_BYTES);
        peaks.add(0, 100 * STEP, true);
        peaks.add(1, 2 * STEP, false);
        assert!(peaks.is_full(1));
        peaks.add(0, -99 * STEP, true);
        assert!(!peaks.is_full(1));
        peaks.add(1, 51 * STEP, false);
        assert!(!peaks.is_full(1));
        peaks.add(1, 1, false);
        assert!(peaks.is_full(1));
    }
}
