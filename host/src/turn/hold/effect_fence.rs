//! Keeps holds and effects from beginning after the end of their run.
//!
//! The HTTP requests of a guest run in tasks of their own, which can outlive it by one poll. The answer to the caller depends on
//! whether a hold has begun, so that must not change afterwards.

use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;

/// Closed at the end of a run.
#[derive(Debug, Default)]
pub(in crate::turn) struct EffectFence(Mutex<bool>);

impl EffectFence {
    pub(super) fn close(&self) {
        *self.0.lock() = true;
    }

    /// Runs `begin` completely before the end.
    ///
    /// # Errors
    /// `unavailable` after the end. No guest sees it.
    pub(in crate::turn) fn pass<T>(&self, begin: impl FnOnce() -> T) -> Result<T, Problem> {
        let has_ended = self.0.lock();
        if *has_ended {
            return Err(Problem::new(Code::Unavailable, "the run has ended"));
        }
        Ok(begin())
    }
}
