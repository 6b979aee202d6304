//! Balances how much each host holds.
//!
//! While one host holds at least two items more than another, items are passed along the shortest
//! path between them. A path may lead over other hosts. The result is optimal within the rules of
//! placement: if there were a better distribution, there would be such a path.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::assignment::Assignment;

/// One step of a path: a replica or leadership of a partition moves to another host.
#[derive(Debug, Clone, Copy)]
pub(super) struct Transfer {
    pub(super) partition: usize,
    pub(super) from: u64,
    pub(super) to: u64,
}

/// Returns the shortest path from the most loaded host to a host with at least two items less.
/// `possible_transfers` returns what a host can pass on.
pub(super) fn balancing_path(
    loads: &BTreeMap<u64, usize>,
    possible_transfers: impl Fn(u64) -> Vec<Transfer>,
) -> Option<Vec<Transfer>> {
    let mut sources: Vec<(usize, u64)> = loads.iter().map(|(id, load)| (*load, *id)).collect();
    sources.sort_unstable_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(&b.1)));
    let lowest_load = sources.last()?.0;
    let overloaded = sources
        .into_iter()
        .take_while(|(load, _)| *load >= lowest_load + 2);
    overloaded
        .into_iter()
        .find_map(|(load, source)| path_from(source, load, loads, &possible_transfers))
}

/// A breadth-first search from `source` for a host with at least two items less.
fn path_from(
    source: u64,
    load: usize,
    loads: &BTreeMap<u64, usize>,
    possible_transfers: &impl Fn(u64) -> Vec<Transfer>,
) -> Option<Vec<Transfer>> {
    // The transfer by which each host was reached.
    let mut reached: BTreeMap<u64, Transfer> = BTreeMap::new();
    let mut visited = BTreeSet::from([source]);
    let mut layer = VecDeque::from([source]);
    while !layer.is_empty() {
        let mut targets = Vec::new();
        for from in std::mem::take(&mut layer) {
            for transfer in possible_transfers(from) {
                let to = transfer.to;
                if !visited.insert(to) {
                    continue;
                }
                reached.insert(to, transfer);
                layer.push_back(to);
                if loads.get(&to).is_some_and(|other| other + 2 <= load) {
                    targets.push((loads[&to], to));
                }
            }
        }
        // Of the nearest targets, take the least loaded one.
        if let Some((_, target)) = targets.into_iter().min() {
            return Some(path_to(target, source, &reached));
        }
    }
    None
}

fn path_to(target: u64, source: u64, reached: &BTreeMap<u64, Transfer>) -> Vec<Transfer> {
    let mut path = Vec::new();
    let mut host = target;
    while host != source {
        let Some(transfer) = reached.get(&host) else {
            break;
        };
        path.push(*transfer);
        host = transfer.from;
    }
    path
}

/// Moves replicas from hosts with too many. First those that do not exist yet, because that costs
/// nothing, then existing ones.
pub(super) fn balance_replicas(assignment: &mut Assignment<'_>) {
    balance(assignment, MovableReplicas::New);
    balance(assignment, MovableReplicas::All);
}

/// The replicas that may move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MovableReplicas {
    New,
    All,
}

fn balance(assignment: &mut Assignment<'_>, movable: MovableReplicas) {
    loop {
        let loads: BTreeMap<u64, usize> = assignment
            .live()
            .map(|id| (id, assignment.load(id)))
            .collect();
        let path = balancing_path(&loads, |from| possible_transfers(assignment, from, movable));
        let Some(path) = path else { return };
        let zones: Vec<usize> = path
            .iter()
            .map(|step| assignment.zones_of(step.partition))
            .collect();
        for step in &path {
            assignment.move_replica(step.partition, step.from, step.to);
        }
        // Two replicas of one partition may each keep its number of zones, but not both together.
        if path
            .iter()
            .zip(zones)
            .any(|(step, before)| assignment.zones_of(step.partition) < before)
        {
            for step in &path {
                assignment.move_replica(step.partition, step.to, step.from);
            }
            return;
        }
    }
}

/// For each other host, a replica that `from` can pass to it. If there are several, one that `from`
/// does not lead.
fn possible_transfers(
    assignment: &Assignment<'_>,
    from: u64,
    movable: MovableReplicas,
) -> Vec<Transfer> {
    let mut best: BTreeMap<u64, (bool, usize)> = BTreeMap::new();
    for (partition, hosts) in assignment.replicas.iter().enumerate() {
        let before = &assignment.before(partition).nodes;
        let is_movable = movable == MovableReplicas::All || !before.contains(&from);
        if !is_movable
            || !hosts.contains(&from)
            || !assignment.is_free(partition)
            || !assignment.is_in_place(partition)
        {
            continue;
        }
        let cost = (before.first() == Some(&from), partition);
        for to in assignment.live().filter(|to| !hosts.contains(to)) {
            let is_better = best.get(&to).is_none_or(|other| cost < *other);
            if is_better
                && assignment.admits(partition, to)
                && assignment.keeps_zones(partition, from, to)
            {
                best.insert(to, cost);
            }
        }
    }
    best.into_iter()
        .map(|(to, (_, partition))| Transfer {
            partition,
            from,
            to,
        })
        .collect()
}
