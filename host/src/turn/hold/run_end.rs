//! The end of a run, after which no hold or effect may begin.
//!
//! The HTTP requests of a guest run in tasks of their own, which can outlive it by one poll. The answer to the caller depends on
//! whether a hold has begun, so that must not change afterwards.

use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;

/// Whether a run has ended.
#[derive(Debug, Default)]
pub(in crate::turn) struct RunEnd(Mutex<bool>);

impl RunEnd {
    pub(super) fn set(&self) {
        *self.0.lock() = true;
    }

    /// Runs `begin` completely before the end.
    ///
    /// # Errors
    /// `unavailable` after the end. No guest sees it.
    pub(in crate::turn) fn before<T>(&self, begin: impl FnOnce() -> T) -> Result<T, Problem> {
        let has_ended = self.0.lock();
        if *has_ended {
            return Err(Problem::new(Code::Unavailable, "the run has ended"));
        }
        Ok(begin())
    }
}
