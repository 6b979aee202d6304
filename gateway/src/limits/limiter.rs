//! The rate and the concurrent calls of one caller, and of one class.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use governor::clock::{Clock as _, DefaultClock};
use governor::state::keyed::HashMapStateStore;
use governor::{DefaultDirectRateLimiter, NotUntil, Quota, RateLimiter};
use oprc_pool::{Fraction, Holder, Reservation};
use oprc_types::rate_limits::RateLimits;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::resource::Resource;
use crate::auth::Consumer;
use crate::error::{ApiError, Result};

/// After this many calls, a class forgets the consumers that have their whole burst again.
const CLEANUP_CALLS: u64 = 1_024;
/// For how long a class gets fewer calls after a host has shed one.
const CEILING_TIME: Duration = Duration::from_secs(1);
/// Calls that are shed within this time lower the ceiling once.
const CEILING_STEP_TIME: Duration = Duration::from_millis(100);
/// A class may always have this many calls in progress, which keeps the batches of its commits
/// full.
pub(super) const CEILING_MIN: usize = 64;
/// The period for which the requests of a caller are counted.
const COUNTED_TIME: Duration = Duration::from_mins(1);

pub(super) struct CallerLimiter {
    pub(super) limits: RateLimits,
    rate: Option<DefaultDirectRateLimiter>,
    slots: Arc<Semaphore>,
    /// For errors: who the caller is, and whose limits these are.
    owner: (&'static str, &'static str),
    recent: Mutex<RecentRequests>,
}

/// The requests of this period and of the one before.
struct RecentRequests {
    since: Instant,
    counts: [u64; 2],
}

pub(super) struct ClassLimiter {
    pub(super) limits: RateLimits,
    name: String,
    /// Its size is the limit `concurrency`. Its ceiling is the number of calls in progress that the
    /// hosts can still serve.
    calls: Resource,
    rates: Option<ClassRates>,
    /// When the ceiling was set. `None` while the class has none.
    ceiling_since: Mutex<Option<Instant>>,
}

/// The rate of a class, with the quotas that a pool has.
struct ClassRates {
    total: DefaultDirectRateLimiter,
    of_consumers: DefaultDirectRateLimiter,
    of_visitors: DefaultDirectRateLimiter,
    of_each: RateLimiter<String, HashMapStateStore<String>, DefaultClock>,
    calls: AtomicU64,
}

/// Both are 0 for none; a burst is then that of one second.
fn quota(rate: u64, burst: u64) -> Option<Quota> {
    let non_zero = |limit| NonZeroU32::new(u32::try_from(limit).unwrap_or(u32::MAX));
    let rate = non_zero(rate)?;
    Some(Quota::per_second(rate).allow_burst(non_zero(burst).unwrap_or(rate)))
}

type Refusal = NotUntil<<DefaultClock as governor::clock::Clock>::Instant>;

fn too_fast(detail: String, refusal: &Refusal, clock: &DefaultClock) -> ApiError {
    let wait = refusal.wait_time_from(clock.now());
    ApiError::overloaded(detail).retry_after_ms(wait.as_millis() as u64 + 1)
}

impl CallerLimiter {
    pub(super) fn new(limits: RateLimits, owner: (&'static str, &'static str)) -> Self {
        let slots = match limits.concurrency {
            0 => Semaphore::MAX_PERMITS,
            slots => slots as usize,
        };
        let recent = RecentRequests {
            since: Instant::now(),
            counts: [0, 0],
        };
        Self {
            limits,
            rate: quota(limits.rate, limits.burst).map(RateLimiter::direct),
            slots: Semaphore::new(slots).into(),
            owner,
            recent: recent.into(),
        }
    }

    /// A call that finds no slot does not count against the rate.
    pub(super) fn admit(&self) -> Result<OwnedSemaphorePermit> {
        self.recent.lock().advanced()[0] += 1;
        let (owner, kind) = self.owner;
        let concurrency = self.limits.concurrency;
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| {
            ApiError::overloaded(format!(
                "{owner} has {concurrency} calls in progress at this gateway, the {kind}'s limit `concurrency`"
            ))
        })?;
        self.check_rate()?;
        Ok(slot)
    }

    /// Counts a call against the rate.
    pub(super) fn check_rate(&self) -> Result<()> {
        let ((owner, kind), rate) = (self.owner, self.limits.rate);
        if let Some(limiter) = &self.rate
            && let Err(refusal) = limiter.check()
        {
            let detail = format!(
                "{owner} exceeds {rate} calls per second at this gateway, the {kind}'s limit `rate`"
            );
            return Err(too_fast(detail, &refusal, limiter.clock()));
        }
        Ok(())
    }

    /// The requests of the last one to two minutes, also rejected ones.
    pub(super) fn recent_requests(&self) -> u64 {
        self.recent.lock().advanced().iter().sum()
    }
}

