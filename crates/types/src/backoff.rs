//! Exponential backoff with an upper limit, for all retry and polling loops.

use std::time::Duration;

/// Delays that double with each failure, from a first delay up to a longest one.
///
/// A backoff only computes delays. It reads no clock and draws no random number, so deterministic
/// code can use it; the caller sleeps. A loop copies a constant and calls [`Self::next_delay`].
/// Code that keeps its own count of failures calls [`Self::delay`] on the constant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    /// The calls of [`Self::next_delay`] since the last [`Self::reset`].
    failures: u32,
}

impl Backoff {
    /// A backoff whose delays double from `first`, and never exceed `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            failures: 0,
        }
    }

    /// Like [`Self::new`], with both delays in milliseconds.
    pub const fn from_millis(first_ms: u64, max_ms: u64) -> Self {
        Self::new(
            Duration::from_millis(first_ms),
            Duration::from_millis(max_ms),
        )
    }

    /// The longest delay.
    pub const fn max(&self) -> Duration {
        self.max
    }

    /// The delay after a failure that follows `earlier_failures` other failures.
    pub fn delay(&self, earlier_failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier_failures);
        self.first.saturating_mul(factor).min(self.max)
    }

    /// A delay of whole milliseconds below [`Self::delay`] ("full jitter"). The delays are
    /// uniformly distributed if `random` is.
    pub fn jittered_delay(&self, earlier_failures: u32, random: u64) -> Duration {
        let limit_ms = self.delay(earlier_failures).as_millis() as u64;
        Duration::from_millis(random.checked_rem(limit_ms).unwrap_or(0))
    }

    /// Counts a failure, and returns the delay after it.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Forgets the failures, so that [`Self::next_delay`] returns the first delay again.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::from_millis(20, 100);

    #[test]
    fn delays_double_up_to_the_longest_one() {
        let delays = [0, 1, 2, 3, 32, 64, u32::MAX].map(|failures| BACKOFF.delay(failures));
        assert_eq!(
            delays.map(|delay| delay.as_millis()),
            [20, 40, 80, 100, 100, 100, 100]
        );
        let unlimited = Backoff::new(Duration::MAX, Duration::MAX);
        assert_eq!(unlimited.delay(u32::MAX), Duration::MAX);
    }

    #[test]
    fn reset_starts_again_with_the_first_delay() {
        let mut backoff = BACKOFF;
        let delays = [(); 5].map(|()| backoff.next_delay().as_millis());
        assert_eq!(delays, [20, 40, 80, 100, 100]);
        backoff.reset();
        assert_eq!(backoff.next_delay().as_millis(), 20);
    }

    #[test]
    fn jitter_stays_below_the_delay() {
        let delays = [0, 39, 40, u64::MAX].map(|random| BACKOFF.jittered_delay(1, random));
        assert_eq!(delays.map(|delay| delay.as_millis()), [0, 39, 0, 15]);
        assert_eq!(
            Backoff::from_millis(0, 0).jittered_delay(3, 7),
            Duration::ZERO
        );
    }
}
