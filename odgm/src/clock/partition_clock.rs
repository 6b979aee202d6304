//! The clock of one partition, on its leader.
//!
//! A partition's clock never goes back: `apply` takes the maximum of the times in entries. If an
//! earlier leader was ahead of the real time, the clock must still advance. Otherwise a message
//! that is to run in 200 ms would wait until the real time has caught up. So the leader continues
//! the clock from the state that it has applied, a little slower than real time, until the real
//! time is later.

use parking_lot::Mutex;

use super::host_clock::HostTime;

/// While the clock is ahead, it loses one part in this number.
const SLOWDOWN: u64 = 16;

/// The clock of one partition.
#[derive(Default)]
pub(crate) struct PartitionClock(Mutex<Option<Anchor>>);

/// A time from which the clock continues.
#[derive(Debug, Clone, Copy)]
struct Anchor {
    /// The term of the state that the clock has continued.
    term: u64,
    now_ms: u64,
    uptime_ms: u64,
}

impl PartitionClock {
    /// Returns the time, which is at least that of any entry applied so far. `term` is the one of
    /// the last applied entry. If it is a new one, another leader may have moved the clock, and
    /// `stored_ms` reads it from the state.
    pub(crate) fn now_ms(&self, term: u64, host: HostTime, stored_ms: impl FnOnce() -> u64) -> u64 {
        let mut anchor = self.0.lock();
        let continued = anchor
            .as_ref()
            .map_or(0, |anchor| anchor.now_ms(host.uptime_ms));
        let is_new_term = anchor.is_none_or(|anchor| anchor.term != term);
        let earliest_ms = if is_new_term {
            continued.max(stored_ms())
        } else {
            continued
        };
        let now_ms = host.now_ms.max(earliest_ms);
        if is_new_term || host.now_ms >= earliest_ms {
            *anchor = Some(Anchor {
                term,
                now_ms,
                uptime_ms: host.uptime_ms,
            });
        }
        now_ms
    }
}

impl Anchor {
    fn now_ms(&self, uptime_ms: u64) -> u64 {
        let elapsed_ms = uptime_ms.saturating_sub(self.uptime_ms);
        self.now_ms + elapsed_ms - elapsed_ms / SLOWDOWN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn at(now_ms: u64, uptime_ms: u64) -> HostTime {
        HostTime { now_ms, uptime_ms }
    }

    #[test]
    fn clock_that_is_ahead_continues_until_the_time_has_caught_up() {
        let clock = PartitionClock::default();
        let start = 1_000 + DAY_MS;
        assert_eq!(clock.now_ms(5, at(1_000, 0), || start), start);
        // read often: rounding does not stop it
        for uptime_ms in 1..=1_600 {
            clock.now_ms(5, at(1_000 + uptime_ms, uptime_ms), || unreachable!());
        }
        assert_eq!(
            clock.now_ms(5, at(2_600, 1_600), || unreachable!()),
            start + 1_500
        );
        // one day is caught up within 16 days
        let later = SLOWDOWN * DAY_MS;
        assert_eq!(
            clock.now_ms(5, at(1_000 + later, later), || unreachable!()),
            1_000 + later
        );
    }

    #[test]
    fn clock_follows_the_host_and_never_goes_back() {
        let clock = PartitionClock::default();
        assert_eq!(clock.now_ms(1, at(5_000, 100), || 0), 5_000);
        assert_eq!(clock.now_ms(1, at(5_010, 110), || unreachable!()), 5_010);
        // the host's clock was set back
        assert_eq!(clock.now_ms(1, at(1_000, 126), || unreachable!()), 5_025);
        assert_eq!(
            clock.now_ms(2, at(1_001, 142), || 3_000),
            5_040,
            "a new term does not set it back either"
        );
        assert_eq!(
            clock.now_ms(3, at(1_002, 142), || 9_000),
            9_000,
            "another leader was ahead"
        );
    }
}
