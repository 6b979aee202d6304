//! Decides which log a host splits, so that the machines of several hosts share the load.
//!
//! The host that leads the log decides, from the load of the last minute. On one machine all hosts see the same processor
//! load, so none of them finds an idle machine.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use oprc_types::catalog::{CatalogView, NodeState, PartitionInfo};
use oprc_types::id::NodeId;

use crate::load_statistics::ProcessorLoad;
use crate::storage::records::SplitLogCommand;

/// The version of log entries that has splits by load; see [`crate::raft::LOG_VERSION`].
const LOAD_SPLIT_VERSION: u32 = 8;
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

/// A log that could be split.
struct Candidate {
    log: u64,
    /// The host that should lead the new log.
    leader: u64,
    partitions: Vec<PartitionLoad>,
}

struct PartitionLoad {
    number: u64,
    commits_per_minute: u64,
}

impl Candidate {
    fn commits_per_minute(&self) -> u64 {
        self.partitions
            .iter()
            .map(|partition| partition.commits_per_minute)
            .sum()
    }

    fn has_divisible_traffic(&self) -> bool {
        let has_traffic =
            |partition: &&PartitionLoad| partition.commits_per_minute >= COMMITS_PER_MINUTE_MIN;
        self.partitions.iter().filter(has_traffic).count() >= 2
    }
}

/// Returns the split that the host `me` should request. There is one if all of this is true:
/// - The machine of `me` is busy, and that of another replica is idle.
/// - At least two partitions of the log have traffic.
/// - No log is being split or merged, and the last split was at least [`INTERVAL_MIN`] ago.
///
/// Of several logs, the one with the most commits is split.
pub(super) fn choose_split(
    view: &CatalogView,
    me: NodeId,
    load: &ClusterLoad,
) -> Option<SplitLogCommand> {
    let is_due = load.since_last_split >= INTERVAL_MIN
        && view.log_version() >= LOAD_SPLIT_VERSION
        && !view.partitions().any(PartitionInfo::is_changing_log);
    if !is_due || !load.is_busy() {
        return None;
    }
    let candidate = |(log, info): (u64, &PartitionInfo)| {
        if info.desired_nodes.first() != Some(&me.0) || !info.is_settled() {
            return None;
        }
        let leader = idle_host(view, me, info, load)?;
        let partitions = view.partitions().filter(|info| info.log_number() == log);
        let partitions = partitions.map(|info| PartitionLoad {
            number: info.group,
            commits_per_minute: load.commits.get(&info.group).copied().unwrap_or(0),
        });
        Some(Candidate {
            log,
            leader,
            partitions: partitions.collect(),
        })
    };
    let candidates = view
        .logs()
        .into_iter()
        .filter_map(candidate)
        .filter(Candidate::has_divisible_traffic);
    let Candidate {
        log,
        leader,
        partitions,
    } = candidates.max_by_key(Candidate::commits_per_minute)?;
    Some(SplitLogCommand {
        log,
        partitions: partitions.len() as u64,
        moved: half_to_move(&partitions),
        leader,
    })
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

/// Divides partitions into two halves with about the same number of commits. Returns the one without the first partition,
/// which stays in its log.
fn half_to_move(partitions: &[PartitionLoad]) -> Vec<u64> {
    #[derive(Default)]
    struct Half {
        commits: u64,
        partitions: Vec<u64>,
    }
    let mut by_load: Vec<&PartitionLoad> = partitions.iter().collect();
    by_load.sort_by_key(|partition| Reverse(partition.commits_per_minute));
    let mut halves = [Half::default(), Half::default()];
    for partition in by_load {
        if let Some(lighter) = halves
            .iter_mut()
            .min_by_key(|half| (half.commits, half.partitions.len()))
        {
            lighter.commits += partition.commits_per_minute;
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
        choose_split(view, NodeId(1), load)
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
        assert_eq!(choose(&view(LOAD_SPLIT_VERSION), &load), Some(split));
    }

    #[test]
    fn nothing_is_split_below_a_limit() {
        let view = view(LOAD_SPLIT_VERSION);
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
                choose(&view(LOAD_SPLIT_VERSION), &load),
                None,
                "{percent} %"
            );
        }
    }

    #[test]
    fn splits_wait_for_old_hosts_and_for_each_other() {
        assert_eq!(choose(&view(LOAD_SPLIT_VERSION - 1), &load()), None);
        let mut splitting = view(LOAD_SPLIT_VERSION);
        splitting.grids[0].partitions[3].next_log = 18;
        assert_eq!(choose(&splitting, &load()), None);
    }

    #[test]
    fn new_log_goes_to_a_live_host_with_no_more_logs() {
        let mut view = view(LOAD_SPLIT_VERSION);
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
        let mut view = view(LOAD_SPLIT_VERSION);
        view.grids[0].partitions[2..]
            .iter_mut()
            .for_each(|info| info.log = 18);
        let commits = BTreeMap::from([(1, 100), (2, 100), (3, 150), (4, 60)]);
        let split = choose(&view, &ClusterLoad { commits, ..load() }).unwrap();
        assert_eq!((split.log, split.moved), (18, vec![4]));
    }
}
