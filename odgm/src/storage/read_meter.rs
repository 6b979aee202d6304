//! Counts what each thread reads of objects, indexes and events, and stops reads that turn out
//! large.
//!
//! The size of a value is unknown until the database has read it. So a background task first tries
//! a read with a limit, and repeats a stopped one where it delays no other calls.
//!
//! A query instead reads in [`Pieces`], between which its task yields. The task can move to another
//! thread then, so [`read_in_pieces`] gives it a count and a limit of its own.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;

use rocksdb::perf::{PerfContext, PerfMetric};
use tokio::task::yield_now;

use crate::error::OdgmError;

/// Counted for the search of a key in the database, also if the key is absent.
pub(crate) const LOOKUP_BYTES: usize = 256;
/// Counted for each deleted key that a scan steps over. That takes about as long as reading a
/// record of this size.
pub(super) const SKIPPED_KEY_BYTES: u64 = 64;
/// A thread reads this many bytes of index rows or small objects in about half a millisecond.
pub(crate) const PIECE_BYTES: u64 = 64 * 1024;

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
/// a meaning, except within `read_in_pieces`.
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

/// As [`read_within`], for a `read` that yields, and with an optional limit. Within `read`,
/// [`bytes_read`] counts only the bytes of `read`, on whichever threads it runs.
pub(crate) async fn read_in_pieces<F: Future>(
    bytes_max: Option<u64>,
    mut read: Pin<&mut F>,
) -> Option<F::Output> {
    let mut bytes = 0;
    let mut limit = bytes_max.map_or(Limit::Unlimited, Limit::At);
    poll_fn(move |cx| {
        let _guard = LimitGuard(LIMIT.replace(limit));
        let of_thread = BYTES_READ.replace(bytes);
        let polled = read.as_mut().poll(cx);
        let of_piece = bytes_read() - bytes;
        bytes += of_piece;
        limit = LIMIT.get();
        BYTES_READ.set(of_thread + of_piece);
        polled.map(|output| (limit != Limit::Reached).then_some(output))
    })
    .await
}

/// Divides a long read into pieces of [`PIECE_BYTES`]. A task of the runtime must use it within
/// [`read_in_pieces`].
pub(crate) struct Pieces {
    /// The [`bytes_read`] at which the current piece ends.
    end: u64,
}

impl Pieces {
    /// Begins the first piece.
    pub(crate) fn begin() -> Self {
        let end = bytes_read() + PIECE_BYTES;
        Self { end }
    }

    /// Lets the thread run other tasks and poll the network, if the current piece is complete.
    pub(crate) async fn yield_if_due(&mut self) {
        if bytes_read() >= self.end {
            yield_now().await;
            *self = Self::begin();
        }
    }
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
#[allow(clippy::unwrap_used)]
mod tests {
    use std::pin::pin;
    use std::thread;

    use futures::FutureExt as _;

    use super::*;

    /// Reads `pieces` whole pieces, each on a new thread that has read much for others.
    fn read_on_many_threads(pieces: u64, bytes_max: u64) -> Option<u64> {
        let read = pin!(async {
            let mut pace = Pieces::begin();
            for _ in 0..pieces {
                if check().is_ok() {
                    count(PIECE_BYTES as usize);
                }
                pace.yield_if_due().await;
            }
            bytes_read()
        });
        let mut read = pin!(read_in_pieces(Some(bytes_max), read));
        loop {
            let step = || {
                count(1 << 30);
                let output = read.as_mut().now_or_never();
                assert!(check().is_ok(), "the limit stays with the read");
                assert!(bytes_read() - (1 << 30) <= PIECE_BYTES);
                output
            };
            if let Some(output) = thread::scope(|scope| scope.spawn(step).join().unwrap()) {
                return output;
            }
        }
    }

    #[test]
    fn count_and_limit_of_a_read_follow_it_to_other_threads() {
        let all = 5 * PIECE_BYTES;
        assert_eq!(read_on_many_threads(5, all), Some(all));
        assert_eq!(read_on_many_threads(7, all), None);
    }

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
