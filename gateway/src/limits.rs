//! What a gateway admits. Every limit is a semaphore or a rate; beyond it, the request fails at
//! once with `overloaded` (429).
//!
//! The limits of the caller apply before the body is read, and those of the gateway after it, so
//! that a slow client occupies only its own. Those of a class apply when a request is forwarded to
//! the cluster, because a body or a message can name the class.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use governor::clock::Clock;
use governor::{DefaultDirectRateLimiter, Quota};
use oprc_telemetry::metrics::Counter;
use oprc_types::access::{JWT_CALLER_PREFIX, KEY_CALLER_PREFIX};
use oprc_types::id::ClassName;
use oprc_types::limits::KIB;
use oprc_types::rate_limits::RateLimits;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::auth::Caller;
use crate::config::GatewayConfig;
use crate::error::{ApiError, Result};

/// Administrative requests in progress. They have their own limit, so they succeed however many
/// calls there are.
const ADMIN_REQUESTS_MAX: usize = 256;
/// Callers, and classes, whose use of their limits is remembered. Beyond that, those that were not
/// used lately restart.
const LIMITERS_MAX: usize = 10_000;
/// Anyone may be able to get a JWT, so one subject can have only this fraction of the open streams,
/// and of the memory for bodies.
const SUBJECT_SHARE_DIVISOR: usize = 10;
/// Runs of the live methods of one class that begin together.
const LIVE_RUNS_MAX: usize = 16;
const VISITOR_LIMITS_HINT: &str = "retry after the time in Retry-After; requests without a token are limited by \
    the settings public-rate and public-concurrency, and to half of the limits of their class";

/// Units of a [`Pool`], which are returned when this is dropped.
pub(crate) type Permit = OwnedSemaphorePermit;

/// Which limit of the gateway a request counts in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    /// A call, or another operation on objects.
    Call,
    /// An event stream or another long wait. Its handler calls [`Limits::admit_stream`], and keeps
    /// the permit with the stream.
    Stream,
    /// A request that manages classes, keys or the cluster.
    Admin,
    /// Health, metrics and the console, which must answer under overload. They are neither limited
    /// nor traced.
    Probe,
}

/// A fixed number of units that all requests share.
pub(crate) struct Pool {
    units: Arc<Semaphore>,
    pub(crate) units_max: usize,
    /// What the units are, for errors.
    name: &'static str,
    /// Requests that got no units.
    pub(crate) rejected: Counter,
    subjects: Arc<SubjectUnits>,
}

impl Pool {
    pub(crate) fn new(units_max: usize, name: &'static str) -> Self {
        Self {
            units: Arc::new(Semaphore::new(units_max)),
            units_max,
            name,
            rejected: Counter::default(),
            subjects: Arc::default(),
        }
    }

    /// Takes `units` if they are free.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn take(&self, units: usize) -> Result<Permit> {
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        self.units
            .clone()
            .try_acquire_many_owned(units)
            .map_err(|_| {
                self.rejected.increment();
                let Self {
                    units_max, name, ..
                } = self;
                ApiError::overloaded(format!(
                    "the gateway has reached its limit of {units_max} {name}"
                ))
            })
    }

    /// As [`Self::take`]. Visitors get nothing of the second half, which is for callers with a
    /// token.
    pub(crate) fn take_for(&self, caller: &Caller, units: usize) -> Result<Permit> {
        if caller.visitor().is_some() {
            self.check_within(units, self.units_max.div_ceil(2), "without a token")?;
        }
        self.take(units)
    }

    /// Checks that at most `used_max` units are in use if a request of this `kind` takes `units`.
    fn check_within(&self, units: usize, used_max: usize, kind: &str) -> Result<()> {
        if self.in_use() + units > used_max {
            self.rejected.increment();
            return Err(ApiError::overloaded(format!(
                "the gateway has too many {} to admit a request {kind}",
                self.name
            )));
        }
        Ok(())
    }

    /// Counts `permit` in the share of `subject`. Beyond that share, it fails with `hint`.
    fn charge(&self, permit: Permit, subject: Option<&str>, hint: &str) -> Result<Share> {
        if let Some(subject) = subject {
            let share_max = self.units_max.div_ceil(SUBJECT_SHARE_DIVISOR);
            let mut counts = self.subjects.lock();
            let held = counts.get(subject).copied().unwrap_or(0);
            if held + permit.num_permits() > share_max {
                self.rejected.increment();
                let detail = format!("the subject of this JWT has {held} {}", self.name);
                return Err(ApiError::overloaded(detail).hint(hint));
            }
            counts.insert(subject.to_owned(), held + permit.num_permits());
        }
        let subject = subject.map(|name| (name.to_owned(), self.subjects.clone()));
        Ok(Share { permit, subject })
    }

    pub(crate) fn in_use(&self) -> usize {
        self.units_max - self.units.available_permits()
    }
}

