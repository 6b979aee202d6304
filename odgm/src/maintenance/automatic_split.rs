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

use crate::load_statistics::ProcessorLoad;
use crate::storage::records::SplitLogCommand;

/// The version of log entries that has automatic splits; see [`crate::raft::LOG_VERSION`].
const AUTOMATIC_SPLIT_VERSION: u32 = 8;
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

/// What a host knows about the load of the last minute.
#[derive(Debug, Clone)]
pub(super) struct ClusterLoad {
    pub(super) own: ProcessorLoad,
    /// The processor load of the other hosts' machines, in percent.
    pub(super) machines: BTreeMap<u64, u32>,
    /// The commits per minute of each partition that this host leads.
    pub(super) commits: BTreeMap<u64, u64>,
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
    pub(super) bytes: BTreeMap<u64, u64>,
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
        let partitions = view.partitions().filter(|info| info.log_number() == log);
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

/// The logs that `me` may split now: those that it should lead, and that do not move. There are none while a host is too
/// old, or any log is being split or merged.
fn own_logs(view: &CatalogView, me: NodeId) -> impl Iterator<Item = (u64, &PartitionInfo)> {
    let may_split = view.log_version() >= AUTOMATIC_SPLIT_VERSION
        && !view.partitions().any(PartitionInfo::is_changing_log);
    view.logs().into_iter().filter(move |(_, info)| {
        may_split && info.desired_nodes.first() == Some(&me.0) && info.is_settled()
    })
}

/// Returns the split of the largest log of `me` that exceeds the limit and has more than one partition.
///
/// All hosts of the log must be alive: a host that misses a split needs a snapshot of both logs. There is no pause between
/// two splits, because the size of a partition does not depend on its log.
pub(super) fn choose_split_by_size(
    view: &CatalogView,
    me: NodeId,
    sizes: &StoredSizes,
) -> Option<SplitLogCommand> {
    let is_alive = |node| sizes.live_hosts.contains(&node);
    own_logs(view, me)
        .filter(|(_, info)| info.desired_hosts().all(is_alive))
        .map(|(log, _)| Candidate::new(view, log, 0, &sizes.bytes))
        .filter(|log| log.partitions.len() >= 2 && log.weight() > sizes.log_bytes_max)
        .max_by_key(Candidate::weight)
        .map(Candidate::into_split)
}

/// Returns the split that the host `me` should request because of its load. There is one if all of this is true:
/// - The machine of `me` is busy, and that of another replica is idle.
/// - At least two partitions of the log have traffic.
/// - No log is being split or merged, and the last split was at least [`INTERVAL_MIN`] ago.
///
/// Of several logs, the one with the most commits is split.
pub(super) fn choose_split_by_load(
    view: &CatalogView,
    me: NodeId,
    load: &ClusterLoad,
) -> Option<SplitLogCommand> {
    if load.since_last_split < INTERVAL_MIN || !load.is_busy() {
        return None;
    }
    let candidate = |(log, info): (u64, &PartitionInfo)| {
        let leader = idle_host(view, me, info, load)?;
        Some(Candidate::new(view, log, leader, &load.commits))
    };
    own_logs(view, me)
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
mod tests {
    use oprc_types::catalog::{Grid, Node};

    use super::*;

    /// Three hosts with version `version`. Host 1 leads log 17 with the partitions 1 to 4.
    fn view(version: u32) -> CatalogView {
        let partition = |group| PartitionInfo {
            group,
            log: 17,
            desired_nodes: vec![1, 2, 3],
            current_nodes: vec![1, 2, 3],
            founded: true,
            ..PartitionInfo::default()
        };
        let node = |id| Node {
            id,
            log_version: version,
            ..Node::default()
        };
        let grid = Grid {
            name: "default".into(),
            replicas: 3,
            partitions: (1..=4).map(partition).collect(),
        };
        CatalogView {
            nodes: (1..=3).map(node).collect(),
            grids: vec![grid],
            ..CatalogView::default()
        }
    }

    /// The least load that leads to a split.
    fn load() -> ClusterLoad {
        ClusterLoad {
            own: ProcessorLoad {
                machine_percent: BUSY_PERCENT_MIN,
                process_percent: BUSY_PERCENT_MIN / 2,
            },
            machines: BTreeMap::from([(2, IDLE_PERCENT_MAX + 1), (3, IDLE_PERCENT_MAX)]),
            commits: BTreeMap::from([(1, COMMITS_PER_MINUTE_MIN), (4, COMMITS_PER_MINUTE_MIN)]),
            since_last_split: INTERVAL_MIN,
        }
    }

    fn choose(view: &CatalogView, load: &ClusterLoad) -> Option<SplitLogCommand> {
        choose_split_by_load(view, NodeId(1), load)
    }

    #[test]
    fn busy_host_gives_half_of_its_load_to_an_idle_one() {
        let load = ClusterLoad {
            machines: BTreeMap::from([(2, 20), (3, 10)]),
            commits: BTreeMap::from([(1, 500), (2, 900), (3, 400), (4, 100)]),
            ..load()
        };
        let split = SplitLogCommand {
            log: 17,
            partitions: 4,
            moved: vec![2, 4],
            leader: 3,
        };
        assert_eq!(choose(&view(AUTOMATIC_SPLIT_VERSION), &load), Some(split));
    }

    #[test]
    fn nothing_is_split_below_a_limit() {
        let view = view(AUTOMATIC_SPLIT_VERSION);
        assert!(choose(&view, &load()).is_some());
        let changes: [fn(&mut ClusterLoad); 5] = [
            |load| load.own.machine_percent -= 1,
            |load| load.own.process_percent -= 1,
            |load| load.machines = BTreeMap::from([(3, IDLE_PERCENT_MAX + 1)]),
            |load| load.commits = BTreeMap::from([(1, 900), (4, COMMITS_PER_MINUTE_MIN - 1)]),
            |load| load.since_last_split -= Duration::from_millis(1),
        ];
        for (nth, change) in changes.into_iter().enumerate() {
            let mut load = load();
            change(&mut load);
            assert_eq!(choose(&view, &load), None, "change {nth}");
        }
    }

    #[test]
    fn hosts_on_one_machine_split_nothing() {
        for percent in 0..=100 {
            let load = ClusterLoad {
                own: ProcessorLoad {
                    machine_percent: percent,
                    process_percent: percent,
                },
                machines: BTreeMap::from([(2, percent), (3, percent)]),
                ..load()
            };
            assert_eq!(
                choose(&view(AUTOMATIC_SPLIT_VERSION), &load),
                None,
                "{percent} %"
            );
        }
    }

    #[test]
    fn splits_wait_for_old_hosts_and_for_each_other() {
        assert_eq!(choose(&view(AUTOMATIC_SPLIT_VERSION - 1), &load()), None);
        let mut splitting = view(AUTOMATIC_SPLIT_VERSION);
        splitting.grids[0].partitions[3].next_log = 18;
        assert_eq!(choose(&splitting, &load()), None);
    }

    #[test]
    fn new_log_goes_to_a_live_host_with_no_more_logs() {
        let mut view = view(AUTOMATIC_SPLIT_VERSION);
        let led_by_3 = |group| PartitionInfo {
            group,
            desired_nodes: vec![3, 1, 2],
            ..view.grids[0].partitions[0].clone()
        };
        let fifth = PartitionInfo {
            log: 18,
            ..led_by_3(5)
        };
        let sixth = PartitionInfo {
            log: 19,
            ..led_by_3(6)
        };
        view.grids[0].partitions.push(fifth);
        assert_eq!(choose(&view, &load()).unwrap().leader, 3);
        view.grids[0].partitions.push(sixth);
        assert_eq!(choose(&view, &load()), None);
        view.grids[0].partitions.truncate(4);
        view.nodes[2].set_state(NodeState::Draining);
        assert_eq!(choose(&view, &load()), None);
    }

    #[test]
    fn busiest_log_of_the_host_is_split() {
        let mut view = view(AUTOMATIC_SPLIT_VERSION);
        view.grids[0].partitions[2..]
            .iter_mut()
            .for_each(|info| info.log = 18);
        let commits = BTreeMap::from([(1, 100), (2, 100), (3, 150), (4, 60)]);
        let split = choose(&view, &ClusterLoad { commits, ..load() }).unwrap();
        assert_eq!((split.log, split.moved), (18, vec![4]));
    }

    /// Sizes of the partitions from 1 on, with a limit of 1,000 bytes.
    fn sizes(bytes: [u64; 4]) -> StoredSizes {
        StoredSizes {
            bytes: (1..).zip(bytes).collect(),
            log_bytes_max: 1_000,
            live_hosts: (1..=3).map(NodeId).collect(),
        }
    }

    fn moved_by_size(view: &CatalogView, sizes: &StoredSizes) -> Option<Vec<u64>> {
        choose_split_by_size(view, NodeId(1), sizes).map(|split| split.moved)
    }

    #[test]
    fn log_is_split_into_equal_halves_one_byte_past_the_limit() {
        let view = view(AUTOMATIC_SPLIT_VERSION);
        assert_eq!(moved_by_size(&view, &sizes([100, 400, 300, 200])), None);
        let split = SplitLogCommand {
            log: 17,
            partitions: 4,
            moved: vec![3, 4],
            leader: 0,
        };
        let past = sizes([100, 400, 300, 201]);
        assert_eq!(choose_split_by_size(&view, NodeId(1), &past), Some(split));
        assert_eq!(choose_split_by_size(&view, NodeId(2), &past), None);
    }

    #[test]
    fn large_partition_gets_a_log_of_its_own_and_is_not_split_further() {
        let mut view = view(AUTOMATIC_SPLIT_VERSION);
        assert_eq!(
            moved_by_size(&view, &sizes([0, 0, 5_000, 0])),
            Some(vec![3])
        );
        view.grids[0].partitions[2].log = 18;
        assert_eq!(moved_by_size(&view, &sizes([0, 0, 5_000, 0])), None);
        let others_grown = sizes([600, 600, 5_000, 0]);
        assert_eq!(moved_by_size(&view, &others_grown), Some(vec![2]));
    }

    #[test]
    fn large_log_waits_for_old_hosts_lost_hosts_moves_and_other_splits() {
        let changes: [fn(&mut CatalogView, &mut StoredSizes); 4] = [
            |view, _| view.nodes[2].log_version -= 1,
            |_, sizes| sizes.live_hosts.retain(|node| node.0 != 3),
            |view, _| view.grids[0].partitions[0].current_nodes.push(4),
            |view, _| view.grids[0].partitions[3].next_log = 18,
        ];
        for (nth, change) in changes.into_iter().enumerate() {
            let mut view = view(AUTOMATIC_SPLIT_VERSION);
            let mut sizes = sizes([1_000; 4]);
            assert!(moved_by_size(&view, &sizes).is_some());
            change(&mut view, &mut sizes);
            assert_eq!(moved_by_size(&view, &sizes), None, "change {nth}");
        }
    }
}
