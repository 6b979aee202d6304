//! Whether the run of a live method depends on the time of day.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// A reading that may have gone only into initial values.
const RECENT: u8 = 1;
const KEPT: u8 = 2;

/// The readings of the wall clock in one run. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ClockUse(Arc<AtomicU8>);

impl ClockUse {
    /// Whether the outcome of the run can change as time passes.
    pub fn is_read(&self) -> bool {
        self.0.load(Ordering::Relaxed) != 0
    }

    /// Notes a reading that [`Self::forget`] does not undo, such as that of a callee.
    pub fn keep(&self) {
        self.0.fetch_or(KEPT, Ordering::Relaxed);
    }

    pub(crate) fn note(&self) {
        self.0.fetch_or(RECENT, Ordering::Relaxed);
    }

    /// Undoes [`Self::note`], because the readings were for initial values.
    pub(crate) fn forget(&self) {
        self.0.fetch_and(!RECENT, Ordering::Relaxed);
    }
}
