//! Decides which log a host splits: a busy one, so that several machines share the load, or a large one, so that its
//! snapshots stay small.
//!
//! The host that leads the log decides, from the load of the last minute and the sizes of its own replicas. On one machine
//! all hosts see the same processor load, so none of them finds an idle machine.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::catalog::{CatalogView, NodeState, PartitionInfo};
use oprc_types::id::NodeId;

use super::load_statistics::ProcessorLoad;
use crate::catalog::records::SplitLogCommand;
use crate::raft::Members;

/// A machine is busy from this processor load on.
const BUSY_PERCENT_MIN: u32 = 80;
/// A machine is idle up to this processor load. Hosts on one machine measure minutes that begin up to 10 s apart, so their
/// loads can differ by a sixth. The two limits are further apart than that.
const IDLE_PERCENT_MAX: u32 = 50;
/// A partition has traffic from this number of commits on.
const COMMITS_PER_MINUTE_MIN: u64 = 60;
/// Time between two splits. A new log gets its preferred leader after half a minute, and one more minute later all loads
/// show the effect.
const INTERVAL_MIN: Duration = Duration::from_mins(5);
/// Entries that a voter may lack when its log is split. Those of a busy log are always some entries behind.
const LAG_ENTRIES_MAX: u64 = 64;

/// What the leader of a log knows about its replicas.
#[derive(Debug, Clone)]
pub(super) struct Replication {
    pub(crate) members: Members,
    /// The last index that each member has; 0 if that is not known.
    pub(super) progress: BTreeMap<u64, u64>,
    pub(super) last_index: u64,
}

impl Replication {
    /// Whether exactly the desired hosts vote, and have nearly the whole log. The catalog does not show this: it names a host
    /// before the host has any data.
    fn is_complete(&self, leader: NodeId, info: &PartitionInfo) -> bool {
        let Members {
            voters,
            learners,
            joint,
            committed,
        } = &self.members;
        let is_current = |node: &u64| {
            let index = self.progress.get(node).copied().unwrap_or(0);
            *node == leader.0 || (index > 0 && index + LAG_ENTRIES_MAX >= self.last_index)
        };
        *committed
            && !joint
            && learners.is_empty()
            && *voters == info.desired_nodes.iter().copied().collect::<BTreeSet<_>>()
            && voters.iter().all(is_current)
    }
}

/// The logs that a host leads, by number.
pub(super) type LedLogs = BTreeMap<u64, Replication>;

/// What a host knows about the load of the last minute.
#[derive(Debug, Clone)]
pub(super) struct ClusterLoad {
    pub(crate) own: ProcessorLoad,
    /// The processor load of the other hosts' machines, in percent.
    pub(super) machines: BTreeMap<u64, u32>,
    /// The commits per minute of each partition that this host leads.
    pub(crate) commits: BTreeMap<u64, u64>,
    /// Time since the cluster got its newest log.
    pub(super) since_last_split: Duration,
}

impl ClusterLoad {
    /// Whether this machine is busy, at least half of that with this host.
    fn is_busy(&self) -> bool {
        let ProcessorLoad {
            machine_percent,
            process_percent,
        } = self.own;
        machine_percent >= BUSY_PERCENT_MIN && process_percent * 2 >= machine_percent
    }
}

/// What a host knows about the sizes of its replicas.
#[derive(Debug, Clone)]
pub(super) struct StoredSizes {
    /// The estimated size of each partition on this host.
    pub(crate) bytes: BTreeMap<u64, u64>,
    /// A log is split if its partitions together are larger.
    pub(super) log_bytes_max: u64,
    /// The hosts that seem to be alive.
    pub(super) live_hosts: BTreeSet<NodeId>,
}

/// A log that could be split.
struct Candidate {
    log: u64,
    /// The host that should lead the new log; 0 for the leader of the old one.
    leader: u64,
    partitions: Vec<WeightedPartition>,
}

struct WeightedPartition {
    number: u64,
    /// What the split divides evenly: commits per minute, or bytes.
    weight: u64,
}

impl Candidate {
    fn new(view: &CatalogView, log: u64, leader: u64, weights: &BTreeMap<u64, u64>) -> Self {
        let partitions = view.partitions().filter(|info| info.log == log);
        let partitions = partitions.map(|info| WeightedPartition {
            number: info.group,
            weight: weights.get(&info.group).copied().unwrap_or(0),
        });
        Self {
            log,
            leader,
            partitions: partitions.collect(),
        }
    }

    fn weight(&self) -> u64 {
        self.partitions
            .iter()
            .map(|partition| partition.weight)
            .sum()
    }

    fn has_divisible_traffic(&self) -> bool {
        let has_traffic =
            |partition: &&WeightedPartition| partition.weight >= COMMITS_PER_MINUTE_MIN;
        self.partitions.iter().filter(has_traffic).count() >= 2
    }

