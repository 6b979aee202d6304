//! Balance, distribution over zones, stability and minimal movement, on typical and on random
//! clusters.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::catalog::{Node, NodeState};
use oprc_types::id::GroupId;
use proptest::prelude::*;

use super::assignment::effective_replicas;
use super::catalog_members::CatalogMembers;
use super::*;

fn node(id: u64, zone: &str, state: NodeState) -> Node {
    Node {
        id,
        zone: zone.into(),
        state: state as i32,
        ..Node::default()
    }
}

fn live(ids: impl IntoIterator<Item = u64>) -> Vec<Node> {
    ids.into_iter()
        .map(|id| node(id, "", NodeState::Live))
        .collect()
}

fn unplaced(count: u64, replicas: u32) -> Vec<PartitionPlacement> {
    let one = |group| PartitionPlacement {
        group: GroupId(group),
        replicas,
        nodes: Vec::new(),
        excluded: BTreeSet::new(),
        freedom: Freedom::Free,
    };
    (1..=count).map(one).collect()
}

/// Carries out all changes at once. Returns how many replicas have moved.
fn apply_all(nodes: &[Node], partitions: &mut [PartitionPlacement]) -> usize {
    let changes = place_partitions(nodes, partitions);
    partitions
        .iter_mut()
        .map(|placed| apply(placed, &changes))
        .sum()
}

/// Carries out the change of one partition, if there is one. Returns how many replicas have moved.
fn apply(placed: &mut PartitionPlacement, changes: &BTreeMap<GroupId, Vec<u64>>) -> usize {
    let Some(to) = changes.get(&placed.group) else {
        return 0;
    };
    let moved = to.iter().filter(|id| !placed.nodes.contains(id)).count();
    placed.nodes.clone_from(to);
    moved
}

fn counts(nodes: &[Node], of: impl Iterator<Item = u64>) -> BTreeMap<u64, usize> {
    let mut counts: BTreeMap<u64, usize> = nodes
        .iter()
        .filter(|node| node.state() == NodeState::Live)
        .map(|node| (node.id, 0))
        .collect();
    of.for_each(|id| *counts.entry(id).or_default() += 1);
    counts
}

fn replica_counts(nodes: &[Node], partitions: &[PartitionPlacement]) -> BTreeMap<u64, usize> {
    counts(
        nodes,
        partitions
            .iter()
            .flat_map(|placed| placed.nodes.iter().copied()),
    )
}

fn range(counts: &BTreeMap<u64, usize>) -> usize {
    counts.values().max().unwrap() - counts.values().min().unwrap()
}

fn assert_balanced(nodes: &[Node], partitions: &[PartitionPlacement]) {
    let replicas = replica_counts(nodes, partitions);
    assert!(range(&replicas) <= 1, "replicas {replicas:?}");
    let leads = counts(nodes, partitions.iter().map(|placed| placed.nodes[0]));
    assert!(range(&leads) <= 1, "leads {leads:?} of {partitions:?}");
    for placed in partitions {
        assert_eq!(
            placed.nodes.iter().collect::<BTreeSet<_>>().len(),
            placed.nodes.len()
        );
    }
}

fn placed_on(nodes: &[u64], replicas: u32) -> PartitionPlacement {
    PartitionPlacement {
        group: GroupId(1),
        replicas,
        nodes: nodes.to_vec(),
        excluded: BTreeSet::new(),
        freedom: Freedom::Free,
    }
}

fn moved(nodes: &[Node], placed: PartitionPlacement) -> Vec<u64> {
    let before = placed.nodes.clone();
    place_partitions(nodes, &[placed])
        .remove(&GroupId(1))
        .unwrap_or(before)
}

#[test]
fn growing_cluster_gets_three_replicas_and_balanced_leaders() {
    let mut partitions = unplaced(16, 3);
    apply_all(&live([1]), &mut partitions);
    assert!(partitions.iter().all(|placed| placed.nodes == [1]));
    let nodes = live([1, 2]);
    apply_all(&nodes, &mut partitions);
    assert_balanced(&nodes, &partitions);
    assert!(partitions.iter().all(|placed| placed.nodes.len() == 1));
    let nodes = live([1, 2, 3]);
    apply_all(&nodes, &mut partitions);
    assert_balanced(&nodes, &partitions);
    assert!(partitions.iter().all(|placed| placed.nodes.len() == 3));
}

