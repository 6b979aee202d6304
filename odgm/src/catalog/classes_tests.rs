//! Deployment and removal of classes.

#![allow(clippy::unwrap_used)]

use std::collections::HashSet;

use oprc_types::catalog::{CATALOG_PARTITION, DEFAULT_GRID, Node, OwnGrid};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::limits::SLOTS;
use oprc_types::wire::PruneVersions;

use super::change_set::CatalogReply;
use super::classes::{REPLACED_KEPT_MS, VERSIONS_KEPT, VERSIONS_MAX};
use super::test_catalog::{TestCatalog, node};
use crate::catalog::records::{CatalogChange, CatalogCommand, DeployRecord, RemoveRecord};

fn remove(catalog: &mut TestCatalog, class: &str, purge: bool) -> Result<CatalogReply, Problem> {
    catalog.run(&CatalogCommand::Remove(RemoveRecord {
        class: class.into(),
        purge,
        keeps_suspended: false,
        drained_at: None,
    }))
}

#[allow(clippy::unnecessary_wraps, reason = "the type of the setting")]
fn own_grid(partitions: u32, replicas: u32) -> Option<OwnGrid> {
    Some(OwnGrid {
        partitions,
        replicas,
    })
}

#[test]
fn default_grid_owns_all_slots() {
    let catalog = TestCatalog::with_nodes(1);
    let view = catalog.view();
    let grid = view.grid(DEFAULT_GRID).unwrap();
    assert_eq!(grid.partitions.len(), 16);
    assert!((0..SLOTS).all(|slot| grid.owner(slot).is_some()));
    let partitions: HashSet<_> = grid
        .partitions
        .iter()
        .map(|partition| partition.id)
        .collect();
    assert_eq!(partitions.len(), 16);
    assert!(!partitions.contains(&CATALOG_PARTITION));
    assert!(
        grid.partitions
            .iter()
            .all(|partition| partition.desired_nodes == [1])
    );
}

#[test]
fn repeated_set_node_changes_nothing() {
    let mut catalog = TestCatalog::with_nodes(1);
    let before = catalog.state.clone();
    let again = catalog.run(&CatalogCommand::SetNode(node(1)));
    assert_eq!(
        again,
        Ok(CatalogReply {
            revision: 2,
            deployed: Vec::new()
        })
    );
    assert_eq!(catalog.state, before);
    catalog
        .run(&CatalogCommand::SetNode(Node {
            zone: "north".into(),
            ..node(1)
        }))
        .unwrap();
    assert_eq!(
        (
            catalog.view().nodes[0].zone.as_str(),
            catalog.view().grids.len()
        ),
        ("north", 1)
    );
}

#[test]
fn each_deployment_increments_the_version_unless_nothing_changes() {
    let mut catalog = TestCatalog::with_nodes(1);
    let first = catalog.deploy("A", "one", None).unwrap();
    assert_eq!(
        (first.class.id, first.class.version, first.unchanged),
        (ClassId(1), 1, false)
    );
    assert_eq!(
        (first.class.revision, first.revision),
        (catalog.index, catalog.index)
    );
    let same = catalog.deploy("A", "one", None).unwrap();
    assert_eq!(
        (same.class.clone(), same.unchanged, same.revision),
        (first.class, true, first.revision)
    );
    let second = catalog.deploy("A", "two", None).unwrap();
    assert_eq!((second.class.id, second.class.version), (ClassId(1), 2));
    assert!(second.class.revision > same.class.revision);
    assert_eq!(
        catalog.deploy("B", "one", None).unwrap().class.id,
        ClassId(2)
    );
    let versions = catalog.state.versions("A").unwrap();
    assert_eq!(
        versions
            .iter()
            .map(|class| class.version)
            .collect::<Vec<_>>(),
        [1, 2]
    );
    assert_eq!(
        catalog
            .view()
            .classes
            .iter()
            .map(|class| class.name.as_str())
            .collect::<Vec<_>>(),
        ["A", "B"]
    );
}

#[test]
fn redeployed_class_continues_with_its_number_and_version() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    remove(&mut catalog, "A", false).unwrap();
    assert_eq!(
        (catalog.view().class("A"), catalog.state.versions("A")),
        (None, None)
    );
    assert!(!catalog.state.is_purged(ClassId(1)));
    assert_eq!(
        remove(&mut catalog, "A", false).unwrap_err().kind(),
        Code::NotFound
    );
    // After a removal, the same component is a new deployment.
    let back = catalog.deploy("A", "one", None).unwrap();
    assert_eq!(
        (back.class.id, back.class.version, back.unchanged),
        (ClassId(1), 2, false)
    );
    assert_eq!(catalog.state.versions("A").unwrap().len(), 2);
}

