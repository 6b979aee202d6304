//! A host total of slots or bytes, with a cap for each class.
//!
//! The cap is a multiple of what is free (dynamic thresholds: Choudhury and Hahne, IEEE/ACM
//! Transactions on Networking 6, 1998). With the factor 1, one class alone gets half of the pool,
//! two get a third each, and the last unit goes to a class without any.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::keyed_semaphores::ClassSemaphores;

/// Units that classes share. Clones refer to the same units.
#[derive(Debug, Clone)]
pub struct ClassPool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The units that classes share.
    size: usize,
    /// How many times the free units a class may hold: 1 allows one class alone half of all, and 3
    /// allows it three quarters.
    factor: usize,
    usage: Mutex<Usage>,
    /// Notified when units were returned.
    returned: Notify,
    /// The tasks of a class wait in the order of their arrival. Only the first one competes with
    /// other classes.
    queues: ClassSemaphores,
}

#[derive(Debug, Default)]
struct Usage {
    shared: usize,
    /// The units beyond the shared ones; see [`Reservation::set_reserve`].
    reserve: usize,
    /// The shared units of each class that has some.
    by_class: HashMap<ClassName, usize>,
}

/// The units in use and their limit. With a reserve, more than `max` can be in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolUsage {
    pub in_use: usize,
    pub max: usize,
}

/// The units that a task holds for a class. Dropping it returns them.
#[derive(Debug)]
pub struct Reservation {
    pool: ClassPool,
    class: ClassName,
    shared: usize,
    reserve: usize,
    reserve_max: usize,
}

/// A class gets no more units.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitReached {
    pub class: ClassName,
    /// The units that the class holds.
    pub held: usize,
    /// The units that all classes share.
    pub max: usize,
}

impl ClassPool {
    /// Creates a pool. One class alone can use half of it.
    pub fn new(size: usize) -> Self {
        Self::with_factor(size, 1)
    }

    pub(crate) fn with_factor(size: usize, factor: usize) -> Self {
        Self(Arc::new(Inner {
            size,
            factor,
            usage: Mutex::default(),
            returned: Notify::new(),
            queues: ClassSemaphores::new(1),
        }))
    }

    /// Returns the units in use and their limit.
    pub fn usage(&self) -> PoolUsage {
        let usage = self.0.usage.lock();
        PoolUsage {
            in_use: usage.shared + usage.reserve,
            max: self.0.size,
        }
    }

    /// Creates a reservation without units.
    pub fn reservation(&self, class: &ClassName) -> Reservation {
        Reservation {
            pool: self.clone(),
            class: class.clone(),
            shared: 0,
            reserve: 0,
            reserve_max: 0,
        }
    }

    /// Takes one unit.
    ///
    /// # Errors
    /// [`LimitReached`]
    pub fn take(&self, class: &ClassName) -> Result<Reservation, LimitReached> {
        let mut reservation = self.reservation(class);
        reservation.grow(1)?;
        Ok(reservation)
    }

    /// Takes one unit as soon as the class may have it.
    pub async fn wait(&self, class: &ClassName) -> Reservation {
        self.wait_for(class, || self.take(class).ok()).await
    }

    /// Repeats `attempt` whenever units were returned, until it succeeds. The tasks of a class do
    /// so in the order of their arrival.
    pub(super) async fn wait_for<T>(
        &self,
        class: &ClassName,
        mut attempt: impl FnMut() -> Option<T>,
    ) -> T {
        let queue = self.0.queues.of(class);
        let _first = queue.acquire().await;
        loop {
            let returned = self.0.returned.notified(); // before the attempt, so that no return is missed
            if let Some(taken) = attempt() {
                return taken;
            }
            returned.await;
        }
    }

    /// Returns whether the class holds units, apart from those of the reserve.
    pub(super) fn is_used_by(&self, class: &ClassName) -> bool {
        self.0.usage.lock().of(class) > 0
    }

    /// Lets the waiting tasks make another attempt.
    pub(super) fn wake_waiting(&self) {
        self.0.returned.notify_waiters();
    }

    /// Returns whether the class may take one unit now.
    pub fn has_capacity(&self, class: &ClassName) -> bool {
        let usage = self.0.usage.lock();
        usage.has_capacity(self.0.size, self.0.factor, usage.of(class), 1)
    }
}

