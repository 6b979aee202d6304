//! Chooses the preferred leader of each partition: one of its live hosts, and the previous one
//! where the hosts then lead about equally many partitions.

use std::collections::BTreeMap;

use super::assignment::{Assignment, Freedom};
use super::rebalance::{Transfer, balancing_path};

/// Returns the preferred leader of each partition; `None` if it has no live host.
pub(super) fn choose_leaders(assignment: &Assignment<'_>) -> Vec<Option<u64>> {
    // Number of partitions that each live host leads.
    let mut leads: BTreeMap<u64, usize> = assignment.live().map(|id| (id, 0)).collect();
    let mut leaders: Vec<Option<u64>> = Vec::with_capacity(assignment.replicas.len());
    for (partition, hosts) in assignment.replicas.iter().enumerate() {
        let before = assignment.before(partition).nodes.first().copied();
        let leader = before.filter(|id| hosts.contains(id) && assignment.is_live(*id));
        leaders.push(leader);
        if let Some(leader) = leader {
            *leads.entry(leader).or_default() += 1;
        }
    }
    for (partition, hosts) in assignment.replicas.iter().enumerate() {
        if leaders[partition].is_none() {
            let live = hosts.iter().copied().filter(|id| assignment.is_live(*id));
            let leader = live.min_by_key(|id| (leads.get(id).copied().unwrap_or(0), *id));
            leaders[partition] = leader;
            if let Some(leader) = leader {
                *leads.entry(leader).or_default() += 1;
            }
        }
    }
    while let Some(path) = balancing_path(&leads, |from| {
        possible_transfers(assignment, &leaders, from)
    }) {
        for step in path {
            leaders[step.partition] = Some(step.to);
            leads.entry(step.from).and_modify(|count| *count -= 1);
            leads.entry(step.to).and_modify(|count| *count += 1);
        }
    }
    leaders
}

/// The leaderships that a host could transfer, and to which hosts.
fn possible_transfers(
    assignment: &Assignment<'_>,
    leaders: &[Option<u64>],
    from: u64,
) -> Vec<Transfer> {
    let led = (0..leaders.len()).filter(|partition| leaders[*partition] == Some(from));
    let movable = led.filter(|partition| assignment.before(*partition).freedom != Freedom::Fixed);
    movable
        .flat_map(|partition| {
            let others = assignment.replicas[partition].iter().copied();
            let others = others.filter(|id| *id != from && assignment.is_live(*id));
            others.map(move |to| Transfer {
                partition,
                from,
                to,
            })
        })
        .collect()
}