#[test]
fn number_of_a_purged_class_is_not_reused() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    remove(&mut catalog, "A", true).unwrap();
    assert!(catalog.state.is_purged(ClassId(1)) && !catalog.state.is_purged(ClassId(2)));
    assert_eq!(
        catalog
            .state
            .purged(vec![ClassId(1), ClassId(2), ClassId(99)]),
        [ClassId(1)]
    );
    let anew = catalog.deploy("A", "one", None).unwrap();
    assert_eq!((anew.class.id, anew.class.version), (ClassId(2), 1));
    // A removed class can be purged.
    remove(&mut catalog, "A", false).unwrap();
    remove(&mut catalog, "A", true).unwrap();
    assert!(catalog.state.is_purged(ClassId(2)));
    assert_eq!(
        remove(&mut catalog, "A", true).unwrap_err().kind(),
        Code::NotFound
    );
}

#[test]
fn own_grid_is_not_purged_if_its_class_was_deployed_since_the_drain() {
    let purge = |catalog: &mut TestCatalog, class: &str, drained_at| {
        catalog.run_change(&CatalogChange {
            command: Some(CatalogCommand::Remove(RemoveRecord {
                class: class.into(),
                purge: true,
                keeps_suspended: false,
                drained_at: Some(drained_at),
            })),
            audit: None,
        })
    };
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", own_grid(1, 1)).unwrap();
    remove(&mut catalog, "A", false).unwrap();
    let drained_at = catalog.view().revision;
    catalog.deploy("A", "one", own_grid(1, 1)).unwrap();
    remove(&mut catalog, "A", false).unwrap();
    let refused = purge(&mut catalog, "A", drained_at).unwrap_err();
    assert_eq!(refused.kind(), Code::Conflict);
    let drained_at = catalog.view().revision;
    purge(&mut catalog, "A", drained_at).unwrap();
    // The shared grid has no such condition.
    catalog.deploy("B", "one", None).unwrap();
    purge(&mut catalog, "B", 0).unwrap();
}

#[test]
fn own_grid_is_created_with_the_class_and_deleted_by_its_purge() {
    let mut catalog = TestCatalog::with_nodes(1);
    let class = catalog.deploy("A", "one", own_grid(3, 1)).unwrap().class;
    assert_eq!(class.grid, "A");
    let partitions = |catalog: &TestCatalog| {
        catalog
            .view()
            .grid("A")
            .map(|grid| grid.partitions.iter().map(|p| p.id).collect::<Vec<_>>())
    };
    assert_eq!(
        partitions(&catalog),
        Some(vec![PartitionId(18), PartitionId(19), PartitionId(20)])
    );
    remove(&mut catalog, "A", false).unwrap();
    assert!(partitions(&catalog).is_some());
    remove(&mut catalog, "A", true).unwrap();
    assert_eq!(partitions(&catalog), None);
    catalog.deploy("A", "one", own_grid(1, 1)).unwrap();
    assert_eq!(partitions(&catalog), Some(vec![PartitionId(22)]));
}

#[test]
fn existing_class_cannot_change_its_grid() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    assert_eq!(
        catalog
            .deploy("A", "two", own_grid(2, 1))
            .unwrap_err()
            .kind(),
        Code::Conflict
    );
    remove(&mut catalog, "A", false).unwrap();
    assert_eq!(
        catalog
            .deploy("A", "two", own_grid(2, 1))
            .unwrap_err()
            .kind(),
        Code::Conflict
    );
    remove(&mut catalog, "A", true).unwrap();
    catalog.deploy("A", "two", own_grid(2, 1)).unwrap();
    assert_eq!(
        catalog
            .deploy("A", "two", own_grid(4, 1))
            .unwrap_err()
            .kind(),
        Code::Conflict
    );
    assert_eq!(
        catalog
            .deploy("default", "x", own_grid(2, 1))
            .unwrap_err()
            .kind(),
        Code::Conflict
    );
}

