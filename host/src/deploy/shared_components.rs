//! Checks the classes that share a component with several interfaces.
//!
//! A class without the key `interface` has the functions of all interfaces as its methods. So
//! clients could call a private method of another class through it.

use oprc_types::catalog::{CatalogView, ClassSettings};
use oprc_types::error::{Code, Problem};
use oprc_types::loose_names;
use oprc_types::wire::{ClassDeployment, Deploy};
use oprc_wasm::LoadedComponent;

/// A class of the component, in the deployment or in the catalog.
#[derive(Clone, Copy)]
struct Sharer<'a> {
    class: &'a str,
    settings: &'a ClassSettings,
}

/// Returns a warning if `part` shares its component, and does not choose one of its interfaces.
///
/// Classes of other teams do not count, because one team could otherwise block the deployments of
/// another team, and learn the names of its classes.
///
/// # Errors
/// `invalid` if the class would offer a method that is private in another class, or the reverse.
pub(super) fn check_sharing(
    catalog: &CatalogView,
    deploy: &Deploy,
    part: &ClassDeployment,
    component: &LoadedComponent,
) -> Result<Option<String>, Problem> {
    let own = Sharer {
        class: &part.class,
        settings: &part.settings,
    };
    let is_sharing = |it: &&ClassDeployment| it.digest == part.digest && it.class != part.class;
    let mut others: Vec<_> = (deploy.classes.iter().filter(is_sharing))
        .map(|it| Sharer {
            class: &it.class,
            settings: &it.settings,
        })
        .collect();

    for deployed in catalog.classes.iter().flat_map(|class| class.variants()) {
        if deployed.digest == part.digest
            && deployed.settings.team() == part.settings.team()
            && deploy.classes.iter().all(|it| it.class != deployed.name)
        {
            let other = Sharer {
                class: &deployed.name,
                settings: &deployed.settings,
            };
            other.check_hides(&[own], component)?;
            others.push(other);
        }
    }
    own.check_hides(&others, component)
}

impl Sharer<'_> {
    /// Checks that the class offers no private method of the `others`. Returns a warning if the
    /// class has all interfaces.
    fn check_hides(
        self,
        others: &[Self],
        component: &LoadedComponent,
    ) -> Result<Option<String>, Problem> {
        let interfaces = component.unchosen_interfaces(self.settings);
        let Some(interfaces) = interfaces.filter(|_| !others.is_empty()) else {
            return Ok(None);
        };

        let class = self.class;
        let fault = format!("class {class} has the functions of all interfaces as its methods");
        let remedy = format!("set `interface` in the table of {class} to one of {interfaces}");
        for other in others {
            let mut private = other.settings.private_methods.iter();
            if let Some(name) = private.find(|name| !self.is_private(name)) {
                let detail = format!(
                    "{fault}, also `{name}`, which is private in {}",
                    other.class
                );
                return Err(Problem::not_run(Code::Invalid, detail).hint(remedy));
            }
        }
        Ok(Some(format!("{fault}; {remedy}")))
    }

    /// Here, a method can have the name of its interface before its own name.
    fn is_private(self, method: &str) -> bool {
        let own = self.settings.private_methods.iter();
        let mut names = own.flat_map(|it| [it.as_str(), it.split_once('.').map_or("", |it| it.1)]);
        names.any(|own| loose_names::compare(own, method).is_eq())
    }
}
