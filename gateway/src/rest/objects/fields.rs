//! Reads and writes single fields as raw bytes, and lists the fields of an object.

use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use serde::Deserialize;
use utoipa::IntoParams;

use super::whole::{ObjectPath, WriteParams, conditional};
use crate::context::Context;
use crate::error::Result;
use crate::http::{
    ConsistencyParam, IdempotencyKey, JSON, ListingKind, OCTETS, Octets, Page, PageParams, Path,
    Query, ReadConditions, WriteCondition, bytes, etag,
};
use crate::operations::fields::{FieldListing, fetch, fetch_page, listing_json};
use crate::operations::objects::{ObjectWrite, apply_write};

type FieldAddress = (ClassName, ObjectId, FieldKey);

/// Read the bytes of a field
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/fields/{key}", operation_id = "readField",
    params(ConsistencyParam, ReadConditions),
    responses(
        (status = 200, description = "The value.", body = Octets, content_type = OCTETS, headers(("ETag"), ("Oprc-Stale-Ms"))),
        (status = 304, description = "The client has the current version.", headers(("ETag"), ("Oprc-Stale-Ms")))))]
pub(crate) async fn read(
    context: Context,
    Path((class, object, key)): Path<FieldAddress>,
    Query(consistency): Query<ConsistencyParam>,
    headers: HeaderMap,
) -> Result<Response> {
    let field = fetch(&context, &class, &object, &key, consistency.get()).await?;
    let value = bytes(OCTETS, field.value);
    conditional(&context, &headers, field.tag, field.stale_ms, value)
}

/// Set a field to the bytes of the body, whatever its media type; create the object if needed
#[utoipa::path(put, path = "/api/v1/classes/{class}/objects/{id}/fields/{key}", operation_id = "writeField",
    params(WriteParams, WriteCondition, IdempotencyKey), request_body(content = Option<Octets>, content_type = OCTETS),
    responses(
        (status = 201, description = "The object was created.", headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 204, description = "The field was set.", headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn write(
    context: Context,
    Path((class, object, key)): Path<FieldAddress>,
    Query(params): Query<WriteParams>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    value: Bytes,
) -> Result<Response> {
    let write = params.apply(ObjectWrite::of_field(&key, Some(value)))?;
    change(&context, &class, &object, write.only_if(precondition), id).await
}

/// Delete a field
#[utoipa::path(delete, path = "/api/v1/classes/{class}/objects/{id}/fields/{key}", operation_id = "deleteField",
    params(WriteCondition, IdempotencyKey),
    responses((status = 204, description = "The field was deleted.", headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn delete(
    context: Context,
    Path((class, object, key)): Path<FieldAddress>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
) -> Result<Response> {
    let write = ObjectWrite::of_field(&key, None);
    change(&context, &class, &object, write.only_if(precondition), id).await
}

/// Sets or deletes a field.
async fn change(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    write: ObjectWrite,
    id: IdempotencyKey,
) -> Result<Response> {
    let written = apply_write(context, class, object, write, &id).await?;
    let status = if written.created {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    };
    let history = etag::history(context);
    let tag = written
        .tag
        .map(|tag| etag::render(tag, history))
        .transpose()?;
    let response = (status, tag.map(|tag| [(ETAG, tag)]), ());
    id.add_headers(response.into_response(), written.replayed)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct FieldListParams {
    /// Only fields whose keys begin with this text, up to 256 bytes of UTF-8.
    prefix: Option<String>,
    /// Return JSON as `$text` if it has line breaks or white space around it, or if strict parsers
    /// refuse it. Each value then keeps all its bytes. The last page also counts the timers.
    exact: Option<bool>,
}

/// List the fields of an object, ordered by key
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/fields", operation_id = "listFields",
    params(FieldListParams, PageParams, ConsistencyParam, ReadConditions),
    responses(
        (status = 200, description = "A page.", body = FieldListing, headers(("ETag"), ("Oprc-Stale-Ms"))),
        (status = 304, description = "The client has the current version.", headers(("ETag"), ("Oprc-Stale-Ms")))))]
pub(crate) async fn list(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(FieldListParams { prefix, exact }): Query<FieldListParams>,
    Query(page): Query<PageParams>,
    Query(consistency): Query<ConsistencyParam>,
    headers: HeaderMap,
) -> Result<Response> {
    let wanted = Page {
        prefix: prefix.unwrap_or_default(),
        consistency: consistency.get(),
        ..page.page(ListingKind::Field)?
    };
    let is_exact = exact == Some(true);
    let page = fetch_page(&context, &class, &object, &wanted, is_exact).await?;
    let listing = bytes(JSON, listing_json(&page, is_exact));
    conditional(&context, &headers, page.tag, page.stale_ms, listing)
}
