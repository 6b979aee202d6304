//! The founding of a cluster, the states of its hosts, and the placement of partitions.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{
    DEFAULT_GRID, Founding, HostStart, Node, NodeState, OwnGrid, PartitionInfo,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, PartitionId};
use oprc_types::limits::SLOTS;

use super::change_set::CatalogReply;
use super::test_catalog::{TestCatalog, node};
use crate::catalog::records::{
    CatalogCommand, MembersReport, NodeStateChange, PartitionAssignment, RemoveRecord,
};

const THREE: Founding = Founding {
    cluster: 7,
    expect: 3,
    replicas: 3,
    groups: 16,
    partitions: 16,
    cluster_version: 0,
    timeless_keys_since_ms: 0,
    is_recovered: false,
    first_issuer: None,
    backups: None,
};

type CommandReply = Result<CatalogReply, Problem>;

impl TestCatalog {
    fn set_state(&mut self, node: u64, state: NodeState, from: Option<NodeState>) -> CommandReply {
        let from = from.map(|from| from as i32);
        self.run(&CatalogCommand::SetNodeState(NodeStateChange {
            node,
            state: state as i32,
            from,
        }))
    }

    fn assign(&mut self, group: GroupId, nodes: &[u64]) -> CommandReply {
        let placed = self.info(group).placement_version;
        self.run(&CatalogCommand::AssignPartition(PartitionAssignment {
            group,
            nodes: nodes.to_vec(),
            placed,
        }))
    }

    fn report_members(&mut self, group: GroupId, members: &[u64], placed: u64) -> CommandReply {
        self.run(&CatalogCommand::ReportMembers(MembersReport {
            group,
            members: members.to_vec(),
            placed,
        }))
    }

    fn info(&self, group: GroupId) -> PartitionInfo {
        self.view().group(group).unwrap().clone()
    }

    fn state_of(&self, id: u64) -> NodeState {
        self.state.nodes[&id].state()
    }

    /// Four hosts. All partitions are founded, each on three of them.
    fn settled() -> Self {
        let mut catalog = Self::founded(THREE, 4);
        for info in catalog.view().partitions() {
            catalog
                .report_members(info.group, &info.desired_nodes, 0)
                .unwrap();
        }
        catalog
    }
}

/// Runs a command that must be rejected with this code, and change nothing. Returns the error's
/// detail.
fn rejected(
    catalog: &mut TestCatalog,
    code: Code,
    command: impl FnOnce(&mut TestCatalog) -> CommandReply,
) -> String {
    let before = catalog.state.clone();
    let problem = command(catalog).unwrap_err();
    assert_eq!(problem.kind(), code, "{problem}");
    assert_eq!(catalog.state, before);
    problem.detail
}

/// Runs a command that must succeed and change nothing.
fn unchanged(catalog: &mut TestCatalog, command: impl FnOnce(&mut TestCatalog) -> CommandReply) {
    let before = catalog.state.clone();
    assert!(command(catalog).is_ok());
    assert_eq!(catalog.state, before);
}

#[test]
fn cluster_is_founded_once_before_all_other_commands() {
    let mut catalog = TestCatalog::default();
    rejected(&mut catalog, Code::Unavailable, |catalog| {
        catalog.run(&CatalogCommand::SetNode(node(1)))
    });
    catalog.run(&CatalogCommand::Found(THREE)).unwrap();
    unchanged(&mut catalog, |catalog| {
        catalog.run(&CatalogCommand::Found(THREE))
    });
    let other = Founding {
        cluster: 8,
        ..THREE
    };
    let detail = rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.run(&CatalogCommand::Found(other))
    });
    assert!(detail.contains("0000000000000007"), "{detail}");
    assert_eq!(catalog.view().founding, Some(THREE));
}

