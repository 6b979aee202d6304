//! Limits the queueing delay of a class while it is overloaded.
//!
//! In a queue that is longer than the timeout of its clients, each call starts just before its
//! client leaves, and none succeeds. As in RFC 8289 (controlled delay), the remedy is to reject
//! late calls at the head of the queue, which keeps the order of the others.
//!
//! A long delay alone does not prove overload, since a burst or a fixed number of patient clients
//! cause it too. So the shedder counts the calls of its class, in intervals that begin and end with
//! a lost call.
//!
//! | state | becomes | when |
//! | --- | --- | --- |
//! | normal | watching | a call is late |
//! | watching, shedding | shedding | in an interval, a quarter were late or half were shed |
//! | watching, shedding | watching | an interval ends with fewer |
//! | shedding | watching | the last interval with a quarter of late calls was long ago |
//! | watching, shedding | normal | no lost call ends the interval in time |

use std::time::Duration;

use tokio::time::Instant;

/// The least length of an interval. So clients that leave all at once cause no shedding.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// An interval that has not ended after this time is discarded.
const INTERVAL_MAX: Duration = Duration::from_secs(3);
/// Shedding ends after this time unless calls are late again. Otherwise the retries of clients that
/// would have waited could keep it up for good.
const SHEDDING_MAX: Duration = Duration::from_secs(20);
/// The lost calls that an interval needs to end.
const LOST_MIN: u32 = 8;
/// A call may wait for this part of the time that late calls have waited. The rest is for its run.
const DELAY_DIVISOR: u32 = 4;
/// The lowest limit on the delay. A call that has waited less is not late.
pub(super) const DELAY_MIN: Duration = Duration::from_millis(25);
/// The highest limit, which determines how fast the queues drain after an overload.
const DELAY_MAX: Duration = Duration::from_millis(500);

/// What has become of a call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Outcome {
    Served,
    /// It has waited for this time, which was too long.
    Late(Duration),
    Shed,
}

/// The state of one class. It has no interval in the state normal.
#[derive(Debug, Default)]
pub(super) struct LoadShedder(Option<Interval>);

#[derive(Debug)]
struct Interval {
    start: Instant,
    /// `Some` in the state shedding.
    limit: Option<Limit>,
    served: u32,
    shed: u32,
    late: u32,
    /// The sum of the delays of the late calls.
    late_delay: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Limit {
    delay: Duration,
    until: Instant,
}

impl LoadShedder {
    /// Returns whether a call that has waited for `delay` is to be rejected.
    pub(super) fn sheds(&mut self, delay: Duration, now: Instant) -> bool {
        self.expire(now);
        let limit = self.0.as_ref().and_then(|interval| interval.limit);
        limit.is_some_and(|limit| delay > limit.delay)
    }

    /// Counts a call that ends at `now`.
    pub(super) fn record(&mut self, outcome: Outcome, now: Instant) {
        self.expire(now);
        if matches!(outcome, Outcome::Served) {
            if let Some(interval) = &mut self.0 {
                interval.served += 1;
            }
            return;
        }

        let interval = self.0.get_or_insert_with(|| Interval::new(now, None));
        if let Outcome::Late(delay) = outcome {
            interval.late += 1;
            interval.late_delay += delay;
        } else {
            interval.shed += 1;
        }
        if now >= interval.start + INTERVAL_MIN && interval.late + interval.shed >= LOST_MIN {
            *interval = Interval::new(now, interval.next_limit(now));
        }
    }

    fn expire(&mut self, now: Instant) {
        self.0
            .take_if(|interval| now > interval.start + INTERVAL_MAX);
    }
}

impl Interval {
    fn new(start: Instant, limit: Option<Limit>) -> Self {
        Self {
            start,
            limit,
            served: 0,
            shed: 0,
            late: 0,
            late_delay: Duration::ZERO,
        }
    }

    /// The limit for the next interval. Shed calls weigh less than late ones, because their clients
    /// might have waited.
    fn next_limit(&self, now: Instant) -> Option<Limit> {
        let all = self.served + self.shed + self.late;
        if self.late * 4 >= all {
            let delay = self.late_delay / self.late / DELAY_DIVISOR;
            return Some(Limit {
                delay: delay.clamp(DELAY_MIN, DELAY_MAX),
                until: now + SHEDDING_MAX,
            });
        }
        self.limit
            .filter(|limit| now < limit.until && self.served * 2 <= all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LATE: Outcome = Outcome::Late(SECOND);

    /// Records `outcomes` every 10 ms for two seconds.
    fn repeat(shedder: &mut LoadShedder, now: &mut Instant, outcomes: &[Outcome]) {
        for _ in 0..200 {
            *now += Duration::from_millis(10);
            for outcome in outcomes {
                shedder.record(*outcome, *now);
            }
        }
    }

    #[test]
    fn shedding_begins_with_late_calls_and_lasts_while_half_are_shed() {
        let mut shedder = LoadShedder::default();
        let mut now = Instant::now();
        repeat(&mut shedder, &mut now, &[LATE, Outcome::Served]);
        assert!(shedder.sheds(SECOND / 3, now) && !shedder.sheds(SECOND / 4, now));

        let most = [Outcome::Shed, Outcome::Shed, Outcome::Served];
        repeat(&mut shedder, &mut now, &most);
        assert!(shedder.sheds(SECOND, now));

        let few = [Outcome::Shed, Outcome::Served, Outcome::Served];
        repeat(&mut shedder, &mut now, &few);
        assert!(!shedder.sheds(SECOND, now));
    }

    #[test]
    fn retries_alone_do_not_keep_a_class_shedding() {
        let mut shedder = LoadShedder::default();
        let mut now = Instant::now();
        repeat(&mut shedder, &mut now, &[LATE]);
        let end = now + SHEDDING_MAX + INTERVAL_MAX;
        while now < end {
            repeat(&mut shedder, &mut now, &[Outcome::Shed]);
        }
        assert!(!shedder.sheds(SECOND, now));
    }

    #[test]
    fn shedding_ends_without_lost_calls() {
        let mut shedder = LoadShedder::default();
        let mut now = Instant::now();
        repeat(&mut shedder, &mut now, &[LATE]);
        assert!(shedder.sheds(SECOND, now));
        assert!(!shedder.sheds(SECOND, now + INTERVAL_MAX + SECOND));
    }

    #[test]
    fn clients_that_leave_at_once_or_are_few_cause_no_shedding() {
        let mut shedder = LoadShedder::default();
        let mut now = Instant::now();
        for _ in 0..1_000 {
            shedder.record(LATE, now);
        }
        assert!(!shedder.sheds(SECOND, now + SECOND));

        now += INTERVAL_MAX;
        let mut one_in_ten = [Outcome::Served; 10];
        one_in_ten[0] = LATE;
        repeat(&mut shedder, &mut now, &one_in_ten);
        assert!(!shedder.sheds(SECOND, now));
    }
}