/// The limits of a gateway, of its callers and of the classes.
pub(crate) struct Limits {
    pub(crate) connections: Pool,
    pub(crate) calls: Pool,
    pub(crate) streams: Pool,
    pub(crate) admin_requests: Pool,
    /// The memory of request bodies, in KiB.
    pub(crate) body_memory: Pool,
    /// The most that one class may use of `calls`.
    class_calls_max: u64,
    callers: Cache<String, Arc<Limiter>>,
    classes: Cache<String, Arc<Limiter>>,
    live_runs: Cache<ClassName, Arc<Semaphore>>,
}

/// One of the concurrent calls of a caller; empty if the caller has no limits. A handler that
/// streams gets it as an extension of its request, and can keep it beyond the head of its response.
#[derive(Clone)]
pub(crate) struct CallerSlot {
    _permit: Option<Arc<Permit>>,
}

/// The units of each JWT subject that has some. Streams last for hours, so a cache like that of the
/// limiters would forget them.
type SubjectUnits = Mutex<HashMap<String, usize>>;

/// Counts units for the gateway and for their caller, until it is dropped.
pub(crate) struct Share {
    permit: Permit,
    subject: Option<(String, Arc<SubjectUnits>)>,
}

/// Counts an open stream.
pub(crate) type StreamPermit = Share;

impl Drop for Share {
    fn drop(&mut self) {
        let Some((subject, units)) = self.subject.take() else {
            return;
        };
        let mut counts = units.lock();
        if let Entry::Occupied(mut count) = counts.entry(subject) {
            *count.get_mut() -= self.permit.num_permits();
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

/// An admitted request.
pub(crate) type RequestPermit = (CallerSlot, Option<Permit>);

impl Limits {
    pub(crate) fn new(config: &GatewayConfig) -> Self {
        let calls_max = config.concurrency_max + config.concurrency_max / 16;
        Self {
            connections: Pool::new(config.connections_max, "connections"),
            calls: Pool::new(calls_max, "calls in progress"),
            streams: Pool::new(config.open_streams_max, "open streams"),
            admin_requests: Pool::new(ADMIN_REQUESTS_MAX, "administrative requests in progress"),
            body_memory: Pool::new(
                config.request_buffer_bytes_max / KIB,
                "KiB of request bodies",
            ),
            class_calls_max: config.concurrency_max as u64,
            callers: Cache::new(LIMITERS_MAX),
            classes: Cache::new(LIMITERS_MAX),
            live_runs: Cache::new(LIMITERS_MAX),
        }
    }

    /// Admits a request that has arrived completely; see [`Self::admit_caller`] and
    /// [`Self::admit_load`].
    pub(crate) fn admit_request(&self, caller: &Caller, load: Load) -> Result<RequestPermit> {
        Ok((self.admit_caller(caller, load)?, self.admit_load(load)?))
    }

    /// Admits a request within the limits of its caller.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_caller(&self, caller: &Caller, load: Load) -> Result<CallerSlot> {
        let limiter = self.limiter_of(caller).filter(|_| load != Load::Probe);
        let permit = limiter.map(|limiter| limiter.admit()).transpose();
        let permit = permit.map_err(|error| {
            self.calls.rejected.increment();
            match caller.visitor() {
                Some(_) => error.hint(VISITOR_LIMITS_HINT),
                None => error,
            }
        })?;
        Ok(CallerSlot {
            _permit: permit.map(Arc::new),
        })
    }

    /// Admits a request within the limits of the gateway.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_load(&self, load: Load) -> Result<Option<Permit>> {
        match load {
            Load::Call => self.calls.take(1).map(Some),
            Load::Admin => self.admin_requests.take(1).map(Some),
            Load::Stream | Load::Probe => Ok(None),
        }
    }

    /// Admits a stream, a WebSocket or another long wait.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_stream(&self, caller: &Caller) -> Result<StreamPermit> {
        let hint = "end some; a subject can have a tenth of the gateway's setting max-streams";
        self.streams
            .charge(self.streams.take(1)?, subject_of(caller), hint)
    }

