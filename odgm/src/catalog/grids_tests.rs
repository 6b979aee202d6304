//! Named grids: their commands, their classes, and their hosts.

#![allow(clippy::unwrap_used)]

use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::{Founding, Node, NodeState, OwnGrid};
use oprc_types::error::Problem;
use oprc_types::wire::{GridChange, RemoveGrid, UpdateGrid};

use super::change_set::CatalogReply;
use super::test_catalog::{TestCatalog, node, reserved_node, tenant_grid};
use crate::catalog::records::{
    CatalogCommand, DeployRecord, KeepHost, MembersReport, NodeStateChange, PartitionAssignment,
    RemoveRecord,
};

type Reply = Result<CatalogReply, Problem>;

/// Only reserved hosts: the grid `a` is on 1 to 3, and `b` on 4 to 6.
fn two_tenants() -> TestCatalog {
    let founding = Founding {
        cluster: 7,
        expect: 6,
        replicas: 3,
        groups: 1,
        partitions: 16,
        cluster_version: 0,
        timeless_keys_since_ms: 0,
        is_recovered: false,
        first_issuer: None,
        backups: None,
    };
    let mut catalog = TestCatalog::founded(founding, 0);
    for (tenant, hosts) in [("a", 1..=3), ("b", 4..=6)] {
        for id in hosts {
            join(&mut catalog, reserved_node(id, tenant)).unwrap();
        }
        catalog.change_grid(tenant, tenant_grid(tenant, 3)).unwrap();
    }
    for (group, info) in catalog.view().groups() {
        let report = MembersReport {
            group,
            members: info.desired_nodes.clone(),
            placed: 0,
        };
        catalog.run(&CatalogCommand::ReportMembers(report)).unwrap();
    }
    catalog
}

fn join(catalog: &mut TestCatalog, node: Node) -> Reply {
    catalog.run(&CatalogCommand::SetNode(node))
}

fn set_state(catalog: &mut TestCatalog, node: u64, state: NodeState) -> Reply {
    catalog.run(&CatalogCommand::SetNodeState(NodeStateChange {
        node,
        state: state as i32,
        from: None,
    }))
}

fn deploy(catalog: &mut TestCatalog, class: &str, grid: Option<&str>) -> Reply {
    let mut record = DeployRecord {
        class: class.into(),
        ..DeployRecord::default()
    };
    record.settings.grid = grid.map(str::to_owned);
    catalog.run(&CatalogCommand::Deploy(record))
}

fn allow(catalog: &mut TestCatalog, grid: &str, pattern: &str) -> Reply {
    let update = UpdateGrid {
        classes: Some(ClassPatterns::new(ClassPattern::parse(pattern))),
        ..UpdateGrid::default()
    };
    catalog.change_grid(grid, GridChange::Update(update))
}

fn hosts(catalog: &TestCatalog, grid: &str) -> Vec<u64> {
    catalog.state.grids[grid].partitions[0]
        .current_nodes
        .clone()
}

#[track_caller]
fn assert_refused(reply: Reply, reason: &str) {
    let problem = reply.unwrap_err();
    assert!(problem.detail.contains(reason), "{problem}");
}

#[test]
fn default_grid_waits_for_an_unreserved_host() {
    let mut catalog = two_tenants();
    assert_eq!(hosts(&catalog, "a"), [1, 2, 3]);
    assert_eq!(hosts(&catalog, "b"), [4, 5, 6]);
    assert_refused(deploy(&mut catalog, "Kv", None), "no grid default");

    join(&mut catalog, node(7)).unwrap();
    assert_eq!(hosts(&catalog, "default"), [7]);
    deploy(&mut catalog, "Kv", None).unwrap();
    deploy(&mut catalog, "Kv", Some("default")).unwrap();
}

#[test]
fn impossible_or_repeated_change_has_no_effect() {
    let mut catalog = two_tenants();
    let before = catalog.state.clone();
    let update = GridChange::Update(UpdateGrid {
        selector: Some("tenant=c".parse().unwrap()),
        ..UpdateGrid::default()
    });
    for (name, change, reason) in [
        (
            "c",
            tenant_grid("a", 5),
            "3 hosts for the selector tenant=a",
        ),
        ("c", tenant_grid("a", 2), "cannot have 2 replicas"),
        ("c", tenant_grid("a", 9), "cannot have 9 replicas"),
        ("c/1", tenant_grid("a", 3), "grid name"),
        ("a", tenant_grid("a", 1), "other settings"),
        ("a", update.clone(), "0 hosts for the selector tenant=c"),
        ("c", update, "no grid c"),
    ] {
        assert_refused(catalog.change_grid(name, change), reason);
    }
    catalog.change_grid("a", tenant_grid("a", 3)).unwrap();
    assert_eq!(catalog.state, before);
}

