//! `/odgm.wit`: the WIT package that this version offers to components.

use axum::response::Response;
use oprc_types::WIT_PACKAGE;

use crate::http::bytes;

const CONTENT_TYPE: &str = "text/plain; charset=utf-8";

/// Read the WIT package
///
/// A component imports `oprc:odgm` to reach the fields of its object and other objects.
#[utoipa::path(get, path = "/odgm.wit", operation_id = "witPackage",
    responses((status = 200, description = "The package `oprc:odgm`.", body = String,
        content_type = CONTENT_TYPE)))]
pub(crate) async fn read() -> Response {
    bytes(CONTENT_TYPE, WIT_PACKAGE)
}
