//! Checks the classes that one deployment makes of a component with several interfaces.
//!
//! A class without the key `interface` has the functions of all interfaces as its methods. So
//! clients could call a private method of another class through it.

use oprc_types::error::{Code, Problem};
use oprc_types::loose_names;
use oprc_types::wire::{ClassDeployment, Deploy};
use oprc_wasm::LoadedComponent;

/// Returns a warning if `part` shares its component, and does not choose one of its interfaces.
///
/// # Errors
/// `invalid` if the class would also offer a method that is private in another class.
pub(super) fn check_sharing(
    deploy: &Deploy,
    part: &ClassDeployment,
    component: &LoadedComponent,
) -> Result<Option<String>, Problem> {
    let is_sharing = |it: &&ClassDeployment| it.digest == part.digest && it.class != part.class;
    let others: Vec<_> = deploy.classes.iter().filter(is_sharing).collect();
    let interfaces = component.unchosen_interfaces(&part.settings);
    let Some(interfaces) = interfaces.filter(|_| !others.is_empty()) else {
        return Ok(None);
    };

    let class = &part.class;
    let fault = format!("class {class} has the functions of all interfaces as its methods");
    let remedy = format!("set `interface` in the table of {class} to one of {interfaces}");
    let is_exposed = |name: &&String| {
        // Here, the method can have the name of its interface before its own name.
        let own = part.settings.private_methods.iter();
        let mut names = own.flat_map(|it| [it.as_str(), it.split_once('.').map_or("", |it| it.1)]);
        !names.any(|own| loose_names::compare(own, name).is_eq())
    };
    for other in others {
        if let Some(name) = other.settings.private_methods.iter().find(is_exposed) {
            let detail = format!(
                "{fault}, also `{name}`, which is private in {}",
                other.class
            );
            return Err(Problem::not_run(Code::Invalid, detail).hint(remedy));
        }
    }
    Ok(Some(format!("{fault}; {remedy}")))
}
