//! Which exports of a component belong to a class: its methods, the HTTP handler and `authorize`.
//!
//! Either the component declares its classes, or the manifest chooses. A loaded component serves
//! all classes and versions with its digest, so each call brings the [`ExportChoice`] of its class.

use oprc_types::catalog::{ClassSettings, ExportChoice};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;

use super::authorization::AuthorizeExport;
use super::interface::{ComponentExports, ComponentInterface, HttpHandler};
use crate::error::invalid;

impl ComponentExports {
    /// Returns the methods of a class.
    ///
    /// # Errors
    /// `invalid-component` if the component has no such class, or not the chosen interface.
    pub(crate) fn interface(
        &self,
        class: &ClassName,
        choice: Option<&ExportChoice>,
    ) -> Result<&ComponentInterface, Problem> {
        let Some(wanted) = choice.and_then(|choice| choice.interface.as_deref()) else {
            return Ok(&self.interfaces[&self.declarations.class(class)?.interface]);
        };
        if let Some(exact) = self.selectable.get(wanted) {
            return Ok(exact);
        }
        let all = self.selectable.iter();
        let mut found = all.filter(|(name, _)| is_abbreviation(wanted, name));
        let fault = match (found.next(), found.next()) {
            (Some((_, only)), None) => return Ok(only),
            (Some(_), Some(_)) => "several interfaces of the component have this name",
            (None, _) => "the component exports no such interface with functions",
        };
        let hint = if self.selectable.is_empty() {
            "remove the key, or move the functions into an interface that the world exports".into()
        } else {
            format!("its interfaces: {}", self.selectable_names())
        };
        let detail = format!("the manifest has interface = \"{wanted:.200}\", but {fault}");
        Err(invalid(detail).hint(hint))
    }

    /// Returns the HTTP handler, if it serves `class`.
    pub(crate) fn http_handler(
        &self,
        class: &ClassName,
        choice: Option<&ExportChoice>,
    ) -> Option<&HttpHandler> {
        let declared = self.declarations.class(class).ok()?.http;
        let is_served = declared.unwrap_or(choice.is_none_or(ExportChoice::uses_http_handler));
        self.http_handler.as_ref().filter(|_| is_served)
    }

    /// Returns `authorize`, if it guards `class`.
    pub(crate) fn authorize(
        &self,
        class: &ClassName,
        choice: Option<&ExportChoice>,
    ) -> Option<&AuthorizeExport> {
        let declared = self.declarations.class(class).ok()?.authorize;
        let is_served = declared.unwrap_or(choice.is_none_or(ExportChoice::uses_authorize));
        self.authorize.as_ref().filter(|_| is_served)
    }

    /// Checks the exports that the manifest of a class chooses, apart from the interface.
    ///
    /// # Errors
    /// `invalid-component` if the component decides itself, or lacks a chosen export. Also if a
    /// class that outside callers reach does not say whether the shared `authorize` guards it.
    pub(crate) fn check_choice(&self, settings: &ClassSettings) -> Result<(), Problem> {
        let Some(choice) = &settings.exports else {
            return Ok(());
        };
        if let Some(key) = choice.first_key().filter(|_| self.declares_classes) {
            let detail =
                format!("the manifest has `{key}`, but the component declares its classes");
            let hint = "remove the key: the SDK derives the exports of a class from its source";
            return Err(invalid(detail).hint(hint));
        }

        let missing = |key: &str, export: &str| {
            let detail = format!("the manifest has {key} = true, but the component lacks {export}");
            Err(invalid(detail).hint(format!("export {export} in the world, or remove the key")))
        };
        if choice.authorize == Some(true) && self.authorize.is_none() {
            return missing("authorize", "oprc:odgm/authorization");
        }
        if choice.http_handler == Some(true) && self.http_handler.is_none() {
            return missing("http_handler", "wasi:http/incoming-handler");
        }

        // No default is safe here. With the rule of another class, end users could get in. Without
        // a rule, nothing would check the clients with the scope `call`.
        let is_open = !settings.public_methods.is_empty() || settings.socket.is_some();
        let is_undecided = choice.interface.is_some() && choice.authorize.is_none();
        if is_open && is_undecided && self.authorize.is_some() {
            let detail = "the class has public methods or connections, and the manifest does not \
                          say whether the component's `authorize` guards them";
            let hint = "set `authorize = true` in [class] if that function is meant for this \
                        class, and otherwise `authorize = false`";
            return Err(invalid(detail).hint(hint));
        }
        Ok(())
    }

    /// Returns a warning if no class with these `choices` uses the HTTP handler.
    pub(crate) fn handler_warning(&self, choices: &[Option<&ExportChoice>]) -> Option<String> {
        let ignores_handler = |choice: Option<&ExportChoice>| {
            choice.is_some_and(|it| it.interface.is_some() && it.http_handler.is_none())
        };
        let warning = "the component's HTTP handler serves no class of this deployment; set \
                       `http_handler = true` in the table of the class that it belongs to";
        (self.http_handler.is_some() && choices.iter().copied().all(ignores_handler))
            .then(|| warning.to_owned())
    }

    /// Returns the names of the interfaces, if there are several.
    pub(crate) fn several_interfaces(&self) -> Option<Vec<String>> {
        (self.selectable.len() > 1).then(|| self.selectable.keys().cloned().collect())
    }

    fn selectable_names(&self) -> String {
        let names: Vec<_> = self.selectable.keys().map(String::as_str).collect();
        names.join(", ")
    }
}

/// Whether `wanted` is the name of an interface without its version, or also without its package.
fn is_abbreviation(wanted: &str, interface: &str) -> bool {
    let unversioned = interface.split('@').next().unwrap_or(interface);
    wanted == unversioned || unversioned.rsplit('/').next() == Some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_can_be_named_without_version_and_package() {
        let interface = "acme:billing/metering@1.0.0";
        for wanted in ["metering", "acme:billing/metering"] {
            assert!(is_abbreviation(wanted, interface), "{wanted}");
        }
        for wanted in [
            "",
            "meter",
            "billing/metering",
            "acme:billing/metering@2.0.0",
        ] {
            assert!(!is_abbreviation(wanted, interface), "{wanted}");
        }
    }
}
