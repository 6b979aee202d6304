//! What outside callers may call: the code of other teams, and clients with only the scope `call`.
//!
//! Each export can run as a method or as a function. A function has no transaction, and ends with
//! its caller. So a caller could keep the first effects of a method, and skip the rest. Outside
//! callers therefore get only the functions that the manifest lists.

use super::canary::CallTarget;
use super::class::Class;
use super::class_access::ClassAccess;
use super::view::CatalogView;
use crate::error::{Code, Execution, Problem};
use crate::id::{ClassName, MethodName, ObjectId};

impl CatalogView {
    /// Checks that an outside caller may call a method of `object`, or a function without one.
    /// Passes if `class` is not deployed.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_public(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        method: &MethodName,
    ) -> Result<(), Problem> {
        let Some(deployed) = self.class(class.as_str()) else {
            return Ok(());
        };
        let is_in = |names: &[String]| names.iter().any(|name| name == method.as_str());
        let is_public = if let Some(object) = object {
            let settings = &deployed.serving(CallTarget::Object(object)).settings;
            match &settings.public_methods {
                Some(methods) => is_in(&methods.names),
                // these trust the id of the connection in their arguments
                None => !settings.is_for_sockets(method.as_str()),
            }
        } else {
            // The id of the call chooses the version.
            let lists = |version: &Class| is_in(&version.settings.public_functions);
            deployed.variants().all(lists)
        };
        if is_public {
            return Ok(());
        }
        let kind = object.map_or("function", |_| "method");
        let detail = format!(
            "{method} is no public {kind} of {class}; other teams and clients with the scope call cannot call it"
        );
        let hint = format!("the owner of {class} can add {method} to `{kind}s` in [class.allow]");
        Err(Problem::new(Code::Denied, detail)
            .with_execution(Execution::NotRun)
            .hint(hint))
    }

    /// As [`Self::check_public`], for the code of `from`, which has this access. Passes if both
    /// classes have the same owner.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_public_for(
        &self,
        from: &ClassName,
        access: &ClassAccess,
        class: &ClassName,
        object: Option<&ObjectId>,
        method: &MethodName,
    ) -> Result<(), Problem> {
        if access.has_same_owner(from.as_str(), class.as_str()) {
            return Ok(());
        }
        self.check_public(class, object, method)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::catalog::Canary;
    use crate::manifest::Manifest;

    fn class(allow: &str) -> Class {
        let manifest = Manifest::parse(&format!("[class.allow]\n{allow}")).unwrap();
        Class {
            name: "A".into(),
            settings: manifest.settings,
            ..Class::default()
        }
    }

    /// Whether `m` is public as a method, and as a function.
    fn is_public(class: Class) -> [bool; 2] {
        let view = CatalogView {
            classes: [class].into_iter().collect(),
            ..CatalogView::default()
        };
        let class = ClassName::parse("A").unwrap();
        let method = MethodName::parse("m").unwrap();
        [ObjectId::parse("o").ok(), None]
            .map(|object| view.check_public(&class, object.as_ref(), &method).is_ok())
    }

    #[test]
    fn methods_are_public_by_default_and_functions_are_not() {
        for (allow, expected) in [
            ("", [true, false]),
            ("[class.socket]\non_close = 'm'", [false, false]),
            ("methods = ['m']", [true, false]),
            ("methods = []\nfunctions = ['m']", [false, true]),
            ("methods = ['n']\nfunctions = ['n']", [false, false]),
        ] {
            let actual = is_public(class(allow));
            assert_eq!(actual, expected, "{allow}");
        }
    }

    #[test]
    fn canary_must_list_a_function_too() {
        let mut main = class("functions = ['m']");
        main.canary = Some(Box::new(Canary {
            percent: 1,
            class: class(""),
        }));
        assert_eq!(is_public(main), [true, false]);
    }
}
