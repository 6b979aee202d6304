//! Rollbacks, and deployments that break callers.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{Class, Founding, Method, Node};
use oprc_types::error::{Code, Problem};
use oprc_types::version::Feature;
use oprc_types::wire::Deployed;

use super::classes::VERSIONS_MAX;
use super::rollback::targets;
use super::test_catalog::{TestCatalog, node};
use crate::catalog::records::{CatalogCommand, DeployRecord, RemoveRecord, RollbackRecord};

fn rollback(catalog: &mut TestCatalog, to: u64) -> Result<Deployed, Problem> {
    let record = RollbackRecord {
        class: "A".into(),
        to,
        at_ms: 77,
    };
    catalog.run_deployment(&CatalogCommand::Rollback(record))
}

/// A deployment of class A with one method for each name.
fn with_methods(names: &[&str], keep_methods: bool) -> CatalogCommand {
    let methods = names
        .iter()
        .map(|name| Method {
            name: (*name).into(),
            ..Method::default()
        })
        .collect();
    CatalogCommand::Deploy(DeployRecord {
        class: "A".into(),
        methods,
        keep_methods,
        ..DeployRecord::default()
    })
}

fn digests(catalog: &TestCatalog) -> Vec<String> {
    let text = |class: &Class| String::from_utf8(class.digest.to_vec()).unwrap();
    catalog
        .state
        .versions("A")
        .unwrap()
        .iter()
        .map(text)
        .collect()
}

#[test]
fn rollback_deploys_an_earlier_version_as_a_new_one() {
    let mut catalog = TestCatalog::with_nodes(1);
    for digest in ["one", "two", "three"] {
        catalog.deploy("A", digest, None).unwrap();
    }
    let before = catalog.view().class("A").unwrap().clone();
    let back = rollback(&mut catalog, 0).unwrap();
    assert_eq!(
        (&back.class.digest[..], back.class.version),
        (&b"two"[..], 4),
        "the previous one"
    );
    assert!(back.class.revision > before.revision && back.class.id == before.id && !back.unchanged);
    assert_eq!(back.class.deployed_at_ms, 77);
    assert_eq!(catalog.view().class("A"), Some(&back.class));
    let back = rollback(&mut catalog, 1).unwrap();
    assert_eq!(
        (&back.class.digest[..], back.class.version),
        (&b"one"[..], 5)
    );
    assert_eq!(digests(&catalog), ["one", "two", "three", "two", "one"]);
    // The target is the current content, so nothing changes.
    let same = rollback(&mut catalog, 1).unwrap();
    assert!(same.unchanged && same.class.version == 5 && same.revision == catalog.view().revision);
}

#[test]
fn rollback_after_a_rollback_needs_a_version_until_the_next_deployment() {
    let founding = TestCatalog::with_nodes(1).state.founding.unwrap();
    let founding = Founding {
        cluster_version: Feature::LastRollback.since().0,
        ..founding
    };
    let mut catalog = TestCatalog::founded(founding, 0);
    let host = Node {
        cluster_version: founding.cluster_version,
        ..node(1)
    };
    catalog.run(&CatalogCommand::SetNode(host)).unwrap();
    let target = |catalog: &TestCatalog, to| {
        let targets = targets(&catalog.state, &["A".to_owned()], to);
        targets.map(|it| it[0].version).map_err(|it| it.kind())
    };

    for digest in ["old", "good", "broken"] {
        catalog.deploy("A", digest, None).unwrap();
    }
    assert_eq!(target(&catalog, 0), Ok(2));
    rollback(&mut catalog, 2).unwrap();
    assert_eq!(target(&catalog, 0), Err(Code::Conflict));
    assert_eq!(target(&catalog, 1), Ok(1));
    catalog.deploy("A", "fixed", None).unwrap();
    assert_eq!(target(&catalog, 0), Ok(4));
}

#[test]
fn rollback_without_a_target_is_rejected() {
    let mut catalog = TestCatalog::with_nodes(1);
    assert_eq!(
        rollback(&mut catalog, 0).unwrap_err().kind(),
        Code::NotFound
    );
    catalog.deploy("A", "one", None).unwrap();
    let before = catalog.state.clone();
    assert_eq!(
        rollback(&mut catalog, 0).unwrap_err().kind(),
        Code::Conflict
    );
    let absent = rollback(&mut catalog, 2).unwrap_err();
    assert_eq!(absent.kind(), Code::NotFound);
    assert!(
        absent.detail.contains("versions 1 to 1"),
        "{}",
        absent.detail
    );
    assert_eq!(catalog.state, before);
    catalog
        .run(&CatalogCommand::Remove(RemoveRecord {
            class: "A".into(),
            purge: false,
            keeps_suspended: false,
            drained_at: None,
        }))
        .unwrap();
    assert_eq!(
        rollback(&mut catalog, 1).unwrap_err().kind(),
        Code::NotFound,
        "the class is removed"
    );
}

#[test]
fn oldest_stored_version_can_be_restored() {
    let mut catalog = TestCatalog::with_nodes(1);
    for n in 0..=VERSIONS_MAX {
        catalog
            .deploy(
                "A",
                if n == 1 {
                    "oldest"
                } else if n % 2 == 0 {
                    "even"
                } else {
                    "odd"
                },
                None,
            )
            .unwrap();
    }
    let oldest = catalog.state.versions("A").unwrap()[0].clone();
    assert_eq!((oldest.version, &oldest.digest[..]), (2, &b"oldest"[..]));
    assert_eq!(
        rollback(&mut catalog, 1).unwrap_err().kind(),
        Code::NotFound,
        "it was deleted"
    );
    let back = rollback(&mut catalog, 2).unwrap();
    assert_eq!(&back.class.digest[..], b"oldest");
    assert!(
        catalog.state.refers_to(b"oldest"),
        "version 2 was deleted, but the current one has the same component"
    );
    assert_eq!(catalog.state.versions("A").unwrap().len(), VERSIONS_MAX);
}

#[test]
fn only_force_and_rollbacks_can_break_callers() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.run(&with_methods(&["a"], true)).unwrap();
    catalog.run(&with_methods(&["a", "b"], true)).unwrap();
    let before = catalog.state.clone();
    let rejected = catalog.run(&with_methods(&["b", "c"], true)).unwrap_err();
    assert_eq!(rejected.kind(), Code::Conflict);
    assert_eq!(catalog.state, before);
    catalog.run(&with_methods(&["b", "c"], false)).unwrap();
    // A repeated deployment changes nothing, so it breaks no callers.
    assert!(
        catalog
            .run_deployment(&with_methods(&["b", "c"], true))
            .unwrap()
            .unchanged
    );
    let back = rollback(&mut catalog, 1).unwrap();
    assert_eq!(back.class.methods.len(), 1);
    // A removed class has no callers.
    catalog
        .run(&CatalogCommand::Remove(RemoveRecord {
            class: "A".into(),
            purge: false,
            keeps_suspended: false,
            drained_at: None,
        }))
        .unwrap();
    catalog.run(&with_methods(&["z"], true)).unwrap();
}
