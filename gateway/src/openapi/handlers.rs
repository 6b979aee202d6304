//! `/openapi.json` and `/classes/{class}/openapi.json`: the OpenAPI documents.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use tokio::task::spawn_blocking;

use super::class_document::class_document;
use super::gateway_document::Document;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{JSON, Json, Path, bytes};

/// Read this document
#[utoipa::path(get, path = "/openapi.json", operation_id = "document",
    responses((status = 200, description = "The document.", body = Object)))]
pub(crate) async fn of_gateway(State(document): State<Document>) -> Response {
    bytes(JSON, document.0)
}

/// Read the OpenAPI document of a class
///
/// It has the types of the methods of the deployed version. A client with only the scope `call`
/// gets the public ones.
#[utoipa::path(get, path = "/api/v1/classes/{class}/openapi.json", operation_id = "documentClass",
    responses((status = 200, description = "The document.", body = Object)))]
pub(crate) async fn of_class(
    context: Context,
    State(gateway): State<Document>,
    Path(name): Path<ClassName>,
) -> Result<Response> {
    let (_, class) = context.find_class(&name).await?;
    let only_public = context.caller.is_end_user(Some(&name));
    // for a large class this takes a good part of a second
    let built = spawn_blocking(move || {
        let gateway = serde_json::from_slice(&gateway.0).unwrap_or_default();
        Json(class_document(&gateway, &class, only_public)).into_response()
    });
    built
        .await
        .map_err(|error| ApiError::new(Code::Internal, error.to_string()))
}