    /// Reserves memory for a request body. End users get nothing of the last quarter, which is for
    /// keys and services.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_body(&self, caller: &Caller, bytes: usize) -> Result<Share> {
        let pool = &self.body_memory;
        let units = bytes / KIB;
        let user = subject_of(caller).filter(|_| caller.is_end_user(None));
        if user.is_some() {
            pool.check_within(units, pool.units_max / 4 * 3, "of an end user")?;
        }
        let hint = "send fewer or smaller bodies at the same time";
        pool.charge(pool.take_for(caller, units)?, user, hint)
    }

    /// Admits a call of `class`, which has the limits `rates`.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_call(&self, class: &str, mut rates: RateLimits) -> Result<Permit> {
        if !(1..self.class_calls_max).contains(&rates.concurrency) {
            rates.concurrency = self.class_calls_max;
        }
        let limiter = limiter(&self.classes, class, rates, || {
            (format!("class {class}"), "class")
        });
        limiter
            .admit()
            .inspect_err(|_| self.calls.rejected.increment())
    }

    /// The queue in which the live methods of `class` wait to run. One commit can wake thousands,
    /// which would otherwise take all slots from its other calls.
    pub(crate) fn live_runs(&self, class: &ClassName) -> Arc<Semaphore> {
        let create = || Ok::<_, std::convert::Infallible>(Arc::new(Semaphore::new(LIVE_RUNS_MAX)));
        let Ok(queue) = self.live_runs.get_or_insert_with(class, create);
        queue
    }

    fn limiter_of(&self, caller: &Caller) -> Option<Arc<Limiter>> {
        let rates = caller.rate_limits();
        if let Some(visitor) = caller.visitor() {
            // The names of other callers have a colon, so none is that of a class.
            let class = visitor.class.as_str();
            let owner = || (format!("the public part of class {class}"), "public part");
            return Some(limiter(&self.callers, class, rates, owner));
        }

        let owner = || {
            if caller.name().starts_with(KEY_CALLER_PREFIX) {
                ("this API key".to_owned(), "key")
            } else {
                ("the subject of this JWT".to_owned(), "subject")
            }
        };
        (rates.rate > 0 || rates.concurrency > 0)
            .then(|| limiter(&self.callers, caller.name(), rates, owner))
    }
}

/// The name of a caller that has a JWT.
fn subject_of(caller: &Caller) -> Option<&str> {
    Some(caller.name()).filter(|name| name.starts_with(JWT_CALLER_PREFIX))
}

