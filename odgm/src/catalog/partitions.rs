//! Commands that record where partitions should be, and where they are.

use std::collections::BTreeSet;

use oprc_types::catalog::{Grid, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;

use super::change_set::{ChangeSet, CommandResult, sorted_set, unchanged};
use super::state::CatalogState;
use crate::catalog::records::{CatalogItem, MembersReport, PartitionAssignment, SplitLogCommand};

/// Assigns a partition to hosts. The previous hosts still hold it until its leader reports that the move is
/// complete.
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
            format!("partition {} {detail}", assignment.group),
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

/// Records the members of a partition's Raft group, as its leader reports them. A host that is neither a
/// member nor assigned no longer holds the partition.
///
/// A report about an earlier placement releases no host. It may have been delayed, and a host that it does
/// not name may have become a member again. (A released host also asks the group before it deletes its
/// replica.)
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
    if updated == *info && info.next_log != report.group {
        return unchanged(state);
    }
    replace(state, grid, report.group, &updated, index)
}

/// Lets some of the partitions that share a log move to a new one on the same hosts. The leader of the log carries it out,
/// and the first report of the new log's leader ends it.
pub(crate) fn split_log(
    state: &CatalogState,
    split: &SplitLogCommand,
    index: u64,
) -> CommandResult {
    let (grid, info) = find(state, split.log)?;
    let reject = |detail: &str| {
        Err(Problem::new(
            Code::Conflict,
            format!("the log {} {detail}", split.log),
        ))
    };
    let users = grid.partitions.iter().filter(|info| info.log == split.log);
    let users: Vec<u64> = users.map(|info| info.group).collect();
    if is_splitting(state, split.log) || users.len() as u64 != split.partitions {
        return unchanged(state); // The command was repeated.
    }
    if users.len() < 2 {
        return reject("has only one partition");
    }
    if !info.is_settled() {
        return reject("is moving to other hosts");
    }
    let is_automatic = !split.moved.is_empty();
    if is_automatic && state.partitions().any(|info| info.next_log != 0) {
        return reject("is split later, because another one is being split");
    }
    let moved = if is_automatic {
        &split.moved[..]
    } else {
        &users[users.len() / 2..]
    };
    // The first partition has the placement of the old log during the split; see `CatalogView::logs`.
    if !moved.iter().all(|partition| users[1..].contains(partition)) {
        return reject("must keep its first partition, and can pass on only its own");
    }
    let mut changes = ChangeSet::new(state, index);
    let new_log = changes.next_group();
    let mut grid = grid.clone();
    for info in grid
        .partitions
        .iter_mut()
        .filter(|info| moved.contains(&info.group))
    {
        info.next_log = new_log;
    }
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}

fn is_splitting(state: &CatalogState, log: u64) -> bool {
    state
        .partitions()
        .filter(|info| info.log == log)
        .any(|info| info.next_log != 0)
}

/// A partition of a log, which has the placement of the log, and its grid.
fn find(state: &CatalogState, log: u64) -> Result<(&Grid, &PartitionInfo), Problem> {
    state
        .log(log)
        .ok_or_else(|| Problem::new(Code::NotFound, format!("there is no partition {log}")))
}

/// Gives all partitions of a log this placement. Partitions that were moving to the log have arrived.
fn replace(
    state: &CatalogState,
    grid: &Grid,
    log: u64,
    new: &PartitionInfo,
    index: u64,
) -> CommandResult {
    let mut changes = ChangeSet::new(state, index);
    let mut grid = grid.clone();
    for info in grid.partitions.iter_mut().filter(|info| info.uses_log(log)) {
        if info.next_log == log {
            info.log = log;
            info.next_log = 0;
        }
        *info = PartitionInfo {
            group: info.group,
            slot_first: info.slot_first,
            slot_last: info.slot_last,
            log: info.log,
            next_log: info.next_log,
            ..new.clone()
        };
    }
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}