impl Usage {
    fn of(&self, class: &ClassName) -> usize {
        self.by_class.get(class).copied().unwrap_or(0)
    }

    /// Whether a class that has `held` units may take more. Without the `+ 1`, no class could take
    /// the last unit.
    fn has_capacity(&self, size: usize, factor: usize, held: usize, units: usize) -> bool {
        let free = (size - self.shared).checked_sub(units);
        free.is_some_and(|free| held + units <= factor * (free + 1))
    }
}

impl Reservation {
    /// Lets the reservation grow beyond the cap of its class, while all such growth in the pool
    /// stays within `units`.
    pub(super) fn set_reserve(&mut self, units: usize) {
        self.reserve_max = units;
    }

    /// Takes this many units more.
    ///
    /// # Errors
    /// [`LimitReached`]. The reservation is unchanged.
    pub(crate) fn grow(&mut self, units: usize) -> Result<(), LimitReached> {
        self.grow_within(self.pool.0.factor, units)
    }

    /// Like [`Self::grow`], with the cap that a pool with this `factor` would have.
    pub(super) fn grow_within(&mut self, factor: usize, units: usize) -> Result<(), LimitReached> {
        let pool = &*self.pool.0;
        let mut usage = pool.usage.lock();
        let held = usage.of(&self.class);
        if usage.has_capacity(pool.size, factor, held, units) {
            usage.by_class.insert(self.class.clone(), held + units);
            usage.shared += units;
            self.shared += units;
        } else if usage.reserve + units <= self.reserve_max {
            usage.reserve += units;
            self.reserve += units;
        } else {
            return Err(LimitReached {
                class: self.class.clone(),
                held,
                max: pool.size,
            });
        }
        Ok(())
    }

    /// The class that the units count for.
    pub fn class(&self) -> &ClassName {
        &self.class
    }

    /// The units that the reservation has.
    pub(crate) fn units(&self) -> usize {
        self.shared + self.reserve
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.units() == 0 {
            return; // otherwise a task that waits would wake itself with each attempt
        }
        let mut usage = self.pool.0.usage.lock();
        usage.shared -= self.shared;
        usage.reserve -= self.reserve;
        if let Some(held) = usage.by_class.get_mut(&self.class) {
            *held -= self.shared;
            if *held == 0 {
                usage.by_class.remove(&self.class);
            }
        }
        drop(usage);
        self.pool.0.returned.notify_waiters();
    }
}

impl LimitReached {
    /// Returns the problem of a request that gets no slot. `purpose` says what the slots are for.
    pub fn problem(&self, purpose: &str) -> Problem {
        let Self { class, held, max } = self;
        let detail = format!(
            "class {class} uses its quota of the slots for {purpose} on this host: {held} of {max}"
        );
        Problem::not_run(Code::Overloaded, detail)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;
    use crate::limits::test_class;

    fn take_all(pool: &ClassPool, class: &str) -> Vec<Reservation> {
        std::iter::from_fn(|| pool.take(&test_class(class)).ok()).collect()
    }

    #[test]
    fn each_class_leaves_units_for_the_next_one() {
        let pool = ClassPool::new(8);
        let taken = ["A", "B", "C", "D", "E"].map(|class| take_all(&pool, class));
        assert_eq!(taken.each_ref().map(Vec::len), [4, 2, 1, 1, 0]);
        drop(taken);
        assert_eq!(pool.usage().in_use, 0);
        assert!(pool.0.usage.lock().by_class.is_empty());
    }

    #[test]
    fn tasks_of_a_class_wait_in_order_and_delay_no_other_class() {
        let pool = ClassPool::new(2);
        let class = test_class("A");
        let taken = take_all(&pool, "A");
        let mut first = pin!(pool.wait(&class));
        let mut second = pin!(pool.wait(&class));
        assert!(first.as_mut().now_or_never().is_none());
        assert!(pool.wait(&test_class("B")).now_or_never().is_some());
        drop(taken);
        assert!(second.as_mut().now_or_never().is_none());
        assert!(first.now_or_never().is_some());
        assert!(second.now_or_never().is_some());
    }
}