#[test]
fn impossible_grid_is_rejected_with_the_number_of_hosts() {
    for (nodes, shape, expected) in [
        (1, own_grid(2, 3), "needs 3 replicas, but there is 1 host"),
        (2, own_grid(2, 3), "needs 3 replicas, but there are 2 hosts"),
        (2, own_grid(2, 0), "0 replicas"),
        (1, own_grid(0, 1), "1 to 256 are allowed"),
        (1, own_grid(257, 1), "1 to 256 are allowed"),
    ] {
        let mut catalog = TestCatalog::with_nodes(nodes);
        let before = catalog.state.clone();
        let problem = catalog.deploy("A", "one", shape).unwrap_err();
        assert_eq!(problem.kind(), Code::Invalid);
        assert!(problem.detail.contains(expected), "{}", problem.detail);
        assert_eq!(catalog.state, before);
    }
}

#[test]
fn replicas_of_a_partition_are_on_different_hosts_and_all_hosts_have_some() {
    let mut catalog = TestCatalog::with_nodes(4);
    for class in ["A", "B", "C", "D"] {
        catalog.deploy(class, "one", own_grid(2, 3)).unwrap();
    }
    let view = catalog.view();
    let mut held = [0; 5];
    let own = view.grids.iter().filter(|grid| grid.name != "default");
    for partition in own.flat_map(|grid| &grid.partitions) {
        assert_eq!(
            partition.desired_nodes.iter().collect::<HashSet<_>>().len(),
            3
        );
        partition
            .desired_nodes
            .iter()
            .for_each(|node| held[*node as usize] += 1);
    }
    assert_eq!(held, [0, 6, 6, 6, 6]);
}

#[test]
fn component_is_old_once_no_class_has_it_in_its_last_two_versions() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("B", "two", None).unwrap();
    for code in ["one", "two", "three", "four"] {
        catalog.deploy("A", code, None).unwrap();
    }
    assert_eq!(Vec::from_iter(catalog.state.old_components()), ["one"]);
}

#[test]
fn oldest_versions_are_deleted() {
    let mut catalog = TestCatalog::with_nodes(1);
    for n in 0..=VERSIONS_MAX {
        catalog
            .deploy("A", if n % 2 == 0 { "one" } else { "two" }, None)
            .unwrap();
    }
    let versions = catalog.state.versions("A").unwrap();
    assert_eq!((versions.len(), versions[0].version), (VERSIONS_MAX, 2));
}

#[test]
fn versions_beyond_the_last_ten_stay_for_an_hour_or_until_they_are_pruned() {
    let mut catalog = TestCatalog::with_nodes(1);
    let deploy = |catalog: &mut TestCatalog, number: u8, deployed_at_ms| {
        let record = DeployRecord {
            class: "A".into(),
            digest: vec![number].into(),
            deployed_at_ms,
            ..DeployRecord::default()
        };
        catalog.run(&CatalogCommand::Deploy(record)).unwrap();
        catalog.state.components().len()
    };
    for number in 1..=30 {
        assert_eq!(
            deploy(&mut catalog, number, number.into()),
            usize::from(number)
        );
    }
    // The versions up to 14 were replaced an hour ago.
    assert_eq!(deploy(&mut catalog, 31, REPLACED_KEPT_MS + 15), 17);
    assert_eq!(
        deploy(&mut catalog, 32, 9 * REPLACED_KEPT_MS),
        VERSIONS_KEPT
    );

    for (keep, left) in [(20, 23..=32), (2, 31..=32), (0, 32..=32)] {
        let class = "A".to_owned();
        let prune = CatalogCommand::PruneVersions(PruneVersions {
            class,
            keep,
            at_ms: 0,
        });
        catalog.run(&prune).unwrap();
        let versions = catalog.state.versions("A").unwrap();
        assert!(versions.iter().map(|class| class.version).eq(left));
    }
}

#[test]
fn pruning_spares_a_version_with_other_calls_for_an_hour() {
    let mut catalog = TestCatalog::with_nodes(1);
    for wall_ms in [1_000, 2_000] {
        let mut record = DeployRecord {
            class: "A".into(),
            deployed_at_ms: 5,
            ..DeployRecord::default()
        };
        record.settings.limits.wall_ms = wall_ms;
        catalog.run(&CatalogCommand::Deploy(record)).unwrap();
    }
    for (at_ms, left) in [(REPLACED_KEPT_MS, 2), (REPLACED_KEPT_MS + 5, 1)] {
        let prune = PruneVersions {
            class: "A".into(),
            keep: 1,
            at_ms,
        };
        catalog.run(&CatalogCommand::PruneVersions(prune)).unwrap();
        assert_eq!(catalog.state.versions("A").unwrap().len(), left);
    }
}
