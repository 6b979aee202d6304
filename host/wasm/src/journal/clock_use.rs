//! Whether the run of a live method depends on the time of day.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The readings of the wall clock in one run. Clones share them.
///
/// A reading in a constructor counts too. The host cannot see whether the guest discards that time
/// or keeps it, for example in a transient property that `authorize` compares.
#[derive(Debug, Clone, Default)]
pub struct ClockUse(Arc<AtomicBool>);

impl ClockUse {
    /// Whether the outcome of the run can change as time passes.
    pub fn is_read(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Notes a reading by the run, or by one of its callees.
    pub fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
