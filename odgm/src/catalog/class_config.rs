//! The command that changes the configuration of a class. The configuration belongs to the class,
//! not to its versions: a deployment or rollback keeps it.

use oprc_types::catalog::{Class, ConfigEntry, check_total};
use oprc_types::error::{Code, Problem};
use oprc_types::version::Feature;
use oprc_types::wire::ChangeConfig;

use super::change_set::{ChangeSet, CommandResult, unchanged};
use super::state::CatalogState;
use crate::catalog::records::{CatalogItem, ClassRecord};

/// Sets and removes values or secrets. The class gets a new revision: a host that runs a later call
/// knows it, and so the new configuration.
pub(crate) fn change(state: &CatalogState, change: &ChangeConfig, index: u64) -> CommandResult {
    let before = &state.deployed(&change.class)?.0.record;
    let mut record = before.clone();
    for name in &change.removed {
        remove(&mut record.config, name, change)?;
    }
    for new in &change.set {
        set(&mut record.config, new, change)?;
    }
    check_total(&record.config)?;
    if record.config != before.config && state.cluster_version().has(Feature::IndexRules) {
        record.untried_config_revision = index;
    }
    put_record(state, record, index)
}

/// Stores the record of a deployed class if it has changed, and gives the class a new revision.
pub(super) fn put_record(state: &CatalogState, record: ClassRecord, index: u64) -> CommandResult {
    let (entry, current) = state.deployed(&record.name)?;
    if record == entry.record {
        return unchanged(state);
    }
    let mut changes = ChangeSet::new(state, index);
    changes.put(CatalogItem::Class(record));
    changes.put(CatalogItem::Version(with_revision(current, index)));
    changes.changed()
}

fn remove(config: &mut Vec<ConfigEntry>, name: &str, change: &ChangeConfig) -> Result<(), Problem> {
    match find(config, name) {
        Ok(at) if config[at].is_secret() == change.secret => drop(config.remove(at)),
        _ => {
            let (kind, command) = if change.secret {
                ("secret", "secret")
            } else {
                ("value", "config")
            };
            let detail = format!("no {kind} {name} is set for class {}", change.class);
            let hint = format!("`oprc class {command} ls {}` lists them", change.class);
            return Err(Problem::new(Code::NotFound, detail).hint(hint));
        }
    }
    Ok(())
}

fn set(
    config: &mut Vec<ConfigEntry>,
    new: &ConfigEntry,
    change: &ChangeConfig,
) -> Result<(), Problem> {
    match find(config, &new.name) {
        Ok(at) if config[at].is_secret() != change.secret => {
            let kind = if change.secret {
                "a value that is not secret"
            } else {
                "a secret"
            };
            let detail = format!("{} of class {} is {kind}", new.name, change.class);
            return Err(Problem::new(Code::Conflict, detail)
                .hint("remove it first, or choose another name"));
        }
        Ok(at) if config[at].value == new.value => {}
        Ok(at) => config[at] = new.clone(),
        Err(at) => config.insert(at, new.clone()),
    }
    Ok(())
}

fn find(config: &[ConfigEntry], name: &str) -> Result<usize, usize> {
    config.binary_search_by(|entry| entry.name.as_str().cmp(name))
}

