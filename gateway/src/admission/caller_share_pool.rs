//! What callers share: places for requests, and memory.
//!
//! A client decides how long it sends a body or reads a stream. So a caller may only hold three times as much as is still free:
//! one alone gets three quarters, and always leaves something to the next one. The hosts share their places among classes by the
//! same rule (`host/src/fairness/class_share_pool.rs`). The subjects of JWTs also have [one share together](crate::subject_shares).

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::error::{Code, Execution};
use parking_lot::Mutex;

use crate::http::api_error::ApiError;
use crate::subject_shares::{Held, is_subject};

/// How many times the free units one caller may hold.
pub(super) const FREE_FACTOR: usize = 3;

/// Units that callers share.
#[derive(Debug)]
pub(crate) struct CallerPool {
    units_max: usize,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    in_use: usize,
    /// The units of each caller with a name.
    by_caller: HashMap<Arc<str>, usize>,
    /// The units of all subjects of JWTs.
    by_subjects: usize,
}

/// The units that a caller holds until this is dropped.
#[derive(Debug)]
pub(crate) struct CallerShare {
    pool: Arc<CallerPool>,
    /// `None` for an anonymous caller.
    caller: Option<Arc<str>>,
    units: usize,
}

/// Why a caller gets no more units.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoUnits {
    /// All of them, this many, are in use, or not enough are left.
    AllInUse(usize),
    /// The caller has this many, which is its fair share.
    ShareInUse(usize),
}

impl CallerPool {
    pub(crate) fn new(units_max: usize) -> Arc<Self> {
        Arc::new(Self {
            units_max,
            usage: Mutex::default(),
        })
    }

    /// Takes units for a caller. All anonymous callers together, whose name is empty, can use everything.
    ///
    /// # Errors
    /// [`NoUnits`]
    pub(crate) fn take(
        self: &Arc<Self>,
        caller: &str,
        units: usize,
    ) -> Result<CallerShare, NoUnits> {
        self.take_if(caller, units, |_| true)
    }

    /// As [`Self::take`], but a caller with a name also needs `is_allowed` for what it holds so far.
    ///
    /// # Errors
    /// [`NoUnits`]
    pub(super) fn take_if(
        self: &Arc<Self>,
        caller: &str,
        units: usize,
        is_allowed: impl FnOnce(Held) -> bool,
    ) -> Result<CallerShare, NoUnits> {
        let mut usage = self.usage.lock();
        let free = (self.units_max - usage.in_use).checked_sub(units);
        let free = free.ok_or(NoUnits::AllInUse(self.units_max))?;
        // plus one: otherwise no caller could take the last unit
        let held_max = FREE_FACTOR.saturating_mul(free.saturating_add(1));
        let is_allowed = |held: Held| {
            held.own + units <= held_max && held.may_take(units, self.units_max) && is_allowed(held)
        };
        let caller = (!caller.is_empty())
            .then(|| usage.take_share(caller, units, is_allowed))
            .transpose()?;
        usage.in_use += units;
        Ok(CallerShare {
            pool: self.clone(),
            caller,
            units,
        })
    }

    pub(crate) fn in_use(&self) -> usize {
        self.usage.lock().in_use
    }

    /// The units of all subjects of JWTs.
    pub(super) fn held_by_subjects(&self) -> usize {
        self.usage.lock().by_subjects
    }

    /// The most units that any other caller with a name holds. Visits all of them.
    pub(super) fn most_held_except(&self, caller: &str) -> usize {
        let usage = self.usage.lock();
        let others = usage
            .by_caller
            .iter()
            .filter(|(name, _)| &***name != caller);
        others.map(|(_, held)| *held).max().unwrap_or(0)
    }

    pub(crate) fn units_max(&self) -> usize {
        self.units_max
    }
}

impl Usage {
    /// Counts units for a caller, if what it holds `is_allowed`.
    fn take_share(
        &mut self,
        caller: &str,
        units: usize,
        is_allowed: impl FnOnce(Held) -> bool,
    ) -> Result<Arc<str>, NoUnits> {
        let known = self.by_caller.get_key_value(caller);
        let (name, held) = known.map_or_else(
            || (Arc::from(caller), 0),
            |(name, held)| (name.clone(), *held),
        );
        let by_subjects = is_subject(caller).then_some(self.by_subjects);
        if !is_allowed(Held {
            own: held,
            by_subjects,
        }) {
            return Err(NoUnits::ShareInUse(held));
        }
        if by_subjects.is_some() {
            self.by_subjects += units;
        }
        self.by_caller.insert(name.clone(), held + units);
        Ok(name)
    }
}

impl Drop for CallerShare {
    fn drop(&mut self) {
        let mut usage = self.pool.usage.lock();
        usage.in_use -= self.units;
        let Some(caller) = &self.caller else { return };
        if is_subject(caller) {
            usage.by_subjects -= self.units;
        }
        if let Some(held) = usage.by_caller.get_mut(caller) {
            *held -= self.units;
            if *held == 0 {
                usage.by_caller.remove(caller);
            }
        }
    }
}

impl NoUnits {
    /// The error of the rejected request. `units` says what they are.
    pub(crate) fn error(self, units: &str) -> ApiError {
        let detail = match self {
            Self::AllInUse(max) => format!("the gateway has {max} {units}, which is its limit"),
            Self::ShareInUse(held) => {
                format!("this caller has {held} {units}, which is its fair share at this gateway")
            }
        };
        ApiError::new(Code::Overloaded, detail).execution(Execution::NotRun)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Takes single units until there are no more for the caller.
    fn take_all(pool: &Arc<CallerPool>, caller: &str) -> Vec<CallerShare> {
        std::iter::from_fn(|| pool.take(caller, 1).ok()).collect()
    }

    #[test]
    fn each_caller_leaves_units_to_the_next_one() {
        let pool = CallerPool::new(256);
        let first = take_all(&pool, "key:a");
        assert_eq!(first.len(), 192);
        assert_eq!(pool.take("key:a", 1).unwrap_err(), NoUnits::ShareInUse(192));
        for caller in ["key:b", "key:c"] {
            assert!(pool.take(caller, 1).is_ok());
        }
        let second = take_all(&pool, "key:b");
        assert!(
            (40..64).contains(&second.len()) && pool.take("key:c", 1).is_ok(),
            "{}",
            second.len()
        );
        drop((first, second));
        assert_eq!((pool.in_use(), pool.usage.lock().by_caller.len()), (0, 0));
    }

    #[test]
    fn subjects_leave_units_to_further_subjects_and_to_keys() {
        let pool = CallerPool::new(1_024);
        let subject = |number| take_all(&pool, &format!("jwt:{number}"));
        let first = subject(0);
        assert_eq!(first.len(), 640);
        assert!(pool.take("jwt:large", 17).is_err() && pool.take("jwt:large", 16).is_ok());
        let others: Vec<_> = (1..=64).map(subject).collect();
        assert!(others.iter().all(|held| held.len() == 4));
        assert!(subject(65).is_empty());
        assert_eq!(take_all(&pool, "key:a").len(), 96);
        drop((first, others));
        assert_eq!(pool.held_by_subjects(), 0);
    }

    #[test]
    fn anonymous_callers_can_use_everything() {
        let pool = CallerPool::new(4);
        let all = take_all(&pool, "");
        assert_eq!(
            (all.len(), pool.take("key:a", 1).unwrap_err()),
            (4, NoUnits::AllInUse(4))
        );
        drop(all);
        assert!(pool.take("", usize::MAX).is_err() && pool.take("", 4).is_ok());
    }
}
