//! A pool of places or bytes that classes share.
//!
//! A class may take a unit while it holds fewer than are free (dynamic thresholds: Choudhury and Hahne, IEEE/ACM Transactions on
//! Networking 6, 1998). One class alone gets half of all, two get a third each, and the last unit goes to a class without any.
//! The classes of a team are one [`Shareholder`], and count as one class here.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, OnceLock, Weak};

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::CALL_DEPTH;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::shareholder::Shareholder;
use super::shareholder_queues::ShareholderQueues;
use super::step_permits::LEASE;

/// Levels of nested calls.
const LEVELS: usize = CALL_DEPTH.cap as usize;
/// A team leaves the units of the other levels to the nested calls of others.
const TEAM_LEVELS: usize = LEVELS - CALL_DEPTH.default as usize;

/// Units that classes share. Clones share them too.
#[derive(Debug, Clone)]
pub(crate) struct FairPool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    size: PoolSize,
    usage: Mutex<Usage>,
    /// Notified when units were returned.
    returned: Notify,
    queues: ShareholderQueues,
    cache: OnceLock<Weak<dyn Evictable>>,
}

/// A cache whose entries hold units of a pool only until a task needs them.
pub(crate) trait Evictable: Send + Sync {
    /// Drops one entry. Returns `false` if there is none.
    fn evict(&self) -> bool;

    /// Calls `visit` with each share of each entry, of whichever pool.
    fn for_each_share(&self, visit: &mut dyn FnMut(&Share));
}

/// The size of a pool, and what one class may use of it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PoolSize {
    /// The units that classes share.
    pub(crate) shared: usize,
    /// How many times the free units a class may hold: 1 allows one class alone half of all, and 3 allows it three quarters.
    pub(crate) factor: usize,
    /// Further units for nested calls whose class has its share. A call with more waiting callers may use more of them, so that
    /// the deepest one always gets some, and its callers go on. Without them, callers could wait for each other's units.
    /// The class with the most of them has these limits for itself, and the other classes have them together.
    /// So beyond half of [`LEVELS`], two classes can block each other until a deadline.
    pub(crate) nested: usize,
}

#[derive(Debug, Default)]
struct Usage {
    shared: usize,
    nested: usize,
    by_holder: HashMap<Shareholder, Held>,
    /// Usually empty.
    nested_by_holder: HashMap<Shareholder, usize>,
}

/// The shared units that one class holds.
#[derive(Debug, Clone, Copy, Default)]
struct Held {
    total: usize,
    /// The part that belongs to requests; see [`Share::for_request`].
    requests: usize,
}

/// The part of the [`Usage`] that decides whether one class gets more units.
#[derive(Debug, Clone, Copy)]
struct ClassUsage {
    shared: usize,
    nested: usize,
    /// The part of `nested` that counts against the limit of a level.
    competing_nested: usize,
    held: Held,
}

/// The units in use and their limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PoolUsage {
    pub(crate) in_use: usize,
    pub(crate) max: usize,
}

/// The units that a task holds for a class. Dropping it returns them.
#[derive(Debug)]
pub(crate) struct Share {
    pool: FairPool,
    holder: Shareholder,
    /// The number of callers that wait for the task.
    depth: usize,
    /// See [`Self::for_request`].
    is_request: bool,
    shared: usize,
    nested: usize,
}

/// A class or team gets no more units, because it has its fair share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareReached {
    pub(crate) holder: Shareholder,
    /// The units that the class holds.
    pub(crate) held: usize,
    /// The units that all classes share.
    pub(crate) max: usize,
}

impl FairPool {
    /// Creates a pool. One class alone can use half of it.
    pub(crate) fn new(shared: usize) -> Self {
        Self::with_size(PoolSize {
            shared,
            factor: 1,
            nested: 0,
        })
    }

    pub(crate) fn with_size(size: PoolSize) -> Self {
        let inner = Inner {
            size,
            usage: Mutex::default(),
            returned: Notify::new(),
            queues: ShareholderQueues::default(),
            cache: OnceLock::new(),
        };
        Self(Arc::new(inner))
    }

    /// Makes [`Share::grow`] evict the entries of `cache` if it then succeeds. A pool has at most one cache.
    pub(crate) fn set_cache(&self, cache: Weak<dyn Evictable>) {
        let is_first = self.0.cache.set(cache).is_ok();
        debug_assert!(is_first);
    }

    /// Returns the units in use and their limit.
    pub(crate) fn usage(&self) -> PoolUsage {
        let Inner { size, usage, .. } = &*self.0;
        let usage = usage.lock();
        PoolUsage {
            in_use: usage.shared + usage.nested,
            max: size.shared + size.nested,
        }
    }

    /// Creates an empty share for a task with `depth` waiting callers.
    pub(crate) fn share(&self, holder: Shareholder, depth: usize) -> Share {
        Share {
            pool: self.clone(),
            holder,
            depth,
            is_request: false,
            shared: 0,
            nested: 0,
        }
    }

