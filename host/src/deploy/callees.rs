//! Checks the names of the classes that a component or a trigger calls. A message to a class that
//! does not exist would fail only after the method that has sent it.
//!
//! Such a class may belong to a project that is deployed later, so an unknown name is only a
//! warning. It refuses the deployment if it is nearly that of a known class.

use oprc_types::catalog::{CatalogView, ClassUse};
use oprc_types::consent::change_name;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{ClassDeployment, Deploy, Deployed};
use oprc_wasm::LoadedComponent;

use super::consent::Objection;

/// From this length on, a name can have two typing errors.
const LONG_NAME_BYTES: usize = 8;

/// Checks the classes that the triggers of `part` call, and those that its component calls, unless
/// an earlier class has the same component. Returns an objection for each name that seems misspelt,
/// and adds a warning for each other unknown name.
pub(super) fn check_callees(
    view: &CatalogView,
    deploy: &Deploy,
    part: &ClassDeployment,
    component: &LoadedComponent,
    warnings: &mut Vec<String>,
) -> Vec<Objection> {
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
        return Vec::new();
    }

    let known = known_classes(view, deploy);
    let mut objections = Vec::new();
    for (caller, name) in callees.into_iter().filter(|it| !known.contains(&it.1)) {
        let fault = format!("{caller} calls the class {name}, which is not deployed");
        let Some(meant) = known.iter().find(|other| is_misspelling(name, other)) else {
            warnings.push(format!("{fault}, or which it may not use"));
            continue;
        };
        let detail = format!("{fault}; did you mean {meant}?");
        let hint = format!("correct the name; if it is right, deploy {name} first");
        objections.push(Objection {
            name: change_name(&[&part.class], &["calls", name]),
            problem: Problem::new(Code::InvalidComponent, detail).hint(hint),
        });
    }
    objections
}

/// Returns the warnings about the typed imports of the component of `part`, unless an earlier class
/// has the same component. They are compared with the `planned` classes, and with the deployed
/// classes of the same team.
pub(super) fn import_warnings(
    view: &CatalogView,
    deploy: &Deploy,
    planned: &[Deployed],
    part: &ClassDeployment,
    component: &LoadedComponent,
) -> Vec<String> {
    let first = deploy.classes.iter().find(|it| it.digest == part.digest);
    if first.is_some_and(|first| first.class != part.class) || !component.has_typed_imports() {
        return Vec::new();
    }
    let is_unchanged = |name: &&str| planned.iter().all(|it| it.class.name != *name);
    let known = known_classes(view, deploy).into_iter().filter(is_unchanged);
    let deployed = known.filter_map(|name| view.class(name));
    let of_team = deployed.filter(|class| class.settings.team() == part.settings.team());
    let classes: Vec<_> = planned.iter().map(|it| &it.class).chain(of_team).collect();
    component.import_warnings(&classes)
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
