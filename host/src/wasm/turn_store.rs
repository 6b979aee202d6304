//! Owns the store of a running turn, and frees it. The time for that grows with the memory that the guest has used.

use std::ops::{Deref, DerefMut};

use oprc_types::limits::MIB;
use wasmtime::Store;

use super::large_turns::is_large_memory;
use super::long_steps::LongSteps;
use super::store_data::StoreData;

/// An unfinished turn with more memory is freed on a spare thread. One deadline or disconnect can end a thousand turns at once.
const UNFINISHED_BYTES_MAX: usize = MIB;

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

fn free(store: Store<StoreData>, steps: &LongSteps, is_finished: bool) -> StoreData {
    let bytes = store.data().memory.bytes();
    let can_be_long = is_large_memory(bytes) || (!is_finished && bytes > UNFINISHED_BYTES_MAX);
    let holder = store.data().call.shareholder();
    steps.free(&holder, can_be_long, || store.into_data())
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
