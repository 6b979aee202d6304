//! What outside callers may call: the code of other teams, clients with only the scope `call`, end
//! users, and visitors. Nothing is public unless it is marked.
//!
//! By default, each export can run as a method or as a function. A function has no transaction, and
//! ends with its caller. So a caller could keep the first effects of a method, and skip the rest.
//! Methods and functions therefore have separate lists.

use super::canary::CallTarget;
use super::class::{Class, Method};
use super::class_access::ClassAccess;
use super::settings::ClassSettings;
use super::state_shape::UPGRADE_METHOD;
use super::view::CatalogView;
use crate::access::{Admission, CONNECT_METHOD, admits_no_users};
use crate::error::{Code, Problem};
use crate::id::{ClassName, MethodName, ObjectId};

/// The function of the export `oprc:odgm/authorization`.
pub(super) const AUTHORIZE: &str = "authorize";

impl ClassSettings {
    /// Whether other teams and clients with only the scope `call` may call a method or function.
    pub fn is_public(&self, name: &str, is_function: bool) -> bool {
        if is_function {
            return is_in(&self.public_functions, name);
        }
        is_in(&self.public_methods, name)
    }

    /// Whether end users may call a function, or a method if `authorize` agrees.
    pub fn is_open_to_users(&self, name: &str, is_function: bool) -> bool {
        self.is_public(name, is_function) && (is_function || self.has_authorize)
    }

    /// As [`Self::is_open_to_users`], for callers without a token.
    pub fn is_open_to_visitors(&self, name: &str, is_function: bool) -> bool {
        is_in(&self.public_options.visitors, name) && self.is_open_to_users(name, is_function)
    }

    /// Checks that an end user or a visitor may make the platform store a call and its result.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_asynchronous(&self, class: &ClassName, method: &str) -> Result<(), Problem> {
        if is_in(&self.workflows, method) || is_in(&self.public_options.asynchronous, method) {
            return Ok(());
        }
        let detail = format!("end users cannot call {method} of {class} asynchronously");
        let hint = format!(
            "call it synchronously; or {}",
            remedy(class, method, "asynchronous")
        );
        Err(Problem::not_run(Code::Denied, detail).hint(hint).public())
    }

    /// Checks that an end user or a visitor may cancel an own call, if `authorize` agrees.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_cancellable(&self, class: &ClassName, method: &str) -> Result<(), Problem> {
        if is_in(&self.public_options.cancellable, method) {
            return Ok(());
        }
        let detail = format!("end users cannot cancel {method} of {class}");
        let hint = remedy(class, method, "cancellable");
        Err(Problem::not_run(Code::Denied, detail).hint(hint).public())
    }

    /// Checks that no method is public that trusts its arguments to come from the host. `replies`
    /// are the methods that get the outcomes of tasks and requests.
    pub(super) fn check_public_marks(
        &self,
        class: &ClassName,
        replies: &[String],
    ) -> Result<(), Problem> {
        for (key, names) in self.public_options.lists() {
            let is_closed =
                |name: &&String| !self.is_public(name, false) && !self.is_public(name, true);
            if let Some(name) = names.iter().find(is_closed) {
                let detail = format!("`{name}` is in {key}, but it is not public");
                let hint = "also add it to `methods` or `functions` in [class.allow]";
                return Err(Problem::new(Code::InvalidComponent, detail).hint(hint));
            }
        }

        for name in self.public_methods.iter().chain(&self.public_functions) {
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
                "it has the name of a hook, which only the host calls"
            } else {
                continue;
            };
            let detail = format!("`{name}` cannot be public: {reason}");
            let hint = "remove its annotation or its entry in [class.allow], and give clients another \
                 method";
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

/// How the owner of a class adds one of the [`super::PublicOptions`] to a method.
fn remedy(class: &ClassName, method: &str, option: &str) -> String {
    format!(
        "the owner of {class} can add `{option}` to the annotation @public of {method}, or list it in \
         `{option}` of [class.allow]"
    )
}

impl CatalogView {
    /// Checks that the marks of `class` let a caller with this admission call a method of `object`,
    /// or a function without one. For a method, `authorize` has the last word.
    ///
    /// # Errors
    /// `denied`; `unauthenticated` for a visitor, whom a token could help.
    pub fn check_open(
        &self,
        admission: Admission,
        class: &ClassName,
        object: Option<&ObjectId>,
        method: &MethodName,
    ) -> Result<(), Problem> {
        match admission {
            Admission::Trusted => Ok(()),
            Admission::Client => self.check_public(class, object, method),
            Admission::User => self.check_open_to_users(class, object, method),
            Admission::Visitor => self.check_open_to_visitors(class, object, method),
        }
    }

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

    fn check_open_to_users(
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
        self.check_public(class, object, method)?;
        Err(admits_no_users(class.as_str()))
    }

    fn check_open_to_visitors(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        method: &MethodName,
    ) -> Result<(), Problem> {
        let is_open =
            |it: &ClassSettings| it.is_open_to_visitors(method.as_str(), object.is_none());
        if self.holds_for_call(class, object, is_open) {
            return Ok(());
        }
        let detail = format!("the request has no credentials, and {method} of {class} needs some");
        let hint = format!("sign in; or {}", remedy(class, method.as_str(), "visitors"));
        Err(Problem::not_run(Code::Unauthenticated, detail)
            .hint(hint)
            .public())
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
    fn methods_need_authorize_and_visitors_need_their_own_mark() {
        let allow = "methods = ['m', 'v']\nfunctions = ['f', 'g']\nvisitors = ['v', 'g']";
        let mut settings = class(allow).settings;
        assert!(settings.is_open_to_users("f", true) && !settings.is_open_to_visitors("f", true));
        assert!(settings.is_open_to_visitors("g", true));
        assert!(
            !settings.is_open_to_users("m", false) && !settings.is_open_to_visitors("v", false)
        );

        settings.has_authorize = true;
        assert!(settings.is_open_to_users("m", false) && !settings.is_open_to_visitors("m", false));
        assert!(settings.is_open_to_visitors("v", false));
        assert!(
            !settings.is_open_to_visitors("v", true),
            "a method is no function"
        );
    }

    #[test]
    fn option_without_a_public_mark_is_refused() {
        let name = ClassName::parse("A").unwrap();
        let check = |allow| class(allow).settings.check_public_marks(&name, &[]);
        assert!(check("methods = ['m']\ncancellable = ['m']").is_ok());
        assert!(check("methods = ['m']\nvisitors = ['n']").is_err());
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
