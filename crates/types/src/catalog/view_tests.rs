//! Lookups in the catalog: owners of slots, replicas and signatures.

use super::*;
use crate::catalog::{ClassSettings, Colocation, Method, Param};
use crate::id::PartitionId;
use crate::limits::SLOTS;

fn grid_of(partitions: u32) -> Grid {
    let bound = |n: u32| n * u32::from(SLOTS) / partitions;
    let partitions = (0..partitions)
        .map(|n| PartitionInfo {
            id: PartitionId(u64::from(n) + 1),
            slot_first: bound(n),
            slot_last: bound(n + 1) - 1,
            desired_nodes: vec![1],
            ..PartitionInfo::default()
        })
        .collect();
    Grid {
        name: "default".into(),
        replicas: 1,
        partitions,
        ..Grid::default()
    }
}

#[test]
fn each_slot_has_one_owner() {
    for partitions in [1, 3, 16, 256] {
        let grid = grid_of(partitions);
        for slot in 0..SLOTS {
            let owner = grid.owner(slot).unwrap();
            assert!((owner.slot_first..=owner.slot_last).contains(&u32::from(slot)));
        }
    }
}

#[test]
fn objects_with_a_common_prefix_are_colocated_if_their_classes_say_so() {
    let view = CatalogView {
        grids: vec![grid_of(256)],
        ..CatalogView::default()
    };
    let partition = |name: &str, colocate: Colocation, id: &str| {
        let settings = ClassSettings {
            colocate: colocate as i32,
            ..ClassSettings::default()
        };
        let class = Class {
            grid: "default".into(),
            settings,
            ..Class::default()
        };
        view.locate(&class, &name.parse().unwrap(), &id.parse().unwrap())
            .unwrap()
            .id
    };
    let shared = partition("Account", Colocation::Prefix, "eu:alice");
    assert_eq!(partition("Account", Colocation::Prefix, "eu:bob"), shared);
    assert_eq!(
        partition("Statement", Colocation::Prefix, "eu:2026"),
        shared
    );
    assert_ne!(partition("Account", Colocation::Prefix, "us:alice"), shared);
    assert_ne!(
        partition("Account", Colocation::None, "eu:alice"),
        partition("Account", Colocation::None, "eu:bob")
    );
    let alone = |colocate| partition("Account", colocate, "alice");
    assert_eq!(
        alone(Colocation::Prefix),
        alone(Colocation::None),
        "an id without a prefix"
    );
}

#[test]
fn slot_in_gap_has_no_owner() {
    let mut grid = grid_of(4);
    grid.partitions.remove(1);
    assert!(grid.owner(1024).is_none());
    assert!(grid.owner(1023).is_some() && grid.owner(2048).is_some());
}

#[test]
fn partition_is_settled_when_exactly_the_desired_hosts_have_replicas() {
    let at = |nodes: &[u64], held: &[u64], founded| {
        let info = PartitionInfo {
            desired_nodes: nodes.to_vec(),
            current_nodes: held.to_vec(),
            founded,
            ..Default::default()
        };
        info.is_settled()
    };
    assert!(at(&[3, 1, 2], &[1, 2, 3], true));
    assert!(!at(&[3, 1, 2], &[1, 2, 3], false));
    assert!(!at(&[3, 1, 2], &[1, 2, 3, 4], true));
    assert!(!at(&[3, 1, 4], &[1, 2, 3], true));
}

#[test]
fn only_a_later_start_or_the_same_one_is_current() {
    let start = |number, id| HostStart { number, id };
    let known = start(5, 50);
    assert!(!start(5, 50).is_outdated(&known), "a repeated report");
    assert!(!start(6, 1).is_outdated(&known));
    assert!(
        start(5, 51).is_outdated(&known),
        "another copy has counted the same start"
    );
    assert!(start(4, 50).is_outdated(&known));
}

#[test]
fn signature_is_wit() {
    let by = Param {
        name: "by".into(),
        ty: "u64".into(),
    };
    let mut method = Method {
        name: "increment".into(),
        params: vec![by],
        result: "u64".into(),
        ..Method::default()
    };
    assert_eq!(method.signature(), "increment: func(by: u64) -> u64");
    method.result.clear();
    method.params.clear();
    assert_eq!(method.signature(), "increment: func()");
}

#[test]
fn grid_admits_hosts_with_its_labels_unless_they_are_reserved_for_others() {
    for (selector, reserved_for, expected) in [
        ("", None, true),
        ("disk=ssd", None, true),
        ("disk=ssd,gpu=yes", None, false),
        ("", Some("tenant=a"), false),
        ("disk=ssd", Some("tenant=a"), false),
        ("tenant=b", Some("tenant=a"), false),
        ("disk=ssd,tenant=a", Some("tenant=a"), true),
    ] {
        let node = Node {
            labels: "disk=ssd,tenant=a".parse().unwrap(),
            reserved_for: reserved_for.map(str::to_owned),
            ..Node::default()
        };
        let grid = Grid {
            selector: selector.parse().unwrap(),
            ..Grid::default()
        };
        assert_eq!(grid.admits(&node), expected, "{selector} {reserved_for:?}");
    }
}
