//! Counts what each thread reads of objects, indexes and events, and stops reads that turn out large.
//!
//! The size of a value is unknown until the database has read it. So a host first tries a read with a limit, and repeats a
//! stopped one where it delays no other calls.

use std::cell::Cell;

use crate::error::OdgmError;

/// Counted for the search of a key in the database, also if the key is absent.
pub(super) const LOOKUP_BYTES: usize = 256;

thread_local! {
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

/// Ends the limit, also after a panic: other tasks use the thread next.
struct LimitGuard;

impl Drop for LimitGuard {
    fn drop(&mut self) {
        LIMIT.set(Limit::Unlimited);
    }
}

/// The bytes that this thread has read so far. Only a difference without an `await` in between has a meaning.
pub fn bytes_read() -> u64 {
    BYTES_READ.get()
}

/// Runs `read`. Returns `None` if it needs another record after more than `bytes_max`; that access fails. Calls must not be
/// nested.
pub fn read_within<T>(bytes_max: u64, read: impl FnOnce() -> T) -> Option<T> {
    debug_assert!(LIMIT.get() == Limit::Unlimited);
    let _guard = LimitGuard;
    LIMIT.set(Limit::At(bytes_read() + bytes_max));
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