impl RecentRequests {
    fn advanced(&mut self) -> &mut [u64; 2] {
        let elapsed = self.since.elapsed();
        if elapsed >= COUNTED_TIME {
            let before = if elapsed < 2 * COUNTED_TIME {
                self.counts[0]
            } else {
                0
            };
            self.since += elapsed;
            self.counts = [0, before];
        }
        &mut self.counts
    }
}

impl ClassLimiter {
    /// `limits` must have a concurrency.
    pub(super) fn new(class: &str, limits: RateLimits) -> Self {
        let name = format!("calls in progress of class {class}, the class's limit `concurrency`");
        Self {
            limits,
            name: class.to_owned(),
            calls: Resource::new(limits.concurrency as usize, name),
            rates: ClassRates::new(limits),
            ceiling_since: Mutex::default(),
        }
    }

    /// Admits a call. A consumer waits for its quota; a call that finds no slot does not count
    /// against the rate.
    pub(super) async fn admit(&self, consumer: Option<Consumer<'_>>) -> Result<Reservation> {
        self.lift_old_ceiling();
        let slot = self.calls.wait(consumer).await;
        let slot = slot.map_err(|error| self.explain(error))?;
        let Some(rates) = &self.rates else {
            return Ok(slot);
        };
        rates.check(consumer).map_err(|(refusal, who)| {
            let detail = format!(
                "{who} {} calls per second of class {} at this gateway, the class's limit `rate`",
                self.limits.rate, self.name
            );
            too_fast(detail, &refusal, rates.total.clock())
        })?;
        Ok(slot)
    }

    /// Checks that the class can have a further call in progress.
    pub(super) fn check(&self) -> Result<()> {
        self.lift_old_ceiling();
        let checked = self.calls.pool.check(Holder::Trusted);
        checked.map_err(|reached| self.explain(self.calls.reject(&reached)))
    }

    /// Notes that a host has shed a call. Rejecting the next calls here costs much less.
    pub(super) fn note_shed(&self) {
        let mut since = self.ceiling_since.lock();
        let ceiling = (self.calls.in_use() * 3 / 4).max(CEILING_MIN);
        let is_due = since.is_none_or(|since| since.elapsed() >= CEILING_STEP_TIME);
        if is_due && ceiling < self.limits.concurrency as usize {
            self.calls.pool.set_ceiling(Some(ceiling));
            *since = Some(Instant::now());
        }
    }

    fn lift_old_ceiling(&self) {
        let mut since = self.ceiling_since.lock();
        if since.take_if(|it| it.elapsed() >= CEILING_TIME).is_some() {
            self.calls.pool.set_ceiling(None);
        }
    }

    /// Replaces the error of `calls` if the ceiling has caused it.
    fn explain(&self, error: ApiError) -> ApiError {
        if self.ceiling_since.lock().is_none() {
            return error;
        }
        let class = &self.name;
        ApiError::overloaded(format!(
            "class {class} gets more calls than its hosts can run in time"
        ))
    }
}

impl ClassRates {
    fn new(RateLimits { rate, burst, .. }: RateLimits) -> Option<Self> {
        let part = |part: Fraction| quota(part.of(rate), part.of(burst));
        Some(Self {
            total: RateLimiter::direct(quota(rate, burst)?),
            of_each: RateLimiter::hashmap(part(Fraction::USER)?),
            of_visitors: RateLimiter::direct(part(Fraction::VISITORS)?),
            of_consumers: RateLimiter::direct(part(Fraction::END_USERS)?),
            calls: AtomicU64::new(0),
        })
    }

    /// Counts a call. The error says who has exceeded what.
    fn check(&self, consumer: Option<Consumer<'_>>) -> Result<(), (Refusal, &'static str)> {
        if let Some(consumer) = consumer {
            if self
                .calls
                .fetch_add(1, Ordering::Relaxed)
                .is_multiple_of(CLEANUP_CALLS)
            {
                self.of_each.retain_recent();
            }
            let own = self.of_each.check_key(&consumer.name.to_owned());
            own.map_err(|it| (it, "this caller exceeds a tenth of the"))?;
            if consumer.is_visitor {
                let all = self.of_visitors.check();
                all.map_err(|it| (it, "callers without a token exceed half of the"))?;
            }
            let all = self.of_consumers.check();
            all.map_err(|it| (it, "end users exceed three quarters of the"))?;
        }
        self.total
            .check()
            .map_err(|it| (it, "the callers exceed the"))
    }
}
