//! The keys with which a manifest declares what an SDK derives from the source code, and which
//! need [`Feature::ManifestExports`].

use super::class::Method;
use super::method_names::position_like;
use super::settings::{ClassSettings, ExportChoice};
use crate::error::{Code, Problem};
use crate::version::{ClusterVersion, Feature};

impl ExportChoice {
    /// Whether the component's `authorize` guards the class. A class with one interface shares its
    /// component with other classes, so it gets no rule that it has not asked for.
    pub fn uses_authorize(&self) -> bool {
        self.authorize.unwrap_or(self.interface.is_none())
    }

    /// Whether the component's HTTP handler serves the class. The default is that of
    /// [`Self::uses_authorize`].
    pub fn uses_http_handler(&self) -> bool {
        self.http_handler.unwrap_or(self.interface.is_none())
    }

    /// The first key that the manifest sets.
    pub fn first_key(&self) -> Option<&'static str> {
        let interface = self.interface.as_ref().map(|_| "interface");
        interface
            .or(self.authorize.map(|_| "authorize"))
            .or(self.http_handler.map(|_| "http_handler"))
    }
}

impl ClassSettings {
    /// Checks that the `active` version has the keys of a manifest. The settings must not have the
    /// marks of the component yet.
    ///
    /// Older hosts enforce a private method, but an older gateway would drop the key `private` at
    /// the next upload without a manifest.
    ///
    /// # Errors
    /// `conflict` with the first key that the version lacks.
    pub fn check_version(&self, active: ClusterVersion) -> Result<(), Problem> {
        let keys = [
            self.exports.as_ref().and_then(ExportChoice::first_key),
            (!self.private_methods.is_empty()).then_some("private"),
            self.functions.as_ref().map(|_| "functions"),
            (!self.doc.is_empty()).then_some("doc"),
            (!self.method_docs.is_empty()).then_some("method_docs"),
        ];
        keys.into_iter().flatten().next().map_or(Ok(()), |key| {
            let user = format!("the key `{key}` of a manifest");
            active.require(Feature::ManifestExports, &user)
        })
    }

    /// Gives the sorted `methods` the texts of `[class.method_docs]`.
    ///
    /// # Errors
    /// `invalid-component` for an unknown method.
    pub(super) fn add_method_docs(&self, methods: &mut [Method]) -> Result<(), Problem> {
        for (name, doc) in &self.method_docs {
            let Some(at) = position_like(methods, name) else {
                let detail =
                    format!("[class.method_docs] has `{name}`, but there is no such method");
                let names: Vec<_> = methods.iter().map(|method| method.name.as_str()).collect();
                let hint = match names.as_slice() {
                    [] => "the class has no typed methods; describe it with `doc`".to_owned(),
                    names => format!("the component exports {}", names.join(", ")),
                };
                return Err(Problem::new(Code::InvalidComponent, detail).hint(hint));
            };
            methods[at].doc.clone_from(doc);
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    fn settings(keys: &str) -> ClassSettings {
        let manifest = Manifest::parse(&format!("[class]\n{keys}"));
        manifest.unwrap().settings
    }

    #[test]
    fn each_key_needs_its_cluster_version() {
        assert!(settings("").check_version(ClusterVersion(32)).is_ok());
        for (key, value) in [
            ("interface", "'stock'"),
            ("authorize", "false"),
            ("http_handler", "false"),
            ("private", "['m']"),
            ("functions", "[]"),
            ("doc", "'Text.'"),
            ("method_docs", "{ m = 'Text.' }"),
        ] {
            let settings = settings(&format!("{key} = {value}"));
            let refusal = settings.check_version(ClusterVersion(32)).unwrap_err();
            assert!(refusal.detail.contains(&format!("`{key}`")), "{refusal}");
            assert!(settings.check_version(ClusterVersion(33)).is_ok());
        }
    }

    #[test]
    fn class_with_an_interface_gets_only_the_hooks_that_it_asks_for() {
        for (keys, expected) in [
            ("", (true, true)),
            ("authorize = false", (false, true)),
            ("http_handler = false", (true, false)),
            ("interface = 'a'", (false, false)),
            ("interface = 'a'\nauthorize = true", (true, false)),
            ("interface = 'a'\nhttp_handler = true", (false, true)),
        ] {
            let choice = settings(keys).exports.unwrap_or_default();
            let actual = (choice.uses_authorize(), choice.uses_http_handler());
            assert_eq!(actual, expected, "{keys}");
        }
    }
}
