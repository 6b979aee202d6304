//! Decides what a command does to the catalog.

use std::borrow::Cow;

use oprc_types::error::{Code, Problem};

use super::caller_reach::check_reach;
use super::change_set::{CommandResult, unchanged};
use super::class_quota::make_space;
use super::private_methods::check_private_methods;
use super::stale_deployments::{check_key, keep_order};
use super::state::CatalogState;
use super::{
    api_keys, backup_times, canary, class_config, class_suspension, classes, cluster_version,
    first_issuer, grids, lost_hosts, nodes, partitions, rollback, standby_indexes,
};
use crate::catalog::records::{CatalogChange, CatalogCommand};

/// Applies the `command` of a change, and checks its whole result.
pub(super) fn apply_change(
    state: &CatalogState,
    change: &CatalogChange,
    command: &CatalogCommand,
    index: u64,
) -> CommandResult {
    let accepted = apply_part(state, change, command, index)?;
    check_private_methods(state, &accepted.reply.deployed)?;
    Ok(accepted)
}

/// Applies a command like [`apply_command`], with the checks that depend on its caller.
fn apply_part(
    state: &CatalogState,
    change: &CatalogChange,
    command: &CatalogCommand,
    index: u64,
) -> CommandResult {
    check_key(state, change)?;
    check_reach(state, change)?;
    let at_ms = change.audit.as_ref().map_or(0, |entry| entry.at_ms);
    let accepted = apply_command(state, command, at_ms, index)?;
    classes::check_drained(state, change)?;
    let accepted = keep_order(state, change, accepted, index)?;
    make_space(state, change, accepted)
}

/// Applies the command at position `index` of the catalog's log. `at_ms` is the time of an
/// administrator's command. A rejected command changes nothing.
pub(super) fn apply_command(
    state: &CatalogState,
    command: &CatalogCommand,
    at_ms: u64,
    index: u64,
) -> CommandResult {
    match command {
        CatalogCommand::Found(founding) => nodes::found(state, *founding, index),
        CatalogCommand::SetNode(node) => nodes::set_node(state, node, index),
        CatalogCommand::SetNodeState(change) => nodes::set_state(state, *change, index),
        CatalogCommand::AssignPartition(assignment) => partitions::assign(state, assignment, index),
        CatalogCommand::ReportMembers(report) => partitions::report_members(state, report, index),
        CatalogCommand::SplitGroup(split) => partitions::split_group(state, split, index),
        CatalogCommand::KeepHost(keep) => lost_hosts::keep_host(state, keep, index),
        CatalogCommand::Deploy(deploy) => classes::deploy(state, deploy, index),
        CatalogCommand::Rollback(rollback) => rollback::roll_back(state, rollback, index),
        CatalogCommand::Canary(canary) => canary::deploy(state, canary, index),
        CatalogCommand::Promote(promote) => canary::promote(state, promote, index),
        CatalogCommand::Together(all) => apply_together(state, &all.parts, index),
        CatalogCommand::PrepareIndexes(record) => standby_indexes::prepare(state, record, index),
        CatalogCommand::Remove(remove) => classes::remove(state, remove, index),
        CatalogCommand::ChangeGrid(change) => grids::change(state, change, index),
        CatalogCommand::ChangeKey(change) => api_keys::change(state, change, index),
        CatalogCommand::ChangeConfig(change) => class_config::change(state, change, index),
        CatalogCommand::PruneVersions(prune) => classes::prune_versions(state, prune, index),
        CatalogCommand::ChangeSuspension(change) => class_suspension::change(state, change, index),
        CatalogCommand::Finalize(version) => {
            cluster_version::finalize(state, *version, at_ms, index)
        }
        CatalogCommand::RecordIssuer(record) => first_issuer::record(state, record, index),
        CatalogCommand::RecordBackup(times) => backup_times::record(state, *times, index),
        CatalogCommand::RecordOperation(_) => unchanged(state),
    }
}

/// Accepts all `parts`, or rejects them with the reasons of each one that fails.
///
/// A part sees the writes of those before it, because they share counters and quotas. That takes a
/// copy of the state, which a single part does not need.
fn apply_together(state: &CatalogState, parts: &[CatalogChange], index: u64) -> CommandResult {
    let mut all = unchanged(state)?;
    let mut refusals = Vec::new();
    let mut state = Cow::Borrowed(state);
    let mut applied = 0;
    for part in parts {
        for write in &all.writes[applied..] {
            state.to_mut().apply(write.clone());
        }
        applied = all.writes.len();

        let unknown = || Problem::new(Code::Invalid, "this is no known catalog command");
        let command = part.command.as_ref().ok_or_else(unknown)?;
        match apply_part(&state, part, command, index) {
            Ok(accepted) => {
                all.writes.extend(accepted.writes);
                all.reply.deployed.extend(accepted.reply.deployed);
                all.reply.revision = accepted.reply.revision;
            }
            Err(problem) => refusals.push(problem),
        }
    }
    Problem::combine(&refusals).map_or(Ok(all), Err)
}