    /// Takes one unit.
    ///
    /// # Errors
    /// [`ShareReached`]
    pub(crate) fn take(&self, holder: &Shareholder) -> Result<Share, ShareReached> {
        let mut share = self.share(holder.clone(), 0);
        share.grow(1)?;
        Ok(share)
    }

    /// Takes one unit as soon as the class may have it.
    pub(crate) async fn wait(&self, holder: &Shareholder) -> Share {
        self.wait_for(holder, 1).await
    }

    /// As [`Self::wait`], for a caller that may stop being polled. A task has its place in the queue, and returns the unit if the
    /// caller does not fetch it within [`LEASE`]. The caller then queues again.
    pub(crate) async fn wait_in_task(&self, holder: Shareholder) -> Share {
        loop {
            let pool = self.clone();
            let holder = holder.clone();
            let (grant, granted) = oneshot::channel();
            let _task = AbortOnDropHandle::new(tokio::spawn(async move {
                let share = pool.wait(&holder).await;
                let offer = Arc::new(Mutex::new(Some(share)));
                drop(grant.send(Arc::downgrade(&offer)));
                sleep(LEASE).await;
            }));
            let offer = granted.await.ok().and_then(|offer| offer.upgrade());
            if let Some(share) = offer.and_then(|offer| offer.lock().take()) {
                return share;
            }
        }
    }

    /// Takes this many units as soon as the class may have them. They must not exceed the share of one class alone.
    pub(crate) async fn wait_for(&self, holder: &Shareholder, units: usize) -> Share {
        let mut share = self.share(holder.clone(), 0);
        let queue = self.0.queues.of(holder);
        let _first = queue.lock().await;
        loop {
            let mut returned = pin!(self.0.returned.notified());
            returned.as_mut().enable(); // before the attempt, so that no return is missed
            if share.grow(units).is_ok() {
                return share;
            }
            returned.await;
        }
    }

    /// Returns whether the class may take one unit now.
    pub(crate) fn has_room(&self, holder: &Shareholder) -> bool {
        self.0.usage.lock().of(holder).has_room(self.0.size, 1)
    }
}

impl Usage {
    fn of(&self, holder: &Shareholder) -> ClassUsage {
        let largest = self.nested_by_holder.values().max().copied().unwrap_or(0);
        let is_largest = self.nested_by_holder.get(holder) == Some(&largest);
        ClassUsage {
            shared: self.shared,
            nested: self.nested,
            competing_nested: if is_largest {
                largest
            } else {
                self.nested - largest
            },
            held: self.by_holder.get(holder).copied().unwrap_or_default(),
        }
    }

    fn remove(&mut self, share: &Share) {
        self.shared -= share.shared;
        self.nested -= share.nested;
        if let Some(nested) = self.nested_by_holder.get_mut(&share.holder) {
            *nested -= share.nested;
            if *nested == 0 {
                self.nested_by_holder.remove(&share.holder);
            }
        }
        if let Some(held) = self.by_holder.get_mut(&share.holder) {
            held.remove(share);
            if held.total == 0 {
                self.by_holder.remove(&share.holder);
            }
        }
    }
}

impl Held {
    /// Subtracts the units of a share. It saturates, because a copy can be older than the share.
    fn remove(&mut self, share: &Share) {
        self.total = self.total.saturating_sub(share.shared);
        if share.is_request {
            self.requests = self.requests.saturating_sub(share.shared);
        }
    }
}

impl ClassUsage {
    /// Whether the class may take this many units. Afterwards it may hold `factor` times what is free, plus one unit: otherwise
    /// no class could take the last one.
    fn has_room(&self, size: PoolSize, units: usize) -> bool {
        let free = (size.shared - self.shared).checked_sub(units);
        free.is_some_and(|free| self.held.total + units <= size.factor * (free + 1))
    }

    /// Whether a task may take this many of the units for nested calls; see [`Share::levels`].
    fn has_nested_room(&self, size: PoolSize, levels: usize, units: usize) -> bool {
        self.nested + units <= size.nested
            && self.competing_nested + units <= size.nested / LEVELS * levels
    }

    /// The most units for which [`Self::has_room`] is true, or 0.
    fn room(&self, size: PoolSize) -> usize {
        let free = size.shared - self.shared;
        let allowed = (size.factor * (free + 1)).saturating_sub(self.held.total);
        free.min(allowed / (size.factor + 1))
    }
}

impl Share {
    /// Makes an empty share one of a request. The requests of a class leave it as many units as they have together,
    /// because they can wait for a turn that needs units too.
    pub(crate) fn for_request(mut self) -> Self {
        debug_assert_eq!(self.units(), 0);
        self.is_request = true;
        self
    }

