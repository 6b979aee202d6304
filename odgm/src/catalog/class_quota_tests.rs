//! Each limit of the classes, at its value and one past it.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::catalog::{ClassSettings, ConfigEntry, ConfigValue};
use oprc_types::wire::ChangeConfig;

use super::*;
use crate::catalog::records::{ClassRecord, DeployRecord, RollbackRecord};
use crate::catalog::test_catalog::TestCatalog;

/// A deployment whose settings have about this size.
struct Deployment {
    settings_bytes: usize,
}

impl Deployment {
    fn small() -> Self {
        Self { settings_bytes: 10 }
    }

    fn run(
        &self,
        catalog: &mut TestCatalog,
        class: &str,
        digest: &'static str,
    ) -> Result<(), Problem> {
        let deploy = DeployRecord {
            class: class.into(),
            digest: Bytes::from_static(digest.as_bytes()),
            settings: ClassSettings {
                readonly: vec!["x".repeat(self.settings_bytes)],
                ..ClassSettings::default()
            },
            ..DeployRecord::default()
        };
        catalog.run(&CatalogCommand::Deploy(deploy)).map(drop)
    }
}

/// Adds a removed class without versions that uses `bytes`.
fn add_class(catalog: &mut TestCatalog, name: &str, bytes: u64) {
    let record = ClassRecord {
        name: name.into(),
        removed: true,
        ..ClassRecord::default()
    };
    catalog.state.class_bytes += bytes;
    catalog.state.classes.insert(
        name.into(),
        ClassEntry {
            record,
            bytes,
            ..ClassEntry::default()
        },
    );
}

fn versions(catalog: &TestCatalog, class: &str) -> Vec<u64> {
    catalog.state.classes[class]
        .versions
        .iter()
        .map(|class| class.version)
        .collect()
}

#[test]
fn number_of_classes_is_limited() {
    let caller = Deployment::small();
    let mut catalog = TestCatalog::without_store();
    (1..CLASSES_MAX).for_each(|n| add_class(&mut catalog, &format!("Shop{n}"), 0));
    caller.run(&mut catalog, "ShopA", "one").unwrap();
    let refused = caller.run(&mut catalog, "ShopB", "one").unwrap_err();
    assert_eq!(refused.kind(), Code::Conflict);
    assert!(
        refused.detail.contains(&format!("{CLASSES_MAX} classes")),
        "{refused}"
    );
    caller.run(&mut catalog, "ShopA", "two").unwrap();
}

#[test]
fn size_of_current_versions_is_limited() {
    let caller = Deployment::small();
    let with_used = |bytes| {
        let mut catalog = TestCatalog::without_store();
        add_class(&mut catalog, "Shop", bytes);
        catalog
    };
    let mut empty = with_used(0);
    caller.run(&mut empty, "ShopA", "one").unwrap();
    let bytes = empty.state.classes["ShopA"].bytes;

    let refused = caller
        .run(
            &mut with_used(CLASSES_BYTES_MAX - bytes + 1),
            "ShopA",
            "one",
        )
        .unwrap_err();
    assert!(
        refused
            .detail
            .ends_with(&format!("{CLASSES_BYTES_MAX} are allowed")),
        "{refused}"
    );
    let mut full = with_used(CLASSES_BYTES_MAX - bytes);
    caller.run(&mut full, "ShopA", "one").unwrap();
    // the new version replaces the old one, but must not be larger
    caller.run(&mut full, "ShopA", "two").unwrap();
    assert_eq!(versions(&full, "ShopA"), [2]);
    assert!(caller.run(&mut full, "ShopA", "three").is_err());

    // Beyond the limit, a class can still be replaced by a version that is not larger.
    add_class(&mut full, "ShopLarge", CLASSES_BYTES_MAX);
    assert!(caller.run(&mut full, "ShopB", "one").is_err());
    caller.run(&mut full, "ShopA", "one").unwrap();
    assert_eq!(versions(&full, "ShopA"), [3]);
}

#[test]
fn old_versions_are_deleted_for_new_ones() {
    let mut catalog = TestCatalog::without_store();
    let small = Deployment::small();
    let large = Deployment {
        settings_bytes: 1_000,
    };
    for digest in ["one", "two", "3rd"] {
        small.run(&mut catalog, "ShopA", digest).unwrap();
    }
    for digest in ["one", "two"] {
        large.run(&mut catalog, "ShopB", digest).unwrap();
    }
    let used: u64 = ["ShopA", "ShopB"]
        .map(|class| catalog.state.classes[class].bytes)
        .iter()
        .sum();
    add_class(&mut catalog, "Shop", CLASSES_BYTES_MAX - used);
    let all = |catalog: &TestCatalog| ["ShopA", "ShopB"].map(|class| versions(catalog, class));

    small.run(&mut catalog, "ShopC", "one").unwrap();
    assert_eq!(
        all(&catalog),
        [vec![2, 3], vec![1, 2]],
        "ShopA had the only third version"
    );
    small.run(&mut catalog, "ShopD", "one").unwrap();
    assert_eq!(
        all(&catalog),
        [vec![2, 3], vec![2]],
        "ShopB is the largest class"
    );
}

#[test]
fn configuration_uses_space_of_its_class() {
    let value = Some(ConfigValue::Text("x".repeat(100)));
    let entry = ConfigEntry {
        name: "a".into(),
        value,
        changed_at_ms: 0,
    };
    for missing_bytes in [0, 1] {
        let mut catalog = TestCatalog::without_store();
        Deployment::small()
            .run(&mut catalog, "ShopA", "one")
            .unwrap();
        let used = catalog.state.classes["ShopA"].bytes + entry.encoded_len() as u64;
        add_class(
            &mut catalog,
            "Shop",
            CLASSES_BYTES_MAX - used + missing_bytes,
        );
        let change = ChangeConfig {
            class: "ShopA".into(),
            set: vec![entry.clone()],
            ..ChangeConfig::default()
        };
        let change = CatalogChange::from(CatalogCommand::ChangeConfig(change));
        let result = catalog.run_change(&change);
        assert_eq!(result.is_ok(), missing_bytes == 0);
    }
}

#[test]
fn rollback_deletes_old_versions_too() {
    let mut catalog = TestCatalog::without_store();
    for digest in ["one", "two"] {
        Deployment::small()
            .run(&mut catalog, "ShopA", digest)
            .unwrap();
    }
    let used = catalog.state.classes["ShopA"].bytes;
    add_class(&mut catalog, "Shop", CLASSES_BYTES_MAX - used);
    let rollback = RollbackRecord {
        class: "ShopA".into(),
        ..RollbackRecord::default()
    };
    let change = CatalogChange::from(CatalogCommand::Rollback(rollback));
    catalog.run_change(&change).unwrap();
    assert_eq!(versions(&catalog, "ShopA"), [2, 3]);
}

#[test]
fn check_and_readers_share_the_stored_versions() {
    let mut catalog = TestCatalog::without_store();
    for digest in ["one", "two"] {
        Deployment::small()
            .run(&mut catalog, "ShopA", digest)
            .unwrap();
    }
    let stored = &catalog.state.classes["ShopA"];
    let checked = entry_after(Some(stored), &[]).versions;
    for shared in [checked, catalog.state.stored_versions("ShopA")] {
        assert!(Arc::ptr_eq(&shared[0], &stored.versions[0]));
        assert!(Arc::ptr_eq(&shared[1], &stored.versions[1]));
    }
    let view = catalog.view();
    let current = view.classes.get("ShopA").unwrap();
    assert!(Arc::ptr_eq(current, &stored.versions[1]));
}
