//! Lets shares take turns, and the classes of a team within the turns of its share.

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A class that waits for a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaitingClass {
    /// See [`oprc_types::catalog::Class::share_number`].
    pub(crate) share: u64,
    pub(crate) class: u64,
}

/// Remembers the last turns.
#[derive(Default)]
pub(crate) struct ShareRotation {
    last_share: u64,
    /// The class of each team that had the team's last turn.
    last_classes: HashMap<u64, u64>,
}

impl ShareRotation {
    /// Returns the class that has the next turn. `None` if none waits.
    pub(crate) fn next_turn(&mut self, waiting: &BTreeSet<WaitingClass>) -> Option<WaitingClass> {
        let last_share = WaitingClass {
            share: self.last_share,
            class: u64::MAX,
        };
        let later = waiting.range((Excluded(last_share), Unbounded));
        let first = *later.chain(waiting).next()?;
        let with_class = |class| WaitingClass { class, ..first };
        let later = self.last_classes.get(&first.share).and_then(|last| {
            let range = (Excluded(with_class(*last)), Included(with_class(u64::MAX)));
            waiting.range(range).next().copied()
        });
        let next = later.unwrap_or(first);
        self.last_share = next.share;
        if next.share != next.class {
            self.last_classes.insert(next.share, next.class);
        }
        Some(next)
    }
}