#[test]
fn default_grid_is_created_when_all_expected_hosts_have_joined() {
    let mut catalog = TestCatalog::founded(THREE, 2);
    assert!(catalog.view().grids.is_empty());
    unchanged(&mut catalog, |catalog| {
        catalog.run(&CatalogCommand::SetNode(node(2)))
    });
    catalog.run(&CatalogCommand::SetNode(node(3))).unwrap();
    let view = catalog.view();
    let grid = view.grid(DEFAULT_GRID).unwrap();
    assert!((0..SLOTS).all(|slot| grid.owner(slot).is_some()));
    let mut founders = [0; 4];
    for info in &grid.partitions {
        assert_eq!(
            (
                info.current_nodes.as_slice(),
                info.founded,
                info.placement_version
            ),
            ([1, 2, 3].as_slice(), false, 0)
        );
        assert_eq!(info.founder, info.desired_nodes[0]);
        founders[info.founder as usize] += 1;
    }
    assert_eq!(founders, [0, 5, 5, 6]);
}

#[test]
fn returning_host_is_live_unless_it_is_drained_or_removed() {
    let mut catalog = TestCatalog::settled();
    catalog
        .set_state(1, NodeState::Down, Some(NodeState::Live))
        .unwrap();
    catalog.run(&CatalogCommand::SetNode(node(1))).unwrap();
    assert_eq!(catalog.state_of(1), NodeState::Live);
    catalog.set_state(1, NodeState::Draining, None).unwrap();
    // The state in the command is ignored.
    let as_live = Node {
        state: NodeState::Live as i32,
        zone: "z".into(),
        ..node(1)
    };
    catalog.run(&CatalogCommand::SetNode(as_live)).unwrap();
    assert_eq!(
        (catalog.state_of(1), catalog.state.nodes[&1].zone.as_str()),
        (NodeState::Draining, "z")
    );
    catalog.set_state(2, NodeState::Down, None).unwrap();
    catalog.set_state(2, NodeState::Removed, None).unwrap();
    let detail = rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.run(&CatalogCommand::SetNode(node(2)))
    });
    assert!(detail.contains("removed"), "{detail}");
    for state in [NodeState::Live, NodeState::Draining, NodeState::Down] {
        rejected(&mut catalog, Code::Conflict, |catalog| {
            catalog.set_state(2, state, None)
        });
    }
}

#[test]
fn start_from_a_rolled_back_directory_is_rejected() {
    let mut catalog = TestCatalog::settled();
    let revision = catalog.view().revision;
    let started = |number, id| Node {
        start: Some(HostStart { number, id }),
        ..node(2)
    };
    let mut run = |node| catalog.run(&CatalogCommand::SetNode(node));
    // a report may be repeated, and the host may crash before a start is reported
    for (number, id) in [(1, 10), (2, 20), (2, 20), (4, 40)] {
        assert_eq!(
            run(started(number, id)).unwrap(),
            CatalogReply {
                revision,
                deployed: Vec::new()
            }
        );
    }
    for (number, id) in [(4, 41), (3, 30), (1, 10)] {
        let problem = run(started(number, id)).unwrap_err();
        assert!(
            problem.kind() == Code::Conflict && problem.detail.contains("old copy"),
            "{problem}"
        );
    }
    assert!(run(started(4, 41)).is_err() && run(started(5, 50)).is_ok());
}

#[test]
fn state_changes_only_from_the_expected_one() {
    let mut catalog = TestCatalog::settled();
    catalog.set_state(1, NodeState::Draining, None).unwrap();
    unchanged(&mut catalog, |catalog| {
        catalog.set_state(1, NodeState::Down, Some(NodeState::Live))
    });
    unchanged(&mut catalog, |catalog| {
        catalog.set_state(1, NodeState::Draining, None)
    });
    catalog
        .set_state(1, NodeState::Live, Some(NodeState::Draining))
        .unwrap();
    assert_eq!(catalog.state_of(1), NodeState::Live);
    rejected(&mut catalog, Code::NotFound, |catalog| {
        catalog.set_state(9, NodeState::Down, None)
    });
}

