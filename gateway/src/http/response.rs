//! Responses that several handlers build.

use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use oprc_types::error::Code;
use utoipa::ToSchema;

use crate::error::{ApiError, Result};

/// Media type of JSON.
pub(crate) const JSON: &str = "application/json";
/// Media type of arbitrary bytes.
pub(crate) const OCTETS: &str = "application/octet-stream";
/// Maximum age of the result of a `consistency=stale` read, in milliseconds.
const STALE_MS: HeaderName = HeaderName::from_static("oprc-stale-ms");

/// Arbitrary bytes.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(crate) struct Octets(
    #[expect(dead_code, reason = "only the OpenAPI document uses this type")] Bytes,
);

/// A response with status 200 and a body of type `content_type`.
pub(crate) fn bytes(content_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    // Clients choose the values of fields. A browser must not run one as a script or page of the
    // gateway's origin.
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Adds the maximum age of the result, if it comes from a stale read.
pub(crate) fn with_staleness(mut response: Response, stale_ms: Option<u64>) -> Response {
    if let Some(ms) = stale_ms {
        response.headers_mut().insert(STALE_MS, ms.into());
    }
    response
}

/// The value of a header that the gateway has put together from checked names.
///
/// # Errors
/// `internal` if it has control characters.
pub(crate) fn header_value(text: String) -> Result<HeaderValue> {
    HeaderValue::try_from(text).map_err(|error| ApiError::new(Code::Internal, error.to_string()))
}