    fn into_split(self) -> SplitLogCommand {
        SplitLogCommand {
            log: self.log,
            partitions: self.partitions.len() as u64,
            moved: half_to_move(&self.partitions),
            leader: self.leader,
        }
    }
}

/// The logs that `me` may split now: those that it leads and should lead, and whose replicas are complete. There are none
/// while any log is being split.
fn own_logs<'v>(
    view: &'v CatalogView,
    me: NodeId,
    led: &LedLogs,
) -> impl Iterator<Item = (u64, &'v PartitionInfo)> {
    let may_split = !view.partitions().any(PartitionInfo::is_changing_log);
    view.logs().into_iter().filter(move |(log, info)| {
        may_split
            && info.desired_nodes.first() == Some(&me.0)
            && info.is_settled()
            && led.get(log).is_some_and(|log| log.is_complete(me, info))
    })
}

/// Returns the split of the largest log of `me` that exceeds the limit and has more than one partition.
///
/// All hosts of the log must be alive: a host that misses a split needs a snapshot of both logs. There is no pause between
/// two splits, because the size of a partition does not depend on its log.
pub(super) fn choose_split_by_size(
    view: &CatalogView,
    me: NodeId,
    led: &LedLogs,
    sizes: &StoredSizes,
) -> Option<SplitLogCommand> {
    let is_alive = |node| sizes.live_hosts.contains(&node);
    own_logs(view, me, led)
        .filter(|(_, info)| info.desired_hosts().all(is_alive))
        .map(|(log, _)| Candidate::new(view, log, 0, &sizes.bytes))
        .filter(|log| log.partitions.len() >= 2 && log.weight() > sizes.log_bytes_max)
        .max_by_key(Candidate::weight)
        .map(Candidate::into_split)
}

/// Returns the split that the host `me` should request because of its load. There is one if all of this is true:
/// - The machine of `me` is busy, and that of another replica is idle.
/// - At least two partitions of the log have traffic.
/// - No log is being split, and the last split was at least [`INTERVAL_MIN`] ago.
///
/// Of several logs, the one with the most commits is split.
pub(super) fn choose_split_by_load(
    view: &CatalogView,
    me: NodeId,
    led: &LedLogs,
    load: &ClusterLoad,
) -> Option<SplitLogCommand> {
    if load.since_last_split < INTERVAL_MIN || !load.is_busy() {
        return None;
    }
    let candidate = |(log, info): (u64, &PartitionInfo)| {
        let leader = idle_host(view, me, info, load)?;
        Some(Candidate::new(view, log, leader, &load.commits))
    };
    own_logs(view, me, led)
        .filter_map(candidate)
        .filter(Candidate::has_divisible_traffic)
        .max_by_key(Candidate::weight)
        .map(Candidate::into_split)
}

/// The host of another replica whose machine is idle, and the least busy of all. It leads no more logs than `me`: leaders
/// are balanced by their number, so `me` would soon lead the new log again.
fn idle_host(
    view: &CatalogView,
    me: NodeId,
    info: &PartitionInfo,
    load: &ClusterLoad,
) -> Option<u64> {
    let logs = view.logs();
    let leads = |node: u64| {
        logs.values()
            .filter(|info| info.desired_nodes.first() == Some(&node))
            .count()
    };
    let is_idle = |node: &NodeId| {
        load.machines
            .get(&node.0)
            .is_some_and(|percent| *percent <= IDLE_PERCENT_MAX)
            && view
                .node(*node)
                .is_some_and(|node| node.state() == NodeState::Live)
            && leads(node.0) <= leads(me.0)
    };
    let idle = info.desired_hosts().filter(is_idle);
    idle.min_by_key(|node| load.machines.get(&node.0))
        .map(|node| node.0)
}

/// Divides partitions into two halves with about the same weight. Returns the one without the first partition,
/// which stays in its log.
fn half_to_move(partitions: &[WeightedPartition]) -> Vec<u64> {
    #[derive(Default)]
    struct Half {
        weight: u64,
        partitions: Vec<u64>,
    }
    let mut by_weight: Vec<&WeightedPartition> = partitions.iter().collect();
    by_weight.sort_by_key(|partition| Reverse(partition.weight));
    let mut halves = [Half::default(), Half::default()];
    for partition in by_weight {
        if let Some(lighter) = halves
            .iter_mut()
            .min_by_key(|half| (half.weight, half.partitions.len()))
        {
            lighter.weight += partition.weight;
            lighter.partitions.push(partition.number);
        }
    }
    let halves = halves.into_iter().map(|half| half.partitions);
    halves
        .filter(|half| !half.contains(&partitions[0].number))
        .flatten()
        .collect()
}

#[cfg(test)]
#[path = "automatic_split_tests.rs"]
mod tests;
