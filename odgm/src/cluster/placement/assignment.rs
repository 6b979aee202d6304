//! A placement in progress: which hosts hold the replicas of each partition, and how many replicas
//! each host holds.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::catalog::{Node, NodeState};
use oprc_types::id::GroupId;

/// How far the placement of a partition may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freedom {
    /// Any change.
    Free,
    /// Only replacements of hosts that cannot hold it, because the partition is already moving.
    Repair,
    /// No change, because the partition is not founded yet.
    Fixed,
}

/// The current placement of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionPlacement {
    pub(crate) group: GroupId,
    /// The desired number of replicas. There are fewer if there are not enough hosts.
    pub(crate) replicas: u32,
    /// The hosts that should hold it, the preferred leader first.
    pub(crate) nodes: Vec<u64>,
    /// The hosts that its grid does not admit. They get no replica, and keep one only until
    /// another host can take it.
    pub(crate) excluded: BTreeSet<u64>,
    pub(crate) freedom: Freedom,
}

/// The replicas of all partitions while they are moved. Partitions are named by their index in the
/// input.
pub(super) struct Assignment<'a> {
    /// The zone of each live host.
    zones: BTreeMap<u64, &'a str>,
    states: BTreeMap<u64, NodeState>,
    partitions: &'a [PartitionPlacement],
    /// The hosts of each partition.
    pub(super) replicas: Vec<BTreeSet<u64>>,
    /// Number of replicas on each live host.
    loads: BTreeMap<u64, usize>,
}

impl<'a> Assignment<'a> {
    pub(super) fn new(nodes: &'a [Node], partitions: &'a [PartitionPlacement]) -> Self {
        let live = nodes.iter().filter(|node| node.state() == NodeState::Live);
        let zones: BTreeMap<u64, &str> = live.map(|node| (node.id, node.zone.as_str())).collect();
        let mut assignment = Self {
            states: nodes.iter().map(|node| (node.id, node.state())).collect(),
            partitions,
            replicas: partitions
                .iter()
                .map(|partition| partition.nodes.iter().copied().collect())
                .collect(),
            loads: zones.keys().map(|id| (*id, 0)).collect(),
            zones,
        };
        for id in assignment.replicas.iter().flatten() {
            if let Some(load) = assignment.loads.get_mut(id) {
                *load += 1;
            }
        }
        assignment
    }

    pub(super) fn is_live(&self, id: u64) -> bool {
        self.zones.contains_key(&id)
    }

    pub(super) fn live(&self) -> impl Iterator<Item = u64> {
        self.zones.keys().copied()
    }

    /// The number of replicas on a live host.
    pub(super) fn load(&self, id: u64) -> usize {
        self.loads.get(&id).copied().unwrap_or(0)
    }

    /// The placement that a partition had before.
    pub(super) fn before(&self, partition: usize) -> &PartitionPlacement {
        &self.partitions[partition]
    }

    pub(super) fn is_free(&self, partition: usize) -> bool {
        self.partitions[partition].freedom == Freedom::Free
    }

    /// Whether a host may get a replica of a partition.
    pub(super) fn admits(&self, partition: usize, id: u64) -> bool {
        !self.partitions[partition].excluded.contains(&id)
    }

    fn state(&self, id: u64) -> NodeState {
        self.states.get(&id).copied().unwrap_or(NodeState::Removed)
    }

    fn replace(&mut self, partition: usize, hosts: BTreeSet<u64>) {
        let before = std::mem::replace(&mut self.replicas[partition], hosts);
        for id in before.difference(&self.replicas[partition]) {
            self.loads.entry(*id).and_modify(|load| *load -= 1);
        }
        for id in self.replicas[partition].difference(&before) {
            self.loads.entry(*id).and_modify(|load| *load += 1);
        }
    }

    /// Moves one replica.
    pub(super) fn move_replica(&mut self, partition: usize, from: u64, to: u64) {
        let mut hosts = self.replicas[partition].clone();
        hosts.remove(&from);
        hosts.insert(to);
        self.replace(partition, hosts);
    }

