//! Since when each host is alive, or is not. This only influences where replicas should be; nothing
//! else depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::catalog::{CatalogView, Node, NodeState};
use tokio::time::Instant;

use crate::catalog::records::{CatalogCommand, NodeStateChange};

/// A host that was down is live again after this time on the mesh.
const RETURN_MS: u64 = 2_000;

/// The hosts that the mesh reports as alive, with times.
#[derive(Debug)]
pub(super) struct NodeLiveness {
    started_at: Instant,
    alive_since: BTreeMap<u64, Instant>,
    lost_since: BTreeMap<u64, Instant>,
}

impl NodeLiveness {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            started_at: now,
            alive_since: BTreeMap::new(),
            lost_since: BTreeMap::new(),
        }
    }

    /// Updates the hosts that are alive now.
    pub(super) fn update(&mut self, alive: &BTreeSet<u64>, now: Instant) {
        for id in alive {
            self.lost_since.remove(id);
            self.alive_since.entry(*id).or_insert(now);
        }
        for (id, _) in self.alive_since.extract_if(.., |id, _| !alive.contains(id)) {
            self.lost_since.insert(id, now);
        }
    }

    /// The hosts that were alive at the last update.
    pub(super) fn alive(&self) -> impl Iterator<Item = u64> {
        self.alive_since.keys().copied()
    }

    /// How long a host has been alive without interruption; zero if it is not alive.
    pub(super) fn alive_for(&self, id: u64, now: Instant) -> Duration {
        self.alive_since.get(&id).map_or(Duration::ZERO, |since| {
            now.saturating_duration_since(*since)
        })
    }

    /// How long a host has been lost; zero if it is alive. A host that never was alive counts from
    /// the start.
    pub(super) fn lost_for(&self, id: u64, now: Instant) -> Duration {
        if self.alive_since.contains_key(&id) {
            return Duration::ZERO;
        }
        now.saturating_duration_since(*self.lost_since.get(&id).unwrap_or(&self.started_at))
    }
}

/// The hosts that are down from now on, or live again, as commands. `me` is the leader of the
/// catalog.
pub(super) fn state_changes(
    view: &CatalogView,
    me: u64,
    liveness: &NodeLiveness,
    replace_after: Duration,
    now: Instant,
) -> Vec<CatalogCommand> {
    let change = |node: &Node| {
        let is_me = node.id == me;
        let is_lost = !is_me && liveness.lost_for(node.id, now) >= replace_after;
        let has_returned =
            is_me || liveness.alive_for(node.id, now) >= Duration::from_millis(RETURN_MS);
        let state = match node.state() {
            NodeState::Live if is_lost => NodeState::Down,
            NodeState::Down if has_returned => NodeState::Live,
            _ => return None,
        };
        // If an operator changes the state first, the operator's state remains.
        let change = NodeStateChange {
            node: node.id,
            state: state as i32,
            from: Some(node.state),
        };
        Some(CatalogCommand::SetNodeState(change))
    };
    view.nodes.iter().filter_map(change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_count_from_the_last_change() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut liveness = NodeLiveness::new(at(0));
        liveness.update(&BTreeSet::from([1, 2]), at(5));
        liveness.update(&BTreeSet::from([1, 2]), at(10));
        liveness.update(&BTreeSet::from([1]), at(20));
        let times = |id| {
            (
                liveness.alive_for(id, at(30)).as_secs(),
                liveness.lost_for(id, at(30)).as_secs(),
            )
        };
        assert_eq!([1, 2, 3].map(times), [(25, 0), (0, 10), (0, 30)]);
        liveness.update(&BTreeSet::from([2]), at(40));
        let times = |id| {
            (
                liveness.alive_for(id, at(41)).as_secs(),
                liveness.lost_for(id, at(41)).as_secs(),
            )
        };
        assert_eq!([1, 2].map(times), [(0, 1), (1, 0)]);
        assert_eq!(liveness.alive().collect::<Vec<_>>(), [2]);
    }
}
