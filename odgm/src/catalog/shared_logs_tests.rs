//! Partitions that share groups: the default grid of a new cluster, and the split of a group.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use oprc_types::catalog::{Founding, NodeState, OwnGrid, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::id::{GroupId, PartitionId};

use super::test_catalog::{TestCatalog, node};
use crate::catalog::records::{
    CatalogCommand, MembersReport, NodeStateChange, PartitionAssignment, SplitGroupCommand,
};

/// A cluster of three hosts, whose partitions share two groups.
fn founded() -> TestCatalog {
    let founding = Founding {
        cluster: 7,
        expect: 3,
        replicas: 3,
        groups: 2,
        partitions: 16,
        cluster_version: 0,
        timeless_keys_since_ms: 0,
        is_recovered: false,
        first_issuer: None,
        backups: None,
    };
    TestCatalog::founded(founding, 3)
}

fn report(catalog: &mut TestCatalog, group: GroupId) {
    let placed = catalog.view().group(group).unwrap().placement_version;
    let members = MembersReport {
        group,
        members: vec![1, 2, 3],
        placed,
    };
    catalog
        .run(&CatalogCommand::ReportMembers(members))
        .unwrap();
}

/// The partitions of each group.
fn users(catalog: &TestCatalog) -> BTreeMap<GroupId, Vec<PartitionId>> {
    let mut users: BTreeMap<GroupId, Vec<PartitionId>> = BTreeMap::new();
    for info in catalog.view().partitions() {
        users.entry(info.group).or_default().push(info.id);
    }
    users
}

#[test]
fn partitions_are_divided_among_the_logs() {
    let shared = founded();
    let expected = BTreeMap::from([
        (GroupId(17), (1..=8).map(PartitionId).collect()),
        (GroupId(18), (9..=16).map(PartitionId).collect()),
    ]);
    assert_eq!(users(&shared), expected);
    let view = shared.view();
    let slots: Vec<u32> = view.partitions().map(|info| info.slot_first).collect();
    assert_eq!(slots, (0..16).map(|n| n * 256).collect::<Vec<_>>());
}

#[test]
fn members_of_a_log_are_those_of_all_its_partitions() {
    let mut catalog = founded();
    report(&mut catalog, GroupId(17));
    let founded: Vec<PartitionId> = catalog
        .view()
        .partitions()
        .filter(|info| info.founded)
        .map(|info| info.id)
        .collect();
    assert_eq!(founded, (1..=8).map(PartitionId).collect::<Vec<_>>());
    let assign = PartitionAssignment {
        group: GroupId(17),
        nodes: vec![1, 2, 3],
        placed: 0,
    };
    catalog
        .run(&CatalogCommand::AssignPartition(assign))
        .unwrap();
    let view = catalog.view();
    let placed =
        |info: &&PartitionInfo| info.desired_nodes == [1, 2, 3] && info.placement_version == 1;
    assert_eq!(view.partitions().filter(placed).count(), 8);
}

fn split(group: GroupId, partitions: u64) -> CatalogCommand {
    CatalogCommand::SplitGroup(SplitGroupCommand {
        group,
        partitions,
        ..SplitGroupCommand::default()
    })
}

#[test]
fn split_moves_half_of_the_partitions_when_the_new_log_reports() {
    let mut catalog = founded();
    report(&mut catalog, GroupId(17));
    report(&mut catalog, GroupId(18));
    let split = split(GroupId(17), 8);
    catalog.run(&split).unwrap();
    let begun = catalog.view();
    assert!(begun.is_splitting(GroupId(17)) && begun.groups().contains_key(&GroupId(19)));
    assert_eq!(
        users(&catalog).len(),
        2,
        "the partitions use the old log until the new one has a leader"
    );
    catalog.run(&split).unwrap();
    assert_eq!(catalog.view(), begun, "a repeated command has no effect");
    let placed = begun.group(GroupId(17)).unwrap().placement_version;
    let assign = PartitionAssignment {
        group: GroupId(17),
        nodes: vec![1, 2, 3],
        placed,
    };
    let moved = catalog.run(&CatalogCommand::AssignPartition(assign));
    assert_eq!(
        moved.unwrap_err().kind(),
        Code::Conflict,
        "the log stays where it is meanwhile"
    );

    report(&mut catalog, GroupId(19));
    let expected = BTreeMap::from([
        (GroupId(17), (1..=4).map(PartitionId).collect()),
        (GroupId(18), (9..=16).map(PartitionId).collect()),
        (GroupId(19), (5..=8).map(PartitionId).collect()),
    ]);
    assert_eq!(users(&catalog), expected);
    assert!(!catalog.view().is_splitting(GroupId(17)));
    catalog.run(&split).unwrap();
    assert_eq!(
        users(&catalog),
        expected,
        "a late repetition has no effect either"
    );
}

