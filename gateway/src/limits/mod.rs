//! What a gateway admits. Every limit is a [pool](oprc_pool) or a rate; beyond it, the request
//! fails with `overloaded` (429). Users and visitors get only a quota of each limit.
//!
//! The limits of the caller apply before the body is read, and those of the gateway after it, so
//! that a slow client occupies only its own. Those of a class apply when a request is forwarded to
//! the cluster, because a body or a message can name the class.

mod limiter;
mod live_queue;
mod resource;

use std::convert::Infallible;
use std::sync::Arc;

use oprc_pool::Reservation;
use oprc_types::access::KEY_CALLER_PREFIX;
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::limits::{KIB, MIB};
use oprc_types::rate_limits::RateLimits;
use quick_cache::sync::Cache;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use utoipa::ToSchema;

use self::limiter::{CEILING_MIN, CallerLimiter, ClassLimiter};
use self::live_queue::LiveQueue;
pub(crate) use self::resource::Resource;
use crate::auth::{Caller, Consumer};
use crate::config::GatewayConfig;
use crate::error::Result;

/// Administrative requests in progress. They have their own limit, so they succeed however many
/// calls there are.
const ADMIN_REQUESTS_MAX: usize = 256;
/// Callers, and classes, whose use of their limits is remembered. Beyond that, those that were not
/// used lately restart.
const LIMITERS_MAX: usize = 10_000;
/// Replays have one concurrent read of each partition for this much of their memory. With 16
/// partitions and pages of half a MiB, the pages in transit then need as much memory again.
const REPLAY_BYTES_PER_READ: usize = 8 * MIB;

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

/// The limits of a gateway, of its callers and of the classes.
pub(crate) struct Limits {
    pub(crate) connections: Resource,
    pub(crate) calls: Resource,
    pub(crate) streams: Resource,
    pub(crate) admin_requests: Resource,
    /// The memory of request bodies, in KiB.
    pub(crate) body_memory: Resource,
    /// The memory of the results that subscribers keep as the bases of their patches, in KiB.
    pub(crate) kept_results: Resource,
    /// The memory of the events that replays have read ahead, in KiB.
    pub(crate) replay_memory: Resource,
    replay_reads: Cache<PartitionId, Arc<Semaphore>>,
    /// The most that one class may use of `calls`.
    class_calls_max: u64,
    callers: Cache<String, Arc<CallerLimiter>>,
    classes: Cache<String, Arc<ClassLimiter>>,
    live_runs: Cache<ClassName, Arc<LiveQueue>>,
}

/// One of the concurrent calls of a caller; empty if the caller has no limits. A handler that
/// streams gets it as an extension of its request, and can keep it beyond the head of its response.
#[derive(Clone)]
pub(crate) struct CallerSlot {
    _permit: Option<Arc<OwnedSemaphorePermit>>,
}

/// Counts an open stream.
pub(crate) type StreamPermit = Reservation;

/// An admitted request.
pub(crate) type RequestPermit = (CallerSlot, Option<Reservation>);

/// The caller that uses the most of one resource of a gateway.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Consumer)]
pub struct ConsumerDocument {
    /// A name such as `jwt:ann`, or the address of a visitor.
    pub caller: String,
    pub amount: u64,
    /// What it counts, such as `open streams`.
    pub unit: String,
}

impl Limits {
    pub(crate) fn new(config: &GatewayConfig) -> Self {
        let calls_max = config.concurrency_max + config.concurrency_max / 16;
        Self {
            connections: Resource::new(config.connections_max, "connections"),
            calls: Resource::new(calls_max, "calls in progress"),
            streams: Resource::new(config.open_streams_max, "open streams"),
            admin_requests: Resource::new(
                ADMIN_REQUESTS_MAX,
                "administrative requests in progress",
            ),
            body_memory: Resource::new(
                config.request_buffer_bytes_max / KIB,
                "KiB of request bodies",
            ),
            kept_results: Resource::new(config.kept_result_bytes_max / KIB, "KiB of live results"),
            replay_memory: Resource::new(config.replay_bytes_max / KIB, "KiB of replayed events"),
            replay_reads: Cache::new(LIMITERS_MAX),
            class_calls_max: config.concurrency_max as u64,
            callers: Cache::new(LIMITERS_MAX),
            classes: Cache::new(LIMITERS_MAX),
            live_runs: Cache::new(LIMITERS_MAX),
        }
    }

