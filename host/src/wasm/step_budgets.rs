//! The processor time that the turns of a class or team can use without step permits.
//!
//! Each turn begins without a permit, and a turn can start any number of others. Without a budget, the run queue could always
//! have the first steps of hundreds of turns.
//!
//! A budget is a token bucket, stored as the time at which it is full again (the generic cell rate algorithm, ITU-T I.371).

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::cpu_time_and_deadline::nanos;
use crate::fairness::Shareholder;

/// A step of up to this time is free for a class without a team, whose small turns so need no permits. It is not free for a team,
/// which could keep hundreds of such steps in the run queue.
pub(super) const SHORT_STEP: Duration = Duration::from_micros(200);
/// The size of a budget, for each runtime thread.
const BUDGET_PER_THREAD: Duration = Duration::from_millis(5);
/// The time in which an empty budget fills.
const REFILL_TIME: Duration = Duration::from_millis(20);
/// A budget is full again after at most this many refill times. Freeing an instance counts also beyond the budget, so a debt
/// could otherwise grow for as long as the load lasts.
const REFILLS_MAX: u32 = 50;
/// A table of fixed size needs no lock. Two shareholders with the same bucket share a budget, and so need permits earlier.
const BUCKETS: usize = 4_096;

/// The budgets of all classes and teams of a host. Times are in nanoseconds since `created`.
#[derive(Debug)]
pub(super) struct StepBudgets {
    size: Duration,
    refill_time: Duration,
    created: Instant,
    /// When each budget is full again.
    full_at: Box<[AtomicU64]>,
    /// The latest of them. While no budget is exceeded, a step reads only this.
    all_full_at: AtomicU64,
}

impl StepBudgets {
    /// Creates the budgets of a host with this many runtime threads.
    pub(super) fn new(threads: usize) -> Self {
        Self::with_size(BUDGET_PER_THREAD * threads as u32, REFILL_TIME)
    }

    /// Creates budgets of `size`, which fill in `refill_time`.
    pub(super) fn with_size(size: Duration, refill_time: Duration) -> Self {
        Self {
            size,
            refill_time,
            created: Instant::now(),
            full_at: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect(),
            all_full_at: AtomicU64::new(0),
        }
    }

    /// Returns whether a class or team has used more than its budget.
    pub(super) fn is_exceeded(&self, now: Instant, holder: impl FnOnce() -> Shareholder) -> bool {
        let limit = nanos(now - self.created + self.refill_time);
        self.all_full_at.load(Ordering::Relaxed) > limit
            && self.bucket(&holder()).load(Ordering::Relaxed) > limit
    }

    /// Counts a step that began at `start`, and has `used` this much processor time.
    pub(super) fn charge(&self, holder: &Shareholder, start: Instant, used: Duration) {
        if used <= SHORT_STEP && !matches!(holder, Shareholder::Team(_)) {
            return;
        }
        let cost = nanos(self.refill_time.mul_f64(used.div_duration_f64(self.size)));
        let bucket = self.bucket(holder);
        let start = nanos(start - self.created);
        let latest = start + nanos(self.refill_time * REFILLS_MAX);
        bucket.fetch_max(start, Ordering::Relaxed);
        let full_at = bucket.fetch_add(cost, Ordering::Relaxed) + cost;
        if full_at > latest {
            bucket.fetch_min(latest, Ordering::Relaxed);
        }
        self.all_full_at
            .fetch_max(full_at.min(latest), Ordering::Relaxed);
    }

    fn bucket(&self, holder: &Shareholder) -> &AtomicU64 {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(holder);
        &self.full_at[hash as usize % BUCKETS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOSECOND: Duration = Duration::from_nanos(1);

    fn busy() -> Shareholder {
        Shareholder::class("A")
    }

    #[test]
    fn budget_is_exceeded_past_its_size_until_it_refills() {
        let budgets = StepBudgets::new(2);
        // an idle class saves no more than one budget
        let now = Instant::now() + Duration::from_hours(1);
        for _ in 0..2 {
            budgets.charge(&busy(), now, BUDGET_PER_THREAD);
        }
        assert!(!budgets.is_exceeded(now, busy));
        budgets.charge(&busy(), now, SHORT_STEP + NANOSECOND);
        assert!(budgets.is_exceeded(now, busy));
        assert!(!budgets.is_exceeded(now, || Shareholder::class("B")));
        assert!(!budgets.is_exceeded(now + REFILL_TIME / 10, busy));
    }

    #[test]
    fn debt_ends_soon_after_the_load() {
        let budgets = StepBudgets::new(1);
        let now = Instant::now();
        budgets.charge(&busy(), now, Duration::from_hours(1));
        assert!(budgets.is_exceeded(now + REFILL_TIME * (REFILLS_MAX - 2), busy));
        assert!(!budgets.is_exceeded(now + REFILL_TIME * (REFILLS_MAX - 1), busy));
    }

    #[test]
    fn short_steps_cost_nothing_without_a_team() {
        let budgets = StepBudgets::new(1);
        let now = Instant::now();
        for _ in 0..1_000 {
            budgets.charge(&busy(), now, SHORT_STEP);
        }
        assert!(!budgets.is_exceeded(now, busy));
    }
}
