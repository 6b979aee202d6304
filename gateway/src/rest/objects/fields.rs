//! Reads and writes single fields as raw bytes, and lists the fields of an object.

use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassId, ClassName, FieldKey, ObjectId};
use oprc_types::limits::FIELD_KEY_BYTES_MAX;
use oprc_types::wire::{Consistency, FieldPage, FieldRead, ListFields, Precondition, ReadField};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::json::FieldValue;
use super::whole::{ObjectPath, ObjectWrite, apply_write, conditional};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{
    ConsistencyParam, IdempotencyKey, Json, Listing, ListingKind, OCTETS, Octets, Page, PageParams,
    Path, Query, ReadConditions, WriteCondition, bytes, etag,
};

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
    conditional(&headers, field.tag, field.stale_ms, value)
}

/// Reads a field from the cluster, by default with the gateway's consistency.
pub(crate) async fn fetch(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
    consistency: Option<Consistency>,
) -> Result<FieldRead> {
    let consistency = context.state.consistency(consistency);
    let operation = |revision| ReadField {
        class: class.to_string(),
        object: object.to_string(),
        key: key.to_string(),
        consistency: consistency as i32,
        revision,
        class_id: ClassId::NONE,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}

/// Set a field to the bytes of the body, whatever its media type; create the object if needed
#[utoipa::path(put, path = "/api/v1/classes/{class}/objects/{id}/fields/{key}", operation_id = "writeField",
    params(WriteCondition, IdempotencyKey), request_body(content = Option<Octets>, content_type = OCTETS),
    responses(
        (status = 201, description = "The object was created.", headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 204, description = "The field was set.", headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn write(
    context: Context,
    Path(field): Path<FieldAddress>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    value: Bytes,
) -> Result<Response> {
    change(&context, field, Some(value), precondition, id).await
}

/// Delete a field
#[utoipa::path(delete, path = "/api/v1/classes/{class}/objects/{id}/fields/{key}", operation_id = "deleteField",
    params(WriteCondition, IdempotencyKey),
    responses((status = 204, description = "The field was deleted.", headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn delete(
    context: Context,
    Path(field): Path<FieldAddress>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
) -> Result<Response> {
    change(&context, field, None, precondition, id).await
}

/// Sets a field, or deletes it if `value` is `None`.
async fn change(
    context: &Context,
    (class, object, key): FieldAddress,
    value: Option<Bytes>,
    precondition: Option<Precondition>,
    id: IdempotencyKey,
) -> Result<Response> {
    let write = ObjectWrite::of_field(&key, value).only_if(precondition);
    let written = apply_write(context, &class, &object, write, &id).await?;
    let status = if written.created {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    };
    let tag = written.tag.map(etag::render).transpose()?;
    let response = (status, tag.map(|tag| [(ETAG, tag)]), ());
    id.add_headers(response.into_response(), written.replayed)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct FieldListParams {
    /// Only fields whose keys begin with this text, up to 256 bytes of UTF-8.
    prefix: Option<String>,
    /// Return JSON as `$text` if it has line breaks or white space around it, or if strict parsers
    /// refuse it. Each value then keeps all its bytes.
    exact: Option<bool>,
}

/// A field of an object.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Field)]
pub struct FieldDocument {
    pub key: String,
    pub value: FieldValue,
    /// When the field expires, in milliseconds since the Unix epoch; absent for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

/// A page of the fields of an object.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct FieldListing {
    pub items: Vec<FieldDocument>,
    /// The cursor of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
    /// When the object expires unless it is written before; absent for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_expires_at_ms: Option<u64>,
}

impl FieldListing {
    /// # Errors
    /// Those of `to_json`, which converts each value.
    pub(crate) fn new(page: &FieldPage, to_json: fn(&[u8]) -> Result<FieldValue>) -> Result<Self> {
        let items = page.items.iter().map(|field| {
            to_json(&field.value).map(|value| FieldDocument {
                expires_at_ms: page.expires_at_ms.get(&field.key).copied(),
                key: field.key.clone(),
                value,
            })
        });
        let items = items.collect::<Result<_, _>>()?;

        let position = |last: &FieldDocument| last.key.clone();
        let Listing { items, next } = Listing::page(ListingKind::Field, items, page.more, position);
        Ok(Self {
            items,
            next,
            object_expires_at_ms: page.object_expires_at_ms,
        })
    }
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
    let page = fetch_page(&context, &class, &object, &wanted).await?;
    let to_json = if exact == Some(true) {
        FieldValue::exact
    } else {
        FieldValue::new
    };
    let listing = FieldListing::new(&page, to_json)?;
    conditional(&headers, page.tag, page.stale_ms, Json(listing))
}

/// Reads a page of fields from the cluster.
pub(crate) async fn fetch_page(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    page: &Page,
) -> Result<FieldPage> {
    if page.prefix.len() > FIELD_KEY_BYTES_MAX || page.prefix.chars().any(char::is_control) {
        return Err(
            ApiError::invalid("the prefix is not the beginning of any field key").hint(format!(
                "send up to {FIELD_KEY_BYTES_MAX} bytes of UTF-8 without control characters"
            )),
        );
    }
    page.check_after(FIELD_KEY_BYTES_MAX)?;
    let consistency = context.state.consistency(page.consistency);
    let operation = |revision| ListFields {
        class: class.to_string(),
        object: object.to_string(),
        prefix: page.prefix.clone(),
        after: page.after.clone(),
        limit: page.limit as u32,
        consistency: consistency as i32,
        revision,
        class_id: ClassId::NONE,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}
