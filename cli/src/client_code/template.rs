//! The fixed part of a client, and the places where the rest is inserted.

use super::interface::ClassInterface;
use super::names::{Scope, pascal_case};

/// A client of the class `MyClass`, which is deployed as `class-name` in version 0.
pub(super) struct Template {
    pub(super) text: &'static str,
    /// The line that the types replace, with the empty lines after it.
    pub(super) types: &'static str,
    /// The line that the methods replace, with the empty line after it.
    pub(super) methods: &'static str,
    /// Each text that changes if `functions()` returns the type `MyClassFunctions`, with its
    /// replacement.
    pub(super) separate_functions: &'static [(&'static str, &'static str)],
    /// Changes a line of documentation so that it cannot end its comment.
    pub(super) escape: fn(&str) -> String,
}

impl Template {
    /// Returns the client of `interface`, whose methods are in the type `class`.
    pub(super) fn fill(
        &self,
        interface: &ClassInterface,
        class: &str,
        types: &str,
        methods: &str,
    ) -> String {
        debug_assert!(self.text.contains(self.types) && self.text.contains(self.methods));
        let summary = "The exported methods.";
        let documented = format!("{summary}{}", (self.escape)(&interface.doc));
        let mut text = self.text.to_owned();
        if interface.has_separate_functions() {
            for (shared, separate) in self.separate_functions {
                debug_assert!(text.contains(shared));
                text = text.replace(shared, separate);
            }
        }
        let parts = text
            .split("MyClassClient")
            .map(|part| part.replace("MyClass", class));
        parts
            .collect::<Vec<_>>()
            .join(&client_name(interface))
            .replace("class-name", &interface.class)
            .replace("version 0", &format!("version {}", interface.version))
            .replacen(summary, &documented, 1)
            .replace(self.types, types)
            .replace(self.methods, methods)
    }
}

/// Takes the names of the client, and of the types with the methods and the functions. Returns the
/// name of the type with the methods.
pub(super) fn take_class_name(interface: &ClassInterface, scope: &mut Scope) -> String {
    scope.take(client_name(interface));
    let class = scope.take(pascal_case(&interface.class));
    if interface.has_separate_functions() {
        scope.take(format!("{class}Functions"));
    }
    class
}

/// Users write this name, so it does not get the underscore of a class that is named like a type of
/// the language.
pub(super) fn client_name(interface: &ClassInterface) -> String {
    format!("{}Client", pascal_case(&interface.class))
}
