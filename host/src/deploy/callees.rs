//! Checks the names of the classes that a component or a trigger calls. A message to a class that
//! does not exist would fail only after the method that has sent it.
//!
//! Such a class may belong to a project that is deployed later, so an unknown name is only a
//! warning. It refuses the deployment if it is nearly that of a known class.

use oprc_types::catalog::{CatalogView, ClassUse};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{ClassDeployment, Deploy};
use oprc_wasm::LoadedComponent;

/// From this length on, a name can have two typing errors.
const LONG_NAME_BYTES: usize = 8;

/// Returns the warnings about the classes that the triggers of `part` call. They include the
/// classes that its component calls, unless an earlier class has the same component.
///
/// # Errors
/// `invalid-component` for a name that seems misspelt, unless the deployment is forced.
pub(super) fn check_callees(
    view: &CatalogView,
    deploy: &Deploy,
    part: &ClassDeployment,
    component: &LoadedComponent,
) -> Result<Vec<String>, Problem> {
    let first = deploy.classes.iter().find(|it| it.digest == part.digest);
    let mut callees = Vec::new();
    if first.is_none_or(|first| first.class == part.class) {
        let names = component.callees().into_iter();
        callees.extend(names.map(|name| ("the code".to_owned(), name)));
    }
    for (trigger, number) in part.settings.triggers.iter().zip(1..) {
        let caller = format!("trigger {number} of {}", part.class);
        callees.push((caller, trigger.class.as_str()));
    }
    if callees.is_empty() {
        return Ok(Vec::new());
    }

    let known = known_classes(view, deploy);
    let mut warnings = Vec::new();
    for (caller, name) in callees.into_iter().filter(|it| !known.contains(&it.1)) {
        let fault = format!("{caller} calls the class {name}, which is not deployed");
        match known.iter().find(|other| is_misspelling(name, other)) {
            Some(meant) if !deploy.force => {
                let detail = format!("{fault}; did you mean {meant}?");
                return Err(Problem::new(Code::InvalidComponent, detail).hint(format!(
                    "correct the name; if it is right, deploy {name} first, or add --force"
                )));
            }
            _ => warnings.push(format!("{fault}, or which it may not use")),
        }
    }
    Ok(warnings)
}

/// The classes of the deployment, and the deployed ones that one of them may use. A deployer does
/// not learn the names of others.
fn known_classes<'a>(view: &'a CatalogView, deploy: &'a Deploy) -> Vec<&'a str> {
    let may_use = |part: &ClassDeployment, name: &str| {
        part.settings.access.as_ref().is_none_or(|access| {
            let allows = |kind| access.check_use(&part.class, name, kind).is_ok();
            allows(ClassUse::Call) || allows(ClassUse::Read)
        })
    };
    let deployed = view.classes.iter().map(|class| class.name.as_str());
    let usable = deployed.filter(|name| deploy.classes.iter().any(|part| may_use(part, name)));
    let own = deploy.classes.iter().map(|part| part.class.as_str());
    own.chain(usable).collect()
}

fn is_misspelling(name: &str, of: &str) -> bool {
    let errors_max = if of.len() < LONG_NAME_BYTES { 1 } else { 2 };
    name.len().abs_diff(of.len()) <= errors_max
        && strsim::osa_distance(&name.to_lowercase(), &of.to_lowercase()) <= errors_max
}
