//! The rate and the concurrent calls of one caller, and of one class.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use governor::clock::{Clock as _, DefaultClock};
use governor::state::keyed::HashMapStateStore;
use governor::{DefaultDirectRateLimiter, NotUntil, Quota, RateLimiter};
use oprc_types::access::SHARES;
use oprc_types::rate_limits::RateLimits;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::pool::{Permit, Pool, Share, parts_of};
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
/// For how long a consumer gets fewer calls after that. It outlasts the pause of a retry.
const SHED_SHARE_TIME: Duration = Duration::from_secs(5);
const SHED_SHARE_MIN: usize = 2;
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
    calls: Pool,
    rates: Option<ClassRates>,
    /// The calls in progress that the hosts can still serve, and since when that is known.
    ceiling: Mutex<Option<(usize, Instant)>>,
    /// The same for each consumer.
    shed_share: Mutex<Option<(usize, Instant)>>,
}

/// The rate of a class, in the parts of a [`Pool`].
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
    pub(super) fn admit(&self) -> Result<Permit> {
        self.recent.lock().advanced()[0] += 1;
        let (owner, kind) = self.owner;
        let RateLimits {
            rate, concurrency, ..
        } = self.limits;
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| {
            ApiError::overloaded(format!(
                "{owner} has {concurrency} calls in progress at this gateway, the {kind}'s limit `concurrency`"
            ))
        })?;
        if let Some(limiter) = &self.rate
            && let Err(refusal) = limiter.check()
        {
            let detail = format!(
                "{owner} exceeds {rate} calls per second at this gateway, the {kind}'s limit `rate`"
            );
            return Err(too_fast(detail, &refusal, limiter.clock()));
        }
        Ok(slot)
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
            calls: Pool::new(limits.concurrency as usize, name),
            rates: ClassRates::new(limits),
            ceiling: Mutex::default(),
            shed_share: Mutex::default(),
        }
    }

    /// Admits a call. A consumer waits for its share; a call that finds no slot does not count
    /// against the rate.
    pub(super) async fn admit(&self, consumer: Option<Consumer<'_>>) -> Result<Share> {
        let share = match consumer {
            // boxed, so that the futures of other calls stay small
            Some(consumer) => Box::pin(self.calls.wait_for(consumer)).await?,
            None => self.calls.take_for(None, 1)?,
        };
        self.check_ceiling(0)?;
        if let Some(consumer) = consumer {
            self.check_share_of_hosts(consumer)?;
        }
        let Some(rates) = &self.rates else {
            return Ok(share);
        };
        rates.check(consumer).map_err(|(refusal, who)| {
            let detail = format!(
                "{who} {} calls per second of class {} at this gateway, the class's limit `rate`",
                self.limits.rate, self.name
            );
            too_fast(detail, &refusal, rates.total.clock())
        })?;
        Ok(share)
    }

    /// Checks that a consumer has at most a tenth of the calls that the hosts could run when they
    /// last shed one. That limit stays for as long as it refuses calls.
    fn check_share_of_hosts(&self, consumer: Consumer<'_>) -> Result<()> {
        let mut shed = self.shed_share.lock();
        let Some((share, since)) = shed.as_mut().filter(|it| it.1.elapsed() < SHED_SHARE_TIME)
        else {
            return Ok(());
        };
        if self.calls.held_by(consumer) <= *share {
            return Ok(());
        }
        *since = Instant::now();
        let detail = format!(
            "the hosts of class {} are busy, and {} has reached its quota of {share} calls",
            self.name,
            consumer.kind()
        );
        Err(ApiError::overloaded(detail))
    }

    /// Checks that the class can have `further` calls in progress.
    pub(super) fn check_ceiling(&self, further: usize) -> Result<()> {
        let calls = self.calls.in_use() + further;
        if calls <= CEILING_MIN {
            return Ok(());
        }
        if calls > self.calls.units_max {
            return self.calls.take(further).map(drop);
        }
        match *self.ceiling.lock() {
            Some((ceiling, since)) if calls > ceiling && since.elapsed() < CEILING_TIME => {
                let detail = format!(
                    "class {} gets more calls than its hosts can run in time",
                    self.name
                );
                Err(ApiError::overloaded(detail))
            }
            _ => Ok(()),
        }
    }

    /// Notes that a host has shed a call. Rejecting the next ones here costs much less.
    pub(super) fn note_shed(&self) {
        let mut ceiling = self.ceiling.lock();
        if ceiling.is_none_or(|(_, since)| since.elapsed() >= CEILING_STEP_TIME) {
            let calls = self.calls.in_use() * 3 / 4;
            *ceiling = Some((calls, Instant::now()));
            let share = (calls / SHARES as usize).max(SHED_SHARE_MIN);
            *self.shed_share.lock() = Some((share, Instant::now()));
        }
    }
}

impl ClassRates {
    fn new(RateLimits { rate, burst, .. }: RateLimits) -> Option<Self> {
        let part = |index: usize| quota(parts_of(rate)[index], parts_of(burst)[index]);
        Some(Self {
            total: RateLimiter::direct(quota(rate, burst)?),
            of_each: RateLimiter::hashmap(part(0)?),
            of_visitors: RateLimiter::direct(part(1)?),
            of_consumers: RateLimiter::direct(part(2)?),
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
