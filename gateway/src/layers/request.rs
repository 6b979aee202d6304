//! Whether a request has an operation, and the form that the operation accepts.

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::KIB;

use crate::error::{ApiError, Result};
use crate::grpc;
use crate::http::operation::{Operation, Operations};
use crate::http::{dot_segments, expect_no_encoding, path, query};

/// Maximum length of path and query; a longer one gets 414.
const URI_BYTES_MAX: usize = 8 * KIB;

/// Why none of the `operations` fits a request.
pub(super) fn no_operation(operations: &Operations, request: &Request) -> ApiError {
    let of_route = operations
        .of_route(request)
        .iter()
        .filter(|operation| !operation.is_grpc());
    let allowed = of_route.map(|operation| match &operation.method {
        None => "GET, HEAD, PUT, POST, PATCH, DELETE",
        Some(Method::GET) => "GET, HEAD",
        Some(method) => method.as_str(),
    });
    let allowed: Vec<_> = allowed.collect();
    if allowed.is_empty() || grpc::is_grpc(request) {
        return no_such_path();
    }
    ApiError::method_not_allowed(request.method(), allowed.join(", "))
}

fn no_such_path() -> ApiError {
    let hint = "the API begins at /api/v1, for example /api/v1/classes; a slash inside a name is written %2F";
    ApiError::new(Code::NotFound, "no resource has this path").hint(hint)
}

/// Checks the target of any request.
///
/// # Errors
/// `invalid`; with status 414 if it is too long.
pub(super) fn check_target(uri: &Uri) -> Result<()> {
    let target = uri.path_and_query();
    if target.is_some_and(|target| target.as_str().len() > URI_BYTES_MAX) {
        let error = ApiError::invalid(format!(
            "path and query are longer than {URI_BYTES_MAX} bytes"
        ));
        return Err(error
            .hint("send long values in the body")
            .status(StatusCode::URI_TOO_LONG));
    }
    Ok(())
}

/// Checks that proxies take `path` for the same resource as the gateway.
///
/// # Errors
/// `invalid`. If the class or the object has no valid name, the error says so.
pub(super) fn check_path(operation: &Operation, path: &str) -> Result<()> {
    dot_segments::check(path).or_else(|error| {
        for (name, segment) in path::parameters(&operation.route, path) {
            match name {
                "class" => drop(path::parse::<ClassName>(segment)?),
                "id" => drop(path::parse::<ObjectId>(segment)?),
                _ => {}
            }
        }
        Err(error)
    })
}

/// Checks the query and the encoding of the body.
///
/// # Errors
/// `invalid`; with status 415 for a compressed body.
pub(super) fn check_form(operation: &Operation, parts: &Parts) -> Result<()> {
    if let Some(known) = &operation.query {
        query::check(&query::pairs(&parts.uri)?, known)?;
    }
    // the handler of a class gets the body as it is, with its headers
    if operation.method.is_some() {
        expect_no_encoding(&parts.headers)?;
    }
    Ok(())
}