#[test]
fn down_host_is_replaced_if_another_one_is_available() {
    let with_down = |ids: &[u64]| -> Vec<Node> {
        ids.iter()
            .map(|id| {
                node(
                    *id,
                    "",
                    if *id == 3 {
                        NodeState::Down
                    } else {
                        NodeState::Live
                    },
                )
            })
            .collect()
    };
    assert_eq!(
        moved(&with_down(&[1, 2, 3, 4]), placed_on(&[3, 1, 2], 3)).len(),
        3
    );
    assert!(!moved(&with_down(&[1, 2, 3, 4]), placed_on(&[1, 3, 2], 3)).contains(&3));
    // Without a replacement it remains a voter: it may return, and two of three are a majority.
    let hosts: BTreeSet<_> = moved(&with_down(&[1, 2, 3]), placed_on(&[1, 3, 2], 3))
        .into_iter()
        .collect();
    assert_eq!(hosts, BTreeSet::from([1, 2, 3]));
    // But it is not the preferred leader.
    assert_ne!(
        moved(&with_down(&[1, 2, 3]), placed_on(&[3, 1, 2], 3))[0],
        3
    );
}

#[test]
fn removed_or_draining_host_is_left_without_deleting_other_replicas() {
    for state in [NodeState::Removed, NodeState::Draining] {
        let nodes = [
            node(1, "", NodeState::Live),
            node(2, "", NodeState::Live),
            node(3, "", state),
        ];
        assert_eq!(moved(&nodes, placed_on(&[1, 3, 2], 3)), [1, 2]);
        // A new host gets the missing replica.
        assert_eq!(moved(&live([1, 2, 4]), placed_on(&[1, 2], 3)), [1, 2, 4]);
    }
    let nodes = [
        node(1, "", NodeState::Draining),
        node(2, "", NodeState::Live),
    ];
    assert_eq!(moved(&nodes, placed_on(&[1], 3)), [2]);
    assert_eq!(moved(&nodes[..1], placed_on(&[1], 3)), [1]);
}

#[test]
fn drain_beside_a_host_that_is_down_leaves_a_majority() {
    let nodes = [
        node(1, "", NodeState::Live),
        node(2, "", NodeState::Down),
        node(3, "", NodeState::Draining),
        node(4, "", NodeState::Live),
    ];
    assert_eq!(moved(&nodes, placed_on(&[1, 2, 3], 3)), [1, 2, 4]);
    assert_eq!(moved(&nodes[..3], placed_on(&[1, 2, 3], 3)), [1, 2, 3]);
}

#[test]
fn group_without_a_majority_does_not_change() {
    let states = [
        (1, NodeState::Live),
        (2, NodeState::Down),
        (3, NodeState::Down),
        (4, NodeState::Live),
    ];
    let nodes: Vec<_> = states.map(|(id, state)| node(id, "", state)).into();
    assert_eq!(moved(&nodes, placed_on(&[1, 2, 3], 3)), [1, 2, 3]);
    assert_eq!(moved(&nodes, placed_on(&[2], 3)), [2]);
}

#[test]
fn unfounded_and_moving_partitions_are_not_rebalanced() {
    let nodes = live([1, 2, 3, 4]);
    let at = |freedom, nodes: &[u64]| PartitionPlacement {
        freedom,
        ..placed_on(nodes, 3)
    };
    assert_eq!(moved(&nodes, at(Freedom::Fixed, &[9])), [9]);
    let mut many: Vec<_> = (1..=6)
        .map(|group| PartitionPlacement {
            group: GroupId(group),
            ..at(Freedom::Repair, &[1, 2, 3])
        })
        .collect();
    let before = many.clone();
    apply_all(&nodes, &mut many);
    let sets = |of: &[PartitionPlacement]| -> Vec<BTreeSet<u64>> {
        of.iter()
            .map(|placed| placed.nodes.iter().copied().collect())
            .collect()
    };
    assert_eq!(sets(&many), sets(&before));
    assert!(!moved(&live([1, 2, 4]), at(Freedom::Repair, &[1, 2, 3])).contains(&3));
}

