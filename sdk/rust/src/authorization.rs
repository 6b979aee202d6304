//! The rule by which an object admits end users.

use std::fmt;

pub use self::bindings::exports::oprc::odgm::authorization::{Guest, Identity};
use crate::context::User;

pub mod bindings {
    wit_bindgen::generate!({
        path: "wit",
        world: "authorizing",
        pub_export_macro: true,
        export_macro_name: "export_authorization",
        with: { "oprc:odgm/types@0.1.0": crate::bindings::oprc::odgm::types },
    });
}

/// Declares the function that decides which users may call the public methods of an object.
/// Without it, the class admits no users.
///
/// ```
/// use oprc_sdk::{Access, Field};
///
/// const MEMBERS: Field<Vec<String>> = Field::new("members");
///
/// oprc_sdk::authorize!(authorize);
///
/// fn authorize(access: &Access) -> bool {
///     if access.method == "create" {
///         return MEMBERS.get().is_empty();
///     }
///     MEMBERS.get().contains(&access.user.id)
/// }
/// ```
///
/// The public methods are those in `allow.methods` of the manifest. The function runs before each
/// of them, on the same state, and can only read. A write or a panic is a refusal.
///
/// A component has one such declaration. If it serves several classes,
/// [`context::self_`](crate::context::self_) tells them apart.
#[macro_export]
macro_rules! authorize {
    ($rule:expr) => {
        #[allow(dead_code, reason = "only a component exports it")]
        struct OprcAuthorization;

        impl $crate::authorization::Guest for OprcAuthorization {
            fn authorize(user: $crate::authorization::Identity, method: String) -> bool {
                let rule: fn(&$crate::Access) -> bool = $rule;
                rule(&$crate::Access {
                    user: user.into(),
                    method: method.as_str().into(),
                })
            }
        }

        #[cfg(target_family = "wasm")]
        $crate::authorization::bindings::export_authorization!(
            OprcAuthorization with_types_in $crate::authorization::bindings
        );
    };
}

/// The question that [`authorize!`](crate::authorize!) answers.
#[derive(Debug, Clone)]
pub struct Access {
    /// Who calls.
    pub user: User,
    /// What the user calls; `$connect` for opening and keeping a connection.
    pub method: MethodName,
}

/// The name of a method. It equals both its spelling in Rust and that in WIT, `add_card` and
/// `add-card`, so that a rule which excludes a method cannot miss it.
#[derive(Debug, Clone)]
pub struct MethodName(String);

impl MethodName {
    /// Returns whether it is one of these methods.
    pub fn is_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self == name)
    }
}

impl From<&str> for MethodName {
    fn from(name: &str) -> Self {
        Self(crate::wit_name(name))
    }
}

impl PartialEq<&str> for MethodName {
    fn eq(&self, other: &&str) -> bool {
        let other = crate::wit_name(other);
        // in Rust, the function `get` of the interface `stock` is just `get`
        let function = self.0.rsplit('.').next().unwrap_or_default();
        other.eq_ignore_ascii_case(&self.0) || other.eq_ignore_ascii_case(function)
    }
}

impl fmt::Display for MethodName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn method_equals_its_names_in_rust_and_in_wit() {
        for (exported, written) in [
            ("add-card", "add_card"),
            ("add-card", "add-card"),
            ("get-URL", "get_url"),
            ("type", "type_"),
            ("stock.put-back", "put_back"),
            ("stock.put-back", "stock.put_back"),
            ("$connect", "$connect"),
        ] {
            assert_eq!(MethodName::from(exported), written);
        }
        assert!(!MethodName::from("$connect").is_any(&["connect", ""]));
        assert_ne!(MethodName::from("stock.get"), "prices.get");
    }
}
