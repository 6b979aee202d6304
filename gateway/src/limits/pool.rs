//! A fixed number of units that all requests share, with the ledger of who has them.
//!
//! | holder | gets at most |
//! | --- | --- |
//! | one user, or one address without a token | a tenth |
//! | all visitors | half |
//! | all users and visitors | three quarters, so the rest is a reserve for keys |

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use futures::future::select_all;
use oprc_telemetry::metrics::Counter;
use oprc_types::access::SHARES;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::auth::Consumer;
use crate::error::{ApiError, Result};

/// Units of a [`Pool`], which are returned when this is dropped.
pub(crate) type Permit = OwnedSemaphorePermit;

/// The units that each consumer may still take, and the number of its [`Account`]s. It has only
/// those that hold or await some.
type Ledger = Mutex<HashMap<Arc<str>, (Arc<Semaphore>, usize)>>;

pub(crate) struct Pool {
    units: Arc<Semaphore>,
    of_consumers: Arc<Semaphore>,
    of_visitors: Arc<Semaphore>,
    ledger: Arc<Ledger>,
    pub(crate) units_max: usize,
    /// What the units are, for errors.
    pub(super) name: String,
    /// Requests that got no units.
    pub(crate) rejected: Counter,
}

/// Counts units for the pool and for their consumer, until it is dropped.
pub(crate) struct Share {
    _total: Permit,
    /// Boxed, so that the futures of other callers stay small.
    consumer: Option<Box<(OwnShare, [Option<Permit>; 2])>>,
}

/// Counts units only for their consumer.
pub(crate) struct OwnShare {
    _permit: Permit,
    _account: Account,
}

/// Keeps the entry of a consumer in the ledger.
struct Account {
    ledger: Arc<Ledger>,
    name: Arc<str>,
}

/// The parts of a limit for one consumer, for all visitors, and for all consumers.
pub(super) fn parts_of(limit: u64) -> [u64; 3] {
    [limit.div_ceil(SHARES), limit.div_ceil(2), limit - limit / 4]
}

impl Pool {
    pub(crate) fn new(units_max: usize, name: impl Into<String>) -> Self {
        let [_, of_visitors, of_consumers] = parts_of(units_max as u64);
        Self {
            units: Semaphore::new(units_max).into(),
            of_consumers: Semaphore::new(of_consumers as usize).into(),
            of_visitors: Semaphore::new(of_visitors as usize).into(),
            ledger: Arc::default(),
            units_max,
            name: name.into(),
            rejected: Counter::default(),
        }
    }

