//! The runs that wait for workers, and the order in which they are taken. Pure.

use std::collections::{BTreeMap, BTreeSet};

use oprc_mesh::ExternalFunction;

/// What waits for a run. Earlier variants go first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// A caller with a deadline.
    Caller,
    /// A task, a message or an asynchronous call.
    Background,
}

/// The position of a run among those of all queues.
pub(super) type Position = (Urgency, u64);

/// One queue for each function, so that one without a worker delays no other.
pub(super) struct Queues<T> {
    /// No queue is empty.
    by_function: BTreeMap<ExternalFunction, BTreeMap<Position, T>>,
    arrivals: u64,
}

impl<T> Default for Queues<T> {
    fn default() -> Self {
        Self {
            by_function: BTreeMap::new(),
            arrivals: 0,
        }
    }
}

impl<T> Queues<T> {
    pub(super) fn push(
        &mut self,
        function: ExternalFunction,
        urgency: Urgency,
        run: T,
    ) -> Position {
        self.arrivals += 1;
        let position = (urgency, self.arrivals);
        let queue = self.by_function.entry(function).or_default();
        queue.insert(position, run);
        position
    }

    pub(super) fn remove(&mut self, function: &ExternalFunction, position: Position) -> Option<T> {
        let queue = self.by_function.get_mut(function)?;
        let run = queue.remove(&position);
        if queue.is_empty() {
            self.by_function.remove(function);
        }
        run
    }

    /// Removes the first run of any of these functions.
    pub(super) fn pop(&mut self, served: &BTreeSet<ExternalFunction>) -> Option<T> {
        let heads = served.iter().filter_map(|function| {
            let (position, _) = self.by_function.get(function)?.first_key_value()?;
            Some((*position, function))
        });
        let (position, function) = heads.min()?;
        self.remove(function, position)
    }

    /// The functions whose runs wait.
    pub(super) fn functions(&self) -> impl Iterator<Item = &ExternalFunction> {
        self.by_function.keys()
    }

    pub(super) fn count(&self) -> usize {
        self.by_function.values().map(BTreeMap::len).sum()
    }
}
