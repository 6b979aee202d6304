//! The methods of a class, as `describe` and the deployment commands show them.

use oprc_gateway::documents::{ClassDocument, DeployResult, MethodDocument};
use oprc_types::wit_types::abbreviate_json;

use crate::terminal::output;

/// The names that begin with that of an interface, such as `stock.get`.
pub(crate) fn names_with_interface(class: &ClassDocument) -> impl Iterator<Item = &str> {
    let signatures = class.methods.iter().map(|method| &method.signature);
    let names = signatures.filter_map(|text| text.split(':').next());
    names.filter(|name| name.contains('.'))
}

/// A table of the signatures, and a line for each handler.
pub(crate) fn of_deployment(deployed: &DeployResult) -> String {
    let rows = deployed.methods.iter().map(row);
    with_handlers(rows.collect(), deployed.generic, deployed.serves_http)
}

/// As [`of_deployment`], with the documentation of each method below its signature.
pub(super) fn of_class(class: &ClassDocument) -> String {
    let mut rows = Vec::new();
    for method in &class.methods {
        let doc = method.doc.as_deref().unwrap_or_default();
        let lines = doc.lines().filter(|line| !line.is_empty());
        rows.push(row(method));
        rows.extend(lines.map(|line| [String::new(), format!("  {line}")]));
    }
    with_handlers(rows, class.generic, class.serves_http)
}

fn row(method: &MethodDocument) -> [String; 2] {
    let access = match method {
        MethodDocument { task: true, .. } => "task",
        MethodDocument { workflow: true, .. } => "workflow",
        MethodDocument { readonly: true, .. } => "read-only",
        MethodDocument { atomic: true, .. } => "atomic",
        _ => "read-write",
    };
    [access.to_owned(), abbreviate_json(&method.signature)]
}

fn with_handlers(rows: Vec<[String; 2]>, generic: bool, serves_http: bool) -> String {
    let accepts_any = generic || rows.is_empty() && !serves_http;
    let parts = [
        (!rows.is_empty()).then(|| output::table(["access", "method"], rows)),
        accepts_any.then(|| "its handler accepts any method name".to_owned()),
        serves_http.then(|| "its HTTP handler serves /api/v1/classes/.../http".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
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
        let methods = crate::testing::class_document(methods);
        let expected = "access      method\nread-write  increment: func(by: u64) -> u64\nread-only   value: func() -> u64\n\
                        atomic      transfer: func(to: string)";
        assert_eq!(of_class(&methods), expected);
    }

    #[test]
    fn documentation_is_below_the_signature() {
        let method = json!({ "signature": "f: func() -> record { json-text: string }", "readonly": true, "doc": "Reads." });
        let methods = crate::testing::class_document(json!({ "methods": [method] }));
        let expected = "access     method\nread-only  f: func() -> json\n             Reads.";
        assert_eq!(of_class(&methods), expected);
    }

    #[test]
    fn names_with_an_interface_are_found() {
        let methods = json!({ "methods": [
            { "signature": "stock.get: func(id: string) -> u64", "readonly": true },
            { "signature": "total: func() -> u64", "readonly": true },
        ] });
        let methods = crate::testing::class_document(methods);
        assert_eq!(
            names_with_interface(&methods).collect::<Vec<_>>(),
            ["stock.get"]
        );
    }

    #[test]
    fn class_without_typed_methods_has_a_handler() {
        let table = |generic, serves_http| with_handlers(Vec::new(), generic, serves_http);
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
