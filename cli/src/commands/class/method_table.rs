//! The methods of a class, as `describe` and the deployment commands show them.

use std::collections::BTreeSet;

use oprc_gateway::documents::{ClassDocument, DeployResult, MethodDocument};

use super::exposure;
use crate::terminal::output;

/// The names that begin with that of an interface, such as `stock.get`.
pub(crate) fn names_with_interface(class: &ClassDocument) -> impl Iterator<Item = &str> {
    let names = class.methods.iter().map(|method| method.name.as_str());
    names.filter(|name| name.contains('.'))
}

/// A table of the signatures, a line for each handler, and what end users can reach.
pub(crate) fn of_deployment(deployed: &DeployResult) -> String {
    let rows = deployed.methods.iter().map(row);
    let methods = with_handlers(rows.collect(), deployed.generic, deployed.serves_http);
    exposure::appended_to(methods, deployed.exposure.as_ref())
}

/// As [`of_deployment`], with the documentation of each method below its signature, and the types
/// that the signatures name.
pub(super) fn of_class(class: &ClassDocument) -> String {
    let mut rows = Vec::new();
    for method in &class.methods {
        let doc = method.doc.as_deref().unwrap_or_default();
        let lines = doc.lines().filter(|line| !line.is_empty());
        rows.push(row(method));
        rows.extend(lines.map(|line| [String::new(), format!("  {line}")]));
    }
    let methods = with_handlers(rows, class.generic, class.serves_http);
    let methods = exposure::appended_to(methods, class.exposure.as_ref());

    let schemas = class.methods.iter().map(|it| it.schema.clone().published());
    let types: BTreeSet<_> = schemas
        .flat_map(|schema| schema.definitions)
        .map(|(name, schema)| [name, schema.to_string()])
        .collect();
    if types.is_empty() {
        return methods;
    }
    methods + "\n\n" + &output::table(["type", "definition"], types)
}

fn row(method: &MethodDocument) -> [String; 2] {
    let access = match method {
        MethodDocument { external: true, .. } if method.task => "external task",
        MethodDocument { external: true, .. } => "external",
        MethodDocument { task: true, .. } => "task",
        MethodDocument { workflow: true, .. } => "workflow",
        MethodDocument { readonly: true, .. } if !method.is_method() => "read-only function",
        _ if !method.is_method() => "function",
        MethodDocument { readonly: true, .. } => "read-only",
        MethodDocument { atomic: true, .. } => "atomic",
        _ => "read-write",
    };
    let signature = method.schema.clone().published().to_string();
    [access.to_owned(), signature]
}

fn with_handlers(rows: Vec<[String; 2]>, generic: bool, serves_http: bool) -> String {
    if rows.is_empty() && !generic && !serves_http {
        return "it has no method that you can call".to_owned();
    }
    let parts = [
        (!rows.is_empty()).then(|| output::table(["access", "method"], rows)),
        generic.then(|| "its handler accepts any method name".to_owned()),
        serves_http.then(|| "it serves HTTP requests at /api/v1/classes/.../http".to_owned()),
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
        let title = json!({ "name": "title", "schema": { "type": "string" } });
        let methods = json!({ "methods": [
            { "schema": { "name": "addCard", "params": [title] }, "readonly": false },
            { "schema": { "name": "count", "result": { "type": "number" } }, "readonly": true },
            { "schema": { "name": "archive" }, "readonly": false, "atomic": true },
        ] });
        let methods = crate::testing::class_document(methods);
        let expected = "access      method\nread-write  addCard(title?: string)\nread-only   count(): number\n\
                        atomic      archive()";
        assert_eq!(of_class(&methods), expected);
    }

    #[test]
    fn documentation_is_below_the_signature_and_types_are_listed_once() {
        let schema = |name: &str| {
            json!({
                "name": name, "result": { "$ref": "#/$defs/Size" },
                "$defs": { "Size": { "enum": [1, 2] } },
            })
        };
        let methods = crate::testing::class_document(json!({ "methods": [
            { "schema": schema("f"), "readonly": true, "doc": "Reads." },
            { "schema": schema("g"), "readonly": true },
        ] }));
        let expected = "access     method\nread-only  f(): Size\n             Reads.\n\
                        read-only  g(): Size\n\ntype  definition\nSize  1 | 2";
        assert_eq!(of_class(&methods), expected);
    }

    #[test]
    fn names_with_an_interface_are_found() {
        let methods = json!({ "methods": [
            { "name": "stock.get", "readonly": true },
            { "name": "total", "readonly": true },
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
            (handler, "it has no method that you can call")
        );
        let http = "it serves HTTP requests at /api/v1/classes/.../http";
        assert_eq!(
            (table(false, true), table(true, true)),
            (http.to_owned(), format!("{handler}\n\n{http}"))
        );
    }
}
