//! The clock of this host. Clocks of hosts differ, so groups decide about time in their log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// See [`advanced_ms`].
static ADVANCED_MS: AtomicU64 = AtomicU64::new(0);

/// Milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    let now_ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64);
    now_ms.saturating_add_signed(test_offset_ms()) + advanced_ms()
}

/// Time that a test of a class has added to the clocks of this process. Always 0, except in
/// `oprc test-server`.
pub fn advanced_ms() -> u64 {
    ADVANCED_MS.load(Ordering::Relaxed)
}

/// Moves the clocks of this process forward. Tasks that sleep do not notice it:
/// `oprc_odgm::advance_clock` wakes them up.
pub fn advance(by: Duration) {
    ADVANCED_MS.fetch_add(by.as_millis() as u64, Ordering::Relaxed);
}

/// What a test adds to the clock with the environment variable `OPRC_TEST_CLOCK_OFFSET_MS`. Only in
/// builds with debug assertions.
#[cfg(debug_assertions)]
fn test_offset_ms() -> i64 {
    use std::sync::LazyLock;
    static OFFSET_MS: LazyLock<i64> = LazyLock::new(|| {
        let offset = std::env::var("OPRC_TEST_CLOCK_OFFSET_MS").ok();
        offset.and_then(|ms| ms.parse().ok()).unwrap_or_default()
    });
    *OFFSET_MS
}

#[cfg(not(debug_assertions))]
#[inline]
fn test_offset_ms() -> i64 {
    0
}