    /// Takes `units` if they are free.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn take(&self, units: usize) -> Result<Permit> {
        self.take_from(&self.units, units, || {
            format!(
                "the gateway has reached its limit of {} {}",
                self.units_max, self.name
            )
        })
    }

    /// As [`Self::take`], within the share of `consumer`.
    pub(crate) fn take_for(&self, consumer: Option<Consumer<'_>>, units: usize) -> Result<Share> {
        self.take_counted(consumer, units, units)
    }

    /// As [`Self::take_for`], for a request that has `held` units and needs `units` more. One
    /// request of a user can exceed the user's share, and then fills that share. Otherwise a small
    /// pool would never admit a large request. The share of a visitor is strict.
    pub(crate) fn grow_for(
        &self,
        consumer: Option<Consumer<'_>>,
        held: usize,
        units: usize,
    ) -> Result<Share> {
        let counted = match consumer {
            Some(user) if !user.is_visitor => units.min(self.share().saturating_sub(held)),
            _ => units,
        };
        self.take_counted(consumer, units, counted)
    }

    /// Takes `units` from the pool, and charges only `counted` units to the share of `consumer`.
    fn take_counted(
        &self,
        consumer: Option<Consumer<'_>>,
        units: usize,
        counted: usize,
    ) -> Result<Share> {
        let Some(consumer) = consumer else {
            return self.take(units).map(Share::of_key);
        };
        let (account, own) = self.account(consumer);
        let detail = || {
            format!(
                "{} has a tenth of the {} {}",
                consumer.kind(),
                self.units_max,
                self.name
            )
        };
        let permit = self.take_from(&own, counted, detail);
        let own = account.with(permit.map_err(|error| error.hint(consumer.hint()))?);
        self.complete(consumer, own, units)
    }

    /// As [`Self::take_for`], but a consumer that has used up its share waits behind its own
    /// requests. The limits of its caller bound their number.
    pub(crate) async fn wait_for(&self, consumer: Consumer<'_>) -> Result<Share> {
        self.complete(consumer, self.own_turn(consumer).await, 1)
    }

    /// Waits for a unit, behind at most one share of each other consumer and each other `subject`.
    /// The unit counts for the first of `consumers` whose share has room, so they get no more units
    /// together than apart, and the backlog of one does not delay the others. Returns the unit, and
    /// what counts it for that consumer and for the subject.
    pub(crate) async fn take_turn(
        &self,
        consumers: &[Consumer<'_>],
        subject: &str,
    ) -> (Permit, [Option<OwnShare>; 2]) {
        let of_consumer = if consumers.is_empty() {
            None
        } else {
            let mut turns = Vec::with_capacity(consumers.len());
            for &consumer in consumers {
                turns.push(Box::pin(self.own_turn(consumer)));
            }
            Some(select_all(turns).await.0)
        };
        // No name of a consumer begins with a slash.
        let subject = Consumer {
            name: &format!("/{subject}"),
            is_visitor: false,
        };
        let of_subject = Some(self.own_turn(subject).await);
        (acquire(self.units.clone()).await, [of_consumer, of_subject])
    }

    pub(crate) fn in_use(&self) -> usize {
        self.units_max - self.units.available_permits()
    }

    /// The units that one consumer has.
    pub(super) fn held_by(&self, consumer: Consumer<'_>) -> usize {
        let ledger = self.ledger.lock();
        let account = ledger.get(consumer.name);
        account.map_or(0, |(free, _)| self.share() - free.available_permits())
    }

    /// The consumer that has the most units, and their number.
    pub(super) fn largest_consumer(&self) -> Option<(Arc<str>, u64)> {
        let ledger = self.ledger.lock();
        let held = |free: &Semaphore| (self.share() - free.available_permits()) as u64;
        let all = ledger.iter().map(|(name, (free, _))| (name, held(free)));
        all.max_by_key(|(_, units)| *units)
            .map(|(name, units)| (name.clone(), units))
    }

    fn share(&self) -> usize {
        parts_of(self.units_max as u64)[0] as usize
    }

    /// Opens an account, and returns it with the units that its consumer may still take.
    fn account(&self, consumer: Consumer<'_>) -> (Account, Arc<Semaphore>) {
        let name = Arc::<str>::from(consumer.name);
        let mut ledger = self.ledger.lock();
        let new = || (Semaphore::new(self.share()).into(), 0);
        let (free, accounts) = ledger.entry(name.clone()).or_insert_with(new);
        *accounts += 1;
        let account = Account {
            ledger: self.ledger.clone(),
            name,
        };
        (account, free.clone())
    }

    async fn own_turn(&self, consumer: Consumer<'_>) -> OwnShare {
        let (account, free) = self.account(consumer);
        account.with(acquire(free).await)
    }

    /// Takes the units of `own` from the parts that its consumer shares with others.
    fn complete(&self, consumer: Consumer<'_>, own: OwnShare, units: usize) -> Result<Share> {
        let take = |part, holders: &str| {
            self.take_from(part, units, || {
                format!(
                    "{holders} have their part of the {} {}",
                    self.units_max, self.name
                )
            })
        };
        let of_visitors = consumer
            .is_visitor
            .then(|| take(&self.of_visitors, "callers without a token"));
        let parts = [
            of_visitors.transpose()?,
            Some(take(&self.of_consumers, "end users")?),
        ];
        Ok(Share {
            _total: self.take(units)?,
            consumer: Some(Box::new((own, parts))),
        })
    }

    fn take_from(
        &self,
        part: &Arc<Semaphore>,
        units: usize,
        detail: impl FnOnce() -> String,
    ) -> Result<Permit> {
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        part.clone().try_acquire_many_owned(units).map_err(|_| {
            self.rejected.increment();
            ApiError::overloaded(detail())
        })
    }
}

