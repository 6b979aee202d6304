//! The methods of a class, as `describe` and the deployment commands show them.

use oprc_types::wit_types::abbreviate_json;
use serde::Deserialize;

use crate::output;

/// The methods in the server's description of a class or a deployment.
#[derive(Debug, Deserialize)]
pub(crate) struct Methods {
    /// Whether the component has a handler for any method name.
    #[serde(default)]
    generic: bool,
    /// Whether the component handles HTTP requests.
    #[serde(default)]
    serves_http: bool,
    #[serde(rename = "methods")]
    typed: Vec<Method>,
}

#[derive(Debug, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "the members of the JSON")]
struct Method {
    signature: String,
    readonly: bool,
    #[serde(default)]
    atomic: bool,
    #[serde(default)]
    task: bool,
    #[serde(default)]
    workflow: bool,
    #[serde(default)]
    doc: String,
}

impl Methods {
    /// The names that begin with that of an interface, such as `stock.get`.
    pub(crate) fn names_with_interface(&self) -> impl Iterator<Item = &str> {
        let names = self
            .typed
            .iter()
            .filter_map(|method| method.signature.split(':').next());
        names.filter(|name| name.contains('.'))
    }

    /// A table of the signatures, and a line for each handler.
    pub(crate) fn table(&self) -> String {
        self.table_with(|_| "")
    }

    /// As [`Self::table`], with the documentation of each method below its signature.
    pub(crate) fn documented_table(&self) -> String {
        self.table_with(|method| &method.doc)
    }

    fn table_with(&self, doc: impl Fn(&Method) -> &str) -> String {
        let access = |method: &Method| match (method.readonly, method.atomic) {
            _ if method.task => "task".to_owned(),
            _ if method.workflow => "workflow".to_owned(),
            (true, _) => "read-only".to_owned(),
            (false, true) => "atomic".to_owned(),
            (false, false) => "read-write".to_owned(),
        };
        let rows = self.typed.iter().flat_map(|method| {
            let signature = [access(method), abbreviate_json(&method.signature)];
            let lines = doc(method).lines().filter(|line| !line.is_empty());
            std::iter::once(signature).chain(lines.map(|line| [String::new(), format!("  {line}")]))
        });
        let mut parts = Vec::new();
        if !self.typed.is_empty() {
            parts.push(output::table(["access", "method"], rows));
        }
        if self.generic || self.typed.is_empty() && !self.serves_http {
            parts.push("its handler accepts any method name".to_owned());
        }
        if self.serves_http {
            parts.push("its HTTP handler serves /api/v1/classes/.../http".to_owned());
        }
        parts.join("\n\n")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::json;

    #[test]
    fn signatures_are_in_the_last_column() {
        let methods = json!({ "methods": [
            { "signature": "increment: func(by: u64) -> u64", "readonly": false },
            { "signature": "value: func() -> u64", "readonly": true },
            { "signature": "transfer: func(to: string)", "readonly": false, "atomic": true },
        ] });
        let methods: Methods = serde_json::from_value(methods).unwrap();
        let expected = "access      method\nread-write  increment: func(by: u64) -> u64\nread-only   value: func() -> u64\n\
                        atomic      transfer: func(to: string)";
        assert_eq!(methods.table(), expected);
    }

    #[test]
    fn documentation_is_below_the_signature() {
        let method = json!({ "signature": "f: func() -> record { json-text: string }", "readonly": true, "doc": "Reads." });
        let methods: Methods = serde_json::from_value(json!({ "methods": [method] })).unwrap();
        let expected = "access     method\nread-only  f: func() -> json\n             Reads.";
        assert_eq!(methods.documented_table(), expected);
    }

    #[test]
    fn names_with_an_interface_are_found() {
        let methods = json!({ "methods": [
            { "signature": "stock.get: func(id: string) -> u64", "readonly": true },
            { "signature": "total: func() -> u64", "readonly": true },
        ] });
        let methods: Methods = serde_json::from_value(methods).unwrap();
        assert_eq!(
            methods.names_with_interface().collect::<Vec<_>>(),
            ["stock.get"]
        );
    }

    #[test]
    fn class_without_typed_methods_has_a_handler() {
        let table = |generic, serves_http| {
            Methods {
                generic,
                serves_http,
                typed: Vec::new(),
            }
            .table()
        };
        let handler = "its handler accepts any method name";
        assert_eq!(
            (table(true, false).as_str(), table(false, false).as_str()),
            (handler, handler)
        );
        let http = "its HTTP handler serves /api/v1/classes/.../http";
        assert_eq!(
            (table(false, true), table(true, true)),
            (http.to_owned(), format!("{handler}\n\n{http}"))
        );
    }
}