/// The class and its canary at another revision.
pub(super) fn with_revision(class: &Class, revision: u64) -> Class {
    let mut class = class.clone();
    class.revision = revision;
    if let Some(canary) = &mut class.canary {
        canary.class.revision = revision;
    }
    class
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::catalog::{ConfigValue, EncryptedSecret};
    use oprc_types::limits::CONFIG_VALUES_MAX;

    use super::*;
    use crate::catalog::records::{CanaryRecord, CatalogCommand, DeployRecord, RemoveRecord};
    use crate::catalog::test_catalog::TestCatalog;

    fn entry(name: &str, value: ConfigValue) -> ConfigEntry {
        ConfigEntry {
            name: name.into(),
            value: Some(value),
            changed_at_ms: 1,
        }
    }

    fn text(name: &str, text: &str) -> ConfigEntry {
        entry(name, ConfigValue::Text(text.into()))
    }

    fn secret(name: &str) -> ConfigEntry {
        entry(name, ConfigValue::Secret(EncryptedSecret::default()))
    }

    fn run(
        catalog: &mut TestCatalog,
        secret: bool,
        set: Vec<ConfigEntry>,
        removed: &[&str],
    ) -> Result<(), Code> {
        let removed = removed.iter().map(|&name| name.to_owned()).collect();
        let change = ChangeConfig {
            class: "A".into(),
            set,
            removed,
            secret,
            ..ChangeConfig::default()
        };
        let result = catalog.run(&CatalogCommand::ChangeConfig(change));
        result.map(drop).map_err(|problem| problem.kind())
    }

    fn with_class() -> TestCatalog {
        let mut catalog = TestCatalog::with_nodes(1);
        catalog.deploy("A", "one", None).unwrap();
        catalog
    }

    fn with_canary() -> TestCatalog {
        let mut catalog = with_class();
        let deploy = DeployRecord {
            class: "A".into(),
            digest: "two".into(),
            ..DeployRecord::default()
        };
        catalog
            .run(&CatalogCommand::Canary(CanaryRecord { deploy, share: 10 }))
            .unwrap();
        catalog
    }

    fn names(catalog: &TestCatalog) -> Vec<String> {
        catalog
            .state
            .class_config("A")
            .into_iter()
            .map(|entry| entry.name)
            .collect()
    }

    #[test]
    fn configuration_is_kept_by_deployments_until_the_class_is_purged() {
        let mut catalog = TestCatalog::with_nodes(1);
        assert_eq!(
            run(&mut catalog, false, vec![text("b", "1")], &[]),
            Err(Code::NotFound)
        );
        catalog.deploy("A", "one", None).unwrap();
        assert_eq!(
            run(
                &mut catalog,
                false,
                vec![text("b", "1"), text("a", "1")],
                &[]
            ),
            Ok(())
        );
        catalog.deploy("A", "two", None).unwrap();
        let remove = |purge| {
            CatalogCommand::Remove(RemoveRecord {
                class: "A".into(),
                purge,
                keeps_suspended: false,
                drained_at: None,
            })
        };
        catalog.run(&remove(false)).unwrap();
        assert_eq!(
            run(&mut catalog, false, vec![text("c", "1")], &[]),
            Err(Code::NotFound)
        );
        catalog.deploy("A", "two", None).unwrap();
        assert_eq!(names(&catalog), ["a", "b"]);
        catalog.run(&remove(true)).unwrap();
        catalog.deploy("A", "one", None).unwrap();
        assert!(names(&catalog).is_empty());
    }

    #[test]
    fn name_is_either_a_value_or_a_secret() {
        let mut catalog = with_class();
        assert_eq!(run(&mut catalog, true, vec![secret("a")], &[]), Ok(()));
        assert_eq!(
            run(&mut catalog, false, vec![text("a", "1")], &[]),
            Err(Code::Conflict)
        );
        assert_eq!(
            run(&mut catalog, false, vec![], &["a"]),
            Err(Code::NotFound)
        );
        assert_eq!(run(&mut catalog, true, vec![], &["a"]), Ok(()));
        assert_eq!(run(&mut catalog, false, vec![text("a", "1")], &[]), Ok(()));
        assert_eq!(
            run(&mut catalog, true, vec![secret("a")], &[]),
            Err(Code::Conflict)
        );
    }

    #[test]
    fn change_is_a_new_revision_of_the_class_and_its_canary() {
        let mut catalog = with_canary();
        for is_new in [true, false] {
            let before = catalog.view();
            assert_eq!(run(&mut catalog, false, vec![text("a", "1")], &[]), Ok(()));
            let after = catalog.view();
            assert_eq!(
                after.revision > before.revision,
                is_new,
                "the same value changes nothing"
            );
            let class = after.class("A").unwrap();
            assert_eq!(class.revision, after.revision);
            assert_eq!(
                class.canary.as_ref().unwrap().class.revision,
                after.revision
            );
        }
    }

    #[test]
    fn only_deployed_code_gets_the_configuration() {
        let mut catalog = with_canary();
        let view = catalog.view();
        let is_allowed = |catalog: &TestCatalog| -> Vec<bool> {
            let variants = view.class("A").unwrap().variants();
            variants
                .map(|code| catalog.state.config_for(code).is_some())
                .collect()
        };
        assert_eq!(run(&mut catalog, true, vec![secret("a")], &[]), Ok(()));
        assert_eq!(is_allowed(&catalog), [true, true]);
        let remove = RemoveRecord {
            class: "A".into(),
            purge: false,
            keeps_suspended: false,
            drained_at: None,
        };
        catalog.run(&CatalogCommand::Remove(remove)).unwrap();
        assert_eq!(is_allowed(&catalog), [false, false]);
        catalog.deploy("A", "one", None).unwrap();
        assert_eq!(is_allowed(&catalog), [true, false]);
    }

    #[test]
    fn number_of_values_is_limited() {
        let mut catalog = with_class();
        let many = (0..CONFIG_VALUES_MAX)
            .map(|n| text(&format!("c{n}"), ""))
            .collect();
        assert_eq!(run(&mut catalog, false, many, &[]), Ok(()));
        assert_eq!(
            run(&mut catalog, true, vec![secret("a")], &[]),
            Err(Code::PayloadTooLarge)
        );
        assert_eq!(
            run(&mut catalog, false, vec![text("a", "")], &["c0"]),
            Ok(())
        );
    }
}
