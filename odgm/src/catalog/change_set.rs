//! Collects the writes of a catalog command.

use std::collections::BTreeMap;

use oprc_types::catalog::{Canary, Class, Grid, Node, PartitionInfo};
use oprc_types::error::Problem;
use oprc_types::id::{GroupId, PartitionId};
use oprc_types::limits::SLOTS;
use oprc_types::wire::{Deployed, Proposed};

use super::initial_placement::initial_placement;
use super::record_keys::{CatalogKey, CatalogWrite};
use super::state::CatalogState;
use crate::catalog::records::{CatalogItem, Counters};

/// What a command does, or why it is rejected.
pub(super) type CommandResult = Result<Accepted, Problem>;

/// An accepted command.
pub(super) struct Accepted {
    /// Empty if the command changes nothing.
    pub(super) writes: Vec<CatalogWrite>,
    pub(crate) reply: CatalogReply,
}

/// The reply to an accepted command: the revision from which on the catalog has the requested
/// content, and what it has deployed.
pub(crate) type CatalogReply = Proposed;

impl Accepted {
    pub(crate) fn new(writes: Vec<CatalogWrite>, revision: u64) -> Self {
        let reply = CatalogReply {
            revision,
            deployed: Vec::new(),
        };
        Self { writes, reply }
    }

    /// Adds the result of a deployment to the reply, with the revision and whether it has changed
    /// anything.
    pub(crate) fn with(mut self, mut deployed: Deployed) -> Self {
        deployed.revision = self.reply.revision;
        deployed.unchanged = self.writes.is_empty();
        self.reply.deployed.push(deployed);
        self
    }
}

/// The result of a deployment of `class` that has ended the canary `ended`.
pub(super) fn deployment(class: Class, ended: Option<&Canary>) -> Deployed {
    Deployed {
        class,
        ended_canary_version: ended.map_or(0, |canary| canary.class.version),
        ..Deployed::default()
    }
}

/// Accepts a command that stores one record.
pub(super) fn put(state: &CatalogState, index: u64, item: CatalogItem) -> CommandResult {
    let mut changes = ChangeSet::new(state, index);
    changes.put(item);
    changes.changed()
}

/// The writes of a command that changes the catalog.
pub(super) struct ChangeSet {
    writes: Vec<CatalogWrite>,
    /// The next free numbers. The command takes numbers by increasing them.
    pub(super) counters: Counters,
}

impl ChangeSet {
    /// Begins the changes of the command at position `index` of the log, which becomes the
    /// catalog's revision.
    pub(crate) fn new(state: &CatalogState, index: u64) -> Self {
        Self {
            writes: Vec::new(),
            counters: Counters {
                revision: index,
                ..state.counters
            },
        }
    }

    pub(super) fn put(&mut self, item: CatalogItem) {
        self.writes.push(CatalogWrite::Put(item));
    }

    pub(super) fn delete(&mut self, key: CatalogKey) {
        self.writes.push(CatalogWrite::Delete(key));
    }

    /// Takes the id for a new partition.
    pub(super) fn next_partition(&mut self) -> PartitionId {
        PartitionId(self.next_number())
    }

    /// Takes the id for a new Raft group.
    pub(super) fn next_group(&mut self) -> GroupId {
        GroupId(self.next_number())
    }

    /// Partitions and groups share one sequence, because the keys of both begin with their number.
    fn next_number(&mut self) -> u64 {
        self.counters.next_number += 1;
        self.counters.next_number - 1
    }

    /// Places a new Raft group on those of the `live` hosts that its grid admits. Without any, the
    /// group gets no hosts. Returns the fields that all its partitions have in common.
    fn new_group(&mut self, grid: &Grid, live: &[&Node]) -> PartitionInfo {
        let group = self.next_group();
        let admitted: Vec<_> = live
            .iter()
            .copied()
            .filter(|node| grid.admits(node))
            .collect();
        let nodes = initial_placement(&admitted, grid.replicas, group);
        PartitionInfo {
            group,
            current_nodes: sorted_set(nodes.clone()),
            founder: nodes.first().copied().unwrap_or(0),
            desired_nodes: nodes,
            ..PartitionInfo::default()
        }
    }

