//! Warns of a class that shares a component with several interfaces, and chooses none of them. The
//! catalog rejects such a class if it would offer a private method of another class.

use oprc_types::catalog::{CatalogView, Class};
use oprc_types::wire::{ClassDeployment, Deploy};
use oprc_wasm::LoadedComponent;

/// Returns the warning for `part`. Classes of other teams do not count.
pub(super) fn sharing_warning(
    catalog: &CatalogView,
    deploy: &Deploy,
    part: &ClassDeployment,
    component: &LoadedComponent,
) -> Option<String> {
    let interfaces = component.unchosen_interfaces(&part.settings)?;
    let is_other_part = |it: &ClassDeployment| it.digest == part.digest && it.class != part.class;
    let is_other_class = |class: &Class| {
        class.digest == part.digest
            && class.settings.team() == part.settings.team()
            && deploy.classes.iter().all(|it| it.class != class.name)
    };
    let mut deployed = catalog.classes.iter().flat_map(|class| class.variants());
    let is_shared = deploy.classes.iter().any(is_other_part) || deployed.any(is_other_class);

    let class = &part.class;
    is_shared.then(|| {
        format!(
            "class {class} has the functions of all interfaces as its methods; set `interface` in \
             the table of {class} to one of {interfaces}"
        )
    })
}
