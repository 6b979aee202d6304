//! Distributes new groups over the hosts.
//!
//! Replicas compute the placement from the log, so this algorithm must never change. The catalog's
//! leader improves placements later with [`crate::cluster::placement`], which may change.

use std::collections::BTreeMap;

use oprc_types::catalog::Node;
use oprc_types::id::GroupId;

/// Returns the hosts of a new group. The first one is the founder and preferred leader.
///
/// Consecutive hosts are in different zones, as far as the sizes of the zones permit, and
/// consecutive groups begin with different hosts.
pub(super) fn initial_placement(nodes: &[&Node], replicas: u32, group: GroupId) -> Vec<u64> {
    let ring = interleave_zones(nodes);
    let replicas = effective_replicas(replicas, ring.len());
    (0..replicas)
        .map(|replica| ring[(group.0 as usize).wrapping_add(replica) % ring.len()])
        .collect()
}

/// The number of replicas on this number of hosts. It is odd, because an even number tolerates no
/// more failures than the odd number below it.
fn effective_replicas(replicas: u32, hosts: usize) -> usize {
    let possible = (replicas.max(1) as usize).min(hosts);
    if possible.is_multiple_of(2) {
        possible.saturating_sub(1)
    } else {
        possible
    }
}

/// Lists one host of each zone in turn. Zones and hosts are in order.
fn interleave_zones(nodes: &[&Node]) -> Vec<u64> {
    let mut zones: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for node in nodes {
        zones.entry(&node.zone).or_default().push(node.id);
    }
    for ids in zones.values_mut() {
        ids.sort_unstable();
    }
    let largest = zones.values().map(Vec::len).max().unwrap_or(0);
    (0..largest)
        .flat_map(|turn| zones.values().filter_map(move |ids| ids.get(turn)).copied())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(zones: &[&str], replicas: u32, groups: std::ops::Range<u64>) -> Vec<Vec<u64>> {
        let nodes: Vec<Node> = (1..)
            .zip(zones)
            .map(|(id, zone)| Node {
                id,
                zone: (*zone).into(),
                ..Node::default()
            })
            .collect();
        let nodes: Vec<_> = nodes.iter().collect();
        groups
            .map(|group| initial_placement(&nodes, replicas, GroupId(group)))
            .collect()
    }

    /// Replicas that compute other placements than these would differ.
    #[test]
    fn placement_never_changes() {
        assert_eq!(placement(&[""], 3, 1..4), [[1], [1], [1]]);
        assert_eq!(
            placement(&["", "", ""], 3, 1..4),
            [[2, 3, 1], [3, 1, 2], [1, 2, 3]]
        );
        assert_eq!(
            placement(&["a", "a", "b", "b"], 1, 4..8),
            [[1], [3], [2], [4]]
        );
        assert_eq!(
            placement(&["a", "a", "b", "c"], 3, 4..6),
            [[1, 3, 4], [3, 4, 2]]
        );
    }

    #[test]
    fn number_of_replicas_is_odd() {
        for (replicas, hosts, expected) in [
            (3, 1, 1),
            (3, 2, 1),
            (3, 3, 3),
            (3, 9, 3),
            (4, 9, 3),
            (2, 2, 1),
            (5, 4, 3),
            (0, 2, 1),
        ] {
            assert_eq!(
                effective_replicas(replicas, hosts),
                expected,
                "{replicas} on {hosts}"
            );
        }
    }
}