    /// Admits a request that has arrived completely; see [`Self::admit_caller`] and
    /// [`Self::admit_load`].
    pub(crate) fn admit_request(&self, caller: &Caller, load: Load) -> Result<RequestPermit> {
        Ok((
            self.admit_caller(caller, load)?,
            self.admit_load(caller, load)?,
        ))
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
            match caller.consumer() {
                Some(consumer) => error.hint(consumer.hint()),
                None => error,
            }
        })?;
        Ok(CallerSlot {
            _permit: permit.map(Arc::new),
        })
    }

    /// Counts a further call of an admitted request against the rate of its caller.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn check_caller_rate(&self, caller: &Caller) -> Result<()> {
        let checked = self.limiter_of(caller).map_or(Ok(()), |it| it.check_rate());
        checked.inspect_err(|_| self.calls.rejected.increment())
    }

    /// Admits a request within the limits of the gateway.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_load(&self, caller: &Caller, load: Load) -> Result<Option<Reservation>> {
        match load {
            Load::Call => self.calls.take(caller.consumer(), 1).map(Some),
            Load::Admin => self.admin_requests.take(caller.consumer(), 1).map(Some),
            Load::Stream | Load::Probe => Ok(None),
        }
    }

    /// Admits a stream, a WebSocket or another long wait.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_stream(&self, caller: &Caller) -> Result<StreamPermit> {
        self.streams.take(caller.consumer(), 1)
    }

    /// Reserves memory for a request body. A token that may write or deploy has no quota.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_body(&self, caller: &Caller, bytes: usize) -> Result<Reservation> {
        let consumer = caller.consumer().filter(|_| caller.is_end_user(None));
        let mut memory = self.body_memory.reservation(consumer);
        self.body_memory.grow(&mut memory, bytes / KIB)?;
        Ok(memory)
    }

    /// The permits for the concurrent reads of replays from `partition`. Each partition has its own
    /// permits, so that a partition without a leader delays no other one.
    pub(crate) fn replay_reads(&self, partition: PartitionId) -> Arc<Semaphore> {
        let reads = (self.replay_memory.units_max() * KIB).div_ceil(REPLAY_BYTES_PER_READ);
        let create = || Ok::<_, Infallible>(Semaphore::new(reads).into());
        let Ok(permits) = self.replay_reads.get_or_insert_with(&partition, create);
        permits
    }

    /// Admits a call of `class`, which has the limits `rates`. A consumer that has used up its
    /// quota waits for its own calls.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) async fn admit_call(
        &self,
        class: &str,
        mut rates: RateLimits,
        consumer: Option<Consumer<'_>>,
    ) -> Result<Reservation> {
        rates.concurrency = self.calls_max(rates);
        let new = || ClassLimiter::new(class, rates);
        let limiter = current(&self.classes, class, |known| known.limits == rates, new);
        let admitted = limiter.admit(consumer).await;
        admitted.inspect_err(|_| self.calls.rejected.increment())
    }

    /// The calls in progress that a class with the limits `rates` may have.
    pub(crate) fn calls_max(&self, rates: RateLimits) -> u64 {
        match rates.concurrency {
            0 => self.class_calls_max,
            calls => calls.min(self.class_calls_max),
        }
    }

    /// Checks that a call of `class` has a chance, before its body is read.
    ///
    /// # Errors
    /// `overloaded` if the class has all the calls that it may have, or that its hosts can run.
    pub(crate) fn check_class<'c>(&self, class: impl FnOnce() -> Option<&'c str>) -> Result<()> {
        if self.calls.in_use() < CEILING_MIN {
            return Ok(());
        }
        let limiter = class().and_then(|class| self.classes.get(class));
        let checked = limiter.map_or(Ok(()), |limiter| limiter.check());
        checked.inspect_err(|_| self.calls.rejected.increment())
    }

    /// Notes that a host has more calls of `class` than it can run in time.
    pub(crate) fn note_shed(&self, class: &ClassName) {
        if let Some(limiter) = self.classes.get(class.as_str()) {
            limiter.note_shed();
        }
    }

    /// The queue in which the live methods of `class` wait to run.
    pub(crate) fn live_runs(&self, class: &ClassName) -> Arc<LiveQueue> {
        let create = || Ok::<_, Infallible>(LiveQueue::new().into());
        let Ok(queue) = self.live_runs.get_or_insert_with(class, create);
        queue
    }

    /// The caller with limits that has sent the most requests lately, and the users or addresses
    /// that have the most streams and bodies.
    pub(crate) fn largest_consumers(&self) -> Vec<ConsumerDocument> {
        let document = |(caller, amount): (&str, u64), unit: &str| ConsumerDocument {
            caller: caller.to_owned(),
            amount,
            unit: unit.to_owned(),
        };
        let callers = self.callers.iter();
        let requests = callers
            .map(|(name, limiter)| (limiter.recent_requests(), name))
            .max();
        let requests = requests.map(|(count, name)| document((&name, count), "recent requests"));
        let held = [&self.streams, &self.body_memory].map(|resource| {
            let (holder, units) = resource.pool.largest_holder()?;
            Some(document(
                (Consumer::of(&holder)?.name, units as u64),
                &resource.name,
            ))
        });
        let all = [requests].into_iter().chain(held).flatten();
        all.filter(|it| it.amount > 0).collect()
    }

    fn limiter_of(&self, caller: &Caller) -> Option<Arc<CallerLimiter>> {
        let rates = caller.rate_limits();
        let (name, owner) = match caller.consumer() {
            Some(consumer) if consumer.is_visitor => (consumer.name, ("this address", "address")),
            _ if caller.name().starts_with(KEY_CALLER_PREFIX) => {
                (caller.name(), ("this API key", "key"))
            }
            _ => (caller.name(), ("the subject of this JWT", "subject")),
        };
        let new = || CallerLimiter::new(rates, owner);
        (rates.rate > 0 || rates.concurrency > 0)
            .then(|| current(&self.callers, name, |known| known.limits == rates, new))
    }
}

