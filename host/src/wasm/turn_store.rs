//! Owns the store of a running turn, and frees it. The time for that grows with the memory that the guest has used.

use std::mem;
use std::ops::{Deref, DerefMut};

use oprc_types::limits::MIB;
use wasmtime::Store;

use super::abandoned_values::free_later;
use super::large_turns::is_large_memory;
use super::long_steps::LongSteps;
use super::spare_threads;
use super::store_data::StoreData;
use crate::fairness::Share;

/// The most memory of a team's unfinished turn that is freed at once. A team can end all its turns at the same moment.
const FREED_AT_ONCE_BYTES: usize = 2 * MIB;

/// A store and the place of its instance. The place is dropped last, so that the pool has room for the next turn that gets it.
type PlacedStore = (Store<StoreData>, Share);

/// The store of a turn. Dropping it frees an unfinished turn.
pub(super) struct TurnStore<'s> {
    /// `None` only while `self` is consumed.
    store: Option<PlacedStore>,
    steps: &'s LongSteps,
}

impl<'s> TurnStore<'s> {
    pub(super) const fn new(store: Store<StoreData>, place: Share, steps: &'s LongSteps) -> Self {
        let store = Some((store, place));
        Self { store, steps }
    }

    /// Returns the store with its instance, and the place.
    pub(super) fn keep(mut self) -> PlacedStore {
        present(self.store.take())
    }

    /// Frees the instance. `is_finished` says that the guest has returned or trapped.
    pub(super) fn free(self, is_finished: bool) -> StoreData {
        let steps = self.steps;
        free(self.keep(), steps, is_finished)
    }
}

fn free((mut store, place): PlacedStore, steps: &LongSteps, is_finished: bool) -> StoreData {
    // the tasks of the async engine have HTTP requests, which must end with their turn
    let has_tasks = store.engine().get_concurrency_support();
    let data = store.data_mut();
    let holder = data.call.shareholder();
    if !is_finished && spare_threads::are_available() {
        if let Some(share) = data.result.take_share() {
            free_later(share);
        }
        if holder.team().is_some() && data.memory.bytes() > FREED_AT_ONCE_BYTES && !has_tasks {
            let idle = data.without_turn();
            let mut turn = mem::replace(data, idle);
            mem::swap(&mut data.memory, &mut turn.memory);
            free_later((store, place));
            return turn;
        }
    }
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
        &present(self.store.as_ref()).0
    }
}

impl DerefMut for TurnStore<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut present(self.store.as_mut()).0
    }
}

impl Drop for TurnStore<'_> {
    fn drop(&mut self) {
        if let Some(store) = self.store.take() {
            free(store, self.steps, false);
        }
    }
}
