//! The metrics of Raft groups: for the host, for each grid, and for a limited number of partitions.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use oprc_telemetry::metrics::{Encoder, OVERFLOW};
use oprc_types::catalog::CatalogView;
use oprc_types::id::PartitionId;

use crate::partition::handle::Partition;
use crate::raft::Group;

/// Partitions with series of their own: those with the lowest ids.
const PARTITIONS_MAX: usize = 256;
/// Grids with series of their own: the first ones by name.
const GRIDS_MAX: usize = 256;

pub(super) fn encode_groups(groups: &[Arc<Group>], encoder: &mut Encoder<'_>) -> fmt::Result {
    let count = |filter: fn(&Group) -> bool| groups.iter().filter(|group| filter(group)).count();
    let roles = [
        ("leader", count(Group::is_leader)),
        ("follower", count(|group| !group.is_leader())),
    ];
    let roles = roles.map(|(role, count)| ([("role", role)], count));
    encoder.gauges(
        "oprc_odgm_groups",
        "Raft groups on this host, including the catalog's.",
        roles,
    )?;
    encoder.gauge(
        "oprc_odgm_groups_hibernated",
        "Groups without work, which send no heartbeats.",
        count(Group::is_hibernating),
    )?;
    let leaderless = count(|group| group.leader().is_none());
    encoder.gauge(
        "oprc_odgm_groups_leaderless",
        "Groups without a known leader.",
        leaderless,
    )?;
    encoder.gauge(
        "oprc_odgm_groups_without_quorum",
        "Groups that this host leads without contact to a majority.",
        count(|group| group.is_leader() && group.has_lost_quorum()),
    )?;
    let term = groups.iter().map(|group| group.status().term).max();
    encoder.gauge(
        "oprc_odgm_raft_term_max",
        "The highest term of all groups on this host.",
        term.unwrap_or(0),
    )
}

/// The series of the partitions on this host. `G` is the Raft group that a partition uses.
struct Series<'a, G> {
    /// By the label of their grid.
    grids: BTreeMap<&'a str, Vec<G>>,
    /// Those with series of their own, each with its grid and its index there.
    partitions: Vec<(&'a str, String, G)>,
}

/// Labels the partitions of this host, which are given by their numbers.
fn series<'a, G: Copy>(view: &'a CatalogView, local: &BTreeMap<PartitionId, G>) -> Series<'a, G> {
    let mut grids: BTreeMap<&str, Vec<G>> = BTreeMap::new();
    let mut named = BTreeMap::new();
    for (nth, grid) in view.grids.iter().enumerate() {
        for (index, info) in grid.partitions.iter().enumerate() {
            let Some(&group) = local.get(&info.id) else {
                continue;
            };
            if nth < GRIDS_MAX {
                grids.entry(&grid.name).or_default().push(group);
                named.insert(info.id, (grid.name.as_str(), index.to_string(), group));
            } else {
                // Indexes of several grids under one name would be ambiguous.
                grids.entry(OVERFLOW).or_default().push(group);
            }
        }
    }
    let partitions = named.into_values().take(PARTITIONS_MAX).collect();
    Series { grids, partitions }
}

/// The entries that each replica lacks. On a follower, the entries that are not applied here.
fn lags(group: &Group) -> Vec<u64> {
    let lag = |index| group.last_index().saturating_sub(index);
    if group.is_leader() {
        group.progress().into_values().map(lag).collect()
    } else {
        vec![lag(group.status().applied_index)]
    }
}

pub(super) fn encode_grids(
    view: &CatalogView,
    local: &[Arc<Partition>],
    encoder: &mut Encoder<'_>,
) -> fmt::Result {
    let local = local.iter().map(|one| (one.id(), &**one.raft()));
    let Series { grids, partitions } = series(view, &local.collect());
    let roles = grids.iter().flat_map(|(name, groups)| {
        let led = groups.iter().filter(|group| group.is_leader()).count();
        let roles = [("leader", led), ("follower", groups.len() - led)];
        roles.map(|(role, count)| ([("grid", *name), ("role", role)], count))
    });
    encoder.gauges(
        "oprc_odgm_grid_partitions",
        "Partitions on this host, by grid.",
        roles,
    )?;
    let grid_lags = |combine: fn(u64, u64) -> u64| {
        grids.iter().map(move |(name, groups)| {
            let led = groups.iter().copied().filter(|group| group.is_leader());
            ([("grid", *name)], led.flat_map(lags).fold(0, combine))
        })
    };
    let help =
        "Entries that the slowest replica of a partition lacks, of those that this host leads.";
    encoder.gauges("oprc_odgm_grid_lag_max_entries", help, grid_lags(u64::max))?;
    let sums = grid_lags(u64::saturating_add);
    let help =
        "Entries that all replicas of all partitions lack together, of those that this host leads.";
    encoder.gauges("oprc_odgm_grid_lag_entries", help, sums)?;
    let each = |value: fn(&Group) -> u64| {
        partitions.iter().map(move |(grid, index, group)| {
            let labels = [("grid", *grid), ("partition", index.as_str())];
            (labels, value(group))
        })
    };
    encoder.gauges(
        "oprc_odgm_partition_term",
        "The term of a partition.",
        each(|group| group.status().term),
    )?;
    let leads = each(|group| u64::from(group.is_leader()));
    encoder.gauges(
        "oprc_odgm_partition_leads",
        "1 if this host leads the partition.",
        leads,
    )?;
    let help =
        "The last entry that was purged from the log. A replica that lacks it needs a snapshot.";
    let purged = each(|group| group.purged().unwrap_or(0));
    encoder.gauges("oprc_odgm_partition_purged_index", help, purged)?;
    let help =
        "Entries that the slowest replica lacks. On a follower, entries that are not applied here.";
    encoder.gauges(
        "oprc_odgm_partition_lag_entries",
        help,
        each(|group| lags(group).into_iter().max().unwrap_or(0)),
    )
}

#[cfg(test)]
#[path = "groups_tests.rs"]
mod tests;