/// The limiter of `name`. It restarts if its limits have changed.
fn current<L>(
    limiters: &Cache<String, Arc<L>>,
    name: &str,
    is_current: impl Fn(&L) -> bool,
    new: impl Fn() -> L,
) -> Arc<L> {
    let Ok(limiter) = limiters.get_or_insert_with(name, || Ok::<_, Infallible>(new().into()));
    if is_current(&limiter) {
        return limiter;
    }
    let changed = Arc::new(new());
    limiters.insert(name.to_owned(), changed.clone());
    changed
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn limits(concurrency_max: usize) -> Limits {
        Limits::new(&GatewayConfig {
            concurrency_max,
            ..GatewayConfig::default()
        })
    }

    fn call(
        limits: &Limits,
        class: &str,
        rates: RateLimits,
        user: Option<&str>,
    ) -> Result<Reservation> {
        let consumer = user.map(|name| Consumer {
            name,
            is_visitor: false,
        });
        limits
            .admit_call(class, rates, consumer)
            .now_or_never()
            .unwrap()
    }

    /// A call of a key, with the permits of the gateway and of its class.
    fn request(limits: &Limits, class: &str) -> Result<(RequestPermit, Reservation)> {
        limits.check_class(|| Some(class))?;
        let request = limits.admit_request(&Caller::default(), Load::Call)?;
        Ok((request, call(limits, class, RateLimits::default(), None)?))
    }

    #[test]
    fn class_at_its_maximum_leaves_slots_for_others() {
        let limits = limits(16);
        let mut busy: Vec<_> = (0..16).map(|_| request(&limits, "Busy").unwrap()).collect();
        assert!(request(&limits, "Busy").is_err());
        let _other = request(&limits, "Other").unwrap();
        assert!(request(&limits, "Other").is_err());
        assert!(
            limits
                .admit_request(&Caller::default(), Load::Admin)
                .is_ok()
        );
        busy.pop();
        assert!(request(&limits, "Busy").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn class_whose_host_sheds_is_rejected_before_the_body_for_a_while() {
        let limits = limits(1_024);
        let mut busy: Vec<_> = (0..400)
            .map(|_| request(&limits, "Busy").unwrap())
            .collect();
        limits.note_shed(&"Busy".parse().unwrap());
        assert!(limits.check_class(|| Some("Busy")).is_err());
        assert!(request(&limits, "Other").is_ok());

        busy.truncate(299);
        busy.push(request(&limits, "Busy").unwrap());
        assert!(request(&limits, "Busy").is_err());
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        assert!(request(&limits, "Busy").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn user_gets_a_tenth_of_what_a_shedding_host_runs() {
        let limits = limits(1_024);
        let admit = |name| {
            let is_visitor = false;
            let consumer = Some(Consumer { name, is_visitor });
            let admitted = limits.admit_call("Busy", RateLimits::default(), consumer);
            admitted.now_or_never().map(Result::unwrap)
        };
        let mut hers: Vec<_> = (0..60).map_while(|_| admit("jwt:eve")).collect();
        limits.note_shed(&"Busy".parse().unwrap());
        assert!(hers.len() == 60 && admit("jwt:bob").is_some());

        hers.truncate(7);
        assert!(admit("jwt:eve").is_none());
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        assert!(admit("jwt:eve").is_some());
    }

    fn rates(burst: u64) -> RateLimits {
        RateLimits {
            rate: 1,
            burst,
            ..RateLimits::default()
        }
    }

    #[test]
    fn rate_admits_a_burst_and_follows_a_change() {
        let limits = limits(16);
        let call = |class, burst| call(&limits, class, rates(burst), None);
        assert!(call("A", 2).is_ok() && call("A", 2).is_ok());
        let error = (0..100).find_map(|_| call("A", 2).err()).unwrap();
        assert!((1..=1_001).contains(&error.problem().retry_after_ms));
        assert!(call("B", 2).is_ok() && call("A", 3).is_ok());
    }

    #[test]
    fn user_gets_a_tenth_of_the_rate_of_a_class_and_keys_a_reserve() {
        let limits = limits(16);
        let admitted = |user| {
            (0..200)
                .filter(|_| call(&limits, "A", rates(100), user).is_ok())
                .count()
        };
        let users: Vec<_> = (0..20).map(|number| format!("jwt:{number}")).collect();
        let of_users: Vec<_> = users.iter().map(|user| admitted(Some(user))).collect();
        assert!((10..15).contains(&of_users[0]) && of_users[1] >= 10);
        assert!(of_users.iter().sum::<usize>() < 85 && admitted(None) >= 20);
    }
}
