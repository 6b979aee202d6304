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
    let new = || deployed.iter().map(|it| &it.class);
    let is_kept = |class: &&Class| new().all(|it| it.name != class.name);
    for own in new().flat_map(Class::variants) {
        let stored = state.classes.values().filter_map(ClassEntry::current);
        let sharing = (stored.filter(is_kept).chain(new()))
            .flat_map(Class::variants)
            .filter(|it| it.digest == own.digest && it.name != own.name)
            .filter(|it| it.settings.team() == own.settings.team());
        for other in sharing {
            check_hides(own, other)?;
            check_hides(other, own)?;
        }
    }
    Ok(())
}

/// Checks that `class` offers no private method of the interface that `owner` has chosen.
fn check_hides(class: &Class, owner: &Class) -> Result<(), Problem> {
    if has_interface(class) || !has_interface(owner) {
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
    let hint = format!("set `interface` in the table of {class}, and deploy that class");
    Err(Problem::not_run(Code::Invalid, detail).hint(hint))
}

fn has_interface(class: &Class) -> bool {
    let choice = class.settings.exports.as_ref();
    choice.is_some_and(|it| it.interface.is_some())
}

/// In a class without `interface`, a method can have the name of its interface before its own name.
fn is_private(class: &Class, method: &str) -> bool {
    let own = class.settings.private_methods.iter();
    let mut names = own.flat_map(|it| [it.as_str(), it.split_once('.').map_or("", |it| it.1)]);
    names.any(|own| loose_names::compare(own, method).is_eq())
}
