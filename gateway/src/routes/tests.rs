//! The routes with their methods and scopes, as the layers see them.

use std::collections::BTreeSet;

use oprc_types::id::ClassName;
use serde_json::{Value, json};

use super::{gateway_document, rest_routes};
use crate::grpc;
use crate::http::operation::Scope;
use crate::rest::class_http::redirects::{RedirectError, check_target};

/// The paths of the document, each with its operations by their methods.
fn paths() -> serde_json::Map<String, Value> {
    gateway_document()["paths"].as_object().unwrap().clone()
}

#[test]
fn document_has_every_path_with_its_methods() {
    let lines = paths().into_iter().map(|(path, item)| {
        let operations = item.as_object().unwrap().iter();
        let operations = operations.map(|(verb, operation)| {
            format!("{verb} {}", operation["operationId"].as_str().unwrap())
        });
        format!("{path}: {}", operations.collect::<Vec<_>>().join(", "))
    });
    insta::assert_snapshot!(lines.collect::<Vec<_>>().join("\n"));
}

#[test]
fn only_probes_and_documents_are_public() {
    let mut public = BTreeSet::new();
    for (path, item) in paths() {
        let mut operations = item.as_object().unwrap().values();
        if operations.any(|operation| operation["security"] == json!([])) {
            public.insert(path);
        }
    }
    assert_eq!(
        Vec::from_iter(public),
        ["/healthz", "/odgm.wit", "/openapi.json", "/readyz"]
    );
}

/// Pages and the standard services of gRPC are in no document, so the end-to-end test with a
/// stranger reads them from this snapshot.
#[test]
fn routes_without_credentials_are_known() {
    let (_, rest, _) = rest_routes().finish();
    let mut lines: Vec<_> = rest
        .into_all()
        .chain(grpc::operations())
        .filter(|operation| operation.scope == Scope::Public)
        .map(|operation| format!("{} {}", operation.method.unwrap(), operation.route))
        .collect();
    lines.sort();
    insta::assert_snapshot!(lines.join("\n"));
}

#[test]
fn class_cannot_redirect_to_any_route() {
    let class = ClassName::parse("Web").unwrap();
    for path in paths().keys() {
        let target = path.replace(['{', '}'], "");
        let checked = check_target(&class, "/api/v1/classes/Web/http/", &target);
        assert_eq!(checked, Err(RedirectError::OtherRoute), "{path}");
    }
}