    /// Stores a new grid, and gives it partitions that share `groups` groups, each a range of
    /// slots.
    pub(super) fn add_grid(&mut self, grid: Grid, partitions: u32, groups: u32, live: &[&Node]) {
        let groups = groups.clamp(1, partitions);
        let ids: Vec<_> = (0..partitions).map(|_| self.next_partition()).collect();
        let of_groups: Vec<_> = slot_ranges(groups)
            .into_iter()
            .map(|(_, slot_last)| PartitionInfo {
                slot_last,
                ..self.new_group(&grid, live)
            })
            .collect();
        let partition = |(id, (slot_first, slot_last)): (PartitionId, (u32, u32))| {
            let group = of_groups
                .iter()
                .find(|group| slot_first <= group.slot_last)
                .unwrap_or(&of_groups[0]);
            PartitionInfo {
                id,
                slot_first,
                slot_last,
                ..group.clone()
            }
        };
        let partitions = ids
            .into_iter()
            .zip(slot_ranges(partitions))
            .map(partition)
            .collect();
        self.put(CatalogItem::Grid(Grid { partitions, ..grid }));
    }

    /// Ends a command that deploys a class. Sets the revision in `deployed`.
    pub(crate) fn deployed(self, deployed: Deployed) -> CommandResult {
        self.changed().map(|accepted| accepted.with(deployed))
    }

    /// Moves the partitions that `is_lost` selects to new groups on `live` hosts. Those that
    /// shared a group still do.
    pub(super) fn replace_groups(
        &mut self,
        grid: &mut Grid,
        live: &[&Node],
        is_lost: impl Fn(&PartitionInfo) -> bool,
    ) {
        // By the number of the group that they replace.
        let mut new_groups = BTreeMap::new();
        let mut partitions = std::mem::take(&mut grid.partitions);
        for info in partitions.iter_mut().filter(|info| is_lost(info)) {
            let group = new_groups
                .entry(info.group)
                .or_insert_with(|| self.new_group(grid, live));
            *info = PartitionInfo {
                id: info.id,
                slot_first: info.slot_first,
                slot_last: info.slot_last,
                ..group.clone()
            };
        }
        grid.partitions = partitions;
    }

    /// Places the groups of a grid that have no hosts, if it admits one of the `live` ones.
    /// Returns whether the grid has changed.
    pub(super) fn place_waiting_groups(&mut self, grid: &mut Grid, live: &[&Node]) -> bool {
        let is_waiting = |info: &PartitionInfo| info.desired_nodes.is_empty();
        let is_due =
            grid.partitions.iter().any(is_waiting) && live.iter().any(|node| grid.admits(node));
        if is_due {
            self.replace_groups(grid, live, is_waiting);
        }
        is_due
    }

    /// Ends the command. The reply is the new revision.
    #[allow(clippy::unnecessary_wraps, reason = "the result of a command")]
    pub(super) fn changed(mut self) -> CommandResult {
        self.put(CatalogItem::Counters(self.counters));
        Ok(Accepted::new(self.writes, self.counters.revision))
    }
}

/// Divides all slots into this number of ranges, each with its first and last slot.
fn slot_ranges(count: u32) -> Vec<(u32, u32)> {
    let first_slot = |n: u32| n * u32::from(SLOTS) / count;
    (0..count)
        .map(|n| (first_slot(n), first_slot(n + 1) - 1))
        .collect()
}

/// Accepts a command that changes nothing. The reply is the current revision.
#[allow(clippy::unnecessary_wraps, reason = "the result of a command")]
pub(super) fn unchanged(state: &CatalogState) -> CommandResult {
    Ok(Accepted::new(Vec::new(), state.counters.revision))
}

/// Sorts the ids and removes duplicates.
pub(super) fn sorted_set(mut nodes: Vec<u64>) -> Vec<u64> {
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}
