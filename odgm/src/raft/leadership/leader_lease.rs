//! The leader's lease: how long no other replica can become leader (section 6.4.1 of Ongaro's
//! thesis).
//!
//! It begins when the leader sends a heartbeat that a majority then acknowledges. `Instant` stands
//! still while the machine is suspended, so a suspend must end the lease.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use oprc_system::suspended_time;
use parking_lot::Mutex;

use crate::raft::config::used_lease;

/// The least difference between `CLOCK_BOOTTIME`, which counts suspends, and `CLOCK_MONOTONIC` that
/// is taken for a suspend. The drift between the two clocks is far smaller.
const SUSPEND_MIN: Duration = Duration::from_millis(20);

/// Detects suspends. Times from before a suspend do not tell how long ago they were.
struct SuspendDetector {
    /// Total time that the machine was suspended, as of the last check.
    suspended: Duration,
    /// No suspend was detected since.
    awake_since: Instant,
}

static DETECTOR: LazyLock<Mutex<SuspendDetector>> = LazyLock::new(|| {
    Mutex::new(SuspendDetector {
        suspended: suspended_time(),
        awake_since: Instant::now(),
    })
});

/// Whether the lease is valid now. `age` returns the time since the last heartbeat was sent that a
/// majority acknowledged.
pub(crate) fn holds(age: impl FnOnce() -> Duration) -> bool {
    // Read before the age: if the thread is interrupted in between, the heartbeat seems older than
    // it is.
    let before = Instant::now();
    let Some(acked) = before.checked_sub(age()) else {
        return false;
    };
    DETECTOR
        .lock()
        .is_valid(acked, suspended_time(), Instant::now())
}

impl SuspendDetector {
    /// Whether a lease that began at `acked` is valid at `now`.
    fn is_valid(&mut self, acked: Instant, suspended: Duration, now: Instant) -> bool {
        if suspended > self.suspended + SUSPEND_MIN {
            *self = SuspendDetector {
                suspended,
                awake_since: now,
            };
        }
        acked >= self.awake_since && now < acked + used_lease()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn lease_expires_after_its_used_part() {
        let before = Instant::now();
        let start = before + MS;
        let mut detector = SuspendDetector {
            suspended: Duration::ZERO,
            awake_since: start,
        };
        let used = used_lease();
        assert!(detector.is_valid(start, Duration::ZERO, start + used.saturating_sub(MS)));
        assert!(!detector.is_valid(start, Duration::ZERO, start + used));
        assert!(
            !detector.is_valid(before, Duration::ZERO, start),
            "the heartbeat is older than the detector"
        );
    }

    #[test]
    fn suspend_ends_the_lease_although_instants_stood_still() {
        let start = Instant::now();
        let mut detector = SuspendDetector {
            suspended: Duration::ZERO,
            awake_since: start,
        };
        let hour = Duration::from_hours(1);
        assert!(!detector.is_valid(start, hour, start + MS));
        // a heartbeat after the suspend begins a new lease
        assert!(detector.is_valid(start + MS, hour, start + MS * 2));
        // the first call may only start the detector
        assert!(holds(|| Duration::ZERO) || holds(|| Duration::ZERO));
    }
}
