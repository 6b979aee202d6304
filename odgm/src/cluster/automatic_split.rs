//! Decides which group a host splits: a busy one, so that several machines share the load, or a
//! large one, so that its snapshots stay small.
//!
//! The host that leads the group decides, from what it has measured itself. It only divides the
//! partitions: `placement/` then spreads replicas and leaders of the groups over the hosts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use oprc_types::catalog::{CatalogView, Grid, NodeState, PartitionInfo};
use oprc_types::id::{GroupId, NodeId, PartitionId};

use crate::catalog::records::SplitGroupCommand;
use crate::load_statistics::CallWork;
use crate::raft::Members;

/// Interval in which the work of calls is measured.
pub(super) const WORK_INTERVAL: Duration = Duration::from_secs(2);
/// The calls of a busy grid use this much processor time in an interval: a fifth of a core. The
/// utilisation of the machine is no measure, because hosts can share one, or run in containers with
/// limits.
const BUSY_TIME_MIN: Duration = Duration::from_millis(400);
/// What a call costs its leader besides the time of its guest.
const CALL_OVERHEAD: Duration = Duration::from_micros(50);
/// A guest with this mean time costs so much more than its part of an entry that smaller batches do
/// not matter.
const HEAVY_RUN_MIN: Duration = Duration::from_micros(500);
/// Lighter turns are spread only if a grid has this many at a time, on average. With fewer, each
/// group would get batches so small that turns cost more than they gain.
const CONCURRENT_TURNS_MIN: u32 = 128;
/// A split cannot be undone, so it is decided from this number of intervals: a minute.
const EVIDENCE_INTERVALS: usize = 30;
/// The intervals of that minute in which a busy group may be quiet, as during a pause of a client.
const QUIET_INTERVALS_MAX: usize = 3;
/// A group is not split by load if one turn in this many commits together with another partition.
/// Across groups, such a transaction takes several entries and round trips instead of one.
const TURNS_PER_CROSS_PARTITION_COMMIT: u32 = 10;
/// Fewer such commits in a minute cost little, even if the group has no other commits.
const CROSS_PARTITION_COMMITS_MIN: u32 = 120;
/// Entries that a voter may lack when its group is split. Those of a busy group are always some
/// entries behind.
const LAG_ENTRIES_MAX: u64 = 64;

/// What the leader of a group knows about its replicas.
#[derive(Debug, Clone)]
pub(super) struct Replication {
    pub(crate) members: Members,
    /// The last index that each member has; 0 if that is not known.
    pub(super) progress: BTreeMap<u64, u64>,
    pub(super) last_index: u64,
}

impl Replication {
    /// Whether exactly the desired hosts vote, and have nearly the whole log. The catalog does not
    /// show this: it names a host before the host has any data.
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

/// The groups that a host leads, by number.
pub(super) type LedGroups = BTreeMap<GroupId, Replication>;

/// The work of a host's calls in each partition, for each of the last [`EVIDENCE_INTERVALS`]. The
/// oldest interval is first.
#[derive(Debug, Default)]
pub(super) struct Load(VecDeque<BTreeMap<PartitionId, CallWork>>);

impl Load {
    /// Records the work of each partition in one [`WORK_INTERVAL`].
    pub(crate) fn record(&mut self, work: BTreeMap<PartitionId, CallWork>) {
        if self.0.len() == EVIDENCE_INTERVALS {
            self.0.pop_front();
        }
        self.0.push_back(work);
    }

    /// The work of a group in each interval.
    fn of_group(&self, grid: &Grid, group: GroupId) -> Vec<GroupWork> {
        let in_interval = |work: &BTreeMap<PartitionId, CallWork>| {
            let mut sum = GroupWork::default();
            for info in grid.partitions.iter().filter(|info| info.group == group) {
                let calls = work.get(&info.id).copied().unwrap_or_default();
                sum.partitions += 1;
                sum.calls.add(calls);
            }
            sum
        };
        self.0.iter().map(in_interval).collect()
    }