    /// The number of zones that these hosts are in. Only live hosts count.
    fn count_zones<'s>(&self, hosts: impl IntoIterator<Item = &'s u64>) -> usize {
        hosts
            .into_iter()
            .filter_map(|id| self.zones.get(id))
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// The number of zones that a partition has replicas in.
    pub(super) fn zones_of(&self, partition: usize) -> usize {
        self.count_zones(&self.replicas[partition])
    }

    /// Whether the partition is in as many zones as before after this move.
    pub(super) fn keeps_zones(&self, partition: usize, from: u64, to: u64) -> bool {
        let hosts = &self.replicas[partition];
        let after = hosts.iter().filter(|id| **id != from).chain([&to]);
        self.count_zones(after) >= self.count_zones(hosts)
    }

    /// Adds missing replicas, and moves replicas away from hosts that are down, draining or
    /// removed.
    pub(super) fn repair(&mut self) {
        for partition in 0..self.replicas.len() {
            if self.partitions[partition].freedom != Freedom::Fixed {
                let hosts = self.repaired(partition);
                self.replace(partition, hosts);
            }
        }
    }

    fn repaired(&self, partition: usize) -> BTreeSet<u64> {
        let before = &self.replicas[partition];
        if !before.is_empty() && !self.has_available_majority(before) {
            // Without a majority, the group cannot change its members. It waits for its hosts to
            // return.
            return before.clone();
        }
        let replicas = self.partitions[partition].replicas.max(1) as usize;
        let mut hosts: BTreeSet<u64> = before
            .iter()
            .copied()
            .filter(|id| self.is_live(*id))
            .collect();
        let down = before
            .iter()
            .filter(|id| self.state(**id) == NodeState::Down);
        let size_before = before.len().min(replicas);
        let usable = self
            .live()
            .filter(|id| self.admits(partition, *id) || hosts.contains(id))
            .count();
        // An existing replica is not deleted just to make the number odd, and a host that is down
        // can complete an odd number.
        let size = effective_replicas(replicas, usable)
            .max(hosts.len().min(replicas))
            .max(effective_replicas(
                size_before,
                usable + down.clone().count(),
            ));
        while hosts.len() < size {
            let Some(next) = self.best_new_host(partition, &hosts) else {
                break;
            };
            hosts.insert(next);
        }
        // There are no replacements for the remaining hosts that are down. They stay members,
        // because they may return, and fewer members would tolerate fewer failures meanwhile.
        hosts.extend(down.take(size_before.saturating_sub(hosts.len())));
        // A draining host stays as long as the others would have no majority without it.
        if self.has_available_majority(&hosts) {
            hosts
        } else {
            before.clone()
        }
    }

    /// Whether most of these hosts can vote.
    pub(super) fn has_available_majority(&self, hosts: &BTreeSet<u64>) -> bool {
        let is_available =
            |id: &&u64| matches!(self.state(**id), NodeState::Live | NodeState::Draining);
        hosts.iter().filter(is_available).count() * 2 > hosts.len()
    }

    /// The live host that should get the next replica: one in a new zone, if possible, with the
    /// lowest load.
    fn best_new_host(&self, partition: usize, hosts: &BTreeSet<u64>) -> Option<u64> {
        let used_zones: BTreeSet<&str> = hosts
            .iter()
            .filter_map(|id| self.zones.get(id))
            .copied()
            .collect();
        let others = self
            .zones
            .iter()
            .filter(|(id, _)| !hosts.contains(id) && self.admits(partition, **id));
        others
            .min_by_key(|(id, zone)| (used_zones.contains(*zone), self.load(**id), **id))
            .map(|(id, _)| *id)
    }

    /// Follows changes of grids and labels: drops surplus replicas, or moves one away from a host
    /// that is excluded.
    ///
    /// A partition moves one replica at a time. So most of its desired hosts have its data, and
    /// [`Self::repair`] can still replace a new host that fails.
    pub(super) fn follow_grids(&mut self) {
        for partition in 0..self.replicas.len() {
            let hosts = &self.replicas[partition];
            let before = self.before(partition);
            let is_repaired = hosts.iter().any(|id| !before.nodes.contains(id));
            if self.is_free(partition) && !is_repaired && !self.has_unavailable_host(hosts) {
                let hosts = self.next_hosts(partition);
                self.replace(partition, hosts);
            }
        }
    }

    fn next_hosts(&self, partition: usize) -> BTreeSet<u64> {
        let mut hosts = self.replicas[partition].clone();
        while hosts.len() > self.before(partition).replicas.max(1) as usize
            && let Some(surplus) = self.least_needed_host(partition, &hosts)
        {
            hosts.remove(&surplus);
        }

        if let Some(from) = self.least_needed_host(partition, &hosts)
            && !self.admits(partition, from)
        {
            hosts.remove(&from);
            hosts.insert(self.best_new_host(partition, &hosts).unwrap_or(from));
        }
        hosts
    }

    /// The host that should lose its replica first: an excluded one, one that shares its zone, and
    /// rather not the leader.
    fn least_needed_host(&self, partition: usize, hosts: &BTreeSet<u64>) -> Option<u64> {
        let leader = self.before(partition).nodes.first();
        hosts.iter().copied().max_by_key(|id| {
            let is_excluded = !self.admits(partition, *id);
            let zones_left = self.count_zones(hosts.iter().filter(|other| *other != id));
            (is_excluded, zones_left, Some(id) != leader, self.load(*id))
        })
    }

    /// Moves replicas that share a zone to zones without a replica.
    pub(super) fn spread_over_zones(&mut self) {
        for partition in 0..self.replicas.len() {
            while self.is_free(partition) {
                let Some((from, to)) = self.move_to_new_zone(partition) else {
                    break;
                };
                self.move_replica(partition, from, to);
            }
        }
    }

    fn move_to_new_zone(&self, partition: usize) -> Option<(u64, u64)> {
        let hosts = &self.replicas[partition];
        let live: Vec<u64> = hosts
            .iter()
            .copied()
            .filter(|id| self.is_live(*id))
            .collect();
        if !self.is_in_place(partition) {
            return None;
        }
        let shares_zone = |id: &&u64| {
            live.iter()
                .filter(|other| self.zones.get(other) == self.zones.get(id))
                .count()
                > 1
        };
        let leader = self.partitions[partition].nodes.first();
        let from = live
            .iter()
            .filter(shares_zone)
            .max_by_key(|id| (Some(*id) != leader, self.load(**id), **id))?;
        let to = self.best_new_host(partition, hosts)?;
        let adds_zone = self.count_zones(hosts.iter().chain([&to])) > self.count_zones(hosts);
        adds_zone.then_some((*from, to))
    }

    /// Removes one of four or more replicas if their number is even, because the odd number below
    /// tolerates as many failures. Only for the catalog, where the host remains a learner.
    pub(super) fn make_odd(&mut self, partition: usize) {
        let hosts = &self.replicas[partition];
        if hosts.len() < 4 || !hosts.len().is_multiple_of(2) || self.has_unavailable_host(hosts) {
            return;
        }
        let zones_without = |id: &u64| self.count_zones(hosts.iter().filter(|other| *other != id));
        if let Some(removed) = hosts
            .iter()
            .copied()
            .max_by_key(|id| (zones_without(id), *id))
        {
            let rest = hosts.iter().copied().filter(|id| *id != removed).collect();
            self.replace(partition, rest);
        }
    }

    /// Whether all hosts of a partition are live and admitted. Only then do its replicas move for
    /// better balance.
    pub(super) fn is_in_place(&self, partition: usize) -> bool {
        let mut hosts = self.replicas[partition].iter();
        hosts.all(|id| self.is_live(*id) && self.admits(partition, *id))
    }

    /// Whether one of the hosts is not live.
    fn has_unavailable_host(&self, hosts: &BTreeSet<u64>) -> bool {
        hosts.iter().any(|id| self.state(*id) != NodeState::Live)
    }
}

/// The number of replicas on this number of hosts. It is odd, because an even number tolerates no
/// more failures than the odd number below it.
pub(super) fn effective_replicas(replicas: usize, hosts: usize) -> usize {
    let possible = replicas.min(hosts);
    if possible.is_multiple_of(2) {
        possible.saturating_sub(1)
    } else {
        possible
    }
}
