//! What outside callers may call: the code of other teams, clients with only the scope `call`, and
//! end users. Nothing is public unless it is marked.
//!
//! Each export can run as a method or as a function. A function has no transaction, and ends with
//! its caller. So a caller could keep the first effects of a method, and skip the rest. Methods and
//! functions therefore have separate lists.

use super::canary::CallTarget;
use super::class::{Class, Method};
use super::class_access::ClassAccess;
use super::settings::ClassSettings;
use super::state_shape::UPGRADE_METHOD;
use super::view::CatalogView;
use crate::access::{CONNECT_METHOD, admits_no_users};
use crate::error::{Code, Problem};
use crate::id::{ClassName, MethodName, ObjectId};

/// The function of the export `oprc:odgm/authorization`.
pub(super) const AUTHORIZE: &str = "authorize";

impl ClassSettings {
    /// Whether other teams and clients with only the scope `call` may call a method or function.
    pub fn is_public(&self, name: &str, is_function: bool) -> bool {
        if is_function {
            return is_in(&self.public_functions, name) || is_in(&self.user_functions, name);
        }
        is_in(&self.public_methods, name)
    }

    /// Whether end users may call a function, or a method if `authorize` agrees.
    pub fn is_open_to_users(&self, name: &str, is_function: bool) -> bool {
        if is_function {
            return is_in(&self.user_functions, name);
        }
        self.has_authorize && is_in(&self.public_methods, name)
    }

    /// Checks that no method is public that trusts its arguments to come from the host. `replies`
    /// are the methods that get the outcomes of tasks and requests.
    pub(super) fn check_public_marks(
        &self,
        class: &ClassName,
        replies: &[String],
    ) -> Result<(), Problem> {
        let lists = [
            &self.public_methods,
            &self.public_functions,
            &self.user_functions,
        ];
        for name in lists.into_iter().flatten() {
            let mut triggers = self.triggers.iter();
            let reason = if replies.contains(name) {
                "it gets replies, which a client could forge"
            } else if self.is_for_sockets(name) {
                "it is a method of [class.socket], whose connection a client could forge"
            } else if triggers.any(|it| it.class == class.as_str() && it.method == *name) {
                "a trigger calls it, whose change a client could forge"
            } else if self.tasks.contains(name) {
                "it is a task, which only a method of its class can start"
            } else if self.is_private(name) {
                "it is private"
            } else if [AUTHORIZE, CONNECT_METHOD, UPGRADE_METHOD].contains(&name.as_str()) {
                "its name is that of a hook, which only the host calls"
            } else {
                continue;
            };
            let detail = format!("`{name}` cannot be public: {reason}");
            let hint =
                "remove its mark or its entry in [class.allow], and give clients another method";
            return Err(Problem::new(Code::InvalidComponent, detail).hint(hint));
        }
        Ok(())
    }

    /// Checks that an open class has no method that only looks like the rule of its objects.
    pub(super) fn check_authorize(
        &self,
        class: &ClassName,
        methods: &[Method],
    ) -> Result<(), Problem> {
        let is_open = !self.public_methods.is_empty() || self.socket.is_some();
        if is_open && !self.has_authorize && methods.iter().any(|it| it.name == AUTHORIZE) {
            let detail =
                format!("`authorize` of {class} is an ordinary method, so it would guard nothing");
            let hint = "export it with the interface oprc:odgm/authorization, or rename it if it \
                        is not meant to admit callers";
            return Err(Problem::new(Code::InvalidComponent, detail).hint(hint));
        }
        Ok(())
    }
}

fn is_in(names: &[String], name: &str) -> bool {
    names.iter().any(|listed| listed == name)
}

impl CatalogView {
    /// Whether `holds` is true for each version that can run a method of `object`, or a function
    /// without one. True if `class` is not deployed.
    pub fn holds_for_call(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        holds: impl Fn(&ClassSettings) -> bool,
    ) -> bool {
        let holds = |version: &Class| holds(&version.settings);
        self.class(class.as_str()).is_none_or(|class| match object {
            Some(object) => holds(class.serving(CallTarget::Object(object))),
            // The id of the call chooses the version.
            None => class.variants().all(holds),
        })
    }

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
        if self.holds_for_call(class, object, |it| {
            it.is_public(method.as_str(), object.is_none())
        }) {
            return Ok(());
        }
        let kind = object.map_or("function", |_| "method");
        let detail = format!("{method} is no public {kind} of {class}");
        let hint = format!(
            "the owner of {class} can mark {method} as public, or add it to `{kind}s` in \
             [class.allow]; otherwise a client needs the scope write:{class}"
        );
        Err(Problem::not_run(Code::Denied, detail).hint(hint).public())
    }

    /// As [`Self::check_public`], for an end user. For a method, `authorize` has the last word.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_open_to_users(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        method: &MethodName,
    ) -> Result<(), Problem> {
        if self.holds_for_call(class, object, |it| {
            it.is_open_to_users(method.as_str(), object.is_none())
        }) {
            return Ok(());
        }
        if object.is_some() {
            self.check_public(class, object, method)?;
            return Err(admits_no_users(class.as_str()));
        }
        let detail = format!("{method} is no function of {class} that end users may call");
        let hint = format!(
            "the owner of {class} can mark {method} as public for users, or add it to \
             `user_functions` in [class.allow]"
        );
        Err(Problem::not_run(Code::Denied, detail).hint(hint).public())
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
    fn only_what_is_listed_is_public() {
        for (allow, expected) in [
            ("", [false, false]),
            ("user_functions = ['m']", [false, true]),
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
        assert_eq!(is_public(main), [false, false]);
    }

    #[test]
    fn users_need_authorize_for_methods_and_their_own_list_for_functions() {
        let mut settings =
            class("methods = ['m']\nfunctions = ['m']\nuser_functions = ['f']").settings;
        assert!(settings.is_open_to_users("f", true));
        assert!(!settings.is_open_to_users("m", false));
        settings.has_authorize = true;
        assert!(settings.is_open_to_users("m", false));
        assert!(!settings.is_open_to_users("m", true));
        assert!(!settings.is_open_to_users("f", false));
    }

    #[test]
    fn rule_that_would_not_be_asked_is_refused() {
        let name = ClassName::parse("A").unwrap();
        let ordinary = [Method::from_wit("authorize", &[], None)];
        let check = |allow| class(allow).settings.check_authorize(&name, &ordinary);
        assert!(check("").is_ok());
        assert!(check("methods = ['m']").is_err());
        assert!(check("[class.socket]").is_err());
    }
}
