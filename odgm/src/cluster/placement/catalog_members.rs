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
        freedom: Freedom::Free,
    };
    let mut assignment = Assignment::new(nodes, std::slice::from_ref(&catalog));
    assignment.repair();
    assignment.spread_over_zones();
    assignment.make_odd(0);
    let voters = assignment.replicas.swap_remove(0);
    let is_available = |node: &&Node| matches!(node.state(), NodeState::Live | NodeState::Draining);
    let learners = nodes
        .iter()
        .filter(is_available)
        .map(|node| node.id)
        .filter(|id| !voters.contains(id))
        .collect();
    CatalogMembers { voters, learners }
}
