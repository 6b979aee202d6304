//! The hint for a call of a method that its class lacks.

use oprc_types::catalog::Class;
use oprc_types::wire::Admission;
use oprc_wasm::CallContext;

/// Methods that the hint lists.
const LISTED_METHODS_MAX: usize = 50;

/// Lists the methods that the client of `call` could call itself. The error of a nested call can
/// reach that client too, so it gets no other names.
pub(super) fn method_hint(class: &Class, call: &CallContext, is_function: bool) -> String {
    let settings = &class.settings;
    let is_outside = call.is_for_client && call.client_admission != Admission::Trusted;
    let mut callable = class
        .described_methods()
        .map(|method| method.name.as_str())
        .filter(|name| !settings.is_for_sockets(name))
        .filter(|name| settings.can_run(name, !is_function))
        .filter(|name| !is_outside || settings.is_public(name, is_function));

    let mut names: Vec<_> = callable.by_ref().take(LISTED_METHODS_MAX).collect();
    names.extend(callable.next().map(|_| "..."));
    if names.is_empty() {
        return "it has no method that you can call".to_owned();
    }
    format!("its methods: {}", names.join(", "))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::Method;

    use super::*;

    #[test]
    fn hint_has_only_the_methods_that_the_client_can_call() {
        let methods = ["expire", "lock", "view"].map(|name| Method::from_wit(name, &[], None));
        let mut class = Class {
            methods: methods.into(),
            ..Class::default()
        };
        class.settings.private_methods = vec!["expire".into()];
        class.settings.public_methods = vec!["view".into()];

        let mut call = CallContext::blank("Board", "nope").unwrap();
        assert_eq!(method_hint(&class, &call, false), "its methods: lock, view");
        call.is_for_client = true;
        assert_eq!(method_hint(&class, &call, false), "its methods: view");
        assert!(method_hint(&class, &call, true).contains("no method"));
    }
}
