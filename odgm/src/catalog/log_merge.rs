//! Commands that begin, end and cancel a merge of logs. See `maintenance/log_merge.rs` for the steps between them.

use oprc_types::catalog::{Grid, LogMerge, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::MergeLogs;

use super::change_set::{ChangeSet, CommandResult, sorted_set, unchanged};
use super::partitions::is_splitting;
use super::state::CatalogState;
use crate::storage::records::{CatalogItem, MergeReport};

/// Records that logs are merged, and the number of the log that replaces them. Until the end, they stay on their hosts.
pub(super) fn begin(state: &CatalogState, merge: &MergeLogs, index: u64) -> CommandResult {
    let logs = sorted_set(merge.logs.clone());
    if logs.len() < 2 {
        return Err(Problem::new(
            Code::Invalid,
            "a merge needs at least two logs",
        ));
    }
    if is_repeated(state, &logs) {
        return unchanged(state);
    }
    let mut grid = check_logs(state, &logs)?.clone();
    let mut changes = ChangeSet::new(state, index);
    let new_log = changes.counters.next_group;
    changes.counters.next_group += 1;
    for info in &mut grid.partitions {
        if logs.contains(&info.log_number()) {
            info.merge = Some(LogMerge {
                new_log,
                ready_nodes: Vec::new(),
            });
        }
    }
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}

/// Whether the logs are in one merge already, or none of them is left.
fn is_repeated(state: &CatalogState, logs: &[u64]) -> bool {
    let merged_log = |log: &u64| state.log(*log)?.1.merged_log();
    let first = merged_log(&logs[0]);
    (first.is_some() && logs.iter().all(|log| merged_log(log) == first))
        || logs.iter().all(|log| state.is_log_deleted(*log))
}

/// Checks that the logs can be merged now. Returns their grid.
fn check_logs<'s>(state: &'s CatalogState, logs: &[u64]) -> Result<&'s Grid, Problem> {
    let find = |log: u64| {
        let absent = || Problem::new(Code::NotFound, format!("there is no log {log}"));
        state.log(log).ok_or_else(absent)
    };
    let (grid, first) = find(logs[0])?;
    for log in logs {
        let (own_grid, info) = find(*log)?;
        let conflict =
            |detail: &str| Problem::new(Code::Conflict, format!("the log {log} {detail}"));
        if own_grid.name != grid.name {
            return Err(conflict(&format!(
                "is in another grid than the log {}",
                logs[0]
            )));
        }
        if info.is_changing_log() || is_splitting(state, *log) {
            return Err(conflict("is being split or merged").hint("try again in a moment"));
        }
        if !info.is_settled() {
            return Err(conflict("is moving to other hosts").hint("try again when it has moved"));
        }
        if info.current_nodes != first.current_nodes {
            let other = conflict(&format!("is on other hosts than the log {}", logs[0]));
            return Err(other.hint(
                "merge logs whose replicas are on the same hosts; `oprc status` lists them",
            ));
        }
    }
    Ok(grid)
}

/// Records that a host can create the new log. Ends the merge if all hosts can, or a majority that has waited for the others.
///
/// From then on hosts delete the old logs. That loses nothing: every majority has a host with the new log's state.
pub(super) fn report(state: &CatalogState, report: MergeReport, index: u64) -> CommandResult {
    let is_merged = |info: &PartitionInfo| info.merged_log() == Some(report.new_log);
    let found = state.grids.values().find_map(|grid| {
        let first = grid.partitions.iter().find(|info| is_merged(info))?;
        Some((grid, first))
    });
    let Some((grid, first)) = found.filter(|(_, first)| first.desired_nodes.contains(&report.node))
    else {
        return unchanged(state); // The merge has ended, or was cancelled.
    };
    let before = first.merge.iter().flat_map(|merge| &merge.ready_nodes);
    let ready = sorted_set(before.copied().chain([report.node]).collect());
    let mut grid = grid.clone();
    let mut merged: Vec<&mut PartitionInfo> = grid
        .partitions
        .iter_mut()
        .filter(|info| is_merged(info))
        .collect();
    for merge in merged.iter_mut().filter_map(|info| info.merge.as_mut()) {
        merge.ready_nodes.clone_from(&ready);
    }
    if ready.len() == first.desired_nodes.len()
        || (report.has_waited && merged[0].is_majority_ready())
    {
        // The preferred leader must have the state.
        let mut nodes = first.desired_nodes.clone();
        nodes.sort_by_key(|node| !ready.contains(node));
        for info in merged {
            info.log = report.new_log;
            info.merge = None;
            info.desired_nodes.clone_from(&nodes);
            info.current_nodes = sorted_set(nodes.clone());
            info.founder = first.founder;
            info.placement_version = first.placement_version;
        }
    }
    let mut changes = ChangeSet::new(state, index);
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}

/// Cancels the merge into `new_log`, unless it has ended. The partitions keep their logs.
///
/// The number is not used again, so late reports and late closing entries never count for another merge.
pub(super) fn cancel(state: &CatalogState, new_log: u64, index: u64) -> CommandResult {
    let is_merged = |info: &PartitionInfo| info.merged_log() == Some(new_log);
    let mut grids = state.grids.values();
    let Some(grid) = grids.find(|grid| grid.partitions.iter().any(is_merged)) else {
        return unchanged(state);
    };
    let mut grid = grid.clone();
    for info in grid.partitions.iter_mut().filter(|info| is_merged(info)) {
        info.merge = None;
    }
    let mut changes = ChangeSet::new(state, index);
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}
