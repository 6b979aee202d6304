//! Continues the cluster with one host, after the others were lost. A backup is restored in the
//! same way, on a new host.

use oprc_types::catalog::{Founding, Node, NodeState, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::version::{ClusterVersion, Feature};

use super::change_set::{ChangeSet, CommandResult};
use super::class_config::with_revision;
use super::state::{CatalogState, ClassEntry};
use crate::catalog::records::{CatalogItem, KeepHost};

/// Removes all other hosts. Each partition stays in the group in which the remaining host has it,
/// which ends or cancels a split. Partitions without data on this host are replaced by new ones.
/// If their grid does not admit the host, these wait for one that it admits.
pub(super) fn keep_host(state: &CatalogState, keep: &KeepHost, index: u64) -> CommandResult {
    let absent = || {
        Problem::new(
            Code::NotFound,
            format!("there is no host {}", NodeId(keep.node)),
        )
    };
    let node = keep
        .restored
        .as_ref()
        .or_else(|| state.nodes.get(&keep.node))
        .ok_or_else(absent)?;
    let founding = state.founding.ok_or_else(absent)?;
    let mut changes = ChangeSet::new(state, index);
    changes.counters.next_class += keep.skipped_numbers;
    changes.counters.next_number += keep.skipped_numbers;
    // The new id keeps the other hosts away if they return: they have the same groups, and could
    // overrule this host.
    changes.put(CatalogItem::Founding(Founding {
        cluster: keep.cluster,
        is_recovered: ClusterVersion(founding.cluster_version).has(Feature::RecoveredEtags),
        ..founding
    }));
    for other in state.nodes.values().chain(&keep.restored) {
        let state = if other.id == node.id {
            NodeState::Live
        } else {
            NodeState::Removed
        };
        changes.put(CatalogItem::Node(Node {
            state: state as i32,
            ..other.clone()
        }));
    }
    // A partition may have seen a later revision of a class, which the catalog has lost. It rejects
    // commits of earlier ones.
    for class in state.classes.values().filter_map(ClassEntry::current) {
        changes.put(CatalogItem::Version(with_revision(class, index)));
    }
    let kept = keep.groups_by_partition();
    for grid in state.grids.values() {
        let mut grid = grid.clone();
        // One version for all, because partitions of several groups may share one now.
        let versions = grid.partitions.iter().map(|info| info.placement_version);
        let placement_version = versions.max().unwrap_or(0) + 1;
        let is_lost = |info: &PartitionInfo| !kept.contains_key(&info.id);
        changes.replace_groups(&mut grid, &[node], is_lost);
        for info in &mut grid.partitions {
            if let Some(&group) = kept.get(&info.id) {
                *info = PartitionInfo {
                    group,
                    next_group: None,
                    founded: true,
                    current_nodes: vec![node.id],
                    desired_nodes: vec![node.id],
                    placement_version,
                    ..*info
                };
            } else {
                // By the old number, other partitions would take new messages for repeated ones.
                info.id = changes.next_partition();
            }
        }
        changes.put(CatalogItem::Grid(grid));
    }
    changes.changed()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::PartitionId;
    use oprc_types::limits::SLOTS;

    use super::*;
    use crate::catalog::records::{CatalogCommand, KeptPartition, MembersReport};
    use crate::catalog::test_catalog::TestCatalog;

    fn kept_partition(info: &PartitionInfo) -> KeptPartition {
        KeptPartition {
            id: info.id,
            group: info.group,
        }
    }

    /// Four hosts and partitions on three of them each. Only the first group is not founded yet.
    fn cluster(groups: u32) -> TestCatalog {
        let mut catalog = TestCatalog::founded(
            Founding {
                cluster: 7,
                expect: 4,
                replicas: 3,
                groups,
                partitions: 16,
                cluster_version: 0,
                timeless_keys_since_ms: 0,
                is_recovered: false,
                first_issuer: None,
                backups: None,
            },
            0,
        );
        for id in 1..=4 {
            let host = Node {
                id,
                ..Node::default()
            };
            catalog.run(&CatalogCommand::SetNode(host)).unwrap();
        }
        for (group, info) in catalog.view().groups().into_iter().skip(1) {
            let report = MembersReport {
                group,
                members: info.desired_nodes.clone(),
                placed: 0,
            };
            catalog.run(&CatalogCommand::ReportMembers(report)).unwrap();
        }
        catalog
    }

    #[test]
    fn one_host_continues_with_all_that_it_has() {
        for groups in [4, 16] {
            let mut catalog = cluster(groups);
            let before = catalog.view();
            let held = before
                .partitions()
                .filter(|info| info.founded && info.may_have_replica(NodeId(2)));
            let keep = KeepHost {
                node: 2,
                cluster: 8,
                partitions: held.map(kept_partition).collect(),
                skipped_numbers: 500,
                ..KeepHost::default()
            };
            catalog
                .run(&CatalogCommand::KeepHost(keep.clone()))
                .unwrap();

            let after = catalog.view();
            assert_eq!(after.founding.unwrap().cluster, 8);
            let live = after
                .nodes
                .iter()
                .filter(|node| node.state() == NodeState::Live);
            assert_eq!(live.map(|node| node.id).collect::<Vec<_>>(), [2]);
            let slots = after
                .partitions()
                .map(|info| info.slot_last - info.slot_first + 1)
                .sum::<u32>();
            assert_eq!(slots, u32::from(SLOTS));
            let mut kept = 0;
            let mut replaced = 0;
            for (old, new) in before.partitions().zip(after.partitions()) {
                assert_eq!(
                    (&new.current_nodes, &new.desired_nodes),
                    (&vec![2], &vec![2])
                );
                assert_eq!(
                    (old.slot_first, old.slot_last),
                    (new.slot_first, new.slot_last)
                );
                if keep.groups_by_partition().contains_key(&old.id) {
                    assert!(
                        new.founded && (new.id, new.group) == (old.id, old.group),
                        "{new:?}"
                    );
                    kept += 1;
                } else {
                    assert!(!new.founded && new.founder == 2 && before.partition(new.id).is_none());
                    assert!(
                        new.id > PartitionId(500),
                        "the lost hosts may have used the next numbers"
                    );
                    assert!(!before.groups().contains_key(&new.group));
                    replaced += 1;
                }
            }
            assert!(kept > 0 && replaced > 0, "{kept} {replaced}");
        }
    }

    #[test]
    fn new_host_continues_with_a_backup() {
        let mut catalog = cluster(16);
        let before = catalog.view();
        let restored = Some(Node {
            id: 9,
            ..Node::default()
        });
        let founded = before.partitions().filter(|info| info.founded);
        let keep = KeepHost {
            node: 9,
            cluster: 8,
            partitions: founded.map(kept_partition).collect(),
            restored,
            ..KeepHost::default()
        };
        catalog.run(&CatalogCommand::KeepHost(keep)).unwrap();

        let after = catalog.view();
        let live = after
            .nodes
            .iter()
            .filter(|node| node.state() == NodeState::Live);
        assert_eq!(live.map(|node| node.id).collect::<Vec<_>>(), [9]);
        for (old, new) in before.partitions().zip(after.partitions()) {
            assert_eq!(
                (&new.current_nodes, new.id == old.id),
                (&vec![9], old.founded)
            );
        }
    }

    #[test]
    fn classes_get_later_revisions_than_those_that_were_lost() {
        let mut catalog = cluster(16);
        catalog.deploy("A", "1", None).unwrap();
        catalog.index = 1 << 32; // a recovery skips the positions of lost entries
        let keep = KeepHost {
            node: 2,
            cluster: 8,
            ..KeepHost::default()
        };
        catalog.run(&CatalogCommand::KeepHost(keep)).unwrap();
        assert_eq!(catalog.view().class("A").unwrap().revision, catalog.index);
    }

    #[test]
    fn unknown_host_cannot_be_kept() {
        let mut catalog = cluster(16);
        let before = catalog.state.clone();
        let keep = KeepHost {
            node: 5,
            cluster: 8,
            ..KeepHost::default()
        };
        assert_eq!(
            catalog
                .run(&CatalogCommand::KeepHost(keep))
                .unwrap_err()
                .kind(),
            Code::NotFound
        );
        assert_eq!(catalog.state, before);
    }
}
