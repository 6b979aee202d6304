//! The placement of all partitions.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::catalog::Node;
use oprc_types::id::GroupId;

use super::assignment::{Assignment, Freedom, PartitionPlacement};
use super::{preferred_leaders, rebalance};

/// Returns the new hosts of each partition whose placement should change, by group. The first host
/// should lead.
pub(crate) fn place_partitions(
    nodes: &[Node],
    partitions: &[PartitionPlacement],
) -> BTreeMap<GroupId, Vec<u64>> {
    let mut assignment = Assignment::new(nodes, partitions);
    assignment.repair();
    assignment.follow_grids();
    assignment.spread_over_zones();
    rebalance::balance_replicas(&mut assignment);
    let leaders = preferred_leaders::choose_leaders(&assignment);
    let mut changes = BTreeMap::new();
    for ((partition, hosts), leader) in partitions.iter().zip(&assignment.replicas).zip(leaders) {
        let placement = leader_first(&partition.nodes, hosts, leader);
        if partition.freedom != Freedom::Fixed && placement != partition.nodes {
            changes.insert(partition.group, placement);
        }
    }
    changes
}

/// Lists the leader, then the other hosts in their previous order, then new hosts.
fn leader_first(before: &[u64], hosts: &BTreeSet<u64>, leader: Option<u64>) -> Vec<u64> {
    let mut order: Vec<u64> = leader.into_iter().collect();
    let remaining = before.iter().filter(|id| hosts.contains(id));
    for id in remaining.chain(hosts) {
        if !order.contains(id) {
            order.push(*id);
        }
    }
    order
}
