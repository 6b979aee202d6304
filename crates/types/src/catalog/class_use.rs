//! Decides whether the code of one class may use another class.

use super::Class;
use super::class_access::{ClassAccess, ClassUse};
use super::view::CatalogView;
use crate::error::{Code, Problem};
use crate::id::ClassName;

impl CatalogView {
    /// Checks that the code of `from`, which has this access, may use `to`. Both classes have a
    /// say, and so has a canary of `to`. If `to` is not deployed, the check passes for all that
    /// `to` would accept by default.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_use(
        &self,
        from: &ClassName,
        access: &ClassAccess,
        to: &ClassName,
        kind: ClassUse,
    ) -> Result<(), Problem> {
        access.check_use(from.as_str(), to.as_str(), kind)?;
        let deployed = self.class(to.as_str());
        let callees = || {
            let variants = deployed.into_iter().flat_map(Class::variants);
            variants.map(|class| class.settings.access.as_ref())
        };
        for callee in callees().flatten() {
            callee.check_caller(to.as_str(), from.as_str())?;
        }
        if kind != ClassUse::AtomicCall || access.has_same_owner(from.as_str(), to.as_str()) {
            return Ok(());
        }
        let accepts = |callee: Option<&ClassAccess>| {
            let accepted = callee.and_then(|callee| callee.atomic_callers.as_ref());
            accepted.is_some_and(|callers| callers.contain(from.as_str()))
        };
        if deployed.is_some() && callees().all(accepts) {
            return Ok(());
        }
        Err(not_in_atomic_methods(from, to))
    }
}

fn not_in_atomic_methods(from: &ClassName, to: &ClassName) -> Problem {
    let detail = format!(
        "class {from} may not use class {to} in an atomic method: {to} does not list {from} in `atomic_callers`, and the key \
         that deployed {from} cannot deploy {to}"
    );
    Problem::new(Code::Denied, detail).hint(format!(
        "the owner of {to} can add {from} to `atomic_callers` in [class.allow]; if both classes are yours, deploy {from} again \
         with a key that has the scope deploy:{to}"
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::access::Scopes;
    use crate::catalog::Canary;
    use crate::manifest::Manifest;

    /// A class with this `[class.allow]`, deployed by a key with these scopes.
    fn class(name: &str, allow: &str, scopes: &[&str]) -> Class {
        let mut settings = Manifest::parse(&format!("[class.allow]\n{allow}"))
            .unwrap()
            .settings;
        settings
            .limit_to(
                &Scopes::from_words(scopes.iter().copied()),
                &name.parse().unwrap(),
            )
            .unwrap();
        Class {
            name: name.to_owned(),
            settings,
            ..Class::default()
        }
    }

    #[test]
    fn atomic_method_calls_classes_of_other_owners_only_with_their_consent() {
        let shop = ["deploy:Shop*", "write:Pay*"];
        let pay = ["deploy:Pay*"];
        let view = CatalogView {
            classes: [
                class(
                    "PayClosed",
                    "callers = []\natomic_callers = [\"Shop*\"]",
                    &pay,
                ),
                class("PayOpen", "atomic_callers = [\"Shop*\"]", &pay),
                class("PayPassword", "", &pay),
                class("Shop", "", &shop),
                class("ShopStock", "", &shop),
                class("Tool", "", &["deploy"]),
            ]
            .into(),
            ..CatalogView::default()
        };
        let check = |from: &str, to: &str, kind| {
            let access = view
                .class(from)
                .unwrap()
                .settings
                .access
                .clone()
                .unwrap_or_default();
            view.check_use(&from.parse().unwrap(), &access, &to.parse().unwrap(), kind)
        };
        for to in ["PayOpen", "Shop", "ShopStock", "ShopAbsent"] {
            check("Shop", to, ClassUse::AtomicCall).unwrap();
        }
        check("Shop", "PayPassword", ClassUse::Call).unwrap();
        let denied = check("Shop", "PayPassword", ClassUse::AtomicCall).unwrap_err();
        assert_eq!(denied.kind(), Code::Denied);
        assert!(
            denied
                .detail
                .contains("class Shop may not use class PayPassword in an atomic method")
        );
        assert!(
            denied.hint.contains("atomic_callers") && denied.hint.contains("deploy:PayPassword")
        );
        let absent = check("Shop", "PayAbsent", ClassUse::AtomicCall).unwrap_err();
        assert_eq!(
            absent.detail,
            denied.detail.replace("PayPassword", "PayAbsent"),
            "it looks the same"
        );
        check("Shop", "PayClosed", ClassUse::AtomicCall).unwrap_err();
        check("Tool", "PayPassword", ClassUse::AtomicCall).unwrap();
    }

    #[test]
    fn canary_can_narrow_the_callers() {
        let pay = ["deploy:Pay*"];
        let narrow = class("Pay", "callers = [\"Shop\"]", &pay);
        let main = Class {
            canary: Some(Box::new(Canary {
                percent: 1,
                class: narrow,
            })),
            ..class("Pay", "", &pay)
        };
        let view = CatalogView {
            classes: [main].into(),
            ..CatalogView::default()
        };
        let may_call = |from: &str| {
            let from = from.parse().unwrap();
            let to = "Pay".parse().unwrap();
            view.check_use(&from, &ClassAccess::default(), &to, ClassUse::Call)
                .is_ok()
        };
        assert_eq!(["Shop", "Other"].map(may_call), [true, false]);
    }
}