#[test]
fn last_live_host_cannot_be_drained() {
    let mut catalog = TestCatalog::founded(
        Founding {
            expect: 1,
            replicas: 1,
            ..THREE
        },
        2,
    );
    catalog.set_state(2, NodeState::Down, None).unwrap();
    rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.set_state(1, NodeState::Draining, None)
    });
}

#[test]
fn host_can_be_removed_only_after_its_partitions_have_moved() {
    let mut catalog = TestCatalog::settled();
    let detail = rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.set_state(1, NodeState::Removed, None)
    });
    assert!(detail.contains("not drained"), "{detail}");
    let hint = catalog
        .set_state(1, NodeState::Removed, None)
        .unwrap_err()
        .hint;
    assert!(
        hint.contains("oprc cluster drain 0000000000000001"),
        "{hint}"
    );
    catalog.set_state(1, NodeState::Draining, None).unwrap();
    let detail = rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.set_state(1, NodeState::Removed, None)
    });
    assert!(detail.contains("still holds"), "{detail}");
    let groups: Vec<_> = catalog.view().partitions().map(|info| info.group).collect();
    for group in groups {
        let nodes: Vec<u64> = (2..=4).collect();
        catalog.assign(group, &nodes).unwrap();
        let placed = catalog.info(group).placement_version;
        catalog.report_members(group, &nodes, placed).unwrap();
    }
    catalog.set_state(1, NodeState::Removed, None).unwrap();
    assert_eq!(catalog.state_of(1), NodeState::Removed);
}

#[test]
fn dead_host_with_the_only_copy_cannot_be_removed() {
    let mut catalog = TestCatalog::founded(
        Founding {
            expect: 1,
            replicas: 1,
            ..THREE
        },
        2,
    );
    let group = catalog.view().partitions().next().unwrap().group;
    catalog.report_members(group, &[1], 0).unwrap();
    catalog.set_state(1, NodeState::Down, None).unwrap();
    let detail = rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.set_state(1, NodeState::Removed, None)
    });
    assert!(detail.contains("only copy"), "{detail}");
}

#[test]
fn unfounded_partition_is_replaced_only_if_one_of_its_hosts_is_removed() {
    let mut catalog = TestCatalog::founded(THREE, 4);
    let before = catalog.view();
    let (replaced, unaffected): (Vec<_>, Vec<_>) = before
        .partitions()
        .cloned()
        .partition(|info| info.desired_nodes.contains(&1));
    for info in before.partitions() {
        rejected(&mut catalog, Code::Conflict, |catalog| {
            catalog.assign(info.group, &[4, 3, 2])
        });
    }
    let founded = replaced[0].group;
    catalog
        .report_members(founded, &replaced[0].desired_nodes, 0)
        .unwrap();
    for state in [NodeState::Down, NodeState::Removed] {
        catalog.set_state(1, state, None).unwrap();
    }
    let view = catalog.view();
    let grid = view.grid(DEFAULT_GRID).unwrap();
    assert!((0..SLOTS).all(|slot| grid.owner(slot).is_some()));
    assert!(
        unaffected
            .iter()
            .all(|info| view.group(info.group) == Some(info))
    );
    assert_eq!(
        view.group(founded).unwrap().desired_nodes,
        replaced[0].desired_nodes
    );
    for info in &replaced[1..] {
        assert_eq!(view.group(info.group), None);
        assert!(catalog.state.is_group_deleted(info.group));
    }
    for info in view.partitions().filter(|info| info.group != founded) {
        assert!(
            !info.desired_nodes.contains(&1)
                && info.founder == info.desired_nodes[0]
                && !info.founded
        );
    }
}

