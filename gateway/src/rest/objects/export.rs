//! Reads all objects of a class whole, page by page.

use axum::response::Response;
use oprc_types::id::ClassName;

use crate::context::Context;
use crate::error::Result;
use crate::http::{JSON, Json, Path, bytes};
use crate::operations::export::{ExportListing, ExportRequest, export_page};

/// Export objects
///
/// Reads a page of about 1 MiB of whole objects, in the order of their ids. Repeat the request with
/// `next` as its `after_id`, until `next` is null.
#[utoipa::path(post, path = "/api/v1/classes/{class}/export", operation_id = "exportObjects",
    request_body = ExportRequest,
    responses((status = 200, description = "A page.", body = ExportListing)))]
pub(crate) async fn page(
    context: Context,
    Path(class): Path<ClassName>,
    Json(request): Json<ExportRequest>,
) -> Result<Response> {
    let page = Box::pin(export_page(&context, &class, request)).await?;
    Ok(bytes(JSON, page))
}
