//! The metrics of Raft groups: for the host, for each grid, and for a limited number of partitions.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use oprc_telemetry::metrics::{Encoder, OVERFLOW};
use oprc_types::catalog::CatalogView;

use crate::raft::Group;

/// Partitions with series of their own: those with the lowest group numbers.
const PARTITIONS_MAX: usize = 256;
/// Grids with series of their own: the first ones by name.
const GRIDS_MAX: usize = 256;

/// The state of a group for one scrape.
pub(super) struct GroupSnapshot {
    group: u64,
    term: u64,
    is_leader: bool,
    leader: Option<u64>,
    is_hibernating: bool,
    has_lost_quorum: bool,
    /// Entries that the slowest replica lacks. On a follower, entries that are not applied here.
    lag_max: u64,
    /// Entries that all replicas lack together.
    lag: u64,
    /// The last entry that was purged from the log; 0 if none.
    purged_index: u64,
}

impl GroupSnapshot {
    pub(super) fn new(group: &Arc<Group>) -> Self {
        let is_leader = group.is_leader();
        let status = group.status();
        let last = group.last_index();
        let lags = group
            .progress()
            .into_values()
            .map(|index| last.saturating_sub(index));
        let (lag_max, lag) = if is_leader {
            lags.fold((0, 0), |(max, sum), lag| (lag.max(max), sum + lag))
        } else {
            let unapplied = status.last_index.saturating_sub(status.applied_index);
            (unapplied, unapplied)
        };
        Self {
            group: group.id(),
            term: status.term,
            is_leader,
            leader: group.leader(),
            is_hibernating: group.is_hibernating(),
            has_lost_quorum: is_leader && group.has_lost_quorum(),
            lag_max,
            lag,
            purged_index: group.purged().unwrap_or(0),
        }
    }

    /// The same state under the number of a partition that uses this log.
    pub(super) fn numbered(self, group: u64) -> Self {
        Self { group, ..self }
    }
}

pub(super) fn encode_groups(groups: &[GroupSnapshot], encoder: &mut Encoder<'_>) -> fmt::Result {
    let count =
        |filter: fn(&GroupSnapshot) -> bool| groups.iter().filter(|group| filter(group)).count();
    let roles = [
        ("leader", count(|group| group.is_leader)),
        ("follower", count(|group| !group.is_leader)),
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
        count(|group| group.is_hibernating),
    )?;
    let leaderless = count(|group| group.leader.is_none());
    encoder.gauge(
        "oprc_odgm_groups_leaderless",
        "Groups without a known leader.",
        leaderless,
    )?;
    encoder.gauge(
        "oprc_odgm_groups_without_quorum",
        "Groups that this host leads without contact to a majority.",
        count(|group| group.has_lost_quorum),
    )?;
    let term = groups
        .iter()
        .map(|group| group.term)
        .max()
        .unwrap_or_default();
    encoder.gauge(
        "oprc_odgm_raft_term_max",
        "The highest term of all groups on this host.",
        term,
    )
}

/// The partitions on this host, by grid.
pub(super) struct Grids<'a> {
    grids: BTreeMap<&'a str, GridSummary>,
    partitions: Vec<PartitionSeries<'a>>,
}

/// The partitions of one grid on this host.
#[derive(Default)]
struct GridSummary {
    led: u64,
    followed: u64,
    lag_max: u64,
    lag: u64,
}

/// A partition with series of its own.
struct PartitionSeries<'a> {
    grid: &'a str,
    /// The partition's index in its grid.
    index: String,
    group: &'a GroupSnapshot,
}

impl<'a> Grids<'a> {
    pub(super) fn new(view: &'a CatalogView, groups: &'a [GroupSnapshot]) -> Self {
        let mut positions: HashMap<u64, (&str, usize)> = HashMap::new();
        for (nth, grid) in view.grids.iter().enumerate() {
            let name = if nth < GRIDS_MAX {
                &grid.name
            } else {
                OVERFLOW
            };
            for (index, partition) in grid.partitions.iter().enumerate() {
                positions.insert(partition.group, (name, index));
            }
        }
        let mut grids: BTreeMap<&str, GridSummary> = BTreeMap::new();
        let mut partitions = Vec::new();
        for group in groups {
            let Some((name, index)) = positions.get(&group.group).copied() else {
                continue;
            };
            let grid = grids.entry(name).or_default();
            if group.is_leader {
                grid.led += 1;
                grid.lag += group.lag;
                grid.lag_max = grid.lag_max.max(group.lag_max);
            } else {
                grid.followed += 1;
            }
            // Indexes of several grids under one name would be ambiguous.
            if name != OVERFLOW && partitions.len() < PARTITIONS_MAX {
                partitions.push(PartitionSeries {
                    grid: name,
                    index: index.to_string(),
                    group,
                });
            }
        }
        Self { grids, partitions }
    }
}

pub(super) fn encode_grids(grids: &Grids<'_>, encoder: &mut Encoder<'_>) -> fmt::Result {
    let roles = grids.grids.iter().flat_map(|(name, grid)| {
        let roles = [("leader", grid.led), ("follower", grid.followed)];
        roles.map(|(role, count)| ([("grid", *name), ("role", role)], count))
    });
    encoder.gauges(
        "oprc_odgm_grid_partitions",
        "Partitions on this host, by grid.",
        roles,
    )?;
    let lags = grids
        .grids
        .iter()
        .map(|(name, grid)| ([("grid", *name)], grid.lag_max));
    let help =
        "Entries that the slowest replica of a partition lacks, of those that this host leads.";
    encoder.gauges("oprc_odgm_grid_lag_max_entries", help, lags)?;
    let lags = grids
        .grids
        .iter()
        .map(|(name, grid)| ([("grid", *name)], grid.lag));
    let help =
        "Entries that all replicas of all partitions lack together, of those that this host leads.";
    encoder.gauges("oprc_odgm_grid_lag_entries", help, lags)?;
    let each = |value: fn(&GroupSnapshot) -> u64| {
        grids.partitions.iter().map(move |partition| {
            let labels = [
                ("grid", partition.grid),
                ("partition", partition.index.as_str()),
            ];
            (labels, value(partition.group))
        })
    };
    encoder.gauges(
        "oprc_odgm_partition_term",
        "The term of a partition.",
        each(|group| group.term),
    )?;
    let leads = each(|group| u64::from(group.is_leader));
    encoder.gauges(
        "oprc_odgm_partition_leads",
        "1 if this host leads the partition.",
        leads,
    )?;
    let help =
        "The last entry that was purged from the log. A replica that lacks it needs a snapshot.";
    let purged = each(|group| group.purged_index);
    encoder.gauges("oprc_odgm_partition_purged_index", help, purged)?;
    let help =
        "Entries that the slowest replica lacks. On a follower, entries that are not applied here.";
    encoder.gauges(
        "oprc_odgm_partition_lag_entries",
        help,
        each(|group| group.lag_max),
    )
}

#[cfg(test)]
#[path = "group_metrics_tests.rs"]
mod tests;