    /// Takes this many units more.
    ///
    /// # Errors
    /// [`ShareReached`]. The share is unchanged.
    pub(crate) fn grow(&mut self, units: usize) -> Result<(), ShareReached> {
        let Err(reached) = self.take_free(units) else {
            return Ok(());
        };
        let cache = self.pool.0.cache.get().and_then(Weak::upgrade);
        // Otherwise a class that has its share would empty the cache with each attempt.
        let Some(cache) = cache.filter(|cache| self.fits_without(cache.as_ref(), units)) else {
            return Err(reached);
        };
        loop {
            let grown = self.take_free(units);
            if grown.is_ok() || !cache.evict() {
                return grown;
            }
        }
    }

    /// Whether the share could take this many units more if `cache` were empty.
    fn fits_without(&self, cache: &dyn Evictable, units: usize) -> bool {
        let Inner { size, usage, .. } = &*self.pool.0;
        let mut usage = usage.lock().of(&self.holder);
        cache.for_each_share(&mut |share| {
            if Arc::ptr_eq(&share.pool.0, &self.pool.0) {
                usage.shared = usage.shared.saturating_sub(share.shared);
                usage.nested = usage.nested.saturating_sub(share.nested);
                if share.holder == self.holder {
                    usage.held.remove(share);
                    usage.competing_nested = usage.competing_nested.saturating_sub(share.nested);
                }
            }
        });
        usage.has_room(*size, units + self.spare(usage.held, units))
            || usage.has_nested_room(*size, self.levels(), units)
    }

    /// The levels whose units for nested calls the task may use.
    fn levels(&self) -> usize {
        let is_team = matches!(self.holder, Shareholder::Team(_));
        self.depth.min(if is_team { TEAM_LEVELS } else { LEVELS })
    }

    /// The room that the class must still have after the share has taken this many units.
    fn spare(&self, held: Held, units: usize) -> usize {
        if !self.is_request {
            return 0;
        }
        held.requests + units
    }

    fn take_free(&mut self, units: usize) -> Result<(), ShareReached> {
        let Inner { size, usage, .. } = &*self.pool.0;
        let mut usage = usage.lock();
        let before = usage.of(&self.holder);
        if before.has_room(*size, units + self.spare(before.held, units)) {
            let held = usage.by_holder.entry(self.holder.clone()).or_default();
            held.total += units;
            if self.is_request {
                held.requests += units;
            }
            usage.shared += units;
            self.shared += units;
            return Ok(());
        }
        if before.has_nested_room(*size, self.levels(), units) {
            *usage
                .nested_by_holder
                .entry(self.holder.clone())
                .or_default() += units;
            usage.nested += units;
            self.nested += units;
            return Ok(());
        }
        Err(ShareReached {
            holder: self.holder.clone(),
            held: before.held.total,
            max: size.shared,
        })
    }

    /// Grows in multiples of `step` until at most one step of `total` is uncounted. So small tasks do not lock the pool.
    ///
    /// # Errors
    /// Those of [`Self::grow`].
    pub(crate) fn grow_in_steps(&mut self, total: usize, step: usize) -> Result<(), ShareReached> {
        match total.saturating_sub(self.units() + step) {
            0 => Ok(()),
            missing => self.grow(missing.next_multiple_of(step)),
        }
    }

    /// Takes up to this many units more, and at most half of what the class could take. Its other tasks need the rest.
    pub(crate) fn grow_up_to(&mut self, units: usize) {
        let Inner { size, usage, .. } = &*self.pool.0;
        let room = usage.lock().of(&self.holder).room(*size);
        let units = units.min(room / 2);
        if units > 0 {
            // fails only if others have just taken the room
            let _ = self.grow(units);
        }
    }

    /// Creates another empty share for the same task.
    pub(crate) fn another(&self) -> Self {
        self.pool.share(self.holder.clone(), self.depth)
    }

    /// The class or team that the units count for.
    pub(crate) fn holder(&self) -> &Shareholder {
        &self.holder
    }

    /// The most shared units that its class can have, if no other class uses the pool.
    pub(crate) fn class_units_max(&self) -> usize {
        let PoolSize { shared, factor, .. } = self.pool.0.size;
        shared.saturating_add(1).saturating_mul(factor) / (factor + 1)
    }

    /// The units that the share has.
    pub(crate) fn units(&self) -> usize {
        self.shared + self.nested
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.units() == 0 {
            return; // otherwise a request that waits would wake itself with each attempt
        }
        let Inner {
            usage, returned, ..
        } = &*self.pool.0;
        usage.lock().remove(self);
        returned.notify_waiters();
    }
}

impl ShareReached {
    /// Returns the problem of a request that gets no place. `purpose` says what the places are for.
    pub(crate) fn problem(&self, purpose: &str) -> Problem {
        let Self { holder, held, max } = self;
        let detail = format!(
            "{holder} uses its fair share of the places for {purpose} on this host: {held} of {max}"
        );
        Problem::new(Code::Overloaded, detail).with_execution(Execution::NotRun)
    }
}

#[cfg(test)]
#[path = "class_share_pool_tests.rs"]
mod tests;
