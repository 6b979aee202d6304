//! Simulated time. While a process runs, it is that of the process's Tokio runtime, whose clock is
//! paused.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// The uptime of all machines when a run begins.
const FIRST_UPTIME: Duration = Duration::from_hours(1_000);
/// The right system time when a run begins: 2030-01-01, in milliseconds since the Unix epoch.
const FIRST_SYSTEM_MS: u64 = 1_893_456_000_000;

thread_local! {
    /// When the run began. `None` on other threads than that of the simulation.
    static ORIGIN: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The time since then, as of the last reading.
    static ELAPSED: Cell<Option<Duration>> = const { Cell::new(None) };
    /// How far the system clock of the running process is ahead. `None` if no process runs.
    static AHEAD_MS: Cell<Option<i64>> = const { Cell::new(None) };
}

/// Stops the real clocks for this thread.
pub(crate) fn start() {
    set(Duration::ZERO);
    ORIGIN.set(Some(Instant::now()));
}

pub(crate) fn is_simulated() -> bool {
    ELAPSED.get().is_some()
}

/// Sets the time between the time slices of processes.
pub(crate) fn set(elapsed: Duration) {
    ELAPSED.set(Some(elapsed));
}

/// Calls `run`, which drives the runtime of a process. The time is the same afterwards, because the
/// next process runs in the same interval.
pub(crate) fn follow_runtime(ahead_ms: i64, run: impl FnOnce()) {
    let before = now();
    AHEAD_MS.set(Some(ahead_ms));
    run();
    AHEAD_MS.set(None);
    set(before);
}

/// The time since the run began.
pub(crate) fn now() -> Duration {
    // Outside its runtime, Tokio reads the system's clock, which calls this function. Taking the
    // value ends that recursion.
    if let Some(ahead_ms) = AHEAD_MS.take() {
        let of_runtime = Instant::now() - instant(Duration::ZERO);
        set(of_runtime.max(now()));
        AHEAD_MS.set(Some(ahead_ms));
    }
    ELAPSED.get().expect("this thread is simulated")
}

/// The moment at which [`now`] returns `elapsed`.
pub(crate) fn instant(elapsed: Duration) -> Instant {
    ORIGIN.get().expect("this thread is simulated") + elapsed
}

pub(crate) fn uptime() -> Duration {
    FIRST_UPTIME + now()
}

/// The system clock of the running process, since the Unix epoch.
pub(crate) fn system_time() -> Duration {
    let ahead_ms = AHEAD_MS.get().unwrap_or(0);
    Duration::from_millis(FIRST_SYSTEM_MS.saturating_add_signed(ahead_ms)) + now()
}
