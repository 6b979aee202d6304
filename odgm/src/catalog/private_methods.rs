//! Rejects a change after which one class would offer a private method of another class.
//!
//! A class without the key `interface` has the functions of all interfaces of its component as its
//! methods. The leader checks the result of the whole command, so the check covers rollbacks,
//! promotions and concurrent deployments too.

use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::loose_names;
use oprc_types::wire::Deployed;

use super::state::{CatalogState, ClassEntry};

/// Compares each class that a command has `deployed` with the other classes of its component.
///
/// Classes of other teams do not count, because one team could otherwise block the deployments of
/// another team, and learn the names of its classes.
///
/// # Errors
/// `invalid` with the two classes and the method.
pub(super) fn check_private_methods(
    state: &CatalogState,
    deployed: &[Deployed],
) -> Result<(), Problem> {
    // A new canary leaves the stable version in place.
    let is_replaced = |stored: &Class| {
        let is_stable = || state.current(&stored.name).map(|it| it.version) == Some(stored.version);
        let mut changes = deployed.iter().filter(|it| it.class.name == stored.name);
        changes.any(|it| it.canary_percent == 0 || !is_stable())
    };
    let new = || deployed.iter().flat_map(|it| it.class.variants());
    for own in new() {
        let shares = |it: &&Class| {
            it.digest == own.digest
                && it.name != own.name
                && it.settings.team() == own.settings.team()
        };
        let stored = state.classes.values().filter_map(ClassEntry::current);
        let stored = stored.flat_map(Class::variants).filter(shares);
        let kept = stored.filter(|it| !is_replaced(it));
        for other in kept.chain(new().filter(shares)) {
            check_hides(own, other)?;
            check_hides(other, own)?;
        }
    }
    Ok(())
}

/// Checks that `class` does not offer a private method of `owner` for lack of the key `interface`.
fn check_hides(class: &Class, owner: &Class) -> Result<(), Problem> {
    let interfaces = &owner.settings.component_interfaces;
    // Classes that could choose nothing are plain copies, which may differ in what is private.
    let has_choice = owner.settings.interface().is_some() || !interfaces.is_empty();
    if class.settings.interface().is_some() || !has_choice {
        return Ok(());
    }
    let mut private = owner.settings.private_methods.iter();
    let Some(method) = private.find(|method| !is_private(class, method)) else {
        return Ok(());
    };

    let (class, owner) = (&class.name, &owner.name);
    let detail = format!(
        "class {class} has the functions of all interfaces as its methods, also `{method}`, which \
         is private in {owner}"
    );
    let remedy = if interfaces.is_empty() {
        format!("add `{method}` to `private`")
    } else {
        format!("set `interface` to one of {}", interfaces.join(", "))
    };
    let hint = format!("in the table of {class}, {remedy}, and deploy that class");
    Err(Problem::not_run(Code::Invalid, detail).hint(hint))
}

/// In a class without `interface`, a method can have the name of its interface before its own name.
fn is_private(class: &Class, method: &str) -> bool {
    let own = class.settings.private_methods.iter();
    let mut names = own.flat_map(|it| [it.as_str(), it.split_once('.').map_or("", |it| it.1)]);
    names.any(|own| loose_names::compare(own, method).is_eq())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ExportChoice;

    use crate::catalog::records::{CanaryRecord, CatalogCommand, DeployRecord, TogetherRecord};
    use crate::catalog::test_catalog::TestCatalog;

    fn class(name: &str, digest: &'static str) -> DeployRecord {
        DeployRecord {
            class: name.into(),
            digest: digest.into(),
            ..DeployRecord::default()
        }
    }

    #[test]
    fn private_method_of_the_only_interface_is_protected_if_its_class_names_that_interface() {
        let mut meter = class("Meter", "shared");
        meter.settings.private_methods = vec!["reset".into()];
        meter.settings.exports = Some(ExportChoice {
            interface: Some("meter".into()),
            ..ExportChoice::default()
        });
        let mut catalog = TestCatalog::with_nodes(1);
        catalog.run(&CatalogCommand::Deploy(meter)).unwrap();

        let mut plain = class("Plain", "shared");
        let refusal = catalog.run(&CatalogCommand::Deploy(plain.clone()));
        assert!(refusal.unwrap_err().detail.ends_with("private in Meter"));
        plain.settings.private_methods = vec!["reset".into()];
        catalog.run(&CatalogCommand::Deploy(plain)).unwrap();
    }

    #[test]
    fn stable_version_counts_beside_its_new_canary() {
        let mut meter = class("Meter", "shared");
        meter.settings.private_methods = vec!["reset".into()];
        meter.settings.component_interfaces = vec!["ledger".into(), "meter".into()];
        let mut catalog = TestCatalog::with_nodes(1);
        for deploy in [meter.clone(), class("Plain", "own")] {
            catalog.run(&CatalogCommand::Deploy(deploy)).unwrap();
        }

        meter.digest = "next".into();
        let canary = |deploy| CatalogCommand::Canary(CanaryRecord { deploy, share: 10 }).into();
        let parts = vec![canary(meter), canary(class("Plain", "shared"))];
        let refusal = catalog.run(&CatalogCommand::Together(TogetherRecord { parts }));
        assert!(refusal.unwrap_err().detail.ends_with("private in Meter"));
    }
}
