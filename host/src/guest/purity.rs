//! Whether the result of a run can serve other calls of the same read-only method.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oprc_wasm::CallOutput;
use tokio::sync::SetOnce;

/// The result of a run, for the concurrent calls that wait for that run. `None` tells each of these
/// calls to run the method itself.
pub(crate) type SharedResult = Arc<SetOnce<Option<CallOutput>>>;

/// A run is pure until its first [`oprc_wasm::ObjectAccess::note_impure`].
#[derive(Default)]
pub(crate) struct Purity {
    is_lost: AtomicBool,
    shared: Option<SharedResult>,
}

impl Purity {
    /// The purity of a run that has not begun. Other calls may wait for the run at `shared`.
    pub(crate) fn new(shared: Option<SharedResult>) -> Self {
        Self {
            is_lost: AtomicBool::new(false),
            shared,
        }
    }

    pub(crate) fn is_pure(&self) -> bool {
        !self.is_lost.load(Ordering::Relaxed)
    }

    /// Marks the run as impure, and releases the waiting calls at once. A call therefore waits only
    /// for a run that computes, and never for a run that sleeps or waits for a server or an object.
    pub(super) fn lose(&self) {
        self.is_lost.store(true, Ordering::Relaxed);
        if let Some(shared) = &self.shared {
            let _already_set = shared.set(None);
        }
    }
}
