//! A pool of a limited resource, such as memory, which counts the units that each holder uses.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::holder::{Fraction, Holder};
use crate::keyed_semaphores::KeyedSemaphores;

/// Units that holders share. Clones refer to the same units.
#[derive(Debug, Clone)]
pub struct Pool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    class_quota: Fraction,
    ledger: Mutex<Ledger>,
    /// Notified when units were returned.
    returned: Notify,
    /// The tasks of a holder wait in the order of their arrival. Only the first task competes with
    /// other holders.
    queues: KeyedSemaphores<Holder>,
}

#[derive(Debug, Default)]
struct Ledger {
    /// The units that holders share.
    size: usize,
    /// See [`Pool::set_ceiling`].
    ceiling: Option<usize>,
    shared: usize,
    /// The units beyond the shared units; see [`Reservation::set_reserve`].
    reserve: usize,
    of_visitors: usize,
    of_end_users: usize,
    /// The units of each holder that has some and has a quota, without units of the reserve.
    by_holder: HashMap<Holder, usize>,
}

/// The units in use and their limit. With a reserve, more than `max` can be in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolUsage {
    pub in_use: usize,
    pub max: usize,
}

/// The units that a task holds. Dropping it returns them.
#[derive(Debug)]
pub struct Reservation {
    pool: Pool,
    holder: Holder,
    /// The units that count for the pool. See [`Self::release_to_others`].
    shared: usize,
    /// The units that count for the holder.
    own: usize,
    reserve: usize,
    reserve_max: usize,
}

/// A holder gets no more units.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitReached {
    pub limit: Limit,
    pub holder: Holder,
    /// The units that the holder has.
    pub held: usize,
    /// The size of the pool.
    pub max: usize,
}

/// Which limit refuses units.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// The quota of the holder itself. For a holder that has units, the pool checks it first.
    Own,
    /// The pool is full, or at its ceiling.
    Size,
    /// [`Fraction::VISITORS`]
    Visitors,
    /// [`Fraction::END_USERS`]
    EndUsers,
}

impl Pool {
    /// Creates a pool in which a class has the quota [`Fraction::CLASS`].
    pub fn new(size: usize) -> Self {
        Self::with_class_quota(size, Fraction::CLASS)
    }

    /// Creates a pool in which a class has this quota.
    pub fn with_class_quota(size: usize, class_quota: Fraction) -> Self {
        let ledger = Ledger {
            size,
            ..Ledger::default()
        };
        Self(Arc::new(Inner {
            class_quota,
            ledger: Mutex::new(ledger),
            returned: Notify::new(),
            queues: KeyedSemaphores::new(1),
        }))
    }

    /// Sets or lifts a limit below the size, which also lowers the quota of each single holder.
    /// Reservations keep their units.
    pub fn set_ceiling(&self, ceiling: Option<usize>) {
        self.0.ledger.lock().ceiling = ceiling;
        self.wake_waiting();
    }

    /// Returns the units in use and their limit.
    pub fn usage(&self) -> PoolUsage {
        let ledger = self.0.ledger.lock();
        PoolUsage {
            in_use: ledger.shared + ledger.reserve,
            max: ledger.size,
        }
    }

    /// Returns the holder with a quota that has the most units, and their number.
    pub fn largest_holder(&self) -> Option<(Holder, usize)> {
        let ledger = self.0.ledger.lock();
        let largest = ledger.by_holder.iter().max_by_key(|(_, units)| **units);
        largest.map(|(holder, units)| (holder.clone(), *units))
    }

    /// Returns whether the holder has units, apart from units of the reserve.
    pub fn is_used_by(&self, holder: impl Into<Holder>) -> bool {
        self.0.ledger.lock().of(&holder.into()) > 0
    }

    /// Checks that the holder could take one unit now.
    ///
    /// # Errors
    /// [`LimitReached`]
    pub fn check(&self, holder: impl Into<Holder>) -> Result<(), LimitReached> {
        let holder = holder.into();
        let quota = self.quota_of(&holder);
        self.0.ledger.lock().check(&holder, quota, 1)
    }

    /// Creates a reservation without units.
    pub fn reservation(&self, holder: impl Into<Holder>) -> Reservation {
        Reservation {
            pool: self.clone(),
            holder: holder.into(),
            shared: 0,
            own: 0,
            reserve: 0,
            reserve_max: 0,
        }
    }

    /// Takes one unit.
    ///
    /// # Errors
    /// [`LimitReached`]
    pub fn take(&self, holder: impl Into<Holder>) -> Result<Reservation, LimitReached> {
        let mut reservation = self.reservation(holder);
        reservation.grow(1)?;
        Ok(reservation)
    }

    /// Takes one unit as soon as the holder may have it.
    pub async fn wait(&self, holder: impl Into<Holder>) -> Reservation {
        let holder = holder.into();
        let attempt = || self.take(holder.clone()).ok();
        self.wait_for(holder.clone(), attempt).await
    }

    /// Repeats `attempt` whenever units were returned, until it succeeds. The tasks of a holder do
    /// so in the order of their arrival.
    pub async fn wait_for<T>(
        &self,
        holder: impl Into<Holder>,
        mut attempt: impl FnMut() -> Option<T>,
    ) -> T {
        let queue = self.0.queues.of(&holder.into());
        let _first = queue.acquire().await;
        loop {
            // created before the attempt, so that no return is missed
            let returned = self.0.returned.notified();
            if let Some(taken) = attempt() {
                return taken;
            }
            returned.await;
        }
    }