    /// The processor time of each partition in all intervals, in microseconds.
    fn micros(&self) -> BTreeMap<PartitionId, u64> {
        let mut micros = BTreeMap::new();
        for (partition, work) in self.0.iter().flatten() {
            *micros.entry(*partition).or_default() += time_of(*work).as_micros() as u64;
        }
        micros
    }
}

/// Whether a group was worth spreading from the first to the last of [`EVIDENCE_INTERVALS`].
fn is_busy_for_a_minute(intervals: &[GroupWork], grid: &Grid) -> bool {
    let is_busy = |work: &GroupWork| work.is_worth_spreading(grid);
    intervals.len() == EVIDENCE_INTERVALS
        && intervals.first().is_some_and(is_busy)
        && intervals.last().is_some_and(is_busy)
        && intervals.iter().filter(|work| !is_busy(work)).count() <= QUIET_INTERVALS_MAX
}

/// Whether a split would turn many commits of a group into two-phase commits. Objects are placed by
/// hash, so any split separates the objects of about half of these transactions, or of more.
fn has_many_cross_partition_commits(intervals: &[GroupWork]) -> bool {
    let mut total = CallWork::default();
    for work in intervals {
        total.add(work.calls);
    }
    let limit = total.turns / TURNS_PER_CROSS_PARTITION_COMMIT;
    total.cross_partition_commits >= limit.max(CROSS_PARTITION_COMMITS_MIN)
}

/// The work of a group in one interval.
#[derive(Default)]
struct GroupWork {
    partitions: u32,
    calls: CallWork,
}

impl GroupWork {
    /// Whether the grid would gain from a group on each host, if all its partitions were as busy as
    /// these. So the parts of a split come to the same answer as the whole, and splits go on until
    /// the groups are even.
    fn is_worth_spreading(&self, grid: &Grid) -> bool {
        let Self { partitions, calls } = *self;
        let all = grid.partitions.len() as u32;
        let is_busy = time_of(calls) * all >= BUSY_TIME_MIN * partitions;
        let is_heavy = calls.processor_time >= HEAVY_RUN_MIN * calls.runs;
        let mostly_reads = calls.turns <= calls.runs / 4;
        // Each split shortens the queues. Half as many turns suffice for the later ones, so that
        // the groups do not remain uneven.
        let first = grid.partitions[0].group;
        let is_split = grid.partitions.iter().any(|info| info.group != first);
        let turns_min = CONCURRENT_TURNS_MIN / if is_split { 2 } else { 1 };
        let is_crowded = calls.turn_time * all >= WORK_INTERVAL * turns_min * partitions;
        is_busy && (is_heavy || mostly_reads || is_crowded)
    }
}

/// The estimated processor time of calls on their leader.
fn time_of(work: CallWork) -> Duration {
    work.processor_time + CALL_OVERHEAD * work.runs
}

/// A group that could be split.
struct Candidate {
    group: GroupId,
    /// The number and the weight of each partition. The weight is what a split divides evenly:
    /// processor time, or bytes.
    partitions: Vec<(PartitionId, u64)>,
}

impl Candidate {
    fn new(view: &CatalogView, group: GroupId, weights: &BTreeMap<PartitionId, u64>) -> Self {
        let partitions = view.partitions().filter(|info| info.group == group);
        let weighted = |number| (number, weights.get(&number).copied().unwrap_or(0));
        let partitions = partitions.map(|info| weighted(info.id)).collect();
        Self { group, partitions }
    }

    fn weight(&self) -> u64 {
        self.partitions.iter().map(|(_, weight)| weight).sum()
    }

