//! The command that makes a class read-only, or quarantines one of its methods. This belongs to the
//! class, not to its versions: a deployment or rollback keeps it.

use oprc_types::catalog::{Class, HTTP_HANDLER_METHOD};
use oprc_types::error::{Code, Problem};
use oprc_types::limits::QUARANTINED_METHODS_MAX;
use oprc_types::wire::ChangeSuspension;

use super::change_set::CommandResult;
use super::class_config::put_record;
use super::state::CatalogState;

/// Begins or ends a suspension. The class gets a new revision: a host that runs a later call knows
/// it, and so the suspension.
pub(crate) fn change(state: &CatalogState, change: &ChangeSuspension, index: u64) -> CommandResult {
    let (entry, current) = state.deployed(&change.class)?;
    let mut record = entry.record.clone();
    match &change.method {
        None => record.read_only = change.suspended,
        Some(method) => match (record.quarantined.binary_search(method), change.suspended) {
            (Err(at), true) => {
                check_quarantine(current, method, record.quarantined.len())?;
                record.quarantined.insert(at, method.clone());
            }
            (Ok(at), false) => drop(record.quarantined.remove(at)),
            (Ok(_), true) | (Err(_), false) => {}
        },
    }
    put_record(state, record, index)
}

/// Checks that a method exists, and can be quarantined in addition to `quarantined` others.
fn check_quarantine(class: &Class, method: &str, quarantined: usize) -> Result<(), Problem> {
    let has_method = |class: &Class| {
        class.generic
            || (class.serves_http && method == HTTP_HANDLER_METHOD)
            || class.methods.iter().any(|exported| exported.name == method)
    };
    if !class.variants().any(has_method) {
        let detail = format!("class {} has no method {method}", class.name);
        let hint = format!("`oprc class describe {}` lists the methods", class.name);
        return Err(Problem::new(Code::NotFound, detail).hint(hint));
    }
    if quarantined >= QUARANTINED_METHODS_MAX {
        let detail = format!(
            "{quarantined} methods of class {} are quarantined; {QUARANTINED_METHODS_MAX} are allowed",
            class.name
        );
        return Err(
            Problem::new(Code::Conflict, detail).hint("make the class read-only, or remove it")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::catalog::Method;

    use super::*;
    use crate::catalog::records::{CatalogCommand, DeployRecord, RemoveRecord};
    use crate::catalog::test_catalog::TestCatalog;

    fn run(catalog: &mut TestCatalog, method: Option<&str>, suspended: bool) -> Result<(), Code> {
        let method = method.map(str::to_owned);
        let change = ChangeSuspension {
            class: "A".into(),
            method,
            suspended,
        };
        let result = catalog.run(&CatalogCommand::ChangeSuspension(change));
        result.map(drop).map_err(|problem| problem.kind())
    }

    /// Deploys a component with these methods; without any, it accepts all names.
    fn deploy(catalog: &mut TestCatalog, digest: &'static str, methods: &[&str]) {
        let method = |name: &&str| Method {
            name: (*name).to_owned(),
            ..Method::default()
        };
        let deploy = DeployRecord {
            class: "A".into(),
            digest: digest.into(),
            generic: methods.is_empty(),
            methods: methods.iter().map(method).collect(),
            ..DeployRecord::default()
        };
        catalog.run(&CatalogCommand::Deploy(deploy)).unwrap();
    }

    #[test]
    fn suspension_is_kept_by_deployments_until_it_ends() {
        let mut catalog = TestCatalog::with_nodes(1);
        assert_eq!(run(&mut catalog, None, true), Err(Code::NotFound));
        deploy(&mut catalog, "one", &["m", "n"]);
        assert_eq!(run(&mut catalog, None, true), Ok(()));
        assert_eq!(run(&mut catalog, Some("n"), true), Ok(()));
        assert_eq!(run(&mut catalog, Some("m"), true), Ok(()));
        assert_eq!(run(&mut catalog, Some("other"), true), Err(Code::NotFound));
        deploy(&mut catalog, "two", &["m"]);
        let view = catalog.view();
        let suspension = view.suspension("A").unwrap();
        assert!(suspension.read_only);
        assert_eq!(suspension.quarantined, ["m", "n"]);
        for method in [None, Some("m"), Some("n")] {
            assert_eq!(run(&mut catalog, method, false), Ok(()));
        }
        assert!(catalog.view().suspensions.is_empty());
    }

    #[test]
    fn purge_ends_a_suspension() {
        let mut catalog = TestCatalog::with_nodes(1);
        deploy(&mut catalog, "one", &[]);
        assert_eq!(run(&mut catalog, None, true), Ok(()));
        let remove = |purge| {
            CatalogCommand::Remove(RemoveRecord {
                class: "A".into(),
                purge,
                keeps_suspended: false,
                drained_at: None,
            })
        };
        catalog.run(&remove(false)).unwrap();
        assert!(catalog.view().suspensions.is_empty());
        deploy(&mut catalog, "one", &[]);
        assert!(catalog.view().suspension("A").is_some());
        catalog.run(&remove(true)).unwrap();
        deploy(&mut catalog, "one", &[]);
        assert!(catalog.view().suspension("A").is_none());
    }

    #[test]
    fn change_is_a_new_revision_of_the_class() {
        let mut catalog = TestCatalog::with_nodes(1);
        deploy(&mut catalog, "one", &[]);
        for is_new in [true, false] {
            let before = catalog.view().revision;
            assert_eq!(run(&mut catalog, None, true), Ok(()));
            let after = catalog.view();
            assert_eq!(
                after.revision > before,
                is_new,
                "a repeated command changes nothing"
            );
            assert_eq!(after.class("A").unwrap().revision, after.revision);
        }
    }

    #[test]
    fn number_of_quarantined_methods_is_limited() {
        let mut catalog = TestCatalog::with_nodes(1);
        deploy(&mut catalog, "one", &[]);
        for n in 0..QUARANTINED_METHODS_MAX {
            assert_eq!(run(&mut catalog, Some(&format!("m{n}")), true), Ok(()));
        }
        assert_eq!(run(&mut catalog, Some("more"), true), Err(Code::Conflict));
        assert_eq!(
            run(&mut catalog, Some("m0"), true),
            Ok(()),
            "it is quarantined already"
        );
        assert_eq!(run(&mut catalog, Some("m0"), false), Ok(()));
        assert_eq!(run(&mut catalog, Some("more"), true), Ok(()));
    }
}