#[test]
fn replicas_move_to_zones_that_are_set_later() {
    let nodes: Vec<_> = [(1, "a"), (2, "a"), (3, "b"), (4, "c")]
        .map(|(id, zone)| node(id, zone, NodeState::Live))
        .into();
    assert_eq!(moved(&nodes, placed_on(&[1, 2, 3], 3)), [1, 3, 4]);
    assert_eq!(moved(&nodes, placed_on(&[2, 1, 3], 3)), [2, 3, 4]);
}

#[test]
fn catalog_has_up_to_five_voters_and_the_other_hosts_are_learners() {
    let members =
        |nodes: &[Node], voters: &[u64]| catalog_members(nodes, &voters.iter().copied().collect());
    assert_eq!(members(&live([1]), &[1]).voters, BTreeSet::from([1]));
    let two = members(&live([1, 2]), &[1]);
    assert_eq!(
        (two.voters, two.learners),
        (BTreeSet::from([1]), BTreeSet::from([2]))
    );
    assert_eq!(
        members(&live([1, 2, 3]), &[2]).voters,
        BTreeSet::from([1, 2, 3])
    );
    let nine = members(&live(1..=9), &[7, 8, 9]);
    assert_eq!((nine.voters.len(), nine.learners.len()), (5, 4));
    assert!([7, 8, 9].iter().all(|id| nine.voters.contains(id)));
    let states = [
        NodeState::Live,
        NodeState::Live,
        NodeState::Down,
        NodeState::Draining,
        NodeState::Removed,
    ];
    let nodes: Vec<_> = (1..)
        .zip(states)
        .map(|(id, state)| node(id, "", state))
        .collect();
    let few = members(&nodes, &[1, 2, 3]);
    assert_eq!(
        (few.voters, few.learners),
        (BTreeSet::from([1, 2, 3]), BTreeSet::from([4]))
    );
    let zoned: Vec<_> = [(1, "a"), (2, "a"), (3, "a"), (4, "b"), (5, "c")]
        .map(|(id, zone)| {
            node(
                id,
                zone,
                if id > 2 {
                    NodeState::Live
                } else {
                    NodeState::Down
                },
            )
        })
        .into();
    assert_eq!(
        catalog_members(&zoned, &BTreeSet::from([3])).voters,
        BTreeSet::from([3, 4, 5])
    );
    // Four voters tolerate as many failures as three. Two voters have one more copy of the log than
    // one.
    assert_eq!(
        members(&live([1, 2, 3, 4]), &[1, 2, 3, 4]).voters,
        BTreeSet::from([1, 2, 3])
    );
    assert_eq!(
        members(&live([1, 2]), &[1, 2]).voters,
        BTreeSet::from([1, 2])
    );
    assert_eq!(
        catalog_members(&[], &BTreeSet::new()),
        CatalogMembers::default()
    );
}

/// Hosts in up to three zones, and partitions without a placement.
fn any_cluster() -> impl Strategy<Value = (Vec<Node>, Vec<PartitionPlacement>)> {
    let zones = proptest::collection::vec(0..3_u8, 1..9);
    (zones, proptest::collection::vec(1..6_u32, 1..40)).prop_map(|(zones, replicas)| {
        let nodes: Vec<_> = (1..)
            .zip(zones)
            .map(|(id, zone)| node(id, &format!("z{zone}"), NodeState::Live))
            .collect();
        let partitions = (1..)
            .zip(replicas)
            .map(|(group, replicas)| PartitionPlacement {
                group: GroupId(group),
                ..placed_on(&[], replicas)
            });
        (nodes, partitions.collect())
    })
}

fn without_zones(nodes: &[Node]) -> Vec<Node> {
    nodes
        .iter()
        .map(|node| Node {
            zone: String::new(),
            ..node.clone()
        })
        .collect()
}

