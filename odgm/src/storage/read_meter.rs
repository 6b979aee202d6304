//! Counts what each thread reads of objects, indexes and events, and stops reads that turn out
//! large.
//!
//! The size of a value is unknown until the database has read it. So a background task first tries
//! a read with a limit, and repeats a stopped one where it delays no other calls.

use std::cell::Cell;

use rocksdb::perf::{PerfContext, PerfMetric};

use crate::error::OdgmError;

/// Counted for the search of a key in the database, also if the key is absent.
pub(crate) const LOOKUP_BYTES: usize = 256;
/// Counted for each deleted key that a scan steps over. That takes about as long as reading a
/// record of this size.
pub(super) const SKIPPED_KEY_BYTES: u64 = 64;

thread_local! {
    /// The counters of `RocksDB` for this thread, which are on by default. Kept, because a new
    /// handle allocates.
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

/// The bytes that this thread has read so far. Only a difference without an `await` in between has
/// a meaning.
pub fn bytes_read() -> u64 {
    BYTES_READ.get()
}

/// Runs `read`. Returns `None` if it needs another record after more than `bytes_max`; that access
/// fails. A nested call has its own limit, and its bytes count for the outer one too.
pub(crate) fn read_within<T>(bytes_max: u64, read: impl FnOnce() -> T) -> Option<T> {
    let _guard = LimitGuard(LIMIT.replace(Limit::At(bytes_read() + bytes_max)));
    let output = read();
    (LIMIT.get() != Limit::Reached).then_some(output)
}

/// Counts bytes that were read.
pub(crate) fn count(bytes: usize) {
    BYTES_READ.set(bytes_read() + bytes as u64);
}

/// Checks that the thread may read another record.
pub(crate) fn check() -> Result<(), OdgmError> {
    match LIMIT.get() {
        Limit::Unlimited => Ok(()),
        Limit::At(end) if bytes_read() <= end => Ok(()),
        Limit::At(_) | Limit::Reached => Err(stop()),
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

/// Notes that a read was stopped at the limit, and returns its error.
pub(super) fn stop() -> OdgmError {
    if LIMIT.get() != Limit::Unlimited {
        LIMIT.set(Limit::Reached);
    }
    OdgmError::ReadLimit
}

/// The deleted keys that iterators of this thread have stepped over.
pub(crate) fn skipped_keys() -> u64 {
    COUNTERS.with(|counters| counters.metric(PerfMetric::InternalDeleteSkippedCount))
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
