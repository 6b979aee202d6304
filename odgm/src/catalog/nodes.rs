//! Commands that found the cluster and change its hosts.

use std::cmp::Ordering;

use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::{DEFAULT_GRID, Founding, Grid, Node, NodeState, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;

use super::change_set::{Accepted, ChangeSet, CommandResult, put, unchanged};
use super::cluster_version;
use super::data_rollback::check_start;
use super::record_keys::CatalogWrite;
use super::state::CatalogState;
use crate::catalog::records::{CatalogItem, NodeStateChange};

/// Founds the cluster.
pub(crate) fn found(state: &CatalogState, founding: Founding, index: u64) -> CommandResult {
    match state.founding {
        Some(founded) if founded.cluster == founding.cluster => return unchanged(state),
        Some(founded) => {
            let detail = format!(
                "this catalog belongs to the cluster {:016x}",
                founded.cluster
            );
            return Err(Problem::new(Code::Conflict, detail));
        }
        None => {}
    }
    put(state, index, CatalogItem::Founding(founding))
}

/// Adds a host, or updates its zone, labels and start. Places the partitions that have waited for
/// such a host.
pub(crate) fn set_node(state: &CatalogState, node: &Node, index: u64) -> CommandResult {
    let Some(founding) = state.founding else {
        return Err(Problem::new(
            Code::Unavailable,
            "the cluster has not been bootstrapped yet",
        ));
    };
    let before = state.nodes.get(&node.id);
    let node_state = match before.map(Node::state) {
        Some(NodeState::Removed) => return Err(removed(node.id)),
        // A drain continues after a restart of the host.
        Some(NodeState::Draining) => NodeState::Draining,
        Some(NodeState::Live | NodeState::Down) | None => NodeState::Live,
    };
    check_start(before, node.start)?;
    cluster_version::check_host(founding, node)?;
    check_reservation(state, node)?;
    let node = Node {
        state: node_state as i32,
        ..node.clone()
    };
    if before == Some(&node) {
        return unchanged(state);
    }
    let is_same_but_start = |before: &Node| {
        node == Node {
            start: node.start,
            ..before.clone()
        }
    };
    if before.is_some_and(is_same_but_start) {
        // Only hosts compare starts, so gateways need no new revision.
        let writes = vec![CatalogWrite::Put(CatalogItem::Node(node))];
        return Ok(Accepted::new(writes, state.counters.revision));
    }

    let mut changes = ChangeSet::new(state, index);
    let live = live_nodes_with(state, &node);
    changes.put(CatalogItem::Node(node.clone()));
    place_waiting_groups(state, &mut changes, &live);
    if before.is_none() && is_default_grid_due(state, founding, &node) {
        let grid = Grid {
            name: DEFAULT_GRID.to_owned(),
            replicas: founding.replicas.max(1),
            classes: ClassPatterns::new([ClassPattern::all()]),
            ..Grid::default()
        };
        changes.add_grid(grid, founding.partitions.max(1), founding.groups, &live);
    }
    changes.changed()
}

/// Whether the default grid is created when this new host joins. It needs all founders, and a host
/// that is not reserved. So a cluster of reserved hosts has none.
fn is_default_grid_due(state: &CatalogState, founding: Founding, new: &Node) -> bool {
    let is_shared = |node: &Node| node.reserved_for.is_none();
    let has_hosts = match (state.nodes.len() + 1).cmp(&(founding.expect as usize)) {
        Ordering::Less => false,
        Ordering::Equal => is_shared(new) || state.nodes.values().any(is_shared),
        Ordering::Greater => is_shared(new),
    };
    has_hosts && !state.grids.contains_key(DEFAULT_GRID)
}

/// The hosts that are live once `changed` is stored.
fn live_nodes_with<'s>(state: &'s CatalogState, changed: &'s Node) -> Vec<&'s Node> {
    let others = state.live_nodes().filter(|other| other.id != changed.id);
    let is_live = changed.state() == NodeState::Live;
    others.chain(is_live.then_some(changed)).collect()
}

fn place_waiting_groups(state: &CatalogState, changes: &mut ChangeSet, live: &[&Node]) {
    for mut grid in state.grids.values().cloned() {
        if changes.place_waiting_groups(&mut grid, live) {
            changes.put(CatalogItem::Grid(grid));
        }
    }
}

/// Rejects a host that drops its reservation while it stores a grid that it was reserved for.
/// Other grids would move onto the same disk.
fn check_reservation(state: &CatalogState, node: &Node) -> Result<(), Problem> {
    let id = NodeId(node.id);
    if let Some(before) = state.nodes.get(&node.id)
        && let Some(label) = &before.reserved_for
        && before.reserved_for != node.reserved_for
        && let Some(grid) = grids_on(state, id).find(|grid| grid.selector.contains(label))
    {
        let detail = format!(
            "host {id} stores the grid {}, so it must start with --reserved-for {label}",
            grid.name
        );
        return Err(Problem::new(Code::Conflict, detail)
            .hint("to change the reservation, start the host as before, and drain it first"));
    }
    Ok(())
}

/// The grids that may have a replica on a host.
fn grids_on(state: &CatalogState, node: NodeId) -> impl Iterator<Item = &Grid> {
    state
        .grids
        .values()
        .filter(move |grid| grid.may_have_replica(node))
}

fn removed(node: u64) -> Problem {
    let detail = format!("host {} was removed from this cluster", NodeId(node));
    Problem::new(Code::Conflict, detail)
        .hint("start it with an empty data directory, so that it joins as a new host")
}

/// Changes the state of a host.
pub(super) fn set_state(
    state: &CatalogState,
    change: NodeStateChange,
    index: u64,
) -> CommandResult {
    let absent = || {
        Problem::new(
            Code::NotFound,
            format!("there is no host {}", NodeId(change.node)),
        )
        .hint("`oprc status` lists the hosts with their ids")
    };
    let node = state.nodes.get(&change.node).ok_or_else(absent)?;
    if change.from.is_some_and(|from| from != node.state) || change.state == node.state {
        return unchanged(state);
    }
    if node.state() == NodeState::Removed {
        return Err(removed(node.id));
    }
    match change.state() {
        NodeState::Live | NodeState::Down => {}
        NodeState::Draining => check_drain(state, node)?,
        NodeState::Removed => check_removal(state, node)?,
    }

    let node = Node {
        state: change.state,
        ..node.clone()
    };
    let mut changes = ChangeSet::new(state, index);
    match node.state() {
        NodeState::Live => {
            place_waiting_groups(state, &mut changes, &live_nodes_with(state, &node));
        }
        NodeState::Removed => replace_unfounded_groups(state, &mut changes, node.id),
        NodeState::Draining | NodeState::Down => {}
    }
    changes.put(CatalogItem::Node(node));
    changes.changed()
}

/// Checks that the replicas of a host can move. A grid without a selector shrinks with the cluster,
/// as it has grown with it. One with a selector keeps a host for each replica.
fn check_drain(state: &CatalogState, node: &Node) -> Result<(), Problem> {
    let others = || state.live_nodes().filter(|other| other.id != node.id);
    if others().next().is_none() {
        let detail = "there is no other live host that its partitions could move to";
        return Err(Problem::new(Code::Conflict, detail));
    }

    for grid in grids_on(state, NodeId(node.id)) {
        let needed = if grid.selector.is_empty() {
            1
        } else {
            grid.replicas as usize
        };
        let remaining = others().filter(|other| grid.admits(other)).count();
        if remaining < needed {
            let detail = format!(
                "the grid {} would have {remaining} live hosts, but needs {needed}",
                grid.name
            );
            return Err(Problem::new(Code::Conflict, detail).hint(
                "first add a host that the grid selects, or change its selector or replicas with `oprc cluster grid update`",
            ));
        }
    }
    Ok(())
}

/// Checks that no data is lost with the host: it is drained, or it is down and all its partitions
/// have other replicas.
fn check_removal(state: &CatalogState, node: &Node) -> Result<(), Problem> {
    let founded = state.partitions().filter(|info| info.founded);
    let mut held = founded.filter(|info| info.may_have_replica(NodeId(node.id)));

    let has_other_replica = |info: &PartitionInfo| {
        info.current_nodes
            .iter()
            .any(|id| *id != node.id && state.is_member(*id))
    };
    match node.state() {
        NodeState::Down => match held.find(|info| !has_other_replica(info)) {
            None => Ok(()),
            Some(info) => {
                let detail = format!("it has the only copy of partition {}", info.id);
                Err(Problem::new(Code::Conflict, detail).hint("start it again, and drain it first; if its disk is lost, purge the classes of that partition's grid, and run `oprc cluster grid remove --force`"))
            }
        },
        NodeState::Draining => match held.count() {
            0 => Ok(()),
            count => {
                let detail = format!("it still holds {count} partitions");
                Err(Problem::new(Code::Conflict, detail)
                    .hint("wait until they have moved to other hosts"))
            }
        },
        NodeState::Live | NodeState::Removed => {
            let hint = format!(
                "let its partitions move to other hosts first: oprc cluster drain {}",
                NodeId(node.id)
            );
            Err(Problem::new(Code::Conflict, "it is in use, and not drained").hint(hint))
        }
    }
}

/// Replaces groups that were to be founded with the removed host by new ones.
///
/// Even if an old group was founded meanwhile, it has no acknowledged data: a partition serves
/// requests only after the catalog has recorded that it is founded.
fn replace_unfounded_groups(state: &CatalogState, changes: &mut ChangeSet, removed: u64) {
    let live: Vec<_> = state
        .live_nodes()
        .filter(|node| node.id != removed)
        .collect();
    for grid in state.grids.values() {
        let is_lost = |info: &PartitionInfo| !info.founded && info.desired_nodes.contains(&removed);
        if !grid.partitions.iter().any(is_lost) {
            continue;
        }
        let mut grid: Grid = grid.clone();
        changes.replace_groups(&mut grid, &live, is_lost);
        changes.put(CatalogItem::Grid(grid));
    }
}