#[test]
fn placed_partition_is_held_by_old_and_new_hosts_until_the_move_is_complete() {
    let mut catalog = TestCatalog::settled();
    let group = catalog
        .view()
        .partitions()
        .find(|info| info.current_nodes == [1, 2, 3])
        .unwrap()
        .group;
    let nodes = catalog.info(group).desired_nodes;
    catalog.assign(group, &[4, 3, 2]).unwrap();
    let info = catalog.info(group);
    assert_eq!(
        (info.desired_nodes.as_slice(), info.current_nodes.as_slice()),
        ([4, 3, 2].as_slice(), [1, 2, 3, 4].as_slice())
    );
    assert!(!info.is_settled());
    unchanged(&mut catalog, |catalog| catalog.assign(group, &[4, 3, 2]));
    // During the move, the group has old and new members.
    catalog.report_members(group, &[1, 2, 3, 4], 1).unwrap();
    assert_eq!(catalog.info(group).current_nodes, [1, 2, 3, 4]);
    catalog.report_members(group, &[2, 3, 4], 1).unwrap();
    assert!(catalog.info(group).is_settled());
    unchanged(&mut catalog, |catalog| {
        catalog.report_members(group, &[2, 3, 4], 1)
    });
    // The partition moves back. A late report about the first placement releases no host.
    catalog.assign(group, &nodes).unwrap();
    catalog.report_members(group, &nodes, 0).unwrap();
    assert_eq!(catalog.info(group).current_nodes, [1, 2, 3, 4]);
    // Another order of the same hosts is not a move.
    catalog.report_members(group, &nodes, 2).unwrap();
    let turned: Vec<u64> = nodes.iter().rev().copied().collect();
    catalog.assign(group, &turned).unwrap();
    assert!(catalog.info(group).is_settled());
}

#[test]
fn unexpected_members_hold_the_partition() {
    let mut catalog = TestCatalog::settled();
    let group = catalog
        .view()
        .partitions()
        .find(|info| info.current_nodes == [1, 2, 3])
        .unwrap()
        .group;
    for placed in [0, 99] {
        catalog.report_members(group, &[1, 4], placed).unwrap();
        assert_eq!(catalog.info(group).current_nodes, [1, 2, 3, 4]);
    }
}

#[test]
fn impossible_placement_is_rejected() {
    let mut catalog = TestCatalog::settled();
    catalog.set_state(4, NodeState::Down, None).unwrap();
    catalog.set_state(4, NodeState::Removed, None).unwrap();
    for nodes in [&[][..], &[1, 1, 2], &[1, 2, 9], &[1, 2, 4]] {
        rejected(&mut catalog, Code::Conflict, |catalog| {
            catalog.assign(GroupId(17), nodes)
        });
    }
    let stale = PartitionAssignment {
        group: GroupId(17),
        nodes: vec![1, 3, 2],
        placed: 5,
    };
    rejected(&mut catalog, Code::Conflict, |catalog| {
        catalog.run(&CatalogCommand::AssignPartition(stale))
    });
    rejected(&mut catalog, Code::Invalid, |catalog| {
        catalog.report_members(GroupId(17), &[], 0)
    });
    rejected(&mut catalog, Code::NotFound, |catalog| {
        catalog.report_members(GroupId(999), &[1], 0)
    });
}

#[test]
fn group_is_deleted_if_its_number_was_assigned_and_no_grid_has_it() {
    let mut catalog = TestCatalog::settled();
    catalog
        .deploy(
            "A",
            "one",
            Some(OwnGrid {
                partitions: 2,
                replicas: 3,
            }),
        )
        .unwrap();
    let deleted = |catalog: &TestCatalog| {
        (0..40)
            .filter(|group| catalog.state.is_group_deleted(GroupId(*group)))
            .collect::<Vec<u64>>()
    };
    assert!(deleted(&catalog).is_empty());
    catalog
        .run(&CatalogCommand::Remove(RemoveRecord {
            class: "A".into(),
            purge: true,
            keeps_suspended: false,
            drained_at: None,
        }))
        .unwrap();
    assert_eq!(deleted(&catalog), [33, 34, 35]);
    assert!(catalog.state.is_partition_deleted(PartitionId(33)));
}