/// The rate and the concurrent calls of one caller or class.
struct Limiter {
    limits: RateLimits,
    rate: Option<DefaultDirectRateLimiter>,
    slots: Arc<Semaphore>,
    /// For error messages: the name of the limited caller, and where its limits are configured.
    owner: (String, &'static str),
}

/// The limiter of `name`. It restarts if the limits have changed.
fn limiter(
    limiters: &Cache<String, Arc<Limiter>>,
    name: &str,
    limits: RateLimits,
    owner: impl Fn() -> (String, &'static str),
) -> Arc<Limiter> {
    let create = || Arc::new(Limiter::new(limits, owner()));
    let Ok(limiter) =
        limiters.get_or_insert_with(name, || Ok::<_, std::convert::Infallible>(create()));
    if limiter.limits == limits {
        return limiter;
    }
    let changed = create();
    limiters.insert(name.to_owned(), changed.clone());
    changed
}

impl Limiter {
    fn new(limits: RateLimits, owner: (String, &'static str)) -> Self {
        // 0 stands for no limit
        let non_zero = |limit| NonZeroU32::new(u32::try_from(limit).unwrap_or(u32::MAX));
        let quota = non_zero(limits.rate).map(|rate| {
            Quota::per_second(rate).allow_burst(non_zero(limits.burst).unwrap_or(rate))
        });
        let slots = non_zero(limits.concurrency)
            .map_or(Semaphore::MAX_PERMITS, |slots| slots.get() as usize);
        Self {
            limits,
            rate: quota.map(DefaultDirectRateLimiter::direct),
            slots: Arc::new(Semaphore::new(slots)),
            owner,
        }
    }

    /// A call that finds no slot does not count against the rate.
    fn admit(&self) -> Result<Permit> {
        let (owner, kind) = &self.owner;
        let RateLimits {
            rate, concurrency, ..
        } = self.limits;
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| {
            ApiError::overloaded(format!("{owner} has {concurrency} calls in progress at this gateway, the {kind}'s limit `concurrency`"))
        })?;
        self.count_call().map_err(|wait| {
            let detail = format!(
                "{owner} exceeds {rate} calls per second at this gateway, the {kind}'s limit `rate`"
            );
            ApiError::overloaded(detail).retry_after_ms(wait.as_millis() as u64 + 1)
        })?;
        Ok(slot)
    }

    /// Counts a call against the rate, or returns the time until the rate permits one.
    fn count_call(&self) -> Result<(), Duration> {
        let Some(rate) = &self.rate else {
            return Ok(());
        };
        rate.check()
            .map_err(|until| until.wait_time_from(rate.clock().now()))
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::CatalogView;

    use super::*;
    use crate::auth::{Access, Authenticator};
    use crate::testing::headers;

    fn limits(concurrency_max: usize) -> Limits {
        Limits::new(&GatewayConfig {
            concurrency_max,
            ..GatewayConfig::default()
        })
    }

    #[test]
    fn class_at_its_maximum_leaves_slots_for_others() {
        let limits = limits(16);
        let call = |class| {
            let request = limits.admit_request(&Caller::default(), Load::Call)?;
            Ok::<_, ApiError>((request, limits.admit_call(class, RateLimits::default())?))
        };
        let mut busy: Vec<_> = (0..16).map(|_| call("Busy").unwrap()).collect();
        assert!(call("Busy").is_err());
        let _other = call("Other").unwrap();
        assert!(call("Other").is_err());
        assert!(
            limits
                .admit_request(&Caller::default(), Load::Admin)
                .is_ok()
        );
        busy.pop();
        assert!(call("Busy").is_ok());
    }

    async fn user(number: usize) -> Caller {
        let open = Authenticator::new(Access::Open).unwrap();
        let open = open.with_made_up_users(Some(RateLimits::default()));
        let headers = headers(&[("authorization", &format!("Bearer dev.user{number}"))]);
        let view = CatalogView::default();
        open.authenticate(&headers, &view).await.unwrap()
    }

    #[tokio::test]
    async fn bodies_of_users_leave_memory_for_other_users_and_for_operators() {
        let limits = Limits::new(&GatewayConfig {
            request_buffer_bytes_max: 100 * KIB,
            ..GatewayConfig::default()
        });
        let mut held = Vec::new();
        for number in 0..7 {
            let user = user(number).await;
            held.push(limits.admit_body(&user, 10 * KIB).unwrap());
            assert!(limits.admit_body(&user, KIB).is_err());
        }
        assert!(limits.admit_body(&user(7).await, 10 * KIB).is_err());
        assert!(limits.admit_body(&Caller::default(), 30 * KIB).is_ok());

        held.clear();
        assert!(limits.body_memory.subjects.lock().is_empty());
        assert!(limits.admit_body(&user(0).await, 10 * KIB).is_ok());
    }

    #[test]
    fn rate_admits_a_burst_and_follows_a_change() {
        let limits = limits(16);
        let rates = |burst| RateLimits {
            rate: 1,
            burst,
            ..RateLimits::default()
        };
        assert!(limits.admit_call("A", rates(2)).is_ok());
        assert!(limits.admit_call("A", rates(2)).is_ok());
        let error = (0..100)
            .find_map(|_| limits.admit_call("A", rates(2)).err())
            .unwrap();
        assert!((1..=1_001).contains(&error.problem().retry_after_ms));
        assert!(limits.admit_call("B", rates(2)).is_ok());
        assert!(limits.admit_call("A", rates(3)).is_ok());
    }
}
