//! Counts what each thread reads of objects, indexes and events, and stops reads that turn out large.
//!
//! The size of a value is unknown until the database has read it. So a host first tries a read with a limit, and repeats a
//! stopped one where it delays no other calls.

use std::cell::Cell;

use oprc_types::limits::KIB;
use rocksdb::perf::{PerfContext, PerfMetric};

use crate::error::OdgmError;

/// Counted for the search of a key in the database, also if the key is absent.
pub(super) const LOOKUP_BYTES: usize = 256;
/// Counted for each deleted key that a scan steps over. That takes about as long as reading a record of this size.
pub(super) const SKIPPED_KEY_BYTES: u64 = 64;
/// Size of the blocks that an ordinary lookup reads besides its value.
const ORDINARY_BLOCKS_BYTES: usize = 16 * KIB;
/// LZ4 shrinks a block by at most this factor.
const COMPRESSION_RATIO_MAX: u64 = 255;

thread_local! {
    /// The counters of `RocksDB` for this thread, which are on by default. Kept, because a new handle allocates.
    static COUNTERS: PerfContext = PerfContext::default();
    static BYTES_READ: Cell<u64> = const { Cell::new(0) };
    static LIMIT: Cell<Limit> = const { Cell::new(Limit::Unlimited) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    Unlimited,
    /// Reads stop once the count of the thread exceeds this.
    At(u64),
    /// A read was stopped.
    Reached,
}

/// Restores the outer limit, also after a panic: other tasks use the thread next.
struct LimitGuard(Limit);

impl Drop for LimitGuard {
    fn drop(&mut self) {
        LIMIT.set(self.0);
    }
}

/// The bytes that this thread has read so far. Only a difference without an `await` in between has a meaning.
pub fn bytes_read() -> u64 {
    BYTES_READ.get()
}

/// Runs `read`. Returns `None` if it needs another record after more than `bytes_max`; that access fails. A nested call has its
/// own limit, and its bytes count for the outer one too.
pub fn read_within<T>(bytes_max: u64, read: impl FnOnce() -> T) -> Option<T> {
    let _guard = LimitGuard(LIMIT.replace(Limit::At(bytes_read() + bytes_max)));
    let output = read();
    (LIMIT.get() != Limit::Reached).then_some(output)
}

/// Counts bytes that were read.
pub(super) fn count(bytes: usize) {
    BYTES_READ.set(bytes_read() + bytes as u64);
}

/// Checks that the thread may read another record.
pub(super) fn check() -> Result<(), OdgmError> {
    match LIMIT.get() {
        Limit::Unlimited => Ok(()),
        Limit::At(end) if bytes_read() <= end => Ok(()),
        Limit::At(_) | Limit::Reached => {
            LIMIT.set(Limit::Reached);
            Err(OdgmError::ReadLimit)
        }
    }
}

/// The bytes that the thread may still read. `None` if it has no limit.
pub(super) fn bytes_left() -> Option<u64> {
    match LIMIT.get() {
        Limit::Unlimited => None,
        Limit::At(end) => Some(end.saturating_sub(bytes_read())),
        Limit::Reached => Some(0),
    }
}

/// Notes that the database has stopped a read because of [`bytes_left`].
pub(super) fn stop() {
    if LIMIT.get() != Limit::Unlimited {
        LIMIT.set(Limit::Reached);
    }
}

/// The deleted keys that iterators of this thread have stepped over.
pub(super) fn skipped_keys() -> u64 {
    COUNTERS.with(|counters| counters.metric(PerfMetric::InternalDeleteSkippedCount))
}

/// Size of the blocks that this thread has read from files, before decompression.
pub(super) fn file_bytes() -> u64 {
    COUNTERS.with(|counters| counters.metric(PerfMetric::BlockReadByte))
}

/// Measures the blocks that a series of lookups reads. A key that is absent or small can cost the block of a large value.
///
/// `RocksDB` counts decompressed bytes only for the whole database, behind a mutex. So the meter reads this count only after a
/// lookup has read from a file, and that first lookup counts with its compressed size.
pub(crate) struct BlockMeter<F> {
    /// Returns the bytes that all threads have decompressed.
    decompressed_bytes: F,
    /// Its result after the last lookup.
    last: Option<u64>,
}

impl<F: Fn() -> u64> BlockMeter<F> {
    pub(crate) fn new(decompressed_bytes: F) -> Self {
        Self {
            decompressed_bytes,
            last: None,
        }
    }

    /// A meter that also counts the first lookup in full.
    pub(super) fn started(decompressed_bytes: F) -> Self {
        Self {
            last: Some(decompressed_bytes()),
            decompressed_bytes,
        }
    }

    /// Runs `lookup`, which returns the size of a value. Returns this size, or that of the blocks if they are much larger.
    pub(crate) fn measure(
        &mut self,
        lookup: impl FnOnce() -> Result<usize, OdgmError>,
    ) -> Result<usize, OdgmError> {
        let before = file_bytes();
        let value_bytes = lookup()?;
        let compressed = file_bytes() - before;
        if compressed == 0 && self.last.is_none() {
            return Ok(value_bytes);
        }
        let now = (self.decompressed_bytes)();
        let by_all_threads = now.saturating_sub(self.last.replace(now).unwrap_or(now));
        let blocks = by_all_threads.clamp(compressed, compressed * COMPRESSION_RATIO_MAX);
        Ok(value_bytes.max((blocks as usize).saturating_sub(ORDINARY_BLOCKS_BYTES)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_stops_only_if_it_goes_on_past_the_limit() {
        let read = |sizes: &[usize]| {
            let record = |bytes: &usize| check().map(|()| count(*bytes));
            read_within(10, || sizes.iter().try_for_each(record).is_ok())
        };
        assert_eq!(read(&[10, 1_000]), Some(true));
        assert_eq!(read(&[11, 0]), None);
        assert!(check().is_ok(), "the limit has ended");
    }
}
