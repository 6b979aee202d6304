//! Owns the store of a running turn, and frees it. The time for that grows with the memory that the guest has used.

use std::ops::{Deref, DerefMut};

use wasmtime::Store;

use super::abandoned_values::free_later;
use super::large_turns::is_large_memory;
use super::long_steps::LongSteps;
use super::spare_threads;
use super::store_data::StoreData;

/// The store of a turn. Dropping it frees an unfinished turn.
pub(super) struct TurnStore<'s> {
    /// `None` only while `self` is consumed.
    store: Option<Store<StoreData>>,
    steps: &'s LongSteps,
}

impl<'s> TurnStore<'s> {
    pub(super) const fn new(store: Store<StoreData>, steps: &'s LongSteps) -> Self {
        let store = Some(store);
        Self { store, steps }
    }

    /// Returns the store with its instance.
    pub(super) fn keep(mut self) -> Store<StoreData> {
        present(self.store.take())
    }

    /// Frees the instance. `is_finished` says that the guest has returned or trapped.
    pub(super) fn free(self, is_finished: bool) -> StoreData {
        let steps = self.steps;
        free(self.keep(), steps, is_finished)
    }
}

fn free(mut store: Store<StoreData>, steps: &LongSteps, is_finished: bool) -> StoreData {
    let data = store.data_mut();
    if !is_finished
        && spare_threads::are_available()
        && let Some(share) = data.result.take_share()
    {
        free_later(share);
    }
    let holder = data.call.shareholder();
    if is_large_memory(data.memory.bytes()) {
        steps.run_long_at_once(&holder, || store.into_data())
    } else {
        steps.run_at_once(&holder, || store.into_data())
    }
}

#[expect(clippy::expect_used, reason = "only consuming methods take the store")]
fn present<T>(store: Option<T>) -> T {
    store.expect("a turn has its store")
}

impl Deref for TurnStore<'_> {
    type Target = Store<StoreData>;

    fn deref(&self) -> &Self::Target {
        present(self.store.as_ref())
    }
}

impl DerefMut for TurnStore<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        present(self.store.as_mut())
    }
}

impl Drop for TurnStore<'_> {
    fn drop(&mut self) {
        if let Some(store) = self.store.take() {
            free(store, self.steps, false);
        }
    }
}
