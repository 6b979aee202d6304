//! Blocking work on the threads of tokio. Afterwards such a thread can be idle for seconds, and a team can cause hundreds of them.
//! So they release their [pages](crate::release_thread_pages). Clippy forbids the plain functions of tokio.
#![allow(clippy::disallowed_methods, reason = "these are the replacements")]

use std::cell::Cell;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::task::JoinHandle;

use crate::thread_pages::release_thread_pages;

/// The processor time of a thread between two releases. It cannot fill many pages in less.
const RELEASE_INTERVAL: Duration = Duration::from_millis(1);

thread_local! {
    /// The processor time of this thread at its last release.
    static LAST_RELEASE: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Runs `work` on this thread, while another thread takes over its tasks.
///
/// # Panics
/// In a runtime with a single thread.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    tokio::task::block_in_place(|| run_and_release(work))
}

/// Runs `work` on a thread of the blocking pool.
///
/// # Panics
/// Outside a runtime.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    tokio::task::spawn_blocking(|| run_and_release(work))
}

fn run_and_release<T>(work: impl FnOnce() -> T) -> T {
    let output = work();
    // the clock is never negative
    let used = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    if used >= LAST_RELEASE.get() + RELEASE_INTERVAL {
        LAST_RELEASE.set(used);
        release_thread_pages();
    }
    output
}
