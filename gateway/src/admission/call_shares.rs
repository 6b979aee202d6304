//! How many call slots each caller may hold.
//!
//! A gateway cannot interrupt a call, and a call can take two minutes. A fair share that applies only once another caller has been
//! rejected comes too late. So the rule of [`CallerPool`] applies when a slot is taken: a caller may hold three times what is free.
//! The number of slots changes with the latency, so it is a parameter here.

use std::sync::Arc;

use super::caller_share_pool::{CallerPool, CallerShare, FREE_FACTOR, NoUnits};
use crate::subject_shares::{is_subject, subjects_max};

/// The calls in the class of a new call count a quarter more. A caller with one stuck class can thus still call its other classes.
const SAME_CLASS_DIVISOR: usize = 4;

/// The slots of the callers that have a name. Anonymous callers have no share, and take no lock here.
pub(super) struct CallShares(Arc<CallerPool>);

impl CallShares {
    pub(super) fn new() -> Self {
        Self(CallerPool::new(usize::MAX)) // `Admission` limits the total
    }

    /// Counts a call of `caller` until the share is dropped. `in_use` of all `slots` are in use without this call,
    /// and without the `excess` from [`Self::excess_of_others`].
    /// `class_calls` returns the calls in progress of its class.
    ///
    /// # Errors
    /// [`NoUnits::ShareInUse`].
    pub(super) fn take(
        &self,
        caller: &str,
        in_use: usize,
        excess: usize,
        slots: usize,
        class_calls: impl FnOnce() -> usize,
    ) -> Result<Option<CallerShare>, NoUnits> {
        if caller.is_empty() {
            return Ok(None);
        }
        let mut held = 0;
        // counted before the check, so that concurrent calls see each other
        let share = self.0.take_if(caller, 1, |mut before| {
            held = before.own;
            before.by_subjects = before.by_subjects.map(|calls| calls.saturating_sub(excess));
            before.may_take(1, slots)
        })?;
        let held_max = slots.saturating_sub(in_use).saturating_mul(FREE_FACTOR);
        let is_within = |same_class: usize| held + same_class / SAME_CLASS_DIVISOR < held_max;
        // the first condition spares most calls the lookup of their class
        if is_within(held) || is_within(class_calls().min(held)) {
            Ok(Some(share))
        } else {
            Err(NoUnits::ShareInUse(held))
        }
    }

    /// The calls that the largest other caller has beyond the most that one can get of `slots`. It has such calls only after the
    /// number of slots has fallen. They must not count against `caller`, because they can last for minutes.
    /// For a key, all subjects of JWTs together are such a caller too.
    pub(super) fn excess_of_others(&self, caller: &str, slots: usize) -> usize {
        if caller.is_empty() {
            return 0;
        }
        let held_max = slots - slots / (FREE_FACTOR + 1);
        let excess = self.0.most_held_except(caller).saturating_sub(held_max);
        if is_subject(caller) {
            return excess;
        }
        excess.max(
            self.0
                .held_by_subjects()
                .saturating_sub(subjects_max(slots)),
        )
    }
}