    /// The first split on the way to as few groups as possible with at most `partitions_max`
    /// partitions and about the same weight each. If that takes three groups, it divides the weight
    /// 1 to 2. The group must have more than `partitions_max` partitions.
    fn into_split(mut self, partitions_max: usize) -> SplitGroupCommand {
        let (first, _) = self.partitions[0];
        let all_groups = self.partitions.len().div_ceil(partitions_max);
        let groups = [all_groups / 2, all_groups.div_ceil(2)];
        let mut sides = [Vec::new(), Vec::new()];
        let mut weights = [0, 0];
        self.partitions.sort_by_key(|(_, weight)| Reverse(*weight));
        for (number, weight) in &self.partitions {
            let fullness = |side: usize| {
                let is_full = sides[side].len() == groups[side] * partitions_max;
                let weight = weights[side] / groups[side] as u64;
                (is_full, weight, sides[side].len())
            };
            let side = usize::from(fullness(1) < fullness(0));
            weights[side] += weight;
            sides[side].push(*number);
        }
        let [one, other] = sides;
        SplitGroupCommand {
            group: self.group,
            partitions: self.partitions.len() as u64,
            // The first partition must stay in its group.
            moved: if one.contains(&first) { other } else { one },
        }
    }
}

/// The groups that `me` may split now: those that it leads and should lead, and whose replicas are
/// complete. A grid splits one group at a time, and does not wait for other grids.
///
/// All hosts of the group must be `alive`: a host that misses a split needs a snapshot of both
/// groups.
pub(super) fn splittable_groups(
    view: &CatalogView,
    me: NodeId,
    led: &LedGroups,
    alive: &BTreeSet<NodeId>,
) -> Vec<GroupId> {
    let may_split = |grid: &Grid| !grid.partitions.iter().any(PartitionInfo::is_changing_group);
    let mut groups = view.groups();
    groups.retain(|group, info| {
        view.grid_of(info.id).is_some_and(may_split)
            && info.desired_nodes.first() == Some(&me.0)
            && info.is_settled()
            && info.desired_hosts().all(|node| alive.contains(&node))
            && led
                .get(group)
                .is_some_and(|group| group.is_complete(me, info))
    });
    groups.into_keys().collect()
}

/// Returns the split of the largest of `groups` that exceeds `bytes_max` and has more than one
/// partition. `bytes` has the size of each partition.
pub(super) fn choose_split_by_size(
    view: &CatalogView,
    groups: &[GroupId],
    bytes: &BTreeMap<PartitionId, u64>,
    bytes_max: u64,
) -> Option<SplitGroupCommand> {
    let candidates = groups
        .iter()
        .map(|group| Candidate::new(view, *group, bytes));
    let largest = candidates
        .filter(|group| group.partitions.len() >= 2 && group.weight() > bytes_max)
        .max_by_key(Candidate::weight)?;
    let partitions_max = largest.partitions.len() - 1;
    Some(largest.into_split(partitions_max))
}

/// Returns the split of `group` if all of this is true:
/// - It has been busy for a minute, and no single partition has had three quarters of the work.
/// - Few of its commits in that minute would have needed a two-phase commit after a split.
/// - It has more than one host's part of the partitions of its grid.
/// - The grid has fewer groups than it has hosts. Leaders are balanced by their number, so one
///   group for each host is the aim.
pub(super) fn choose_split_by_load(
    view: &CatalogView,
    group: GroupId,
    load: &Load,
) -> Option<SplitGroupCommand> {
    let grid = view.grid_of(view.group(group)?.id)?;
    let intervals = load.of_group(grid, group);
    if !is_busy_for_a_minute(&intervals, grid) || has_many_cross_partition_commits(&intervals) {
        return None;
    }

    let groups: BTreeSet<GroupId> = grid.partitions.iter().map(|info| info.group).collect();
    let nodes = view.nodes.iter().filter(|node| grid.admits(node));
    let hosts = nodes.filter(|node| node.state() == NodeState::Live).count();
    let partitions_max = grid.partitions.len().div_ceil(hosts.max(1));
    let group = Candidate::new(view, group, &load.micros());
    let heaviest = group.partitions.iter().map(|(_, weight)| weight).max()?;
    let is_divisible = group.partitions.len() > partitions_max && heaviest * 4 < group.weight() * 3;
    (is_divisible && groups.len() < hosts).then(|| group.into_split(partitions_max))
}

#[cfg(test)]
#[path = "automatic_split_tests.rs"]
mod tests;
