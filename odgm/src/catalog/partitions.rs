//! Commands that record where partitions should be, and where they are.

use std::collections::BTreeSet;

use oprc_types::catalog::{Grid, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, NodeId, PartitionId};

use super::change_set::{ChangeSet, CommandResult, sorted_set, unchanged};
use super::state::CatalogState;
use crate::catalog::records::{CatalogItem, MembersReport, PartitionAssignment, SplitGroupCommand};

/// Assigns a partition to hosts. The previous hosts still hold it until its leader reports that the
/// move is complete.
pub(super) fn assign(
    state: &CatalogState,
    assignment: &PartitionAssignment,
    index: u64,
) -> CommandResult {
    let (grid, info) = find(state, assignment.group)?;
    if info.desired_nodes == assignment.nodes {
        return unchanged(state);
    }
    let reject = |detail: &str| {
        Err(Problem::new(
            Code::Conflict,
            format!("Raft group {} {detail}", assignment.group),
        ))
    };
    if !info.founded {
        return reject("is not founded yet");
    }
    if is_splitting(state, assignment.group) {
        return reject("is being split");
    }
    if info.placement_version != assignment.placed {
        return reject("was assigned again since this was decided");
    }
    let distinct: BTreeSet<_> = assignment.nodes.iter().collect();
    if assignment.nodes.is_empty() || distinct.len() != assignment.nodes.len() {
        return reject("needs at least one host, and no host twice");
    }
    for id in &assignment.nodes {
        if !state.is_member(*id) {
            return reject(&format!(
                "cannot move to {}, which is not a host of this cluster",
                NodeId(*id)
            ));
        }
        // Labels or the selector may have changed since the decision.
        let is_admitted = state.nodes.get(id).is_some_and(|node| grid.admits(node));
        if !is_admitted && !info.desired_nodes.contains(id) {
            return reject(&format!(
                "cannot move to {}, which its grid does not select",
                NodeId(*id)
            ));
        }
    }
    let held = sorted_set([info.current_nodes.as_slice(), &assignment.nodes].concat());
    let new = PartitionInfo {
        desired_nodes: assignment.nodes.clone(),
        current_nodes: held,
        placement_version: info.placement_version + 1,
        ..info.clone()
    };
    replace(state, grid, assignment.group, &new, index)
}

/// Records the members of a Raft group, as its leader reports them. A host that is neither a
/// member nor assigned no longer holds the partition.
///
/// A report about an earlier placement releases no host. It may have been delayed, and a host that
/// it does not name may have become a member again. (A released host also asks the group before it
/// deletes its replica.)
pub(super) fn report_members(
    state: &CatalogState,
    report: &MembersReport,
    index: u64,
) -> CommandResult {
    let (grid, info) = find(state, report.group)?;
    if report.members.is_empty() {
        return Err(Problem::new(Code::Invalid, "a group without members"));
    }
    let is_current = info.placement_version == report.placed;
    let others = if is_current {
        &info.desired_nodes
    } else {
        &info.current_nodes
    };
    let held = sorted_set([report.members.as_slice(), others].concat());
    let updated = PartitionInfo {
        current_nodes: held,
        founded: true,
        ..info.clone()
    };
    if updated == *info && info.next_group != Some(report.group) {
        return unchanged(state);
    }
    replace(state, grid, report.group, &updated, index)
}

/// Lets some of the partitions that share a group move to a new one on the same hosts. The leader
/// of the group carries it out, and the first report of the new group's leader ends it.
pub(crate) fn split_group(
    state: &CatalogState,
    split: &SplitGroupCommand,
    index: u64,
) -> CommandResult {
    let (grid, info) = find(state, split.group)?;
    let reject = |detail: &str| {
        Err(Problem::new(
            Code::Conflict,
            format!("the group {} {detail}", split.group),
        ))
    };
    let users = grid
        .partitions
        .iter()
        .filter(|info| info.group == split.group);
    let users: Vec<PartitionId> = users.map(|info| info.id).collect();
    if is_splitting(state, split.group) || users.len() as u64 != split.partitions {
        return unchanged(state); // The command was repeated.
    }
    if users.len() < 2 {
        return reject("has only one partition");
    }
    if !info.is_settled() {
        return reject("is moving to other hosts");
    }
    let is_automatic = !split.moved.is_empty();
    if is_automatic && grid.partitions.iter().any(PartitionInfo::is_changing_group) {
        return reject("is split later, because another one is being split");
    }
    let moved = if is_automatic {
        &split.moved[..]
    } else {
        &users[users.len() / 2..]
    };
    // The first partition has the placement of the old group during the split; see
    // `CatalogView::groups`.
    if !moved.iter().all(|partition| users[1..].contains(partition)) {
        return reject("must keep its first partition, and can pass on only its own");
    }
    let mut changes = ChangeSet::new(state, index);
    let new_group = changes.next_group();
    let mut grid = grid.clone();
    for info in grid
        .partitions
        .iter_mut()
        .filter(|info| moved.contains(&info.id))
    {
        info.next_group = Some(new_group);
    }
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}

fn is_splitting(state: &CatalogState, group: GroupId) -> bool {
    state
        .partitions()
        .filter(|info| info.group == group)
        .any(PartitionInfo::is_changing_group)
}

/// A partition of a group, which has the placement of the group, and its grid.
fn find(state: &CatalogState, group: GroupId) -> Result<(&Grid, &PartitionInfo), Problem> {
    state
        .group(group)
        .ok_or_else(|| Problem::new(Code::NotFound, format!("there is no Raft group {group}")))
}

/// Gives all partitions of a group this placement. Partitions that were moving to the group have
/// arrived.
fn replace(
    state: &CatalogState,
    grid: &Grid,
    group: GroupId,
    new: &PartitionInfo,
    index: u64,
) -> CommandResult {
    let mut changes = ChangeSet::new(state, index);
    let mut grid = grid.clone();
    for info in grid
        .partitions
        .iter_mut()
        .filter(|info| info.uses_group(group))
    {
        if info.next_group == Some(group) {
            info.group = group;
            info.next_group = None;
        }
        *info = PartitionInfo {
            id: info.id,
            slot_first: info.slot_first,
            slot_last: info.slot_last,
            group: info.group,
            next_group: info.next_group,
            ..new.clone()
        };
    }
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}