    /// Lets the waiting tasks make another attempt.
    pub fn wake_waiting(&self) {
        self.0.returned.notify_waiters();
    }

    fn quota_of(&self, holder: &Holder) -> Fraction {
        match holder {
            Holder::Trusted => Fraction::ALL,
            Holder::Class(_) => self.0.class_quota,
            Holder::User(_) | Holder::Visitor(_) => Fraction::USER,
        }
    }
}

impl Ledger {
    fn of(&self, holder: &Holder) -> usize {
        self.by_holder.get(holder).copied().unwrap_or(0)
    }

    /// Checks that `holder`, whose own quota is `quota`, may take `units` more.
    fn check(&self, holder: &Holder, quota: Fraction, units: usize) -> Result<(), LimitReached> {
        let free = self.size - self.shared;
        let usable = self
            .ceiling
            .map_or(free, |it| it.saturating_sub(self.shared).min(free));
        let exceeds = |held: usize, quota: Fraction, free: usize| {
            (held + units) as u64 > quota.of((held + free) as u64)
        };
        let held = self.of(holder);
        let limit = if units > usable && held == 0 {
            Limit::Size
        } else if exceeds(held, quota, usable) {
            Limit::Own
        } else if holder.is_visitor() && exceeds(self.of_visitors, Fraction::VISITORS, free) {
            Limit::Visitors
        } else if holder.is_end_user() && exceeds(self.of_end_users, Fraction::END_USERS, free) {
            Limit::EndUsers
        } else {
            return Ok(());
        };
        Err(LimitReached {
            limit,
            holder: holder.clone(),
            held,
            max: self.size,
        })
    }

    /// Applies `change` to the sums that include the units of `holder`.
    fn update_shared(&mut self, holder: &Holder, change: impl Fn(usize) -> usize) {
        self.shared = change(self.shared);
        if holder.is_end_user() {
            self.of_end_users = change(self.of_end_users);
        }
        if holder.is_visitor() {
            self.of_visitors = change(self.of_visitors);
        }
    }

    /// Applies `change` to the units of `holder` itself.
    fn update_own(&mut self, holder: &Holder, change: impl Fn(usize) -> usize) {
        if *holder == Holder::Trusted {
            return;
        }
        match change(self.of(holder)) {
            0 => self.by_holder.remove(holder),
            held => self.by_holder.insert(holder.clone(), held),
        };
    }
}

impl Reservation {
    /// Lets the reservation grow beyond the quota of its holder, while all such growth in the pool
    /// stays within `units`.
    pub fn set_reserve(&mut self, units: usize) {
        self.reserve_max = units;
    }

    /// Takes this many units more.
    ///
    /// # Errors
    /// [`LimitReached`]. The reservation is unchanged.
    pub fn grow(&mut self, units: usize) -> Result<(), LimitReached> {
        self.grow_within(self.pool.quota_of(&self.holder), units)
    }

    /// Like [`Self::grow`], with another quota for the holder itself.
    pub fn grow_within(&mut self, quota: Fraction, units: usize) -> Result<(), LimitReached> {
        if units == 0 {
            return Ok(());
        }
        let mut ledger = self.pool.0.ledger.lock();
        match ledger.check(&self.holder, quota, units) {
            Ok(()) => {
                ledger.update_shared(&self.holder, |sum| sum + units);
                ledger.update_own(&self.holder, |held| held + units);
                self.shared += units;
                self.own += units;
            }
            Err(_) if ledger.reserve + units <= self.reserve_max => {
                ledger.reserve += units;
                self.reserve += units;
            }
            Err(reached) => return Err(reached),
        }
        Ok(())
    }

    /// Lets other holders have the units. They still count for the quota of this holder.
    pub fn release_to_others(&mut self) {
        let units = std::mem::take(&mut self.shared);
        (self.pool.0.ledger.lock()).update_shared(&self.holder, |sum| sum - units);
        self.pool.wake_waiting();
    }

    /// Who the units count for.
    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    /// The units that the reservation has.
    pub fn units(&self) -> usize {
        self.own + self.reserve
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.units() == 0 {
            return; // otherwise a task that waits would wake itself with each attempt
        }
        let mut ledger = self.pool.0.ledger.lock();
        ledger.update_shared(&self.holder, |sum| sum - self.shared);
        ledger.update_own(&self.holder, |held| held - self.own);
        ledger.reserve -= self.reserve;
        drop(ledger);
        self.pool.wake_waiting();
    }
}

impl LimitReached {
    /// Returns the problem of a request that gets no slot of a host. `purpose` says what the slots
    /// are for.
    pub fn problem(&self, purpose: &str) -> Problem {
        let (holder, held, max) = (&self.holder, self.held, self.max);
        let detail = format!(
            "{holder} uses its quota of the slots for {purpose} on this host: {held} of {max}"
        );
        Problem::not_run(Code::Overloaded, detail)
    }
}

#[cfg(test)]
#[path = "pool_tests.rs"]
mod tests;