#[expect(clippy::expect_used, reason = "no semaphore of a pool is closed")]
async fn acquire(units: Arc<Semaphore>) -> Permit {
    units.acquire_owned().await.expect("it is open")
}

impl Share {
    fn of_key(total: Permit) -> Self {
        Self {
            _total: total,
            consumer: None,
        }
    }

    /// Returns the units to all others. They still count for their consumer, if they have one.
    pub(crate) fn into_own(self) -> Option<OwnShare> {
        self.consumer.map(|parts| parts.0)
    }
}

impl Account {
    fn with(self, permit: Permit) -> OwnShare {
        OwnShare {
            _permit: permit,
            _account: self,
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        if let Entry::Occupied(mut entry) = self.ledger.lock().entry(self.name.clone()) {
            entry.get_mut().1 -= 1;
            if entry.get().1 == 0 {
                entry.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn consumer(name: &str) -> Consumer<'_> {
        let is_visitor = !name.starts_with("jwt:");
        Consumer { name, is_visitor }
    }

    /// Takes units for each of many consumers until it is refused.
    fn fill(pool: &Pool, prefix: &str) -> Vec<Share> {
        let of_one = |number| {
            let name = format!("{prefix}{number}");
            std::iter::from_fn(move || pool.take_for(Some(consumer(&name)), 1).ok())
        };
        (0..20).flat_map(of_one).collect()
    }

    #[test]
    fn only_one_request_of_a_user_exceeds_her_share() {
        let pool = Pool::new(100, "units");
        let grow = |name, held, units| pool.grow_for(Some(consumer(name)), held, units);
        let large =
            [(0, 8), (8, 8), (16, 16)].map(|(held, units)| grow("jwt:eve", held, units).unwrap());
        assert_eq!(pool.in_use(), 32);
        assert!(grow("jwt:eve", 0, 1).is_err() && grow("jwt:ann", 0, 1).is_ok());
        assert!(grow("10.0.0.1", 0, 11).is_err());

        drop(large);
        assert!(pool.ledger.lock().is_empty() && pool.in_use() == 0);
    }

    #[test]
    fn each_holder_leaves_units_for_the_next() {
        let pool = Pool::new(100, "units");
        let visitors = fill(&pool, "10.0.0.");
        assert_eq!(
            (visitors.len(), pool.largest_consumer().unwrap().1),
            (50, 10)
        );
        let users = fill(&pool, "jwt:user");
        assert_eq!(users.len(), 25);
        assert!(pool.take_for(None, 25).is_ok());

        drop((visitors, users));
        assert!(pool.ledger.lock().is_empty() && pool.in_use() == 0);
    }

    #[tokio::test]
    async fn consumer_waits_only_behind_itself() {
        let pool = Pool::new(10, "units");
        let turn = async |name, subject| pool.take_turn(&[consumer(name)], subject).await;
        let (unit, own) = turn("jwt:eve", "hers").await;
        let mut second = Box::pin(pool.wait_for(consumer("jwt:eve")));
        assert!((&mut second).now_or_never().is_none());
        assert!(turn("jwt:ann", "other").now_or_never().is_some());
        assert!(turn("jwt:ann", "hers").now_or_never().is_none());

        drop(unit);
        assert!(pool.in_use() == 0 && (&mut second).now_or_never().is_none());
        drop(own);
        assert!(second.await.is_ok());
    }

    #[test]
    fn common_turns_count_for_the_shares_of_their_consumers() {
        let pool = Pool::new(40, "units");
        let [eve, visitor, ann] = ["jwt:eve", "10.0.0.1", "jwt:ann"].map(consumer);
        let turn = |consumers: &[Consumer<'_>], subject: &str| {
            pool.take_turn(consumers, subject).now_or_never()
        };
        let of_both = (0..40).map_while(|subject| turn(&[eve, visitor], &subject.to_string()));
        let of_both: Vec<_> = of_both.collect();
        assert_eq!(of_both.len(), 8);
        assert!(turn(&[eve], "own").is_none());
        assert!(turn(&[eve, visitor, ann], "popular").is_some());

        drop(of_both);
        assert!(pool.ledger.lock().is_empty() && pool.in_use() == 0);
    }
}
