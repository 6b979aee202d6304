//! Tests of changes of several classes, and of the indexes around them.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{Index, OwnGrid, StateShape};
use oprc_types::id::ClassId;
use oprc_types::wire::AuditedOperation;

use super::apply_command::apply_command;
use super::audit::records_of;
use super::rollback::targets;
use super::standby_indexes::PREPARED_MS;
use super::test_catalog::TestCatalog;
use crate::catalog::records::{
    CatalogChange, CatalogCommand, DeployRecord, PrepareIndexes, TogetherRecord,
};

fn class(name: &str, digest: &'static str) -> DeployRecord {
    DeployRecord {
        class: name.into(),
        digest: digest.into(),
        ..DeployRecord::default()
    }
}

/// A class whose objects have one field.
fn storing(name: &str, field: &'static str) -> DeployRecord {
    let schema = format!(r#"{{"properties": {{"{field}": {{"type": "number"}}}}}}"#);
    DeployRecord {
        state: Some(StateShape::new(1, schema).unwrap()),
        ..class(name, field)
    }
}

fn together(classes: impl IntoIterator<Item = DeployRecord>) -> CatalogCommand {
    let operation = AuditedOperation::default();
    let part = |class| CatalogChange::requested(CatalogCommand::Deploy(class), &operation);
    let parts = classes.into_iter().map(part).collect();
    CatalogCommand::Together(TogetherRecord { parts })
}

#[test]
fn new_classes_share_a_revision_but_no_numbers() {
    let mut catalog = TestCatalog::with_nodes(1);
    let classes = ["A", "B"].map(|name| {
        let mut class = class(name, "one");
        class.settings.own_grid = Some(OwnGrid {
            partitions: 1,
            replicas: 1,
        });
        class
    });
    let deployed = catalog.run(&together(classes)).unwrap().deployed;
    assert_eq!(deployed[0].class.revision, deployed[1].class.revision);
    assert_ne!(deployed[0].class.id, deployed[1].class.id);
    let partition = |grid: &str| catalog.state.grids[grid].partitions[0].id;
    assert_ne!(partition("A"), partition("B"));
}

#[test]
fn each_lost_field_needs_the_consent_of_its_class() {
    let mut catalog = TestCatalog::with_nodes(1);
    let names = ["A", "B", "C"];
    catalog
        .run(&together(names.map(|name| storing(name, "old"))))
        .unwrap();

    let mut renamed = names.map(|name| storing(name, "new"));
    renamed[0].lose_state = vec!["old".into()];
    renamed[1].lose_state = vec!["other".into()];
    let hint = catalog.run(&together(renamed.clone())).unwrap_err().hint;
    let hinted = names.map(|name| hint.contains(&format!("--lose-state {name}.old")));
    assert_eq!(hinted, [false, true, true], "{hint}");

    for class in &mut renamed {
        class.lose_state = vec!["old".into()];
    }
    let deployed = catalog.run(&together(renamed)).unwrap().deployed;
    assert!(
        deployed
            .iter()
            .all(|it| it.lost_state == ["old"] && it.class.version == 2)
    );
}

#[test]
fn audit_log_and_rollback_concern_the_classes_that_have_changed() {
    let mut catalog = TestCatalog::with_nodes(1);
    for digest in ["one", "two"] {
        catalog
            .run(&together([class("Same", digest), class("Changed", digest)]))
            .unwrap();
    }
    let command = together([
        class("Same", "two"),
        class("Changed", "three"),
        class("New", "one"),
    ]);
    let accepted = apply_command(&catalog.state, &command, 0, catalog.index + 1).unwrap();
    let records = records_of(&command.clone().into(), &accepted);
    let versions: Vec<_> = records.iter().map(|record| record.version).collect();
    assert_eq!(versions, [3, 1]);

    catalog.run(&command).unwrap();
    let names = ["Same", "Changed", "New", "Undeployed"].map(str::to_owned);
    let restored = targets(&catalog.state, &names, 0).unwrap();
    let restored: Vec<_> = restored
        .iter()
        .map(|it| (it.name.as_str(), it.version))
        .collect();
    assert_eq!(restored, [("Changed", 2)]);
}

#[test]
fn indexes_of_both_versions_exist_around_a_switch() {
    let index = |name: &str| Index {
        name: name.into(),
        ..Index::default()
    };
    let indexed = |name: &'static str| {
        let mut class = class("A", name);
        class.settings.indexes = vec![index(name)];
        together([class])
    };
    let names_at = |catalog: &TestCatalog, at_ms| -> Vec<String> {
        let active = catalog.state.current("A").unwrap().indexes_at(at_ms);
        active.into_iter().map(|index| index.name).collect()
    };
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.run(&indexed("old")).unwrap();

    let prepare = PrepareIndexes {
        class: ClassId(1),
        indexes: vec![index("new")],
        at_ms: 0,
    };
    catalog
        .run(&CatalogCommand::PrepareIndexes(prepare))
        .unwrap();
    assert_eq!(names_at(&catalog, 1), ["old", "new"]);
    assert_eq!(
        names_at(&catalog, PREPARED_MS),
        ["old"],
        "if no switch follows"
    );

    catalog.run(&indexed("new")).unwrap();
    assert_eq!(names_at(&catalog, 1), ["new", "old"]);
    assert_eq!(names_at(&catalog, PREPARED_MS), ["new"]);
}
