//! Decides which commands the leader of the catalog should run: hosts that are down or have
//! returned, and new placements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::catalog::{CatalogView, Node, NodeState, PartitionInfo};
use tokio::time::Instant;

use super::node_liveness::{NodeLiveness, state_changes};
use crate::catalog::records::{CatalogCommand, PartitionAssignment};
use crate::cluster::placement::{Freedom, PartitionPlacement, place_partitions};

/// Changes of preferred leaders in one plan.
const LEADER_CHANGES_MAX: usize = 64;

/// Settings of the plan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlanConfig {
    /// A host is down after this time without contact.
    pub(crate) replace_after: Duration,
    /// Partitions that move at the same time, among the grids with the same selector.
    pub(crate) moves_max: usize,
}

/// Returns the commands that are due. `me` is the leader of the catalog.
pub(super) fn plan(
    view: &CatalogView,
    me: u64,
    liveness: &NodeLiveness,
    config: PlanConfig,
    now: Instant,
) -> Vec<CatalogCommand> {
    let states = state_changes(view, me, liveness, config.replace_after, now);
    if states.is_empty() {
        placements(view, config.moves_max)
    } else {
        states
    }
}

fn placements(view: &CatalogView, moves_max: usize) -> Vec<CatalogCommand> {
    let groups = view.groups();
    // A new group is placed when it has its partitions.
    let placed = groups.iter().filter(|(group, info)| info.group == **group);
    let mut infos: Vec<&PartitionInfo> = placed.map(|(_, info)| *info).collect();
    let current = |info: &PartitionInfo| PartitionPlacement {
        group: info.group,
        replicas: view.grid_of(info.id).map_or(1, |grid| grid.replicas),
        nodes: info.desired_nodes.clone(),
        excluded: excluded_hosts(view, info),
        freedom: freedom(view, info),
    };
    let all: Vec<PartitionPlacement> = infos.iter().copied().map(current).collect();
    let mut changes = place_partitions(&view.nodes, &all);
    let is_moving =
        |info: &&PartitionInfo| info.founded && !info.is_settled() && can_move(view, info);
    // By selector, so that moves which are stuck on one tenant's hosts delay no other tenant.
    let selector = |info: &PartitionInfo| view.grid_of(info.id).map(|grid| &grid.selector);
    let mut moves = BTreeMap::<_, usize>::new();
    for info in infos.iter().copied().filter(is_moving) {
        *moves.entry(selector(info)).or_default() += 1;
    }

    let mut leader_changes = 0;
    // Partitions that have lost a replica move before those that are only moved for balance.
    infos.sort_by_key(|info| (!has_lost_replica(view, info), info.group));
    let mut commands = Vec::new();
    for info in infos {
        let Some(nodes) = changes.remove(&info.group) else {
            continue;
        };
        let has_same_hosts = nodes.len() == info.desired_nodes.len()
            && nodes.iter().all(|id| info.desired_nodes.contains(id));
        if has_same_hosts {
            if leader_changes >= LEADER_CHANGES_MAX {
                continue;
            }
            leader_changes += 1;
        } else if info.is_settled() {
            let moves = moves.entry(selector(info)).or_default();
            if *moves >= moves_max {
                continue;
            }
            *moves += 1;
        }
        commands.push(CatalogCommand::AssignPartition(PartitionAssignment {
            group: info.group,
            nodes,
            placed: info.placement_version,
        }));
    }
    commands
}

/// The hosts that the grid of a partition does not admit.
fn excluded_hosts(view: &CatalogView, info: &PartitionInfo) -> BTreeSet<u64> {
    let grid = view.grid_of(info.id);
    let is_excluded = |node: &&Node| grid.is_none_or(|grid| !grid.admits(node));
    view.nodes
        .iter()
        .filter(is_excluded)
        .map(|node| node.id)
        .collect()
}

fn freedom(view: &CatalogView, info: &PartitionInfo) -> Freedom {
    if !info.founded || view.is_splitting(info.group) {
        Freedom::Fixed
    } else if info.is_settled() {
        Freedom::Free
    } else {
        Freedom::Repair
    }
}

fn has_lost_replica(view: &CatalogView, info: &PartitionInfo) -> bool {
    let is_live = |id: &u64| state_of(view, *id) == NodeState::Live;
    !info.desired_nodes.iter().all(is_live)
}

/// Whether a majority of the partition's hosts is available. Without one, the partition cannot
/// move, and must not delay others.
fn can_move(view: &CatalogView, info: &PartitionInfo) -> bool {
    let is_available =
        |id: &&u64| matches!(state_of(view, **id), NodeState::Live | NodeState::Draining);
    info.current_nodes.iter().filter(is_available).count() * 2 > info.current_nodes.len()
}

fn state_of(view: &CatalogView, id: u64) -> NodeState {
    let node = view.nodes.iter().find(|node| node.id == id);
    node.map_or(NodeState::Removed, Node::state)
}