fn assert_all_zones_used(nodes: &[Node], partitions: &[PartitionPlacement]) {
    let zone = |id: &u64| {
        nodes
            .iter()
            .find(|node| node.id == *id)
            .unwrap()
            .zone
            .clone()
    };
    let all: BTreeSet<_> = nodes
        .iter()
        .filter(|node| node.state() == NodeState::Live)
        .map(|node| &node.zone)
        .collect();
    for placed in partitions {
        let zones: BTreeSet<_> = placed.nodes.iter().map(zone).collect();
        assert_eq!(
            zones.len(),
            all.len().min(placed.nodes.len()),
            "{placed:?} on {nodes:?}"
        );
    }
}

proptest! {
    #[test]
    fn without_zones_hosts_are_balanced((nodes, mut partitions) in any_cluster()) {
        let nodes = without_zones(&nodes);
        apply_all(&nodes, &mut partitions);
        let replicas = replica_counts(&nodes, &partitions);
        prop_assert!(range(&replicas) <= 1, "{:?}", replicas);
        for placed in &partitions {
            prop_assert_eq!(placed.nodes.len(), effective_replicas(placed.replicas as usize, nodes.len()));
        }
        if partitions.iter().all(|placed| placed.replicas == partitions[0].replicas) {
            assert_balanced(&nodes, &partitions);
        }
    }

    #[test]
    fn replicas_are_in_as_many_zones_as_possible((nodes, mut partitions) in any_cluster()) {
        apply_all(&nodes, &mut partitions);
        assert_all_zones_used(&nodes, &partitions);
        // Also after a host joins or leaves.
        let mut more = nodes.clone();
        more.push(node(100, "z1", NodeState::Live));
        apply_all(&more, &mut partitions);
        assert_all_zones_used(&more, &partitions);
        more.last_mut().unwrap().set_state(NodeState::Draining);
        apply_all(&more, &mut partitions);
        assert_all_zones_used(&more, &partitions);
    }

    #[test]
    fn placement_is_stable_and_deterministic((nodes, mut partitions) in any_cluster()) {
        prop_assert_eq!(place_partitions(&nodes, &partitions), place_partitions(&nodes, &partitions));
        apply_all(&nodes, &mut partitions);
        prop_assert_eq!(place_partitions(&nodes, &partitions), BTreeMap::new());
        // The order of the hosts does not matter.
        let reversed: Vec<_> = nodes.iter().rev().cloned().collect();
        prop_assert_eq!(place_partitions(&reversed, &partitions), BTreeMap::new());
    }

    /// If the number of replicas does not change, only the new host's share moves.
    #[test]
    #[ignore = "merge: takes seconds of processor time"]
    fn joining_host_gets_only_its_share(hosts in 3..9_u64, count in 1..60_u64, step in 1..4_usize) {
        let mut partitions = unplaced(count, 3);
        apply_all(&live(1..=hosts), &mut partitions);
        let nodes = live(1..=hosts + 1);
        let share = (count as usize * 3).div_ceil(hosts as usize + 1);
        let mut moves = 0;
        let mut rounds = 0;
        loop {
            // The controller also carries out a few changes at a time.
            let changes: BTreeMap<_, _> = place_partitions(&nodes, &partitions).into_iter().take(step).collect();
            if changes.is_empty() {
                break;
            }
            moves += partitions.iter_mut().map(|placed| apply(placed, &changes)).sum::<usize>();
            rounds += 1;
            prop_assert!(rounds <= 4 * count + 4, "the placement is not stable");
        }
        prop_assert!(moves <= share, "{} moved, the share is {}", moves, share);
        assert_balanced(&nodes, &partitions);
    }

    /// If a host is down or drained, little more than its replicas moves.
    #[test]
    fn lost_host_moves_only_its_replicas(hosts in 4..9_u64, count in 1..60_u64, drains in any::<bool>()) {
        let mut partitions = unplaced(count, 3);
        apply_all(&live(1..=hosts), &mut partitions);
        let lost = replica_counts(&live(1..=hosts), &partitions)[&1];
        let mut nodes = live(1..=hosts);
        nodes[0].state = if drains { NodeState::Draining } else { NodeState::Down } as i32;
        let moves = apply_all(&nodes, &mut partitions);
        prop_assert!(moves >= lost && moves <= lost + 2 * hosts as usize, "{} for {}", moves, lost);
        prop_assert!(partitions.iter().all(|placed| placed.nodes.len() == 3 && !placed.nodes.contains(&1)));
        assert_balanced(&nodes, &partitions);
    }

    /// A group never loses voters, except for hosts that are removed or drained.
    #[test]
    fn changes_never_weaken_a_group(
        (nodes, mut partitions) in any_cluster(),
        states in proptest::collection::vec(0..4_i32, 9),
    ) {
        apply_all(&nodes, &mut partitions);
        let after: Vec<_> =
            nodes.iter().zip(states).map(|(node, state)| Node { state, ..node.clone() }).collect();
        let state = |id: &u64| after.iter().find(|node| node.id == *id).unwrap().state();
        let changes = place_partitions(&after, &partitions);
        for placed in &partitions {
            let Some(to) = changes.get(&placed.group) else { continue };
            let leaving = placed.nodes.iter().filter(|id| {
                matches!(state(id), NodeState::Draining | NodeState::Removed)
            });
            prop_assert!(!to.is_empty() && to.len() + leaving.count() >= placed.nodes.len());
            // The available hosts are a majority before and after, so that the group can carry out
            // the change.
            let is_available = |id: &&u64| matches!(state(id), NodeState::Live | NodeState::Draining);
            let has_majority = |hosts: &[u64]| hosts.iter().filter(is_available).count() * 2 > hosts.len();
            prop_assert!(placed.nodes.iter().collect::<BTreeSet<_>>() == to.iter().collect()
                || (has_majority(&placed.nodes) && has_majority(to)));
            let mut added = to.iter().filter(|id| !placed.nodes.contains(id));
            prop_assert!(added.all(|id| state(id) == NodeState::Live));
        }
    }
}