#[test]
fn split_by_load_moves_the_chosen_partitions() {
    let mut catalog = founded();
    report(&mut catalog, GroupId(17));
    report(&mut catalog, GroupId(18));
    let split = |group, moved: &[PartitionId]| {
        let moved = moved.to_vec();
        CatalogCommand::SplitGroup(SplitGroupCommand {
            group,
            partitions: 8,
            moved,
        })
    };
    for not_possible in [[1, 2], [2, 9]] {
        let rejected = catalog.run(&split(GroupId(17), &not_possible.map(PartitionId)));
        assert_eq!(
            rejected.unwrap_err().kind(),
            Code::Conflict,
            "{not_possible:?}"
        );
    }
    let before = catalog
        .view()
        .group(GroupId(17))
        .unwrap()
        .desired_nodes
        .clone();
    catalog
        .run(&split(GroupId(17), &[2, 7].map(PartitionId)))
        .unwrap();
    assert_eq!(catalog.view().groups()[&GroupId(17)].desired_nodes, before);
    let second = catalog.run(&split(GroupId(18), &[PartitionId(10)]));
    assert_eq!(
        second.unwrap_err().kind(),
        Code::Conflict,
        "one log is split at a time"
    );

    report(&mut catalog, GroupId(19));
    let users = users(&catalog);
    assert_eq!(users[&GroupId(17)], [1, 3, 4, 5, 6, 8].map(PartitionId));
    assert_eq!(users[&GroupId(19)], [2, 7].map(PartitionId));
    let view = catalog.view();
    assert_eq!(view.groups()[&GroupId(17)].desired_nodes, before);
    assert_eq!(view.groups()[&GroupId(19)].desired_nodes, before);
}

#[test]
fn log_of_one_partition_cannot_be_split() {
    let mut catalog = founded();
    let grid = OwnGrid {
        partitions: 1,
        replicas: 3,
    };
    catalog.deploy("A", "one", Some(grid)).unwrap();
    report(&mut catalog, GroupId(20));
    assert_eq!(
        catalog.run(&split(GroupId(20), 1)).unwrap_err().kind(),
        Code::Conflict
    );
    assert_eq!(
        catalog.run(&split(GroupId(99), 1)).unwrap_err().kind(),
        Code::NotFound
    );
}

#[test]
fn unfounded_logs_of_a_removed_host_are_replaced_with_all_their_partitions() {
    let mut catalog = founded();
    catalog.run(&CatalogCommand::SetNode(node(4))).unwrap();
    for state in [NodeState::Down, NodeState::Removed] {
        let change = NodeStateChange {
            node: 1,
            state: state as i32,
            from: None,
        };
        catalog.run(&CatalogCommand::SetNodeState(change)).unwrap();
    }
    let expected = BTreeMap::from([
        (GroupId(19), (1..=8).map(PartitionId).collect()),
        (GroupId(20), (9..=16).map(PartitionId).collect()),
    ]);
    assert_eq!(users(&catalog), expected);
    assert!(
        catalog
            .view()
            .partitions()
            .all(|info| !info.desired_nodes.contains(&1))
    );
    assert!(
        catalog.state.is_group_deleted(GroupId(17))
            && !catalog.state.is_partition_deleted(PartitionId(1))
    );
}

#[test]
fn own_grid_has_one_log_that_can_be_split() {
    let mut catalog = founded();
    let grid = OwnGrid {
        partitions: 4,
        replicas: 3,
    };
    catalog.deploy("A", "one", Some(grid)).unwrap();
    assert_eq!(
        users(&catalog)[&GroupId(23)],
        [19, 20, 21, 22].map(PartitionId)
    );
    report(&mut catalog, GroupId(23));
    catalog.run(&split(GroupId(23), 4)).unwrap();
    report(&mut catalog, GroupId(24));
    assert_eq!(users(&catalog)[&GroupId(23)], [19, 20].map(PartitionId));
    assert_eq!(users(&catalog)[&GroupId(24)], [21, 22].map(PartitionId));
}
