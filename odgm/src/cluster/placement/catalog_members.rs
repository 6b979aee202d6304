//! The members of the catalog's Raft group.

use std::collections::BTreeSet;

use oprc_types::catalog::{CATALOG_GROUP, Node, NodeState};

use super::assignment::{Assignment, Freedom, PartitionPlacement};

/// Voters of the catalog.
const VOTERS_MAX: usize = 5;

/// The members of a Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct CatalogMembers {
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) learners: BTreeSet<u64>,
}

/// Decides which hosts should be members of the catalog's group. Up to five hosts vote. All others
/// are learners, so that each host has a copy of the catalog. `voters` are the current ones.
pub(crate) fn catalog_members(nodes: &[Node], voters: &BTreeSet<u64>) -> CatalogMembers {
    let catalog = PartitionPlacement {
        group: CATALOG_GROUP,
        replicas: VOTERS_MAX as u32,
        nodes: voters.iter().copied().collect(),
        excluded: BTreeSet::new(),
        freedom: Freedom::Free,
    };
    let mut assignment = Assignment::new(nodes, std::slice::from_ref(&catalog));
    let independent =
        independent_voters(nodes, voters).filter(|_| assignment.has_available_majority(voters));
    let voters = independent.unwrap_or_else(|| {
        assignment.repair();
        assignment.spread_over_zones();
        assignment.make_odd(0);
        assignment.replicas.swap_remove(0)
    });

    let is_available = |node: &&Node| matches!(node.state(), NodeState::Live | NodeState::Draining);
    let learners = nodes
        .iter()
        .filter(is_available)
        .map(|node| node.id)
        .filter(|id| !voters.contains(id))
        .collect();
    CatalogMembers { voters, learners }
}

/// Five voters, or else three, that keep a majority if all hosts of one reservation are lost.
/// `None` if no host is reserved, or if the live hosts allow no such choice.
fn independent_voters(nodes: &[Node], current: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
    let live: Vec<_> = nodes
        .iter()
        .filter(|node| node.state() == NodeState::Live)
        .collect();
    if live.iter().all(|node| node.reserved_for.is_none()) {
        return None;
    }
    choose_voters(&live, current, VOTERS_MAX).or_else(|| choose_voters(&live, current, 3))
}

/// Chooses `count` hosts so that each reservation has a minority. It prefers further zones, and
/// then the current voters. So a valid choice changes only for more zones, and cannot oscillate.
fn choose_voters(live: &[&Node], current: &BTreeSet<u64>, count: usize) -> Option<BTreeSet<u64>> {
    let mut chosen: Vec<&Node> = Vec::new();
    while chosen.len() < count {
        let is_allowed = |node: &&Node| {
            let same = chosen
                .iter()
                .filter(|other| other.reserved_for == node.reserved_for);
            let stays_minority = node.reserved_for.is_none() || same.count() < count / 2;
            stays_minority && chosen.iter().all(|other| other.id != node.id)
        };
        let next = live.iter().copied().filter(is_allowed).min_by_key(|node| {
            let shares_zone = chosen.iter().any(|other| other.zone == node.zone);
            let is_new = !current.contains(&node.id);
            (shares_zone, is_new, node.reserved_for.is_some(), node.id)
        })?;
        chosen.push(next);
    }
    Some(chosen.iter().map(|node| node.id).collect())
}