#[test]
fn class_must_name_a_grid_that_lists_it_and_stays_there() {
    let mut catalog = two_tenants();
    join(&mut catalog, node(7)).unwrap();
    assert_refused(deploy(&mut catalog, "aCart", None), "grid a is meant for");
    assert_refused(deploy(&mut catalog, "aCart", Some("b")), "may not be");
    assert_refused(deploy(&mut catalog, "aCart", Some("c")), "no grid c");
    deploy(&mut catalog, "aShared", Some("default")).unwrap();

    for class in ["aCart", "aOrder"] {
        let reply = deploy(&mut catalog, class, Some("a")).unwrap();
        assert_eq!(reply.deployed[0].class.grid, "a");
    }
    assert_refused(deploy(&mut catalog, "aCart", None), "cannot move");
    assert_refused(allow(&mut catalog, "a", "aCart"), "of class aOrder");

    allow(&mut catalog, "a", "*").unwrap();
    deploy(&mut catalog, "Kv", None).unwrap();
}

#[test]
fn own_grid_avoids_reserved_hosts_and_takes_no_other_class() {
    let mut catalog = two_tenants();
    join(&mut catalog, node(7)).unwrap();
    let shape = OwnGrid {
        partitions: 1,
        replicas: 1,
    };
    catalog.deploy("Own", "one", Some(shape)).unwrap();

    assert_eq!(hosts(&catalog, "Own"), [7]);
    assert_refused(deploy(&mut catalog, "Kv", Some("Own")), "may not be");
    assert_refused(allow(&mut catalog, "Own", "*"), "belongs to class Own");
}

#[test]
fn tenant_keeps_its_hosts_to_itself() {
    let mut catalog = two_tenants();
    let assign = CatalogCommand::AssignPartition(PartitionAssignment {
        group: catalog.state.grids["a"].partitions[0].group,
        nodes: vec![1, 2, 4],
        placed: 0,
    });
    assert_refused(catalog.run(&assign), "does not select");
    for restarted in [node(1), reserved_node(1, "b")] {
        assert_refused(join(&mut catalog, restarted), "--reserved-for tenant=a");
    }
    assert_refused(set_state(&mut catalog, 1, NodeState::Draining), "needs 3");

    // A host without replicas can change its tenant.
    join(&mut catalog, reserved_node(7, "b")).unwrap();
    join(&mut catalog, reserved_node(7, "a")).unwrap();
    set_state(&mut catalog, 1, NodeState::Draining).unwrap();
}

#[test]
fn lost_tenant_is_removed_by_its_classes_its_grid_and_its_hosts() {
    let mut catalog = two_tenants();
    deploy(&mut catalog, "aCart", Some("a")).unwrap();
    let other = catalog.state.grids["b"].clone();
    for id in 1..=3 {
        set_state(&mut catalog, id, NodeState::Down).unwrap();
    }

    let remove = || GridChange::Remove(RemoveGrid { force: true });
    for purge in [false, true] {
        assert_refused(catalog.change_grid("a", remove()), "objects of aCart");
        let record = RemoveRecord {
            class: "aCart".into(),
            purge,
            ..RemoveRecord::default()
        };
        catalog.run(&CatalogCommand::Remove(record)).unwrap();
    }
    catalog.change_grid("a", remove()).unwrap();
    for id in 1..=3 {
        set_state(&mut catalog, id, NodeState::Removed).unwrap();
    }
    assert_eq!(catalog.view().grids, [other]);
}

#[test]
fn recovery_gives_no_partition_to_the_host_of_another_tenant() {
    let mut catalog = two_tenants();
    let keep = KeepHost {
        node: 4,
        cluster: 8,
        ..KeepHost::default()
    };
    catalog.run(&CatalogCommand::KeepHost(keep)).unwrap();
    join(&mut catalog, reserved_node(7, "b")).unwrap();
    assert_eq!(hosts(&catalog, "b"), [4]);
    assert!(hosts(&catalog, "a").is_empty());

    join(&mut catalog, reserved_node(8, "a")).unwrap();
    assert_eq!(hosts(&catalog, "a"), [8]);
}