#[test]
fn replica_on_an_excluded_host_stays_until_another_host_can_take_it() {
    let mut partitions = [PartitionPlacement {
        excluded: [1, 2, 4].into(),
        ..placed_on(&[1, 2, 3], 3)
    }];
    assert!(place_partitions(&live(1..=4), &partitions).is_empty());

    for expected in [1, 1, 0] {
        assert_eq!(apply_all(&live(1..=6), &mut partitions), expected);
    }
    partitions[0].nodes.sort_unstable();
    assert_eq!(partitions[0].nodes, [3, 5, 6]);
}

#[test]
fn zone_of_an_excluded_host_causes_no_move() {
    let mut nodes = live(1..=4);
    nodes.push(node(5, "other", NodeState::Live));
    let partition = PartitionPlacement {
        excluded: [5].into(),
        ..placed_on(&[1, 2, 3], 3)
    };
    assert!(place_partitions(&nodes, &[partition]).is_empty());
}

#[test]
fn no_tenant_has_most_voters_of_the_catalog_where_that_is_possible() {
    // A letter is a host of that tenant, and a dot is an unreserved host.
    for (hosts, expected) in [
        ("aaabbb.", "aabb."),
        ("aaaaa...", "aa..."),
        ("aaabbbccc", "aabbc"),
        ("aaa..", "a.."),
        ("aaabbb", "aaabb"),
    ] {
        let host = |(id, tenant): (u64, char)| Node {
            reserved_for: (tenant != '.').then(|| format!("tenant={tenant}")),
            ..node(id, "", NodeState::Live)
        };
        let nodes: Vec<_> = (1..).zip(hosts.chars()).map(host).collect();

        let voters = catalog_members(&nodes, &[1, 2, 3].into()).voters;
        let tenants = voters
            .iter()
            .filter_map(|id| hosts.chars().nth(*id as usize - 1));
        assert_eq!(tenants.collect::<String>(), expected);
        assert_eq!(catalog_members(&nodes, &voters).voters, voters, "{hosts}");
    }
}
