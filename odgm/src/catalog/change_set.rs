//! Collects the writes of a catalog command.

use oprc_types::catalog::{Grid, Node, PartitionInfo};
use oprc_types::error::Problem;
use oprc_types::limits::SLOTS;
use oprc_types::wire::Deployed;

use super::initial_placement::initial_placement;
use super::record_keys::{CatalogKey, CatalogWrite};
use super::state::CatalogState;
use crate::storage::records::{CatalogItem, Counters};

/// What a command does, or why it is rejected.
pub(super) type CommandResult = Result<Accepted, Problem>;

/// An accepted command.
pub(super) struct Accepted {
    /// Empty if the command changes nothing.
    pub(super) writes: Vec<CatalogWrite>,
    pub(super) reply: CatalogReply,
}

/// The reply to an accepted command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum CatalogReply {
    /// The catalog has the requested content from this revision on.
    Changed(u64),
    /// The class is deployed.
    Deployed(Box<Deployed>),
}

/// The writes of a command that changes the catalog.
pub(super) struct ChangeSet {
    writes: Vec<CatalogWrite>,
    /// The next free numbers. The command takes numbers by increasing them.
    pub(super) counters: Counters,
}

impl ChangeSet {
    /// Begins the changes of the command at position `index` of the log, which becomes the catalog's revision.
    pub(super) fn new(state: &CatalogState, index: u64) -> Self {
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

    /// Takes the next number for a partition or a log.
    pub(super) fn next_group(&mut self) -> u64 {
        self.counters.next_group += 1;
        self.counters.next_group - 1
    }

    /// Places a new log, whose Raft group has yet to be founded. Returns the fields that all its partitions have in common.
    /// `nodes` must not be empty.
    pub(super) fn new_log(&mut self, replicas: u32, nodes: &[&Node]) -> PartitionInfo {
        let log = self.next_group();
        let nodes = initial_placement(nodes, replicas, log);
        PartitionInfo {
            log,
            current_nodes: sorted_set(nodes.clone()),
            founder: nodes[0],
            desired_nodes: nodes,
            ..PartitionInfo::default()
        }
    }

    /// Creates a grid whose partitions share `logs` logs, each a range of slots. `nodes` must not be empty.
    pub(super) fn add_grid(
        &mut self,
        name: &str,
        partitions: u32,
        logs: u32,
        replicas: u32,
        nodes: &[&Node],
    ) {
        let logs = logs.clamp(1, partitions);
        let first_partition = self.counters.next_group;
        self.counters.next_group += u64::from(partitions);
        let of_logs: Vec<_> = slot_ranges(logs)
            .into_iter()
            .map(|(_, slot_last)| PartitionInfo {
                slot_last,
                ..self.new_log(replicas, nodes)
            })
            .collect();
        let partition = |(group, (slot_first, slot_last)): (u64, (u32, u32))| {
            let log = of_logs
                .iter()
                .find(|log| slot_first <= log.slot_last)
                .unwrap_or(&of_logs[0]);
            PartitionInfo {
                group,
                slot_first,
                slot_last,
                ..log.clone()
            }
        };
        let partitions = (first_partition..)
            .zip(slot_ranges(partitions))
            .map(partition)
            .collect();
        self.put(CatalogItem::Grid(Grid {
            name: name.to_owned(),
            replicas,
            partitions,
        }));
    }

    /// Ends the command with this reply.
    pub(super) fn finish(mut self, reply: CatalogReply) -> Accepted {
        self.writes
            .push(CatalogWrite::Put(CatalogItem::Counters(self.counters)));
        Accepted {
            writes: self.writes,
            reply,
        }
    }

    /// Ends the command. The reply is the new revision.
    #[allow(clippy::unnecessary_wraps, reason = "the result of a command")]
    pub(super) fn changed(self) -> CommandResult {
        let revision = self.counters.revision;
        Ok(self.finish(CatalogReply::Changed(revision)))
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
    Ok(Accepted {
        writes: Vec::new(),
        reply: CatalogReply::Changed(state.counters.revision),
    })
}

/// Sorts the ids and removes duplicates.
pub(super) fn sorted_set(mut nodes: Vec<u64>) -> Vec<u64> {
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}
