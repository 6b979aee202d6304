//! The document of the REST interface: what the handlers describe, and what all operations share.

use axum::body::Bytes;
use oprc_types::limits::{DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX};
use serde_json::{Map, Value, json};
use utoipa::OpenApi;

use super::parameters::{in_path, response_header};
use crate::error::ProblemDocument;
use crate::http::operation::{Operation, Scope};
use crate::http::path::parameters;
use crate::limits::Load;

/// The headers that an error response can have.
const ERROR_HEADERS: [&str; 5] = [
    "Retry-After",
    "WWW-Authenticate",
    "Allow",
    "Oprc-Invocation-Id",
    "Idempotency-Replayed",
];

#[derive(OpenApi)]
#[openapi(
    info(
        title = "oprc",
        license(name = "Apache-2.0", identifier = "Apache-2.0"),
        description = "Calls methods and functions, reads and writes objects, streams events, and manages classes, keys and the \
            cluster.\n\nEvery GET also accepts HEAD, which returns the same headers without the body. Unknown and repeated query \
            parameters are rejected. If a request is traced, the response contains its span in `traceparent`.\n\nEach class has \
            its own document with the types of its methods: `/api/v1/classes/{class}/openapi.json`.",
    ),
    servers((url = "/", description = "The gateway that serves this document.")),
    components(schemas(ProblemDocument)),
)]
struct Base;

/// The document without any operation.
pub(crate) fn base() -> utoipa::openapi::OpenApi {
    Base::openapi()
}

/// The JSON text of the document.
#[derive(Clone)]
pub(crate) struct Document(pub(crate) Bytes);

impl Document {
    /// Completes what the handlers have `described`. Each of the `operations` comes with its tag.
    pub(crate) fn new(
        described: &utoipa::openapi::OpenApi,
        operations: &[(Operation, &str)],
    ) -> Self {
        let mut document = json!(described);
        for (operation, tag) in operations {
            let Some(item) = document["paths"].get_mut(operation.span_route()) else {
                continue;
            };
            let own_verb = operation
                .method
                .as_ref()
                .map(|method| method.as_str().to_lowercase());
            for (verb, described) in item.as_object_mut().into_iter().flatten() {
                match &own_verb {
                    Some(own) if own != verb => continue,
                    Some(_) => {}
                    // one handler for all methods and several routes: `serveGet`, `servePut` and so
                    // on
                    None if !operation.route.ends_with("path}") => continue,
                    None => {
                        described["operationId"] =
                            format!("serve{}{}", verb[..1].to_uppercase(), &verb[1..]).into();
                    }
                }
                complete(described, operation, tag);
            }
        }
        let components = &mut document["components"];
        components["responses"]["Problem"] =
            problem_response(&json!({ "$ref": "#/components/schemas/Problem" }));
        components["securitySchemes"]["token"] = json!({
            "type": "http",
            "scheme": "bearer",
            "bearerFormat": "oprc_... or JWT",
            "description": "An API key, or a JWT of the issuer that the gateway trusts.",
        });
        // a gateway without access control requires no token; the document does not depend on the
        // configuration
        document["security"] = json!([{}, { "token": [] }]);
        Self(document.to_string().into())
    }
}

/// Adds the parameters of the path, the timeout, the descriptions of response headers, and the
/// errors.
fn complete(described: &mut Value, operation: &Operation, tag: &str) {
    let route = operation.span_route();
    let mut all: Vec<_> = parameters(route, route)
        .map(|(name, _)| in_path(name))
        .collect();
    all.extend(
        described["parameters"]
            .as_array()
            .into_iter()
            .flatten()
            .cloned(),
    );
    if operation.load != Load::Probe {
        all.push(json!({
            "name": "X-Request-Timeout-Ms",
            "in": "header",
            "description": "The timeout of the request in milliseconds. The default of calls is at least `wall_ms` of the class.",
            "schema": { "type": "integer", "minimum": 1, "maximum": DEADLINE_MS_MAX, "default": DEADLINE_MS_DEFAULT },
        }));
    }
    described["parameters"] = all.into();
    described["tags"] = json!([tag]);
    if operation.scope == Scope::Public {
        described["security"] = json!([]);
    }
    let responses = described["responses"].as_object_mut().into_iter().flatten();
    let headers =
        responses.filter_map(|(_, response)| response.get_mut("headers")?.as_object_mut());
    for (name, header) in headers.flatten() {
        *header = response_header(name);
    }
    for range in ["4XX", "5XX"] {
        described["responses"][range] = json!({ "$ref": "#/components/responses/Problem" });
    }
}

/// An error response whose body has this schema.
pub(super) fn problem_response(schema: &Value) -> Value {
    let headers = ERROR_HEADERS.map(|name| (name.to_owned(), response_header(name)));
    json!({
        "description": "An error (RFC 9457). Member `code` tells which.",
        "headers": Map::from_iter(headers),
        "content": { "application/problem+json": { "schema": schema } },
    })
}
